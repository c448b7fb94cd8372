"""Tells from a snapshot's S3 key why it was saved, and chooses the one to restore by default.

Keys start with the date, so that S3 expires them, except for those of scheduled and final
snapshots. An execution's name can't contain a slash, so no deployment's snapshot is ever in one of
the subfolders below. The file's name has the time at which the snapshot was taken, because a copy
doesn't keep the time of the upload. Up to 0.12.0, only a scheduled snapshot's name had all of it.
"""

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from enum import StrEnum

from quorumshift.domain.snapshots.retention import (
    DAILY,
    SavedSnapshot,
    find_last_before_losses,
    format_snapshot_timestamp,
    parse_saved_at,
)

_COPIES_FOLDER = "copied"
_HALTED_FOLDER = "halted"
SAFETY_FOLDER = "before-restore"
RESTORED_FOLDER = "after-restore"
FINAL_FOLDER = "final"
"""The folder of the final snapshots, and the key of the event that asks for one."""
CUT_OFFS_KEY = "revoked-access.json"
"""The record of the access that a restore must not give back."""
RESTORES_JOURNAL = "restores"
COMPLETED_RESTORES_JOURNAL = "restored"
TIMESTAMP = "[0-9]{8}T[0-9]{6}Z"
"""A pattern for the result of ``format_snapshot_timestamp``."""
_MAX_RECENT, _MAX_RECENT_SCHEDULED = 10, 3


class Occasion(StrEnum):
    """Why a snapshot is in the bucket.

    ``DEPLOYMENT``: saved before a deployment. ``DAILY``: saved by the schedule. ``FINAL``: saved by
    ``uninstall``. ``RECOVERY``: a surviving voter's data, saved before it restarted alone.
    ``SAFETY``: the data that a restore was about to replace. ``RESTORED``: saved right after a
    restore. ``COPY``: copied from elsewhere. ``INSTALL``: saved by the first ``install``.
    ``MANUAL``: saved by ``quorumshift snapshot --save``. ``HALTED``: saved from a halted server
    whose log may have had later acknowledged writes.
    """

    DEPLOYMENT = "deployment"
    DAILY = "daily"
    FINAL = "final"
    RECOVERY = "recovery"
    SAFETY = "safety"
    RESTORED = "restored"
    COPY = "copy"
    INSTALL = "install"
    MANUAL = "manual"
    HALTED = "halted"


_OCCASIONS_BY_FOLDER = {
    _COPIES_FOLDER: Occasion.COPY,
    SAFETY_FOLDER: Occasion.SAFETY,
    RESTORED_FOLDER: Occasion.RESTORED,
    DAILY: Occasion.DAILY,
    "install": Occasion.INSTALL,
    "manual": Occasion.MANUAL,
    _HALTED_FOLDER: Occasion.HALTED,
}


@dataclass(frozen=True, slots=True)
class RestoreChoice:
    """Records that the operator chose the snapshot at ``location``, and that it was about to
    replace the cluster's data ``at`` these epoch seconds."""

    location: str
    at: float


@dataclass(frozen=True, slots=True)
class CompletedRestore:
    """Records for ``history`` that the cluster had the snapshot's data ``at`` these epoch
    seconds."""

    snapshot: SavedSnapshot
    at: float


@dataclass(frozen=True, slots=True)
class ListedSnapshot:
    """A snapshot that ``recover`` or ``snapshot`` lists."""

    snapshot: SavedSnapshot
    """Its location, time and size."""
    occasion: Occasion
    """Why it was saved."""
    precedes_loss: bool
    """Whether the cluster was recreated, or its data shrank by more than half, after it."""


def build_snapshot_name(occasion: Occasion, time: str, address: str = "") -> str:
    """Name the snapshot that a command requests at ``HHMMSS``. ``address`` is that of the voter
    whose data a recovery saves."""
    if occasion is Occasion.RECOVERY:
        return f"recover-{time}-{address}"
    if occasion is Occasion.FINAL:
        return f"final-{time}"
    folders = {value: folder for folder, value in _OCCASIONS_BY_FOLDER.items()}
    return f"{folders[occasion]}/{time}"


def build_snapshot_key(name: str, at: float) -> str:
    """Return the key of a snapshot that is taken at these epoch seconds. ``name`` is an
    execution's, or comes from :func:`build_snapshot_name`. In that case ``at`` replaces its time,
    because the operator's clock may be wrong."""
    timestamp = format_snapshot_timestamp(at)
    file, is_requested = re.subn(r"^(.+/|final-|recover-)[0-9]{6}\b", rf"\g<1>{timestamp}", name)
    return f"{_format_day(at)}/{file if is_requested else f'{name}.{timestamp}'}.db"


def build_restored_snapshot_key(at: float) -> str:
    """Return the key of the snapshot that is saved after a restore, at these epoch seconds."""
    return f"{_format_day(at)}/{RESTORED_FOLDER}/{format_snapshot_timestamp(at)}.db"


def build_halted_snapshot_key(at: float) -> str:
    """Return the key of a snapshot that may lack acknowledged writes, at these epoch seconds."""
    return f"{_format_day(at)}/{_HALTED_FOLDER}/{format_snapshot_timestamp(at)}.db"


def _format_day(at: float) -> str:
    return f"{datetime.fromtimestamp(at, UTC):%Y-%m-%d}"


