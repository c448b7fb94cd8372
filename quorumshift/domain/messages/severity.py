"""Chooses the SNS message attributes of a blue/green notification.

They have the same names and values as a guard's, so that one pager filter works for both modes.
"""

from quorumshift.domain.messages.headlines import Event

_CRITICAL = (
    Event.OUTAGE,
    Event.UNHEALTHY,
    Event.NOT_GUARDED,
    Event.MISROUTED,
    Event.UNFINISHED,
    Event.WAITS,  # blue/green sends this only for a stuck rollback
)
_INFO = (Event.STARTED, Event.SUPERSEDED, Event.DEPLOYED)


def message_attributes(service: str, event: str) -> dict[str, str]:
    """Return the SNS attributes that subscribers filter on, including the event's severity."""
    attributes = {"event": str(event), "guard": service}
    if event in _CRITICAL:
        # ``open`` makes a pager open an incident (docs/guides/monitoring.md).
        return {**attributes, "severity": "critical", "state": "open"}
    return {**attributes, "severity": "info" if event in _INFO else "warning"}
