"""The DynamoDB items besides the state, such as the cluster's identity and the sent alerts."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import StrEnum

from quorumshift.domain.serialization import stored_as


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
    BACKUP = "backup"
    NO_BACKUP = "noBackup"


@dataclass(frozen=True, slots=True)
class Identity:
    """Identifies the cluster as it was last seen healthy. Without members, no cluster is known."""

    cluster: str = ""
    """The cluster ID, or an empty string if this type of server has none."""
    members: tuple[str, ...] = ()
    """The Raft ids of its voters."""
    log: tuple[int, ...] = ()
    """The applied log position. Every later leader has these entries (Raft dissertation, section
    3.6.1). If the server restarts its index in each term, the term comes first."""


@dataclass(frozen=True, slots=True)
class Backup:
    """The last daily snapshot. ``at`` is its start time, and ``of`` identifies the cluster."""

    series: str = ""
    """The snapshot's series (see ``retention``). If empty, the next snapshot begins a new one."""
    at: float = 0.0
    of: Identity = Identity()
    error: str = ""
    """Why the latest attempt since this snapshot failed."""


@dataclass(frozen=True, slots=True)
class SentAlert:
    """Records how many ``times`` an alert was sent, and when (``at``) it was last sent."""

    cause: str
    at: float
    times: int = 1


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
