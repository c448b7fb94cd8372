"""Chooses the command that repairs a blue/green cluster between deployments."""

from collections.abc import Callable
from dataclasses import replace

from quorumshift.domain.cluster.alarms import AlarmKind, find_alarm_kinds
from quorumshift.domain.cluster.degraded import (
    FULL_DATABASE_MANUAL,
    is_degraded,
    may_need_another_revision,
)
from quorumshift.domain.cluster.health import evaluate_health
from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Node, RaftRole
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.cluster.state import find_lost_quorum, may_wait_forever
from quorumshift.domain.handover.bad_copies import KEEP_THE_LEADER, find_refusing_learner
from quorumshift.domain.handover.degraded import lacks_old_nodes
from quorumshift.domain.handover.goal import goal_for
from quorumshift.domain.handover.planner import plan_handover
from quorumshift.domain.handover.steps import PlanDecision
from quorumshift.domain.reconciler.gaps import RECOVER_ADVICE


def recommend_repair(
    cluster: ClusterObservation, capabilities: Capabilities, policy: Policy
) -> str:
    """Return the advice for a lost quorum, a refused snapshot, a hung voter or a full database, or
    nothing if no command would help."""
    if find_lost_quorum(cluster):
        return RECOVER_ADVICE
    if may_wait_forever(cluster):
        return f"if no leader is elected within a minute, {RECOVER_ADVICE}"
    if cluster.membership_unknown or evaluate_health(cluster, policy).leader is None:
        return ""
    if find_refusing_learner(cluster):
        return KEEP_THE_LEADER
    # A voter is hung if its task runs but it doesn't respond, not even for another cluster. A stuck
    # one ends its own task.
    hung = [
        node
        for node in cluster.voters
        if node.task and not (node.report or node.other_cluster or node.server.stuck)
    ]
    if len(hung) > 1:  # `replace` would time out, because no task can join while another one hangs
        return (
            "several voters are unresponsive, so follow the steps in "
            "`quorumshift manual blue-green/runbook#a-node-is-hung`"
        )
    if not hung:
        return advise_on_full_database(cluster)
    if why_not_replaceable(cluster, hung[0], capabilities, policy):
        return ""
    address = hung[0].address
    return f"if {address} stays unresponsive, run `quorumshift replace {address}`"


def advise_on_full_database(cluster: ClusterObservation) -> str:
    """Return the advice for a cluster whose only alarm is a full database, or nothing."""
    if find_alarm_kinds(cluster) != {AlarmKind.NO_SPACE}:
        return ""
    return (
        "free space or deploy a larger quota, and then disarm the NOSPACE alarm; see "
        f"`{FULL_DATABASE_MANUAL}`"
    )


def recommend_hotfix(
    cluster: ClusterObservation, policy: Policy, follows_restore: Callable[[], bool]
) -> str:
    """Return the advice for a degraded cluster that is waiting for a task, or nothing.
    ``follows_restore`` returns whether a restore stopped the last task that has stopped."""
    if may_need_another_revision(cluster):
        return (
            "wait for ECS to start the tasks, and then run `quorumshift recover`. If they keep "
            "failing, deploy a fix with --allow-degraded first; see "
            "`quorumshift manual recovery#everything-is-lost`"
        )
    if not (lacks_old_nodes(cluster) and is_degraded(cluster, policy)):
        return ""
    # A ready task shows that the serving revision starts.
    is_joining = any(node.ready and node.role is not RaftRole.VOTER for node in cluster.nodes)
    if is_joining or follows_restore():
        return "wait for the other tasks to start and join, until `quorumshift verify` passes"
    return (
        "wait for ECS to start a replacement task. If it keeps failing, deploy a fix with "
        "--allow-degraded; see "
        "`quorumshift manual blue-green/runbook#deploy-a-hotfix-to-a-degraded-cluster`"
    )


def why_not_replaceable(
    cluster: ClusterObservation, node: Node, capabilities: Capabilities, policy: Policy
) -> str:
    """Return why ``quorumshift replace`` refuses this node, or an empty string.

    A member can be replaced if the planner finds at least one step for the simulated replacement.
    (A path's first row is the current state.) A non-member needs no steps.
    """
    if cluster.restore:  # each would wait for the other
        return cluster.restore.sentence
    if node.task is None:
        return (
            f"{node.address} has no running task, so it will be removed from the member list "
            "automatically"
        )
    if node.colour is not Colour.BLUE:
        return f"{node.address} is not one of the tasks that serve production traffic"
    if not policy.reconcile:
        return "the new task would not become a voter, because [raft] reconcile = false"
    if other := cluster.replacement:
        return (
            f"task {other.task} is already being replaced. Wait for it with "
            f"`quorumshift replace {other.task}`, then try again"
        )
    simulated = simulate_node_replacement(cluster, node.address, policy)
    handover_plan = plan_handover(simulated, goal_for(simulated, Colour.BLUE), capabilities, policy)
    is_feasible = handover_plan.decision is PlanDecision.STEP or len(handover_plan.path) > 1
    return "" if is_feasible or node.raft_id is None else handover_plan.sentence


def simulate_node_replacement(
    cluster: ClusterObservation, address: str, policy: Policy
) -> ClusterObservation:
    """Return the observation with the node at ``address`` leaving, and one more ready task."""
    new_node = Node(
        address="a new task",
        colour=Colour.BLUE,
        role=RaftRole.NON_MEMBER,
        task="a new task",
        ready=True,
    )
    nodes = (replace(node, leaving=node.address == address) for node in cluster.nodes)
    desired = cluster.desired + 1
    return replace(
        cluster,
        nodes=(*nodes, new_node),
        desired=desired,
        wanted_voters=policy.wanted_voters(desired),
    )
