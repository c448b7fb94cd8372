"""Names the scheduled snapshots, and decides which of them to keep.

A *series* is a folder of one cluster's snapshots: ``s3://BUCKET/daily/SERIES/FILE``. A new series
begins when the cluster is emptied or restored, so the bucket alone shows which snapshots were the
last before a data loss.

All snapshots are kept for an hour, one an hour for a day, and one a day until they expire.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import groupby, pairwise

DAILY = "daily"
"""The folder of all series, and the key in the schedule's event."""
HOUR_SECONDS = 3600
DAY_SECONDS = 86_400
_SLACK_SECONDS = 120
"""Snapshots are never exactly an hour apart, and their times are rounded to the minute."""


@dataclass(frozen=True, slots=True)
class SavedSnapshot:
    """A snapshot of the cluster's data in S3."""

    location: str
    """``s3://…``"""
    saved_at: str
    """When it was saved, for messages: ``2026-12-21 04:00 UTC``."""
    size: int
    """Its size in bytes."""
    is_copy: bool = False
    """Whether someone else put the file into the bucket. ``savedAt`` is then the upload's time."""


def format_snapshot_timestamp(at: float) -> str:
    """Format epoch seconds as the name of a file or a series."""
    return f"{datetime.fromtimestamp(at, UTC):%Y%m%dT%H%M%SZ}"


def format_saved_at(time: datetime) -> str:
    """Format a time as :attr:`SavedSnapshot.saved_at`."""
    return f"{time.astimezone(UTC):%Y-%m-%d %H:%M} UTC"


def parse_series(snapshot: SavedSnapshot) -> str:
    """Return the snapshot's series, or an empty string if it isn't a scheduled snapshot."""
    key = snapshot.location.split("/", 3)[-1]  # without s3://BUCKET/
    folder, _, rest = key.partition("/")
    return rest.rpartition("/")[0] if folder == DAILY and not snapshot.is_copy else ""


def compute_snapshot_age(snapshot: SavedSnapshot, now: float) -> float:
    """Return the snapshot's age in seconds, accurate to a minute."""
    return now - parse_saved_at(snapshot)


def parse_saved_at(snapshot: SavedSnapshot) -> float:
    """Return when the snapshot was saved, in epoch seconds rounded down to the minute."""
    return datetime.fromisoformat(snapshot.saved_at.replace(" UTC", "Z")).timestamp()


def find_last_before_losses(snapshots: Sequence[SavedSnapshot]) -> list[SavedSnapshot]:
    """Return the scheduled snapshots that may be the last before a data loss, because a new series
    follows or every later snapshot is less than half the size. Both lists are newest first."""
    before_losses = []
    largest_later = 0
    for later, snapshot in pairwise(filter(parse_series, snapshots)):
        largest_later = max(largest_later, later.size)
        if parse_series(snapshot) != parse_series(later) or snapshot.size > 2 * largest_later:
            before_losses.append(snapshot)
    return before_losses


def list_expired_snapshots(
    snapshots: Sequence[SavedSnapshot], days: int, now: float
) -> list[SavedSnapshot]:
    """Return the scheduled snapshots that are older than ``days`` or can be thinned out, except the
    newest and any last one before a data loss. Both lists are newest first."""
    scheduled = list(filter(parse_series, snapshots))
    before_losses = find_last_before_losses(scheduled)
    surplus = {
        snapshot
        for _, series in groupby(reversed(scheduled), parse_series)
        for snapshot in _thin_out(list(series), now)
    }
    return [
        snapshot
        for snapshot in scheduled[1:]
        if snapshot not in before_losses
        and (snapshot in surplus or compute_snapshot_age(snapshot, now) > days * DAY_SECONDS)
    ]


def _thin_out(series: Sequence[SavedSnapshot], now: float) -> Iterator[SavedSnapshot]:
    """Yield the snapshots of a series (oldest first) that can go without leaving too long a gap.

    Measuring gaps, and not calendar hours, keeps the last snapshot before a quiet period, and each
    of a series that was saved only once a day. Where the data shrank by more than half, the
    snapshots on both sides are kept too, even if it has grown again.
    """
    last_kept = series[0]
    for snapshot, following in pairwise(series[1:]):
        age = compute_snapshot_age(snapshot, now)
        longest_gap = DAY_SECONDS if age > DAY_SECONDS else HOUR_SECONDS
        gap = parse_saved_at(following) - parse_saved_at(last_kept)
        has_shrunk = snapshot.size > 2 * following.size or last_kept.size > 2 * snapshot.size
        if age > HOUR_SECONDS and gap <= longest_gap + _SLACK_SECONDS and not has_shrunk:
            yield snapshot
        else:
            last_kept = snapshot
