"""Decides how long the loop waits before its next observation. All times are seconds."""

from __future__ import annotations

from dataclasses import replace

from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.rules import Rule
from quorumshift.guard.decisions.rules import row_of
from quorumshift.guard.decisions.verdict import is_late
from quorumshift.guard.model.cache import Cache
from quorumshift.guard.model.loop_context import LoopContext
from quorumshift.guard.model.poll_state import DoneStep

LONGEST_POLL = 80
"""The function may run for 290, which leaves time for a last step or the checks."""
FRESH = 5.0
"""No step is done on an older observation."""
SOON = 0.01
"""The shortest pause. None would keep a poll from ending with its news."""
RETRY = 0.2
"""After a step has failed."""
BUSY = 1.0
"""While a node is replaced."""
QUIET = 2.0
"""When nothing has happened lately."""
BAKING = 5.0
IDLE = 10.0
"""While somebody is awaited."""


def next_pause(known: LoopContext) -> float:
    """Return the pause after this round. An observation falls on the end of each timed wait."""
    if known.next_round_seconds is not None:
        return known.next_round_seconds
    poll = known.poll
    stable_at = poll.memory.steady_since + known.policy.stabilisation_seconds
    if poll.at < stable_at:
        return min(BUSY, max(SOON, stable_at - known.now))
    if known.decision.move.at_rest and row_of(poll.rule).is_slow:
        if poll.rule is not Rule.BAKING:
            return IDLE
        if bake := poll.memory.bake:
            end = bake.since + known.limits.bake_seconds
            return min(BAKING, max(SOON, end - known.now)) if poll.at < end else QUIET
    changed_at = poll.cache.changed_at if poll.cache else known.now
    if poll.steps:
        changed_at = max(changed_at, poll.steps[-1].at)
    if known.now - changed_at >= IDLE:
        return BAKING if is_late(poll.memory, known.now, known.limits) else QUIET
    return pause_after(poll.steps[-1], known.now) if poll.steps else BUSY


def pause_after(step: DoneStep, now: float) -> float:
    """Return the pause until a step should show. Raft shows a change within moments, and a new
    voter has no lock until we have seen it."""
    if step.kind in (StepKind.LOCK, StepKind.RELEASE):
        return BUSY
    return min(BUSY, max(RETRY, (now - step.at) / 4))


def without_table(cache: Cache, now: float) -> Cache:
    """Return the cache of an execution whose table has just failed. A call that gets no answer
    takes seconds, so the next rounds do without."""
    return replace(cache, read_at=now + LONGEST_POLL)


def needs_thorough_read(known: LoopContext) -> bool:
    """Whether a poll may not rely on its cache: it is about to act, it has no observation yet, or
    another step may follow the last one."""
    steps = known.poll.steps
    has_just_stepped = bool(steps) and known.now - steps[-1].at < BUSY
    return known.must_be_thorough or known.poll.cluster is None or has_just_stepped
