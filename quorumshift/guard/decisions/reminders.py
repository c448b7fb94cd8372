"""Decides when a lasting trouble is reported again: at growing intervals, and then once a day."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from quorumshift.guard.model.journals import Told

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
