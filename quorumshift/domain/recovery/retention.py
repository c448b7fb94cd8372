"""Names the daily snapshots, and decides which of them are kept.

A *series* is a folder with the snapshots of one cluster. After that was emptied or restored, a new
one begins. So the bucket alone shows which snapshots were the last before a loss.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime
from itertools import pairwise

from quorumshift.domain.recovery.quorum_recovery import SavedSnapshot

DAILY = "daily"
"""The folder of all series, and the key in the schedule's event."""
DAY_SECONDS = 86_400


def stamp(at: float) -> str:
    """Return a time as the name of a file or a series."""
    return f"{datetime.fromtimestamp(at, UTC):%Y%m%dT%H%M%SZ}"


def series_of(snapshot: SavedSnapshot) -> str:
    """Return its series; empty: it is no daily snapshot."""
    folder, _, rest = snapshot.location.split("/", 3)[-1].partition("/")
    return rest.rpartition("/")[0] if folder == DAILY else ""


def age_of(snapshot: SavedSnapshot, now: float) -> float:
    """Return its age in seconds, to the minute."""
    return now - datetime.fromisoformat(snapshot.saved_at.replace(" UTC", "Z")).timestamp()


def last_before_losses(snapshots: Sequence[SavedSnapshot]) -> list[SavedSnapshot]:
    """Return the daily snapshots after which a new series began, or after which none had half the
    size. Both lists have the newest first."""
    daily = list(filter(series_of, snapshots))
    kept = []
    largest_later = 0
    for later, snapshot in pairwise(daily):
        largest_later = max(largest_later, later.size)
        if series_of(snapshot) != series_of(later) or snapshot.size > 2 * largest_later:
            kept.append(snapshot)
    return kept


def expired(snapshots: Sequence[SavedSnapshot], days: int, now: float) -> list[SavedSnapshot]:
    """Return the daily snapshots to delete: never the newest, nor the last before a loss."""
    kept = last_before_losses(snapshots)
    return [
        snapshot
        for snapshot in list(filter(series_of, snapshots))[1:]
        if snapshot not in kept and age_of(snapshot, now) > days * DAY_SECONDS
    ]
