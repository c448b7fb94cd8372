"""TODO"""

from __future__ import annotations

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


def without_quorum(
    size: int = 3,
    *,
    silent: str = "",
    gone: str = "",
    logs: dict[str, tuple[int, int]] | None = None,
) -> ClusterObservation:
    """Only one node's own member list is known. ``logs``: address → term and index."""
    seen = fleet(size, 0, silent=silent, gone=gone, leader="")

    def with_log(node: Node) -> Node:
        term, index = (logs or {}).get(node.address, (7, 1000))
        report = node.report and replace(node.report, term=term, last_index=index)
        return replace(node, report=report)

    nodes = tuple(with_log(node) for node in seen.nodes)
    return replace(seen, nodes=nodes, membership=MemberListSource.LOCAL)


def lost(seen: ClusterObservation) -> LostQuorum:
    found = find_lost_quorum(seen)
    assert found is not None
    return found
