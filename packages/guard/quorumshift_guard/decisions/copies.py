"""Holds a step back until the members' copies of the data allow it.

An ``odd`` member's data differs from the others'. A ``shared`` move is a lock change or a dead
voter's removal that any actor may make. An *unproven* task is an outdated one whose version was
never good, or has failed since.

A comparison is too costly for each observation. So the decision asks for one only before a step
that gives a copy up, makes a new one or moves leadership, and before the deployment ends. The
result is remembered for half a minute.

Example: the leader has lost writes, and the other two agree. It is due first. Leadership moves to
an intact voter before the new node is admitted, so that node gets a whole copy. Then the copies are
compared again, and the odd one is removed.
"""

from collections.abc import Sequence
from dataclasses import replace

from quorumshift.domain.cluster.observation import Node
from quorumshift.domain.cluster.replica_consistency import Agreement, Comparison
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift.domain.handover.steps import Step, StepKind
from quorumshift.domain.rules import Rule
from quorumshift_guard.model.moves import Move
from quorumshift_guard.model.poll_state import ComparisonHistory, list_comparable_tasks
from quorumshift_guard.model.services import ServiceTasks

FRESH_SECONDS = 30.0
"""How long a comparison stays valid."""
RETRY_SECONDS = 3.0
"""How soon an inconclusive comparison is repeated."""
_STEPS_THAT_DROP_A_COPY = (StepKind.REMOVE, StepKind.RELEASE, StepKind.END)
_NEEDS_LEADER = (StepKind.ADMIT, StepKind.TRANSFER)
COMPARING = Move("Comparing data across the nodes.", rule=Rule.COPIES_UNKNOWN, compare=True)


def get_valid_comparison(
    last: ComparisonHistory | None, analysis: ClusterAnalysis
) -> Comparison | None:
    """Return the last comparison if it's recent and covers the same tasks. A passing result also
    stays valid for a subset of them."""
    if last is None:
        return None
    result = last.result
    tasks = list_comparable_tasks(analysis)
    max_age = RETRY_SECONDS if result.agreement is Agreement.UNKNOWN else FRESH_SECONDS
    covers = tasks <= last.tasks if result.allows_any_removal else tasks == last.tasks
    return result if covers and analysis.observation.at - last.at <= max_age else None


def require_consistent_copies(
    move: Move,
    analysis: ClusterAnalysis,
    services: Sequence[ServiceTasks],
    last: ComparisonHistory | None,
    *,
    undo: bool,
) -> Move:
    """Return the move if the members' data allows it. Otherwise, return the comparison, wait or
    leadership transfer that must come first.

    ``undo`` means that a replacement is being undone, which removes only the node that has just
    joined.
    """
    step = move.step
    node = analysis.observation.node(step.address) if step else None
    if not (step and node and analysis.is_plannable) or move.shared or not analysis.leader.task:
        return move
    drops_copy = (
        step.kind in _STEPS_THAT_DROP_A_COPY
        and node in analysis.health.healthy
        and node.task
        and not undo
    )
    if not (drops_copy or step.kind in _NEEDS_LEADER):
        return move
    if (comparison := get_valid_comparison(last, analysis)) is None:
        return replace(COMPARING, due=move.due)
    # The first due node goes next, unless this step only repairs the cluster or serves the bake.
    due_address = next(
        (due_node.address for due_node in move.due[:1] if due_node.rule is None), None
    )
    leaving = node if drops_copy else analysis.observation.node(due_address or "")
    if leaving in analysis.health.healthy and (
        wait := _wait_for_copies(leaving, comparison, services)
    ):
        return replace(wait, due=move.due)
    if leader_move := _require_intact_leader(step, analysis, comparison):
        return replace(leader_move, due=move.due)
    if drops_copy:
        return replace(move, step=replace(step, reason=f"{step.reason} {comparison.sentence}"))
    return move


def _wait_for_copies(
    node: Node | None, comparison: Comparison, services: Sequence[ServiceTasks]
) -> Move | None:
    """Return a wait if the node's copy of the data may be needed. A rollback waits only for a
    confirmed difference, because the bad version may be what prevents the comparison."""
    if node is None or comparison.can_spare(node.address):
        return None
    if comparison.agreement is Agreement.DIFFER:
        return Move(comparison.sentence, rule=Rule.COPIES_DIFFER)
    if any(node.task in service.unproven and node.task in service.outdated for service in services):
        return None
    return Move(comparison.sentence, rule=Rule.COPIES_UNKNOWN)


def _require_intact_leader(
    step: Step, analysis: ClusterAnalysis, comparison: Comparison
) -> Move | None:
    """Return a transfer or a wait if the step would leave a leader whose data differs from the
    majority's. New nodes would copy that data."""
    leader = analysis.leader
    if step.kind is StepKind.TRANSFER:
        next_leader = step.address
    elif step.address != leader.address:
        next_leader = leader.address
    else:
        return None
    if not comparison.outvotes(next_leader):
        return None
    intact_nodes = [
        node
        for node in analysis.health.healthy
        if node.address not in comparison.odd and node is not leader
    ]
    why = (
        f"{next_leader} must not be the leader, because new nodes would copy its data. "
        f"{comparison.sentence}"
    )
    if not (intact_nodes and analysis.capabilities.leadership_transfer):
        advice = "Leadership cannot be transferred, so stop the leader's task to force an election."
        return Move(f"{why} {advice}", rule=Rule.COPIES_DIFFER)
    successor = intact_nodes[0]
    return Move(
        why, Step(StepKind.TRANSFER, successor.address, successor.raft_id, successor.task, why)
    )
