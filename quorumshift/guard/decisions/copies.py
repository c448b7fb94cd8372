"""Holds a step back until the members' copies of the data allow it.

A comparison is too costly for each observation. So the decision asks for one only before a step
that gives a copy up, makes a new one or moves leadership, and before the deployment ends. The
result is remembered for half a minute.

Example: the leader has lost writes, and the other two agree. It is due first. Leadership moves to
a sound voter before the new node is admitted, so that node gets a whole copy. Then the copies are
compared again, and the odd one is removed.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from quorumshift.domain.cluster.observation import Node
from quorumshift.domain.cluster.replica_consistency import Agreement, Comparison
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift.domain.handover.steps import Step, StepKind
from quorumshift.domain.rules import Rule
from quorumshift.guard.model.moves import Move
from quorumshift.guard.model.poll_state import Compared, compared_tasks
from quorumshift.guard.model.services import ServiceTasks

FRESH_SECONDS, RETRY_SECONDS = 30.0, 3.0
"""How long a comparison counts; and one that could not tell."""
_GIVES_UP = (StepKind.REMOVE, StepKind.RELEASE, StepKind.END)
_NEEDS_LEADER = (StepKind.ADMIT, StepKind.TRANSFER)
COMPARING = Move("Comparing data across the nodes.", rule=Rule.COPIES_UNKNOWN, compare=True)


def current(last: Compared | None, facts: ClusterAnalysis) -> Comparison | None:
    """Return the result if it still counts. An agreement also holds for fewer voters."""
    if last is None:
        return None
    result = last.result
    tasks = compared_tasks(facts)
    limit = RETRY_SECONDS if result.agreement is Agreement.UNKNOWN else FRESH_SECONDS
    covers = tasks <= last.tasks if result.allows else tasks == last.tasks
    return result if covers and facts.observation.at - last.at <= limit else None


def checked(
    move: Move,
    facts: ClusterAnalysis,
    services: Sequence[ServiceTasks],
    last: Compared | None,
    *,
    undo: bool,
) -> Move:
    """Return the move, or what the copies require instead. ``undo``: a swap is being undone, which
    removes only the node that has just come."""
    step = move.step
    node = facts.observation.node(step.address) if step else None
    if not (step and node and facts.known) or move.shared or not facts.leader.task:
        return move
    gives_up = step.kind in _GIVES_UP and node in facts.health.healthy and node.task and not undo
    if not (gives_up or step.kind in _NEEDS_LEADER):
        return move
    if (copies := current(last, facts)) is None:
        return replace(COMPARING, due=move.due)
    # The first due node goes next, unless this step only repairs the cluster or serves the bake.
    due = next((due_node.address for due_node in move.due[:1] if due_node.rule is None), None)
    leaving = node if gives_up else facts.observation.node(due or "")
    if leaving in facts.health.healthy and (held := _wait_for_copies(leaving, copies, services)):
        return replace(held, due=move.due)
    if instead := _with_sound_leader(step, facts, copies):
        return replace(instead, due=move.due)
    if gives_up:
        return replace(move, step=replace(step, reason=f"{step.reason} {copies.sentence}"))
    return move


def _wait_for_copies(
    node: Node | None, copies: Comparison, services: Sequence[ServiceTasks]
) -> Move | None:
    """Return the wait if the copies cannot spare this node. A rollback waits only for a known
    difference: the bad version may be what hides them."""
    if node is None or copies.spares(node.address):
        return None
    if copies.agreement is Agreement.DIFFER:
        return Move(copies.sentence, rule=Rule.COPIES_DIFFER)
    if any(node.task in service.unproven and node.task in service.outdated for service in services):
        return None
    return Move(copies.sentence, rule=Rule.COPIES_UNKNOWN)


def _with_sound_leader(step: Step, facts: ClusterAnalysis, copies: Comparison) -> Move | None:
    """Return the move that keeps an outvoted copy from leading. A new node copies the leader, so a
    copy that is known to be wrong must not lead."""
    leader = facts.leader
    if step.kind is StepKind.TRANSFER:
        wrong = step.address
    elif step.address != leader.address:
        wrong = leader.address
    else:
        return None
    if not copies.outvotes(wrong):
        return None
    sound = [
        node
        for node in facts.health.healthy
        if node.address not in copies.odd and node is not leader
    ]
    why = (
        f"{wrong} must not be the leader, because new nodes would copy its data. {copies.sentence}"
    )
    if not (sound and facts.capabilities.leadership_transfer):
        advice = "Leadership cannot be transferred, so stop the leader's task to force an election."
        return Move(f"{why} {advice}", rule=Rule.COPIES_DIFFER)
    successor = sound[0]
    return Move(
        why, Step(StepKind.TRANSFER, successor.address, successor.raft_id, successor.task, why)
    )
