"""Updates the loop's context with the result of an action or an event."""

from dataclasses import replace

from quorumshift.domain.errors import ChangeRefused
from quorumshift.domain.identity import Identity
from quorumshift.domain.rules import Rule
from quorumshift_guard.decisions import pacing
from quorumshift_guard.model.actions import (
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
from quorumshift_guard.model.cache import AppliedChange
from quorumshift_guard.model.journals import Journal
from quorumshift_guard.model.loop_context import LoopContext, Notes
from quorumshift_guard.model.poll_state import MAX_HISTORY_ITEMS, ComparisonHistory, DoneStep


def record_event_result(context: LoopContext, applied: AppliedChange) -> LoopContext:
    """Add an applied event to the context. An execution also caches the updated record."""
    cache = context.poll.cache
    return replace(
        context,
        applied=applied,
        poll=replace(context.poll, cache=cache and applied.update_cache(cache)),
    )


def record_action_result(context: LoopContext, action: Action, result: Result) -> LoopContext:
    """Add an action's value or error to the context, for later duties and rounds to use."""
    notes = context.notes
    poll = context.poll
    match action:
        case TakeStep() if result.error:
            return _record_failed_step(context, action, result.error)
        case TakeStep():
            return _record_step(context, action, result.at)
        # Only scheduled renewals name a service, and only their failures are reported.
        case RenewLocks(node=service) if result.error and service:
            notes = replace(notes, failed=(*notes.failed, str(result.error)))
        # A DynamoDB write has failed.
        case Append() | AddEvidence() if result.error:
            cache = poll.cache and pacing.postpone_table_reads(poll.cache, result.at)
            return replace(context, poll=replace(poll, cache=cache))
        case Append(value=Identity() as identity):
            poll = replace(poll, cache=poll.cache and replace(poll.cache, identity=identity))
            return replace(context, poll=poll).with_input(LoopContext.identity, identity)
        case CompareCopies() if result.value:
            copies = ComparisonHistory.from_result(
                poll.history.copies, result.value, context.observation.analysis, result.at
            )
            return replace(
                context,
                poll=replace(poll, history=replace(poll.history, copies=copies)),
                next_round_seconds=0,
            )
        case _:
            notes = _update_notes(notes, action, result)
    return context.with_notes(notes)


def _update_notes(notes: Notes, action: Action, result: Result) -> Notes:
    """Note the value of an action that a later duty, or the invocation's result, needs."""
    match action:
        case Append(journal=Journal.DONE):
            return replace(notes, done=(*notes.done, "sent done"))
        case StartExecution() if result.value:
            return replace(notes, done=(*notes.done, f"started {result.value}"))
        case CheckNode():
            return replace(notes, unstored_check=result.value)
        case Deploy():
            return replace(notes, deployed={action.node: result.value})
        case ClaimTurn():  # a failed write may have been stored, so others may rely on us
            return replace(notes, has_turn=bool(result.value or result.error))
        case Bootstrap():
            return replace(notes, no_cluster_reason=result.value)
    return notes


def _record_step(context: LoopContext, action: TakeStep, at: float) -> LoopContext:
    """Add the step to the poll, unless it only repeats one that ECS or Raft does not show yet."""
    steps = context.poll.steps
    done_step = DoneStep(
        at,
        action.step.kind,
        action.step.address,
        action.why,
        action.node,
        context.decision.move.rescues,
    )
    if steps and replace(steps[-1], at=at) == done_step:
        return replace(context, next_round_seconds=pacing.pause_after(steps[-1], at))
    return replace(
        context,
        poll=replace(context.poll, steps=(*steps, done_step)[-MAX_HISTORY_ITEMS:]),
        next_round_seconds=0,
    )


def _record_failed_step(context: LoopContext, action: TakeStep, error: Exception) -> LoopContext:
    """Record why a step failed, and schedule a retry. A refusal or a persistent failure is reported
    under ``Rule.STEP_REFUSED``, and retried more slowly."""
    why = f"{action.step.kind} {action.node} failed: {error}"
    context = context.with_notes(replace(context.notes, failed=(*context.notes.failed, why)))
    poll = replace(context.poll, waits_for=why)
    is_lasting = action.cluster.at - poll.history.progress_at >= pacing.MAX_POLL_SECONDS
    if is_lasting or isinstance(error, ChangeRefused):
        return replace(
            context, poll=replace(poll, rule=Rule.STEP_REFUSED), next_round_seconds=pacing.BUSY
        )
    return replace(context, poll=poll, next_round_seconds=pacing.RETRY)
