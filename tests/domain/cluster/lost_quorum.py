"""Builds observations of clusters that have no leader, for tests of a lost quorum."""

from dataclasses import replace

from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    MemberListSource,
    Node,
)
from quorumshift.domain.cluster.state import (
    LostQuorum,
    find_lost_quorum,
)
from tests.domain.strategies import fleet


def build_leaderless_cluster(
    size: int = 3,
    *,
    silent: str = "",
    gone: str = "",
    logs: dict[str, tuple[int, int]] | None = None,
) -> ClusterObservation:
    """Build an observation of voters b1, b2, … with no leader and an unconfirmed member list.

    ``silent`` lists the voters that don't respond, and ``gone`` those whose tasks have stopped.
    ``logs`` maps an address to that node's term and last log index.
    """
    observation = fleet(size, 0, silent=silent, gone=gone, leader="")

    def with_log(node: Node) -> Node:
        term, index = (logs or {}).get(node.address, (7, 1000))
        report = node.report and replace(node.report, term=term, last_index=index)
        return replace(node, report=report)

    nodes = tuple(with_log(node) for node in observation.nodes)
    return replace(observation, nodes=nodes, membership=MemberListSource.LOCAL)


def require_lost_quorum(observation: ClusterObservation) -> LostQuorum:
    lost_quorum = find_lost_quorum(observation)
    assert lost_quorum is not None
    return lost_quorum
