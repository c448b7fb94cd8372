"""Defines the severity of each event, and which events open an alert that must be resolved.

A new ``Event`` needs an entry in ``KINDS`` and a row in docs/reference/monitoring.md. A kind with
an ``all_clear`` opens an alert, which the executor stores as a ``OpenAlert``. A duty resolves it with
the ``Over`` action; see ``decisions.duties.all_clear``.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from quorumshift.domain.messages.headlines import Event


class Severity(StrEnum):
    """Who should read a message, and when."""

    CRITICAL = "critical"
    """Wake somebody up. Only a trouble is critical, so that each page is resolved."""
    WARNING = "warning"
    """It can wait for the morning."""
    INFO = "info"


@dataclass(frozen=True, slots=True)
class AlertKind:
    """The messages of one ``event``. Teams filter by that name, so it never changes."""

    event: Event
    severity: Severity
    all_clear: str = ""
    """The title of the message which says that the trouble is over."""
    causes: tuple[str, ...] = ()
    """How the causes begin that keep its messages from being repeated. The all-clear forgets them,
    so that a trouble which returns is reported again."""
    all_clear_if_observing: str = ""
    """The title for a guard that only observes, where ``all_clear`` would promise protection."""


@dataclass(frozen=True, slots=True)
class OpenAlert:
    """One that was reported, first at ``since``, and has had no all-clear."""

    event: str
    since: float
    has_paged: bool


@dataclass(frozen=True, slots=True)
class Logged:
    """The open troubles that were reported while the table was down."""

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
HELD = AlertKind(Event.HELD, Severity.WARNING, all_clear="the hold has ended")
NODES_DUE = AlertKind(Event.NODES_DUE, Severity.WARNING, all_clear="no voter is due")
NO_SNAPSHOT = AlertKind(
    Event.NO_SNAPSHOT,
    Severity.WARNING,
    all_clear="no daily snapshot is missing",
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
"""The kind of a stored outcome that this release doesn't recognize."""
_BY_EVENT = {kind.event.value: kind for kind in KINDS}
_LEGACY_TITLES = {
    "deployed in part": Event.DEPLOYED_IN_PART,
    "deployed": Event.DEPLOYED,
    "restored": Event.ROLLED_BACK,
    "rolled back": Event.ROLLED_BACK,
    "superseded": Event.SUPERSEDED,
    "replaced": Event.SUPERSEDED,
}
"""The titles that releases up to 0.5.0 stored for a later state to send. Never reword these."""


def kind_of(event: str) -> AlertKind:
    """Look up an event's kind."""
    return _BY_EVENT.get(event, OTHER)


def classify(subject: str) -> Event:
    """Infer the event of an outcome that release 0.5.0 or earlier stored only as text."""
    title = subject.partition(": ")[2]
    return next(
        (event for old, event in _LEGACY_TITLES.items() if title.startswith(old)), Event.OTHER
    )


def after_report(troubles: tuple[OpenAlert, ...], new: OpenAlert) -> tuple[OpenAlert, ...]:
    """Return the open troubles after a message. One that has paged once stays marked so."""
    old = next((trouble for trouble in troubles if trouble.event == new.event), new)
    merged = OpenAlert(new.event, old.since, old.has_paged or new.has_paged)
    return (merged, *after_all_clear(troubles, new.event))


def after_all_clear(troubles: tuple[OpenAlert, ...], event: str) -> tuple[OpenAlert, ...]:
    """Return the open troubles without this one."""
    return tuple(trouble for trouble in troubles if trouble.event != event)
