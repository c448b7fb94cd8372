"""Holds what the state ``Observe`` returns, detects a lost quorum, and fingerprints a cluster.

Without a quorum nobody can write, and no member can be added or removed. The quorum may come back
by itself if enough unreachable voters still have a task. A voter whose task has stopped does not
come back, because its disk is deleted with the task.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any

from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberListSource,
    Node,
    quorum,
)
from quorumshift.domain.cluster.replica_consistency import Comparison
from quorumshift.domain.cluster.warnings import ClusterWarning
from quorumshift.domain.releases import StackRelease
from quorumshift.domain.serialization import OPTIONAL, from_json, stored_as

ACTIVITY_SINCE = "activitySince"
"""The event key with which the GitHub action asks a guard's ``Observe`` function only for ECS's
current deployments, and those abandoned since the given time (in epoch seconds)."""
COMPARE = "compare"
"""The key with which a command asks ``Observe`` to compare the members' copies too."""
MAX_OBSERVED_NODES = 36
"""The planner's limit, which is twice what the largest service has during a deployment."""
SAME_CAUSE_SECONDS = 600
"""An unchanged cluster starts no second execution within this time."""
SAME_PROBLEM_SECONDS = 86_400
"""The operator is notified of the same problem once a day."""


@dataclass(frozen=True, slots=True)
class LostQuorum:
    """What is left of a cluster without a quorum. The nodes are its voters."""

    quorum: int
    """How many voters must agree."""
    answering: tuple[Node, ...]
    """The voters that answer, the one with the longest log first: by term, then by index."""
    unreachable: tuple[Node, ...] = field(metadata=stored_as("silent"))
    """The voters that do not answer, though their task runs or is about to start."""
    gone: tuple[Node, ...]
    """The voters whose task has stopped."""

    @property
    def voters(self) -> int:
        """How many voters the cluster has."""
        return len(self.answering) + len(self.unreachable) + len(self.gone)

    @property
    def may_come_back(self) -> bool:
        """Whether the voters that have a task would be a quorum if all of them answered."""
        return len(self.answering) + len(self.unreachable) >= self.quorum


def find_lost_quorum(cluster: ClusterObservation) -> LostQuorum | None:
    """Classify the voters if fewer than a quorum responded.

    Returns ``None`` if enough responded, a quorum confirmed the member list, no voters are known,
    or the server is declared.
    """
    voters = cluster.voters
    answering = [node for node in voters if node.report]
    confirmed = cluster.membership is MemberListSource.CONFIRMED or cluster.declared
    if not voters or confirmed or len(answering) >= quorum(len(voters)):
        return None
    return classify_voters(voters)


def may_wait_forever(cluster: ClusterObservation) -> bool:
    """Whether the voters may respond without ever holding an election. A restarted server waits
    until it knows that no recovery has replaced its cluster, and stops if one has."""
    voters = [node for node in cluster.voters if node.report]
    is_supervised = any(node.server.package or node.server.restarts for node in voters)
    has_leader = not cluster.membership_unknown or any(node.knows_leader for node in voters)
    return is_supervised and not has_leader


def classify_voters(voters: Sequence[Node]) -> LostQuorum:
    """Group the voters by whether they responded, and whether they still have a task."""
    answering = [node for node in voters if node.report]
    silent_voters = [node for node in voters if not node.report]
    return LostQuorum(
        quorum=quorum(len(voters)),
        answering=tuple(_sort_by_log(answering)),
        unreachable=tuple(node for node in silent_voters if node.task or node.stopping),
        gone=tuple(node for node in silent_voters if not node.task and not node.stopping),
    )


def format_log_position(node: Node) -> str:
    """Format the term and last log index that a node reports."""
    term, index = _get_log_position(node, [node])
    return f"term {term}, index {index:,}" if node.report else "?"


def _sort_by_log(nodes: Sequence[Node]) -> list[Node]:
    """Return the nodes with the most up-to-date log first, and by address among equals."""
    by_address = sorted(nodes, key=lambda node: node.address)
    return sorted(by_address, key=lambda node: _get_log_position(node, nodes), reverse=True)


def has_longer_log(node: Node, other: Node) -> bool:
    """Whether ``node``'s log is more up to date than ``other``'s."""
    return _get_log_position(node, [other]) > _get_log_position(other, [node])


def _get_log_position(node: Node, rivals: Sequence[Node]) -> tuple[int, int]:
    """Return the last entry's term and index, which is how Raft ranks logs (Raft dissertation,
    section 3.6.1). The current term has to stand in unless the rivals report their last one too."""
    if not (report := node.report):
        return 0, 0
    if report.last_term is None or any(r.report and r.report.last_term is None for r in rivals):
        return report.term, report.last_index
    return report.last_term, report.last_index


