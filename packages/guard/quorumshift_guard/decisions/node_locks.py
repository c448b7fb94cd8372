"""Decides which tasks to lock or release.

A declared node's readiness check may describe the whole cluster, so it doesn't identify the node
that's down. The locks do: during a deployment, the restarted node is locked only once it's ready.
ECS therefore preserves this information across executions, and a rollback replaces that node at
once.
"""

from quorumshift.domain.cluster.observation import Colour, Node, RaftRole
from quorumshift.domain.handover.locks import build_lock_step, has_our_lock
from quorumshift.domain.handover.steps import Step, StepKind
from quorumshift_guard.decisions.due_nodes import ReplacementPlanner


def plan_voter_locks(planner: ReplacementPlanner, excluded: Node | None = None) -> Step | None:
    """Return the step that locks one service's responding voters, up to ECS's limit. Healthy nodes
    come first, and outdated nodes before new ones. ``excluded`` is the voter that is about to
    stop."""
    answering = (node for node in planner.live if node.report and node.task not in planner.unlocked)
    unlocked = [node for node in answering if node is not excluded and not planner.is_locked(node)]
    unlocked = [node for node in unlocked if node is not _find_node_taken_down(planner, excluded)]
    unlocked.sort(key=lambda node: (node not in planner.healthy, planner.is_current(node)))
    for service in planner.services:
        own_nodes = [node for node in unlocked if node.task in service.tasks]
        if chosen := own_nodes[: max(0, planner.count_free_locks(service))]:
            return build_lock_step(
                StepKind.LOCK,
                chosen,
                f"Prevents ECS from stopping this {planner.observation.noun}.",
            )
    return None


def _find_node_taken_down(planner: ReplacementPlanner, excluded: Node | None) -> Node | None:
    """Return the declared node that a deployment has restarted, which stays unlocked until it's
    ready.

    Returns ``None`` if several nodes qualify, because each may hold data. The last node of a
    rollback doesn't count either: nothing would replace it, and the other nodes' unreadiness would
    be attributed to it forever.
    """
    # The operator took the node down, and the others may already have been down.
    if planner.overruled:
        return None
    # During a deployment, the current tasks are marked as green.
    has_new_version = not planner.rolls_back and any(
        node.colour is Colour.GREEN for node in planner.tasks
    )
    is_deploying = has_new_version or not all(map(planner.is_current, planner.tasks))
    if not (
        planner.observation.declared
        and is_deploying
        and len(planner.tasks) >= planner.observation.desired
    ):
        return None
    down = (node for node in planner.tasks if node not in planner.healthy and node is not excluded)
    unlocked = [node for node in down if not planner.is_locked(node)]
    return unlocked[0] if len(unlocked) == 1 else None


def plan_operator_release(planner: ReplacementPlanner) -> Step | None:
    """Return the step that releases our locks on tasks that the operator has unlocked. The guard
    may have locked a task at the same moment."""
    still_locked = [
        node
        for node in planner.tasks
        if node.task in planner.unlocked and has_our_lock(node, planner.observation.at)
    ]
    return (
        build_lock_step(StepKind.RELEASE, still_locked, "An operator unlocked this node.")
        if still_locked
        else None
    )


def plan_non_member_release(planner: ReplacementPlanner) -> Step | None:
    """Return the step that releases a task that isn't a member of a managed cluster.

    Static clusters are excluded. Their members are listed by name, so an unreachable member's task
    looks like a non-member, and only ``plan_stop`` may release it.
    """
    if not planner.managed:
        return None
    for node in planner.tasks:
        if node.role is RaftRole.NON_MEMBER and has_our_lock(node, planner.observation.at):
            return build_lock_step(
                StepKind.RELEASE,
                [node],
                "The task is not a cluster member, so it is safe to stop.",
            )
    return None
