"""Decides how long the loop waits before its next observation. All times are seconds."""

from dataclasses import replace

from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.rules import Rule
from quorumshift_guard.decisions.rules import row_of
from quorumshift_guard.decisions.verdict import is_late
from quorumshift_guard.model.cache import Cache
from quorumshift_guard.model.loop_context import LoopContext
from quorumshift_guard.model.poll_state import DoneStep

MAX_POLL_SECONDS = 80
"""The Lambda function may run for 290 seconds, which leaves time for a last step or the checks."""
MAX_OBSERVATION_AGE_SECONDS = 5.0
"""No step is taken on an older observation."""
SOON = 0.01
"""The shortest pause. A pause of zero would keep a poll from returning its updates."""
RETRY = 0.2
"""The pause after a failed step."""
BUSY = 1.0
"""The pause while a node is being replaced."""
QUIET = 2.0
"""The pause when nothing has happened recently."""
BAKING = 5.0
IDLE = 10.0
"""The pause during a long wait, such as for an approval."""


def next_pause(context: LoopContext) -> float:
    """Return the pause before the next observation, shortened so that it ends with any
    stabilisation wait or bake."""
    if context.next_round_seconds is not None:
        return context.next_round_seconds
    poll = context.poll
    stable_at = poll.history.steady_since + context.policy.stabilisation_seconds
    if poll.at < stable_at:
        return min(BUSY, max(SOON, stable_at - context.now))
    if context.decision.move.at_rest and row_of(poll.rule).is_slow:
        if poll.rule is not Rule.BAKING:
            return IDLE
        if bake := poll.history.bake:
            end = bake.since + context.settings.bake_seconds
            return min(BAKING, max(SOON, end - context.now)) if poll.at < end else QUIET
    changed_at = poll.cache.changed_at if poll.cache else context.now
    if poll.steps:
        changed_at = max(changed_at, poll.steps[-1].at)
    if context.now - changed_at >= IDLE:
        # Nothing has changed lately. Past the node timeout, poll as slowly as during a bake.
        return BAKING if is_late(poll.history, context.now, context.settings) else QUIET
    return pause_after(poll.steps[-1], context.now) if poll.steps else BUSY


def pause_after(step: DoneStep, now: float) -> float:
    """Return how long to wait for a step's effect. Raft changes are polled sooner than locks: they
    show within moments, and a new voter stays unlocked until the guard observes it."""
    if step.kind in (StepKind.LOCK, StepKind.RELEASE):
        return BUSY
    # Back off as the step gets older.
    return min(BUSY, max(RETRY, (now - step.at) / 4))


def postpone_table_reads(cache: Cache, now: float) -> Cache:
    """Make the next rounds use the cache after DynamoDB has failed, because each unanswered call
    takes seconds."""
    return replace(cache, read_at=now + MAX_POLL_SECONDS)


def needs_thorough_read(context: LoopContext) -> bool:
    """Whether a poll may not rely on its cache: it is about to act, it has no observation yet, or
    another step may follow the last one."""
    steps = context.poll.steps
    has_just_stepped = bool(steps) and context.now - steps[-1].at < BUSY
    return context.must_list_tasks or context.poll.cluster is None or has_just_stepped