@dataclass(frozen=True, slots=True)
class ClusterState:
    """The cluster and the status of its deployment, as the function ``Observe`` returns them to the
    handover and to the commands."""

    cluster: ClusterObservation
    """Nodes, votes and locks."""
    stopped: bool
    """Whether the deployment has stopped, so that green's tasks are about to stop."""
    busy: str = ""
    """The ID of the deployment in progress, if the caller didn't name a deployment."""
    superseded: str = field(default="", metadata=stored_as("overtaken"))
    """Why this deployment may no longer move the votes, or an empty string."""
    unguarded: str = ""
    """Outside a handover: the deployment's id if it runs without our hooks."""
    release: StackRelease | None = None
    """Outside a handover: the release of the function that answers."""
    copies: Comparison | None = None
    """If the caller asked with :data:`COMPARE`, and the server kind compares: the result."""
    lock_minutes: int | None = None
    """The duration of a guard's locks, or ``None`` for blue/green."""
    allows_degraded: bool = False
    """Whether the named deployment was requested with ``allowDegraded``."""
    is_urgent: bool = field(default=False, metadata=OPTIONAL)
    """Whether the named deployment is a rollback, or a fix during an outage."""
    is_rollback: bool = field(default=False, metadata=OPTIONAL)
    """Whether the named deployment returns to an earlier revision."""
    accepts_data_loss: bool = field(default=False, metadata=OPTIONAL)
    """Whether the named deployment was requested with ``acceptDataLoss``. Once it has stopped, this
    is whether the request that replaces it was."""
    veto: str = field(default="", metadata=stored_as("unmarkedUpgrade"))
    """Why green must not have the votes: its upgrade skips a minor version or had to be marked
    irreversible, or it has crashed, or it fails its clients."""
    watch_seconds: int = 0
    """How long blue must stay once green has the votes, so that an alarm can still fire."""
    warnings: tuple[ClusterWarning, ...] = ()
    """Between deployments, for a command: the problems that will cause an outage later."""
    no_data: bool = False
    """For a command, if quorumshift bootstraps the cluster: every task has reported being empty."""

    @property
    def goal(self) -> Colour:
        """The colour that should vote: green, or blue if the deployment stopped and blue exists."""
        has_blue = any(node.colour is Colour.BLUE for node in self.cluster.nodes)
        return Colour.BLUE if self.stopped and has_blue else Colour.GREEN


def parse_cluster_state(value: Any) -> ClusterState:
    """Parse an observation from a file or a Lambda response, and check that the planner accepts it.

    ``value`` is the output of the ``Observe`` state, or just its ``cluster`` field. Raises a
    ``ValueError`` that says which part is invalid.
    """
    if isinstance(value, dict) and "cluster" in value:
        state = from_json(ClusterState, value)
    else:
        state = ClusterState(from_json(ClusterObservation, value), stopped=False)
    nodes = state.cluster.nodes
    _check_unique("address", (node.address for node in nodes))
    _check_unique("raftId", (node.raft_id for node in nodes if node.raft_id is not None))
    if len(nodes) > MAX_OBSERVED_NODES or not 0 <= state.cluster.desired <= MAX_OBSERVED_NODES:
        raise ValueError(f"at most {MAX_OBSERVED_NODES} tasks per service are supported")
    return state


def _check_unique(key: str, values: Iterable[str]) -> None:
    earlier_values = set()
    for value in values:
        if value in earlier_values:
            raise ValueError(f"two nodes have the same {key}, {value!r}")
        earlier_values.add(value)


def fingerprint(cluster: ClusterObservation, seconds: int = SAME_CAUSE_SECONDS) -> str:
    """Return a digest that stays the same while the cluster does, for ``seconds`` at most.

    It keeps an execution from being started twice, and a message from being sent twice. It covers
    every node, reachable or not; without a quorum, only what distinguishes one loss from another.
    """
    import hashlib  # only here: it loads OpenSSL, which ``Plan`` does not need

    lost = find_lost_quorum(cluster)
    summary = _summarize_lost_quorum(lost) if lost else _summarize_nodes(cluster)
    text = repr((summary, int(cluster.at // seconds)))
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def _summarize_nodes(cluster: ClusterObservation) -> object:
    """Return the values that make up the fingerprint, unless the quorum is lost."""
    return sorted(
        (node.address, node.role, node.raft_id or "", node.task or "", node.report is None)
        for node in cluster.nodes
    )


def _summarize_lost_quorum(lost: LostQuorum) -> object:
    """Return the values that identify a quorum loss: the voters and the longest log.

    Other nodes are ignored, because ECS keeps replacing tasks that can't join. If the quorum
    returns and is lost again, the log will be longer.
    """
    voters = sorted(node.raft_id or "" for node in (*lost.answering, *lost.unreachable, *lost.gone))
    last_index = next((node.report.last_index for node in lost.answering if node.report), 0)
    return voters, sorted(node.raft_id or "" for node in lost.gone), last_index


def nodes_report_no_leader(cluster: ClusterObservation) -> bool:
    """Whether some nodes answer, none of them knows a leader, and no quorum is proven."""
    if cluster.has_proven_quorum:
        return False  # a ZooKeeper follower can't name a leader that the guard doesn't reach
    reports = [node.report for node in cluster.nodes if node.report]
    return bool(reports) and not (cluster.declared or any(report.leader for report in reports))


def lacks_quorum(cluster: ClusterObservation) -> bool:
    """Whether the quorum is known to be lost: the nodes say so, or too few tasks are left."""
    if any(node.report for node in cluster.nodes) or cluster.declared:
        return nodes_report_no_leader(cluster) or bool(find_lost_quorum(cluster))
    return sum(bool(node.task) for node in cluster.nodes) < quorum(cluster.desired_voters)
