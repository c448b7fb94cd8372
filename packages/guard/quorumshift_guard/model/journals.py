"""The DynamoDB items besides the state, such as the cluster's identity and the sent alerts."""

from dataclasses import dataclass, field
from enum import StrEnum

from quorumshift.domain.serialization import stored_as
from quorumshift.domain.snapshots.backups import ALERTS_JOURNAL, ATTEMPTS_JOURNAL


class Journal(StrEnum):
    """An item of the table that keeps the newest values of one kind."""

    IDENTITY = "identity"
    DONE = "done"
    """The ID and status of the last unfinished deployment after which the nodes were sent the
    ``done`` request."""
    EMPTIED = "emptied"
    """When the cluster was last seen scaled to zero."""
    DUE = "due"
    HEALTH = "health"
    OUTAGES = "outages"
    GAPS = "gaps"
    TROUBLES = "troubles"
    """The alerts that were sent and haven't been resolved."""
    TURN = "turn"
    """When one reconciler will observe on behalf of all events so far, and its random number."""
    UNLOCKS = "unlocks"
    SIGHTINGS = "sightings"
    """The ``ObserveOnlyState``."""
    BACKUP = ATTEMPTS_JOURNAL
    NO_BACKUP = ALERTS_JOURNAL


@dataclass(frozen=True, slots=True)
class ReportedHealth:
    """The cluster's health as the periodic reconciler last observed and reported it."""

    healthy: tuple[str, ...] = ()
    """The tasks of the healthy voters."""
    reported_count: int | None = field(default=None, metadata=stored_as("told"))
    """The number of healthy voters in the last message, or ``None`` if nothing was wrong."""
    reported_at: float = field(default=0.0, metadata=stored_as("toldAt"))
    times: int = 0
    """How many consecutive messages have reported that number."""
