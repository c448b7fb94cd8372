"""Distinguishes a known cluster from a different or wiped cluster that responds in its place."""

from dataclasses import dataclass

from quorumshift.domain.cluster.observation import MemberStatus, quorum
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis

_OTHER_CLUSTER_ADVICE = (
    "Do not stop any locked task, because it may hold the original data. If you restored or "
    "rebuilt the cluster intentionally, run `quorumshift resume --accept-cluster`."
)


@dataclass(frozen=True, slots=True)
class Identity:
    """Identifies the cluster as it was last seen healthy. Without members, no cluster is known."""

    cluster: str = ""
    """The cluster ID, or an empty string if this type of server has none."""
    members: tuple[str, ...] = ()
    """The Raft ids of its voters."""
    log: tuple[int, ...] = ()
    """The applied log position. Every later leader has these entries (Raft dissertation, section
    3.6.1). If the server restarts its index in each term, the term comes first."""


def identity_by_leader(analysis: ClusterAnalysis) -> Identity | None:
    """Return the identity that the leader reports, even in an unhealthy cluster, or ``None`` if no
    leader responds."""
    leader = analysis.health.leader
    if leader is None or (report := leader.report) is None:
        return None
    members = tuple(sorted(str(node.raft_id) for node in analysis.observation.voters))
    return Identity(report.cluster, members, _log_position(analysis, report, report.applied_index))


def why_different_cluster(analysis: ClusterAnalysis, expected: Identity) -> str:
    """Return the evidence that the responding cluster isn't the expected one, or an empty
    string."""
    if analysis.observation.declared:
        return _why_different_declared_cluster(analysis, expected)
    leader = analysis.health.leader
    if not (expected.members and leader and leader.report):
        return ""
    report = leader.report
    members = {node.raft_id for node in analysis.observation.voters}
    has_id = bool(expected.cluster and report.cluster)
    if has_id and report.cluster != expected.cluster:
        why = f"the cluster ID is {report.cluster} instead of {expected.cluster}"
    elif not has_id and members.isdisjoint(expected.members):
        why = "the two clusters have no members in common"
    # A position of (0, 0) means that the server doesn't report one.
    elif (0, 0) < _log_position(analysis, report, report.last_index) < expected.log:
        why = "its log is shorter than before, so it is either a second cluster or has been wiped"
    else:
        return ""
    return (
        f"The cluster led by {leader.address} is not the one that the guard was protecting: "
        f"{why}. {_OTHER_CLUSTER_ADVICE}"
    )


def identity_by_ready_nodes(analysis: ClusterAnalysis) -> Identity | None:
    """Return a declared server's identity, if a majority of its nodes is ready and reports a
    cluster ID. Ready nodes always report the same one."""
    ready = analysis.health.healthy
    report = ready[0].report if len(ready) >= quorum(analysis.observation.desired) else None
    if not (report and report.cluster):
        return None
    return Identity(report.cluster, tuple(sorted(node.address for node in ready)))


def _why_different_declared_cluster(analysis: ClusterAnalysis, expected: Identity) -> str:
    """Compare the cluster IDs. While a node of the expected cluster is ready, a node of another one
    only counts as not ready, so that a version that forms its own cluster can be rolled back."""
    ids = {node.address: node.report.cluster for node in analysis.observation.nodes if node.report}
    if not expected.cluster or any(
        ids.get(node.address) == expected.cluster for node in analysis.health.healthy
    ):
        return ""
    for address, cluster in ids.items():
        if cluster not in ("", expected.cluster):
            return (
                f"{address} is not in the cluster that the guard was protecting: the cluster ID is "
                f"{cluster} instead of {expected.cluster}. {_OTHER_CLUSTER_ADVICE}"
            )
    return ""


def _log_position(analysis: ClusterAnalysis, report: MemberStatus, index: int) -> tuple[int, ...]:
    """Return a position in the log that can be compared across terms."""
    return (report.term if analysis.capabilities.index_restarts_each_term else 0, index)
