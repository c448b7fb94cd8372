"""Tells from a snapshot's S3 key why it was saved, and chooses the one to restore by default.

Keys start with the date, so that they expire, except for those of daily snapshots. An execution's
name can't contain a slash, so no deployment's snapshot is ever in one of the subfolders below.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from enum import StrEnum
from itertools import filterfalse

from quorumshift.domain.snapshots.retention import DAILY, SavedSnapshot, find_last_before_losses

_COPIES_FOLDER = "copied"
_SAFETY_FOLDER = "before-restore"
RESTORED_FOLDER = "after-restore"
_MAX_RECENT = 10


class Occasion(StrEnum):
    """Why a snapshot is in the bucket.

    ``DEPLOYMENT``: saved before a deployment. ``DAILY``: saved by the schedule. ``FINAL``: saved by
    ``uninstall``. ``RECOVERY``: a surviving voter's data, saved before it restarted alone.
    ``SAFETY``: the data that a restore was about to replace. ``RESTORED``: saved right after a
    restore. ``COPY``: copied from elsewhere.
    """

    DEPLOYMENT = "deployment"
    DAILY = "daily"
    FINAL = "final"
    RECOVERY = "recovery"
    SAFETY = "safety"
    RESTORED = "restored"
    COPY = "copy"


@dataclass(frozen=True, slots=True)
class ListedSnapshot:
    """A snapshot that ``recover`` offers."""

    snapshot: SavedSnapshot
    """Its location, time and size."""
    occasion: Occasion
    """Why it was saved."""
    precedes_loss: bool
    """Whether the cluster was recreated, or its data shrank by more than half, after it."""


def build_recovery_snapshot_name(time: str, address: str) -> str:
    """Name the snapshot in which ``quorumshift recover`` saves a voter's data at ``HHMMSS``."""
    return f"recover-{time}-{address}"


def build_safety_snapshot_name(time: str) -> str:
    """Name the snapshot that is saved at ``HHMMSS``, before a restore replaces the data."""
    return f"{_SAFETY_FOLDER}/{time}"


def build_restored_snapshot_key(at: float) -> str:
    """Return the key of the snapshot that is saved after a restore, at these epoch seconds."""
    time = datetime.fromtimestamp(at, UTC)
    return f"{time:%Y-%m-%d}/{RESTORED_FOLDER}/{time:%H%M%S}.db"


def build_copy_location(bucket: str, day: str, source: str) -> str:
    """Return where in ``bucket`` to copy a snapshot from another bucket or a file."""
    name = re.sub(r"[^\w.-]+", "-", _strip_bucket(source), flags=re.ASCII).strip("-.")
    return f"s3://{bucket}/{day}/{_COPIES_FOLDER}/{name}"


def _strip_bucket(location: str) -> str:
    return re.sub("^s3://[^/]*/", "", location)


def get_snapshot_name(snapshot: SavedSnapshot) -> str:
    """Return the file's name without its extension. A deployment's is named after its execution."""
    return snapshot.location.rpartition("/")[2].removesuffix(".db")


def find_occasion(snapshot: SavedSnapshot) -> Occasion:
    """Return why the snapshot is in the bucket."""
    folders = _strip_bucket(snapshot.location).split("/")[:-1]
    name = get_snapshot_name(snapshot)
    if _COPIES_FOLDER in folders:
        return Occasion.COPY
    if _SAFETY_FOLDER in folders:
        return Occasion.SAFETY
    if RESTORED_FOLDER in folders:
        return Occasion.RESTORED
    if DAILY in folders:
        return Occasion.DAILY
    if re.fullmatch(build_recovery_snapshot_name("[0-9]{6}", ".+"), name):
        return Occasion.RECOVERY
    return Occasion.FINAL if re.fullmatch("final-[0-9]{6}", name) else Occasion.DEPLOYMENT


def list_default_candidates(snapshots: Sequence[SavedSnapshot]) -> list[SavedSnapshot]:
    """Return the snapshots that may be chosen without the operator naming them.

    A copy has the time of the copy, and may come from another cluster. A safety snapshot has the
    data that the operator decided to discard.
    """
    excluded = (Occasion.COPY, Occasion.SAFETY)
    return [snapshot for snapshot in snapshots if find_occasion(snapshot) not in excluded]


def list_since_last_restore(snapshots: Sequence[SavedSnapshot]) -> Sequence[SavedSnapshot]:
    """Return the snapshots back to the newest one that a restore saved, including that one. Older
    ones may have the data that the operator discarded. Both lists are newest first."""
    last_restore = next(filter(_is_saved_by_restore, snapshots), None)
    return snapshots[: snapshots.index(last_restore) + 1] if last_restore else snapshots


def find_unsettled_safety_snapshot(snapshots: Sequence[SavedSnapshot]) -> SavedSnapshot | None:
    """Return the last restore's safety snapshot, unless the cluster has been saved since. Without a
    later snapshot, nothing shows whether that restore replaced the data."""
    recent = list_since_last_restore(snapshots)
    if list_default_candidates(recent):
        return None
    return next(filter(_is_saved_by_restore, recent), None)


def _is_saved_by_restore(snapshot: SavedSnapshot) -> bool:
    return find_occasion(snapshot) in (Occasion.SAFETY, Occasion.RESTORED)


def list_recent_snapshots(snapshots: Sequence[SavedSnapshot]) -> tuple[ListedSnapshot, ...]:
    """Return the newest snapshots, and any older one that may be the last before a data loss.
    Both lists are newest first. Those that restores saved are counted separately, so that repeated
    attempts don't hide the snapshot that the operator is looking for."""
    before_losses = find_last_before_losses(snapshots)
    from_restores = list(filter(_is_saved_by_restore, snapshots))
    others = list(filterfalse(_is_saved_by_restore, snapshots))
    listed = {*from_restores[:_MAX_RECENT], *others[:_MAX_RECENT], *before_losses}
    return tuple(
        ListedSnapshot(snapshot, find_occasion(snapshot), snapshot in before_losses)
        for snapshot in snapshots
        if snapshot in listed
    )


def describe_origin(snapshot: SavedSnapshot) -> str:
    """Return a sentence that says what saved the snapshot."""
    return {
        Occasion.DAILY: "It is a daily snapshot.",
        Occasion.FINAL: "It was saved by `quorumshift uninstall`.",
        Occasion.RECOVERY: "It was saved by an earlier `quorumshift recover`.",
        Occasion.SAFETY: "It has the data that an earlier restore replaced.",
        Occasion.RESTORED: "It was saved right after an earlier restore.",
        Occasion.COPY: "It is a copy, so its data is older than that.",
        Occasion.DEPLOYMENT: (
            f"It was saved before execution {get_snapshot_name(snapshot)} deployed anything. If "
            "that execution was a rollback, the snapshot includes the bad version's changes."
        ),
    }[find_occasion(snapshot)]


def describe_lost_writes(snapshot: SavedSnapshot) -> str:
    """Return the subject of a sentence about the writes that the snapshot doesn't contain."""
    if find_occasion(snapshot) is Occasion.COPY:
        return "All writes after the original snapshot was taken"
    return f"All writes after {snapshot.saved_at}"
