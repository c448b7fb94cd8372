"""Decides when a message is repeated: at growing intervals up to a day, or once per execution.

Unresolved alerts are repeated daily. The guard sends its first three reminders sooner: 1, 5 and 21
hours after the original alert.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace

from quorumshift.guard.model.duty_result import DutyResult
from quorumshift.guard.model.journals import SentAlert
from quorumshift.guard.model.loop_context import LoopContext
from quorumshift.guard.model.notifications import Notify

_INTERVALS = (3600.0, 4 * 3600.0, 16 * 3600.0, 24 * 3600.0)


def interval(times: int) -> float:
    """Return the seconds until a trouble that was reported so often is reported again."""
    return _INTERVALS[max(1, min(times, len(_INTERVALS))) - 1]


def due(reports: Sequence[SentAlert], causes: Collection[str], now: float) -> list[str]:
    """Return those causes that must be reported now."""
    recent = {report.cause for report in reports if now - report.at < interval(report.times)}
    return [cause for cause in causes if cause not in recent]


def record_sent(
    reports: Sequence[SentAlert], causes: Collection[str], now: float
) -> tuple[SentAlert, ...]:
    """Return what is known once these causes have been reported."""
    times = {report.cause: report.times for report in reports}
    new = (SentAlert(cause, now, times.get(cause, 0) + 1) for cause in causes)
    return (*new, *(report for report in reports if report.cause not in causes))


def drop_resolved(reports: Sequence[SentAlert], causes: Collection[str]) -> tuple[SentAlert, ...]:
    """Forget the troubles that are over. One that returns after its all-clear is news again."""
    return tuple(report for report in reports if report.cause in causes)


def send_once(known: LoopContext, key: str, message: Notify) -> DutyResult:
    """Return the plan that sends a message, unless the execution has sent one with this key."""
    poll = known.poll
    if key in poll.memory.notified:
        return DutyResult(known)
    memory = replace(poll.memory, notified=(*poll.memory.notified, key))
    return DutyResult(replace(known, poll=replace(poll, memory=memory)), [message])
