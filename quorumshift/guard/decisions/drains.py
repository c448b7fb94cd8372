"""Surrounds each restart with the declared requests ``drain`` and ``done``.

``done`` is sent whenever all nodes are back, because what ``drain`` switches off may be what the
next node waits for. No poll knows what an earlier deployment has left, so each deployment and
rollback that drains also begins with ``done``. The reconciler sends it after every other ending.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift.domain.handover.steps import Step, StepKind
from quorumshift.domain.rules import ReplacementReason, Rule
from quorumshift.guard.model.moves import Move
from quorumshift.guard.model.poll_state import DoneStep
from quorumshift.guard.model.services import ServiceTasks

REQUESTS = (StepKind.DRAIN, StepKind.DONE)
_OF_A_RESTART = (*REQUESTS, StepKind.RELEASE)
_HANDOVER_SECONDS = 30.0
"""After so long a node that still leads is asked again."""


def is_for_scale_in(move: Move, steps: Sequence[DoneStep]) -> bool:
    """Whether requests are due although nobody deploys."""
    surplus = any(due_node.due is ReplacementReason.SURPLUS for due_node in move.due)
    return surplus or any(step.kind is StepKind.DRAIN for step in steps)


def with_requests(
    move: Move,
    facts: ClusterAnalysis,
    services: Sequence[ServiceTasks],
    steps: Sequence[DoneStep],
    requests: Collection[StepKind],
) -> Move:
    """Return the move, or the request that comes before it. A node that is not ready gets none: it
    may be unable to answer. Nor does one of a bad version, unless it says that it needs a drain."""
    step = move.step
    cluster = facts.observation
    ready = facts.health.healthy
    last = next((step for step in reversed(steps) if step.kind in _OF_A_RESTART), None)
    if last and last.kind is StepKind.DRAIN and (waits := _wait_for_drain(move, facts, last)):
        return waits
    owes_done = last.kind is not StepKind.DONE if last else StepKind.DRAIN in requests
    node = cluster.node(step.address) if step and step.kind is StepKind.RELEASE else None
    undrained = bool(node and node.report and node.report.undrained)
    bad = node and any(node.task in service.unproven for service in services) and not undrained
    if node and (node not in ready or bad):
        return move
    if node and last and owes_done and last.address == node.address and not undrained:
        return move
    is_same_node = node and last and last.address == node.address
    if owes_done and StepKind.DONE in requests and (node or move.whole) and not is_same_node:
        return Move(
            "All nodes have rejoined.", done_step(facts, "All nodes have rejoined."), due=move.due
        )
    if node and (StepKind.DRAIN in requests or undrained):
        drain = Step(
            StepKind.DRAIN, node.address, node.raft_id, node.task, "This node will be stopped next."
        )
        return Move(drain.reason, drain, due=move.due)
    return move


def _wait_for_drain(move: Move, facts: ClusterAnalysis, drain: DoneStep) -> Move | None:
    """Return the wait for the end of a drain. Meanwhile the cluster need not be able to spare its
    node."""
    node = facts.observation.node(drain.address)
    if not (node and node.report and node.report.undrained and move.due):
        return None
    first = move.due[0]
    releases = not move.step or move.step.kind is StepKind.RELEASE
    is_late = node is facts.health.leader and facts.observation.at - drain.at >= _HANDOVER_SECONDS
    is_next = first.address == node.address and first.rule in (None, Rule.QUORUM_NEEDS_IT)
    if not (is_next and releases) or (is_late and move.step):
        return None
    why = f"{node.address} {node.report.undrained}."
    return Move(why, at_rest=True, due=move.due, rule=Rule.QUORUM_NEEDS_IT)


def done_step(facts: ClusterAnalysis, reason: str) -> Step | None:
    """Return the step ``done``; ``None``: no node answers."""
    node = next((voter for voter in facts.observation.voters if voter.report), None)
    return Step(StepKind.DONE, node.address, node.raft_id, node.task, reason) if node else None
