"""Names the daily snapshots, and decides which of them to keep.

A *series* is a folder of one cluster's snapshots: ``s3://BUCKET/daily/SERIES/FILE``. A new series
begins when the cluster is emptied or restored, so the bucket alone shows which snapshots were the
last before a data loss.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import pairwise

DAILY = "daily"
"""The folder of all series, and the key in the schedule's event."""
DAY_SECONDS = 86_400


@dataclass(frozen=True, slots=True)
class SavedSnapshot:
    """A snapshot of the cluster's data in S3."""

    location: str
    """``s3://…``"""
    saved_at: str
    """When it was saved, for messages: ``2026-12-21 04:00 UTC``."""
    size: int
    """Its size in bytes."""


def format_snapshot_timestamp(at: float) -> str:
    """Format epoch seconds as the name of a file or a series."""
    return f"{datetime.fromtimestamp(at, UTC):%Y%m%dT%H%M%SZ}"


def parse_series(snapshot: SavedSnapshot) -> str:
    """Return the snapshot's series, or an empty string if it isn't a daily snapshot."""
    key = snapshot.location.split("/", 3)[-1]  # without s3://BUCKET/
    folder, _, rest = key.partition("/")
    return rest.rpartition("/")[0] if folder == DAILY else ""


def compute_snapshot_age(snapshot: SavedSnapshot, now: float) -> float:
    """Return the snapshot's age in seconds, accurate to a minute."""
    return now - datetime.fromisoformat(snapshot.saved_at.replace(" UTC", "Z")).timestamp()


def find_last_before_losses(snapshots: Sequence[SavedSnapshot]) -> list[SavedSnapshot]:
    """Return the daily snapshots that may be the last before a data loss, because a new series
    follows or every later snapshot is less than half the size. Both lists are newest first."""
    daily = list(filter(parse_series, snapshots))
    before_losses = []
    largest_later = 0
    for later, snapshot in pairwise(daily):
        largest_later = max(largest_later, later.size)
        if parse_series(snapshot) != parse_series(later) or snapshot.size > 2 * largest_later:
            before_losses.append(snapshot)
    return before_losses


def list_expired_snapshots(
    snapshots: Sequence[SavedSnapshot], days: int, now: float
) -> list[SavedSnapshot]:
    """Return the daily snapshots older than ``days``, except the newest and any last one before a
    data loss. ``snapshots`` must be newest first."""
    before_losses = find_last_before_losses(snapshots)
    return [
        snapshot
        for snapshot in list(filter(parse_series, snapshots))[1:]
        if snapshot not in before_losses
        and compute_snapshot_age(snapshot, now) > days * DAY_SECONDS
    ]
