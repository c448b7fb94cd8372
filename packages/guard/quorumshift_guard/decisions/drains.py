"""Surrounds each restart with the declared requests ``drain`` and ``done``.

``report.undrained`` is a node's own reason why it still needs draining. An *unproven* task is an
outdated one whose version was never good, or has failed since.

``done`` is sent whenever all nodes are back, because what ``drain`` switches off may be what the
next node waits for. No poll knows what an earlier deployment has left, so each deployment and
rollback that drains also begins with ``done``. The reconciler sends it after every other ending.
"""

from collections.abc import Collection, Sequence

from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift.domain.handover.steps import Step, StepKind
from quorumshift.domain.rules import ReplacementReason, Rule
from quorumshift_guard.model.moves import Move
from quorumshift_guard.model.poll_state import DoneStep
from quorumshift_guard.model.services import ServiceTasks

REQUESTS = (StepKind.DRAIN, StepKind.DONE)
_RESTART_STEPS = (*REQUESTS, StepKind.RELEASE)
_HANDOVER_SECONDS = 30.0
"""How long to wait before draining a node again if it's still the leader."""


def is_for_scale_in(move: Move, steps: Sequence[DoneStep]) -> bool:
    """Whether requests are needed outside a deployment: a node is surplus, or one has been
    drained."""
    surplus = any(due_node.due is ReplacementReason.SURPLUS for due_node in move.due)
    return surplus or any(step.kind is StepKind.DRAIN for step in steps)


def with_requests(
    move: Move,
    analysis: ClusterAnalysis,
    services: Sequence[ServiceTasks],
    steps: Sequence[DoneStep],
    requests: Collection[StepKind],
) -> Move:
    """Return the move, or the ``drain`` or ``done`` request that must precede it.

    An unready node is released without a request, because it may be unable to respond. So is a node
    of a bad version, unless it reports that it needs draining.
    """
    step = move.step
    cluster = analysis.observation
    ready = analysis.health.healthy
    last_step = next((step for step in reversed(steps) if step.kind in _RESTART_STEPS), None)
    if (
        last_step
        and last_step.kind is StepKind.DRAIN
        and (wait := _wait_for_drain(move, analysis, last_step))
    ):
        return wait
    owes_done = last_step.kind is not StepKind.DONE if last_step else StepKind.DRAIN in requests
    node = cluster.node(step.address) if step and step.kind is StepKind.RELEASE else None
    undrained = bool(node and node.report and node.report.undrained)
    skips_drain = (
        node and any(node.task in service.unproven for service in services) and not undrained
    )
    if node and (node not in ready or skips_drain):
        return move
    # This node has already been drained, so release it.
    if node and last_step and owes_done and last_step.address == node.address and not undrained:
        return move
    is_same_node = node and last_step and last_step.address == node.address
    if (
        owes_done
        and StepKind.DONE in requests
        and (node or move.is_fully_healthy)
        and not is_same_node
    ):
        return Move(
            "All nodes have rejoined.",
            build_done_step(analysis, "All nodes have rejoined."),
            due=move.due,
        )
    if node and (StepKind.DRAIN in requests or undrained):
        drain = Step(
            StepKind.DRAIN, node.address, node.raft_id, node.task, "This node will be stopped next."
        )
        return Move(drain.reason, drain, due=move.due)
    return move


def _wait_for_drain(move: Move, analysis: ClusterAnalysis, drain: DoneStep) -> Move | None:
    """Return a wait while the next node to replace is still draining, even if the cluster can't
    spare it yet. Return ``None`` if there's no such node, or if an overdue leader should be drained
    again."""
    node = analysis.observation.node(drain.address)
    if not (node and node.report and node.report.undrained and move.due):
        return None
    first_due = move.due[0]
    is_release_or_wait = not move.step or move.step.kind is StepKind.RELEASE
    is_late = (
        node is analysis.health.leader and analysis.observation.at - drain.at >= _HANDOVER_SECONDS
    )
    is_next = first_due.address == node.address and first_due.rule in (None, Rule.QUORUM_NEEDS_IT)
    if not (is_next and is_release_or_wait) or (is_late and move.step):
        return None
    why = f"{node.address} {node.report.undrained}."
    return Move(why, at_rest=True, due=move.due, rule=Rule.QUORUM_NEEDS_IT)


def build_done_step(analysis: ClusterAnalysis, reason: str) -> Step | None:
    """Build a ``done`` request for the first responding voter, or return ``None`` if none
    responds."""
    node = next((voter for voter in analysis.observation.voters if voter.report), None)
    return Step(StepKind.DONE, node.address, node.raft_id, node.task, reason) if node else None