def build_copy_location(bucket: str, day: str, source: str) -> str:
    """Return where in ``bucket`` to copy a snapshot from another bucket or a file."""
    name = re.sub(r"[^\w.-]+", "-", _strip_bucket(source), flags=re.ASCII).strip("-.")
    return f"s3://{bucket}/{day}/{_COPIES_FOLDER}/{name}"


def _strip_bucket(location: str) -> str:
    return re.sub("^s3://[^/]*/", "", location)


def get_snapshot_name(snapshot: SavedSnapshot) -> str:
    """Return the file's name without its extension. For a deployment, return its execution's."""
    return re.sub(rf"(\.{TIMESTAMP})?\.db$", "", snapshot.location.rpartition("/")[2])


def find_occasion(snapshot: SavedSnapshot) -> Occasion:
    """Return why the snapshot is in the bucket."""
    if snapshot.is_copy:
        return Occasion.COPY
    folders = _strip_bucket(snapshot.location).split("/")[:-1]
    name = get_snapshot_name(snapshot)
    for folder, occasion in _OCCASIONS_BY_FOLDER.items():
        if folder in folders:
            return occasion
    for occasion in (Occasion.RECOVERY, Occasion.FINAL):
        if re.fullmatch(build_snapshot_name(occasion, f"([0-9]{{6}}|{TIMESTAMP})", ".+"), name):
            return occasion
    return Occasion.DEPLOYMENT


def list_own_snapshots(snapshots: Sequence[SavedSnapshot]) -> list[SavedSnapshot]:
    """Return the snapshots that this service saved."""
    return [snapshot for snapshot in snapshots if find_occasion(snapshot) is not Occasion.COPY]


def list_default_candidates(snapshots: Sequence[SavedSnapshot]) -> list[SavedSnapshot]:
    """Return the snapshots that may be chosen without the operator naming them.

    A copy has the time of the copy, and may come from another cluster. A safety snapshot has the
    data that the operator decided to discard. A halted server's may lack writes that an earlier
    snapshot has.
    """
    excluded = (Occasion.COPY, Occasion.SAFETY, Occasion.HALTED)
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


def follows_restore(snapshot: SavedSnapshot, choice: RestoreChoice) -> bool:
    """Whether the snapshot certainly began after that restore replaced the data. ``saved_at`` is
    rounded to the minute, so the key is used if it has the second."""
    key = _strip_bucket(snapshot.location)
    occasion = find_occasion(snapshot)
    if occasion is Occasion.RESTORED:
        # An older key has only HHMMSS, so take the date from the folder.
        time = get_snapshot_name(snapshot).removesuffix("Z")[-6:]
        return f"{key[:10].replace('-', '')}T{time}Z" >= format_snapshot_timestamp(choice.at)
    if occasion is Occasion.DAILY:
        return get_snapshot_name(snapshot) > format_snapshot_timestamp(choice.at)
    return parse_saved_at(snapshot) > choice.at


def list_snapshots(snapshots: Sequence[SavedSnapshot]) -> tuple[ListedSnapshot, ...]:
    """Return the snapshots (newest first), each with why it was saved."""
    before_losses = find_last_before_losses(snapshots)
    return tuple(
        ListedSnapshot(snapshot, find_occasion(snapshot), snapshot in before_losses)
        for snapshot in snapshots
    )


def list_recent_snapshots(snapshots: Sequence[SavedSnapshot]) -> tuple[ListedSnapshot, ...]:
    """Return the newest snapshots, and any older one that may be the last before a data loss.
    Both lists are newest first. Copies, and those that the schedule or restores saved, are counted
    separately, so that they don't hide the snapshot that the operator is looking for."""
    counts: Counter[tuple[bool, ...]] = Counter()
    recent = []
    for listed in list_snapshots(snapshots):
        is_scheduled = listed.occasion is Occasion.DAILY
        group = (
            is_scheduled,
            _is_saved_by_restore(listed.snapshot),
            listed.occasion is Occasion.COPY,
        )
        counts[group] += 1
        limit = _MAX_RECENT_SCHEDULED if is_scheduled else _MAX_RECENT
        if counts[group] <= limit or listed.precedes_loss:
            recent.append(listed)
    return tuple(recent)


def describe_origin(snapshot: SavedSnapshot) -> str:
    """Return a sentence that says what saved the snapshot."""
    return {
        Occasion.DAILY: "It is a scheduled snapshot.",
        Occasion.INSTALL: "It was saved by `quorumshift install`, when the cluster was new.",
        Occasion.MANUAL: "It was saved by `quorumshift snapshot`.",
        Occasion.FINAL: "It was saved by `quorumshift uninstall`.",
        Occasion.RECOVERY: "It was saved by an earlier `quorumshift recover`.",
        Occasion.SAFETY: "It has the data that an earlier restore replaced.",
        Occasion.RESTORED: "It was saved right after an earlier restore.",
        Occasion.COPY: "It is a copy, so its data is older than that.",
        Occasion.HALTED: "It was saved from a halted server, so its data is older than that.",
        Occasion.DEPLOYMENT: (
            f"It was saved before execution {get_snapshot_name(snapshot)} deployed anything. If "
            "that execution was a rollback, the snapshot includes the bad version's changes."
        ),
    }[find_occasion(snapshot)]


def describe_lost_writes(snapshot: SavedSnapshot) -> str:
    """Return the subject of a sentence about the writes that the snapshot doesn't contain."""
    if find_occasion(snapshot) is Occasion.COPY:
        return "All writes after the original snapshot was taken"
    if find_occasion(snapshot) is Occasion.HALTED:
        return "All writes from the halting command on"
    return f"All writes after {snapshot.saved_at}"
