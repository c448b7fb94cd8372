"""Surrounds each restart with the declared requests ``drain`` and ``done``.

``done`` is sent whenever all nodes are back, because what ``drain`` switches off may be what the
next node waits for. No poll knows what an earlier deployment has left, so each deployment and
rollback that drains also begins with ``done``. The reconciler sends it after every other ending.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from quorumshift.domain.handover.facts import Facts
from quorumshift.domain.handover.steps import Step, StepKind
from quorumshift.guard.decisions.memory import DoneStep
from quorumshift.guard.decisions.nodes import Move
from quorumshift.guard.decisions.services import ServiceTasks

_OF_A_RESTART = (StepKind.DRAIN, StepKind.RELEASE, StepKind.DONE)


def with_requests(
    move: Move,
    facts: Facts,
    services: Sequence[ServiceTasks],
    steps: Sequence[DoneStep],
    requests: Collection[StepKind],
) -> Move:
    """Return the move, or the request that comes before it. A node that is not ready gets none,
    nor one of a bad version: it may be unable to answer."""
    step, ready = move.step, facts.health.healthy
    last = next((one for one in reversed(steps) if one.kind in _OF_A_RESTART), None)
    owes = last.kind is not StepKind.DONE if last else StepKind.DRAIN in requests
    node = facts.observation.node(step.address) if step and step.kind is StepKind.RELEASE else None
    if node and (node not in ready or any(node.task in one.unproven for one in services)):
        return move
    if node and last and owes and last.address == node.address:
        return move
    if owes and StepKind.DONE in requests and (node or move.whole):
        return Move("All nodes are back.", done_step(facts, "All nodes are back."), due=move.due)
    if node and StepKind.DRAIN in requests:
        drain = Step(StepKind.DRAIN, node.address, node.raft_id, node.task, "It stops next.")
        return Move(drain.reason, drain, due=move.due)
    return move


def done_step(facts: Facts, reason: str) -> Step | None:
    """Return the step ``done``; ``None``: no node answers."""
    node = next((one for one in facts.observation.voters if one.report), None)
    return Step(StepKind.DONE, node.address, node.raft_id, node.task, reason) if node else None
