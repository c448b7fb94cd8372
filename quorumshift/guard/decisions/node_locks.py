"""Decides which tasks to lock or release.

A declared node's answers may be about the whole cluster, so they do not tell which node is down.
The locks do: during a deployment, the one node that is away gets its lock only when it is ready.
So ECS remembers it for every execution, and a rollback replaces it at once.
"""

from __future__ import annotations

from quorumshift.domain.cluster.observation import Colour, Node, RaftRole
from quorumshift.domain.handover.locks import has_our_lock, lock_step
from quorumshift.domain.handover.steps import Step, StepKind
from quorumshift.guard.decisions.due_nodes import ReplacementPlanner


def plan_voter_locks(planner: ReplacementPlanner, but: Node | None = None) -> Step | None:
    """Return the step that locks answering voters of one service, as far as it has slots."""
    answering = (node for node in planner.live if node.report and node.task not in planner.unlocked)
    unlocked = [node for node in answering if node is not but and not planner.is_locked(node)]
    unlocked = [node for node in unlocked if node is not _find_node_taken_down(planner, but)]
    unlocked.sort(key=lambda node: (node not in planner.healthy, planner.is_current(node)))
    for service in planner.services:
        own_nodes = [node for node in unlocked if node.task in service.tasks]
        if chosen := own_nodes[: max(0, planner.count_free_locks(service))]:
            return lock_step(
                StepKind.LOCK,
                chosen,
                f"Prevents ECS from stopping this {planner.observation.noun}.",
            )
    return None


def _find_node_taken_down(planner: ReplacementPlanner, but: Node | None) -> Node | None:
    """Return the declared node that a deployment has taken down, until it is ready. If there
    are several, nobody can tell, and each may have data. The last node of a way back is none:
    nothing would replace it, and the others' no would pass for an echo for ever."""
    if planner.overruled:
        return None
    judged = not planner.rolls_back and any(node.colour is Colour.GREEN for node in planner.tasks)
    deploys = judged or not all(map(planner.is_current, planner.tasks))
    if not (
        planner.observation.declared
        and deploys
        and len(planner.tasks) >= planner.observation.desired
    ):
        return None
    down = (node for node in planner.tasks if node not in planner.healthy and node is not but)
    away = [node for node in down if not planner.is_locked(node)]
    return away[0] if len(away) == 1 else None


def plan_operator_release(planner: ReplacementPlanner) -> Step | None:
    """Release our locks on tasks that the operator has unlocked. We may have locked one at that
    very moment."""
    ours = [
        node
        for node in planner.tasks
        if node.task in planner.unlocked and has_our_lock(node, planner.observation.at)
    ]
    return lock_step(StepKind.RELEASE, ours, "An operator unlocked this node.") if ours else None


def plan_non_member_release(planner: ReplacementPlanner) -> Step | None:
    """Release our lock on a task that is no member of a managed cluster. A static member is
    listed by name. While it is unreachable its task looks like a non-member, so only ``plan_stop``
    may release it."""
    for node in planner.tasks if planner.managed else ():
        if node.role is RaftRole.NON_MEMBER and has_our_lock(node, planner.observation.at):
            return lock_step(
                StepKind.RELEASE,
                [node],
                "The task is not a cluster member, so it is safe to stop.",
            )
    return None
