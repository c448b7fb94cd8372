"""Decides when an unresolved alert is repeated.

The first three reminders follow 1, 5 and 21 hours after the original alert, and the rest daily.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass

_INTERVAL_SECONDS = (3600.0, 4 * 3600.0, 16 * 3600.0, 24 * 3600.0)


@dataclass(frozen=True, slots=True)
class SentAlert:
    """Records how many ``times`` an alert was sent, and when (``at``) it was last sent."""

    cause: str
    at: float
    times: int = 1


def interval(times: int) -> float:
    """Return the seconds until the next reminder for an alert that has been sent ``times``
    times."""
    return _INTERVAL_SECONDS[max(1, min(times, len(_INTERVAL_SECONDS))) - 1]


def list_due_causes(
    sent_alerts: Sequence[SentAlert], causes: Collection[str], now: float
) -> list[str]:
    """Return the causes that are new, or due for a reminder."""
    recent = {alert.cause for alert in sent_alerts if now - alert.at < interval(alert.times)}
    return [cause for cause in causes if cause not in recent]


def record_sent(
    sent_alerts: Sequence[SentAlert], causes: Collection[str], now: float
) -> tuple[SentAlert, ...]:
    """Return the sent alerts, with the time and count updated for these causes."""
    times = {alert.cause: alert.times for alert in sent_alerts}
    new = (SentAlert(cause, now, times.get(cause, 0) + 1) for cause in causes)
    return (*new, *(alert for alert in sent_alerts if alert.cause not in causes))


def drop_resolved(
    sent_alerts: Sequence[SentAlert], causes: Collection[str]
) -> tuple[SentAlert, ...]:
    """Keep only the alerts whose cause persists, so that a problem that returns is reported as
    new."""
    return tuple(alert for alert in sent_alerts if alert.cause in causes)
