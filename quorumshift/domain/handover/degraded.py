"""Plans for the old (blue) nodes in a deployment with ``allowDegraded``.

A *goal* is the set of nodes that should vote in the end.
"""

from dataclasses import replace

from quorumshift.domain.cluster.degraded import can_meet_policy
from quorumshift.domain.cluster.observation import ClusterObservation, Colour, RaftRole, quorum
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift.domain.handover.goal import goal_for
from quorumshift.domain.handover.planner import plan_towards
from quorumshift.domain.handover.steps import Goal, Step, StepKind

_MIN_DATA_COPIES = 2
"""Green keeps its votes rather than leave the only copy of the data on one failing blue task."""


def lacks_old_nodes(cluster: ClusterObservation) -> bool:
    """Whether a rollback may have to wait for a blue task that is missing or unresponsive."""
    usable = [
        node
        for node in cluster.nodes
        if node.colour is Colour.BLUE and node.ready
        # Only members have a report, so being ready is enough for a non-member.
        if node.role is RaftRole.NON_MEMBER or node.report
    ]
    return len(usable) < cluster.desired_voters


def find_unfit_tasks(cluster: ClusterObservation, passed_over: frozenset[str]) -> frozenset[str]:
    """Return the addresses of the non-voters that a rollback doesn't wait for, because the old
    version may never start. ``passed_over``: the tasks of learners that didn't catch up."""
    return frozenset(
        node.address
        for node in cluster.nodes
        if node.role is not RaftRole.VOTER
        if node.task in passed_over or (node.role is RaftRole.NON_MEMBER and not node.ready)
    )


def relax_for_rollback(analysis: ClusterAnalysis, goal: Goal, policy: Policy) -> Policy:
    """Lower the policy to what the blue ``goal`` provides, so that a rollback can finish.

    Nothing is lowered until the whole goal votes, because a task may still fail to join.
    """
    cluster = analysis.observation
    voters = {node.address for node in cluster.voters}
    if not (goal.voters <= voters and can_meet_policy(cluster, policy)):
        return policy
    healthy = len(goal.voters & analysis.healthy)
    tolerance = healthy - quorum(len(goal.voters))
    # Never settle for a goal without a quorum, or with too few copies of the data.
    if tolerance < 0 or healthy < min(_MIN_DATA_COPIES, len(voters)):
        return policy
    return replace(
        policy,
        tolerance=min(policy.tolerance, tolerance),
        minimum_voters=min(policy.minimum_voters, healthy),
    )


def plan_repair(analysis: ClusterAnalysis) -> Step | None:
    """Return the next step that replaces a stopped blue voter before the handover, if there is one.

    The handover may start at any moment, so the step never takes a vote or a lock from a running
    task: the handover could be relying on it.
    """
    cluster = analysis.observation
    # A green member means that the handover has already begun.
    if any(n.colour is Colour.GREEN and n.role is not RaftRole.NON_MEMBER for n in cluster.nodes):
        return None
    step = plan_towards(analysis, goal_for(cluster, Colour.BLUE), analysis.policy).step
    if step is None or (node := cluster.node(step.address)) is None:
        return None
    if step.kind is StepKind.REMOVE:
        has_stopped = node.task is None and (node.stopping or node.report is None)
        return step if has_stopped else None
    return step if step.kind in (StepKind.LOCK, StepKind.ADMIT, StepKind.PROMOTE) else None
