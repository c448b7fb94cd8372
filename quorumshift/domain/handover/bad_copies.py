"""Decides what to do about a learner that didn't get the leader's data.

Such a learner either refuses the leader's snapshot, or reports a different checksum. It never gets
a vote. A deployment rolls back instead, a handover between deployments ends with an alert, and a
rollback waits for the operator. Only a team's own server reports this (``has_own_snapshots``).
"""

from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Node, RaftRole
from quorumshift.domain.cluster.replica_consistency import Comparison

COPIES_DIFFER = "CopiesDiffer"
"""The error of a handover between deployments that such a learner has ended."""
KEEP_THE_LEADER = (
    "do not stop the leader, which may have the only complete copy of the data. Follow "
    "`quorumshift manual blue-green/runbook#a-new-node-gets-different-data`"
)
STRANDED_ADVICE = (
    "do not stop any voting task. The rollback can't finish without losing data. "
    "Run `quorumshift snapshot --save`, then deploy with --replace and --accept-data-loss, "
    "as in `quorumshift manual blue-green/runbook#the-old-version-cannot-read-the-data`"
)


def find_refusing_learner(cluster: ClusterObservation) -> Node | None:
    """Return a running learner that has refused the leader's snapshot, if there is one."""
    learners = (node for node in cluster.nodes if node.role is RaftRole.LEARNER and node.task)
    return next((node for node in learners if node.refused_snapshot), None)


def has_voter(cluster: ClusterObservation, colour: Colour) -> bool:
    return any(node.colour is colour for node in cluster.voters)


def choose_advice(cluster: ClusterObservation) -> str:
    """Return what the operator can do about a blue learner that lacks the leader's data."""
    return STRANDED_ADVICE if has_voter(cluster, Colour.GREEN) else KEEP_THE_LEADER


def has_bad_copy(comparison: Comparison, learner: str, leader: str, *, rolling_back: bool) -> bool:
    """Whether the learner must not vote, because its data differs from the leader's.

    In a rollback, the leader may be the one that is wrong. An old task that kept its own data is
    what the rollback needs, so only one that was refilled from a later snapshot counts.
    """
    if not comparison.separates(learner, leader):
        return False
    if rolling_back:
        return comparison.since.get(learner, 0) > comparison.since.get(leader, 0)
    return learner in comparison.odd
