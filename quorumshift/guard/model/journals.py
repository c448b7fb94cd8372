"""What the table keeps beside the state: the cluster's identity, and what was reported."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum


class Journal(StrEnum):
    """An item of the table that keeps the newest values of one kind."""

    IDENTITY = "identity"
    DONE = "done"
    """The last ending of a deployment after which the request ``done`` was sent."""
    EMPTIED = "emptied"
    """When the cluster was last seen scaled to zero."""
    DUE = "due"
    HEALTH = "health"
    OUTAGES = "outages"
    GAPS = "gaps"
    TROUBLES = "troubles"
    """Those that were reported, and have had no all-clear."""
    TURN = "turn"
    """When a reconciler is going to observe for all events until then, and its random number."""
    UNLOCKS = "unlocks"
    SIGHTINGS = "sightings"
    BACKUP = "backup"
    NO_BACKUP = "noBackup"


@dataclass(frozen=True, slots=True)
class Identity:
    """The cluster when it was last seen healthy. Without members, none is known."""

    cluster: str = ""
    """Its id; empty: the server has none."""
    members: tuple[str, ...] = ()
    """The Raft ids of its voters."""
    log: tuple[int, ...] = ()
    """How far its log was applied. Every later leader has these entries (dissertation, section
    3.6.1). A server that counts the entries of each term anew has the term first."""


@dataclass(frozen=True, slots=True)
class Backup:
    """The last daily snapshot: ``at`` which time it began, and ``of`` which cluster it is."""

    series: str = ""
    """See ``retention``. Empty: the next one begins a series."""
    at: float = 0.0
    of: Identity = Identity()
    error: str = ""
    """Why the last try since then has failed."""


@dataclass(frozen=True, slots=True)
class SentAlert:
    """A trouble that was reported so many ``times``, the last one ``at``."""

    cause: str
    at: float
    times: int = 1


@dataclass(frozen=True, slots=True)
class Reported:
    """What the periodic reconciler saw and said last."""

    healthy: tuple[str, ...] = ()
    """The tasks of the healthy voters."""
    told: int | None = None
    """How many were healthy by its last message; ``None``: nothing was wrong."""
    told_at: float = 0.0
    times: int = 0
    """How many messages have said the same."""
