"""Defines the severity of each event, and which events open an alert that must be resolved.

A new ``Event`` needs an entry in ``KINDS`` and a row in docs/guides/monitoring.md. A kind with
an ``all_clear`` opens an alert, which the executor stores as an ``OpenAlert``. A duty resolves it
with the ``ResolveAlert`` action; see ``decisions.duties.all_clear``.
"""

from dataclasses import dataclass
from enum import StrEnum

from quorumshift.domain.messages.headlines import Event


class Severity(StrEnum):
    """Who should read a message, and when."""

    CRITICAL = "critical"
    """Pages someone. Only events that open an alert are critical, so every page gets resolved."""
    WARNING = "warning"
    """Can wait until the morning."""
    INFO = "info"


@dataclass(frozen=True, slots=True)
class AlertKind:
    """How one ``event`` is reported. Teams filter by the event's name, so it must never change."""

    event: Event
    severity: Severity
    all_clear: str = ""
    """The title of the notification that resolves the alert. Empty if the event opens none."""
    causes: tuple[str, ...] = ()
    """The prefixes of the messages' deduplication keys. Resolving the alert deletes those keys, so
    that a recurring problem is reported again."""
    all_clear_if_observing: str = ""
    """The title to use in observe-only mode, if ``all_clear`` would promise protection."""
    may_page: bool = False
    """Whether an urgent message of this kind is critical, although ``severity`` is lower."""


@dataclass(frozen=True, slots=True)
class OpenAlert:
    """An alert that was first sent at ``since``, and hasn't been resolved."""

    event: str
    since: float
    has_paged: bool


@dataclass(frozen=True, slots=True)
class LoggedAlerts:
    """The open alerts that were sent while the DynamoDB table was unavailable."""

    troubles: tuple[OpenAlert, ...] = ()


OUTAGE = AlertKind(
    Event.OUTAGE,
    Severity.CRITICAL,
    all_clear="enough nodes are healthy again",
    causes=("lost-quorum-", "bootstrap-"),
)
FAILED_LATE = AlertKind(
    Event.FAILED_LATE,
    Severity.CRITICAL,
    all_clear="no voter fails any more",
)
NOT_GUARDED = AlertKind(
    Event.NOT_GUARDED,
    Severity.CRITICAL,
    all_clear="the guard works again",
    causes=("cannot-observe-",),
    all_clear_if_observing="the cluster is observed",
)
HELD = AlertKind(Event.HELD, Severity.WARNING, all_clear="the hold has ended", may_page=True)
NODES_DUE = AlertKind(Event.NODES_DUE, Severity.WARNING, all_clear="no voter is due")
NO_SNAPSHOT = AlertKind(
    Event.NO_SNAPSHOT,
    Severity.WARNING,
    all_clear="no snapshot is missing",
)
UNHEALTHY = AlertKind(
    Event.UNHEALTHY,
    Severity.CRITICAL,
    all_clear="the Raft cluster is healthy again",
)
UNLOCKED = AlertKind(
    Event.UNLOCKED,
    Severity.WARNING,
    all_clear="the guard is back",
    all_clear_if_observing="the unlock has ended",
)
KINDS = (
    OUTAGE,
    UNHEALTHY,
    FAILED_LATE,
    NOT_GUARDED,
    HELD,
    NODES_DUE,
    NO_SNAPSHOT,
    UNLOCKED,
    AlertKind(Event.AT_RISK, Severity.WARNING),
    AlertKind(Event.APPROVAL, Severity.WARNING),
    AlertKind(Event.WAITS, Severity.WARNING),
    AlertKind(Event.ROLLING_BACK, Severity.WARNING),
    AlertKind(Event.ROLLED_BACK, Severity.WARNING),
    AlertKind(Event.FAILED, Severity.WARNING),
    AlertKind(Event.DEPLOYED_IN_PART, Severity.WARNING),
    AlertKind(Event.CLEANED_UP, Severity.WARNING),
    AlertKind(Event.OBSERVED_OUTAGE, Severity.WARNING),
    AlertKind(Event.OBSERVED, Severity.INFO),
    AlertKind(Event.STARTED, Severity.INFO),
    AlertKind(Event.DELAYED, Severity.INFO),
    AlertKind(Event.SUPERSEDED, Severity.INFO),
    AlertKind(Event.DEPLOYED, Severity.INFO),
)
OTHER = AlertKind(Event.OTHER, Severity.WARNING)
"""The kind of an event that this release doesn't recognize."""
_BY_EVENT = {kind.event.value: kind for kind in KINDS}


def get_alert_kind(event: str) -> AlertKind:
    return _BY_EVENT.get(event, OTHER)


def add_open_alert(
    open_alerts: tuple[OpenAlert, ...], new_alert: OpenAlert
) -> tuple[OpenAlert, ...]:
    """Return the open alerts with ``new_alert`` first. If its event already had an alert, keep that
    alert's start time and whether it has paged anyone."""
    existing = next((alert for alert in open_alerts if alert.event == new_alert.event), new_alert)
    merged = OpenAlert(new_alert.event, existing.since, existing.has_paged or new_alert.has_paged)
    return (merged, *remove_open_alert(open_alerts, new_alert.event))


def remove_open_alert(open_alerts: tuple[OpenAlert, ...], event: str) -> tuple[OpenAlert, ...]:
    return tuple(alert for alert in open_alerts if alert.event != event)
