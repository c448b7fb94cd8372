"""Decides when a message is repeated: at growing intervals up to a day, or once per execution.

Unresolved alerts are repeated daily. The guard sends its first three reminders sooner: 1, 5 and 21
hours after the original alert.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace

from quorumshift.guard.model.journals import Told
from quorumshift.guard.model.knowledge import Knowledge
from quorumshift.guard.model.notifications import Notify
from quorumshift.guard.model.plan import Plan

_INTERVALS = (3600.0, 4 * 3600.0, 16 * 3600.0, 24 * 3600.0)


def interval(times: int) -> float:
    """Return the seconds until a trouble that was reported so often is reported again."""
    return _INTERVALS[max(1, min(times, len(_INTERVALS))) - 1]


def due(reports: Sequence[Told], causes: Collection[str], now: float) -> list[str]:
    """Return those causes that must be reported now."""
    recent = {report.cause for report in reports if now - report.at < interval(report.times)}
    return [cause for cause in causes if cause not in recent]


def after_telling(reports: Sequence[Told], causes: Collection[str], now: float) -> tuple[Told, ...]:
    """Return what is known once these causes have been reported."""
    times = {report.cause: report.times for report in reports}
    new = (Told(cause, now, times.get(cause, 0) + 1) for cause in causes)
    return (*new, *(report for report in reports if report.cause not in causes))


def lasting(reports: Sequence[Told], causes: Collection[str]) -> tuple[Told, ...]:
    """Forget the troubles that are over. One that returns after its all-clear is news again."""
    return tuple(report for report in reports if report.cause in causes)


def send_once(known: Knowledge, key: str, message: Notify) -> Plan:
    """Return the plan that sends a message, unless the execution has sent one with this key."""
    poll = known.poll
    if key in poll.memory.notified:
        return Plan(known)
    memory = replace(poll.memory, notified=(*poll.memory.notified, key))
    return Plan(replace(known, poll=replace(poll, memory=memory)), [message])
