"""Adds the result of an action or of an event to what the loop knows."""

from __future__ import annotations

from dataclasses import replace

from quorumshift.domain.errors import ChangeRefused
from quorumshift.domain.rules import Rule
from quorumshift.guard.decisions import pacing
from quorumshift.guard.model.actions import (
    Action,
    AddEvidence,
    Append,
    Bootstrap,
    CheckNode,
    ClaimTurn,
    CompareCopies,
    Deploy,
    RenewLocks,
    Result,
    StartExecution,
    TakeStep,
)
from quorumshift.guard.model.cache import Applied
from quorumshift.guard.model.journals import Identity, Journal
from quorumshift.guard.model.loop_context import LoopContext, Notes
from quorumshift.guard.model.poll_state import MOST_ITEMS, Compared, DoneStep


def after_event(known: LoopContext, applied: Applied) -> LoopContext:
    """Return the knowledge after an event. An execution keeps the new record in its cache."""
    cache = known.poll.cache
    return replace(
        known, applied=applied, poll=replace(known.poll, cache=cache and applied.kept_in(cache))
    )


def after_action(known: LoopContext, action: Action, result: Result) -> LoopContext:
    """Return the knowledge after an action."""
    notes = known.notes
    poll = known.poll
    match action:
        case TakeStep() if result.error:
            return _after_failed_step(known, action, result.error)
        case TakeStep():
            return _after_step(known, action, result.at)
        case RenewLocks(node=service) if result.error and service:
            notes = replace(notes, failed=(*notes.failed, str(result.error)))
        case Append() | AddEvidence() if result.error:
            cache = poll.cache and pacing.without_table(poll.cache, result.at)
            return replace(known, poll=replace(poll, cache=cache))
        case Append(value=Identity() as identity):
            poll = replace(poll, cache=poll.cache and replace(poll.cache, identity=identity))
            return replace(known, poll=poll).with_input(LoopContext.identity, identity)
        case CompareCopies() if result.value:
            copies = Compared.after(
                poll.memory.copies, result.value, known.observation.facts, result.at
            )
            return replace(
                known,
                poll=replace(poll, memory=replace(poll.memory, copies=copies)),
                next_round_seconds=0,
            )
        case _:
            notes = _notes_after(notes, action, result)
    return known.with_notes(notes)


def _notes_after(notes: Notes, action: Action, result: Result) -> Notes:
    """Note the value of an action that a later duty, or the invocation's result, needs."""
    match action:
        case Append(journal=Journal.DONE):
            return replace(notes, done=(*notes.done, "sent done"))
        case StartExecution():
            return replace(notes, done=(*notes.done, f"started {result.value}"))
        case CheckNode():
            return replace(notes, unstored_check=result.value)
        case Deploy():
            return replace(notes, deployed={action.node: result.value})
        case ClaimTurn():  # a write that has failed may be stored, and then the others rely on us
            return replace(notes, has_turn=bool(result.value or result.error))
        case Bootstrap():
            return replace(notes, no_cluster=result.value)
    return notes


def _after_step(known: LoopContext, action: TakeStep, at: float) -> LoopContext:
    """Add the step to the poll, unless it only repeats one that ECS or Raft does not show yet."""
    steps = known.poll.steps
    done = DoneStep(
        at,
        action.step.kind,
        action.step.address,
        action.why,
        action.node,
        known.decision.move.rescues,
    )
    if steps and replace(steps[-1], at=at) == done:
        return replace(known, next_round_seconds=pacing.pause_after(steps[-1], at))
    return replace(
        known, poll=replace(known.poll, steps=(*steps, done)[-MOST_ITEMS:]), next_round_seconds=0
    )


def _after_failed_step(known: LoopContext, action: TakeStep, error: Exception) -> LoopContext:
    """Note why the step has failed. A refusal, or a failure that lasts, gets its rule."""
    why = f"{action.step.kind} {action.node} failed: {error}"
    known = known.with_notes(replace(known.notes, failed=(*known.notes.failed, why)))
    poll = replace(known.poll, waits_for=why)
    is_lasting = action.cluster.at - poll.memory.progress_at >= pacing.LONGEST_POLL
    if is_lasting or isinstance(error, ChangeRefused):
        return replace(
            known, poll=replace(poll, rule=Rule.STEP_REFUSED), next_round_seconds=pacing.BUSY
        )
    return replace(known, poll=poll, next_round_seconds=pacing.RETRY)
