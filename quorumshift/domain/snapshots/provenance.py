"""Tells the snapshots that this service saved from other files in its bucket, and dates them.

An operator may put any file there, under any key. Its upload time says nothing about the age of
its data, and it may come from another cluster. So a file counts as a copy unless both its key and
the way that it was uploaded are ours.

The S3 console copies a large file in the way that we upload one, and also renames and re-encrypts
by copying. Such a copy may pass for ours, so a snapshot is dated by the time in its key.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from quorumshift.domain.snapshots.occasions import FINAL_FOLDER, TIMESTAMP
from quorumshift.domain.snapshots.retention import DAILY, SavedSnapshot, format_saved_at

_DAY_FOLDER = rf"(?:{FINAL_FOLDER}/)?(?P<day>[0-9]{{4}}-[0-9]{{2}}-[0-9]{{2}})/"
_SCHEDULED_KEY = re.compile(rf"{DAILY}/{TIMESTAMP}/(?P<time>{TIMESTAMP})\.db")
_TIMED_KEY = re.compile(rf"{_DAY_FOLDER}(.+[/.]|final-)?(?P<time>{TIMESTAMP})\.db")
_RECOVERY_KEY = re.compile(rf"{_DAY_FOLDER}recover-(?P<time>{TIMESTAMP})-.+\.db")
_OLD_KEY = re.compile(rf"{_DAY_FOLDER}.+\.db")
_OLD_KEY_UPLOAD_PERIOD = timedelta(days=2)
"""A key without the time counts as ours if it was uploaded on its date, or on the day after."""


@dataclass(frozen=True, slots=True)
class StoredFile:
    """An object in the snapshot bucket."""

    key: str
    size: int
    uploaded_at: datetime
    is_foreign_upload: bool
    """Whether S3's listing shows that something other than our Lambda functions wrote it."""


def identify_snapshots(bucket: str, files: Iterable[StoredFile]) -> list[SavedSnapshot]:
    """Return the files as snapshots, newest first. A copy has the time of its upload."""
    # The S3 console creates an empty object for each new folder.
    dated = [(_find_time_taken(file), file) for file in files if not file.key.endswith("/")]
    dated.sort(key=lambda entry: (entry[0] or entry[1].uploaded_at, entry[1].uploaded_at))
    return [
        SavedSnapshot(
            location=f"s3://{bucket}/{file.key}",
            saved_at=format_saved_at(taken_at or file.uploaded_at),
            size=file.size,
            is_copy=taken_at is None,
        )
        for taken_at, file in reversed(dated)
    ]


def _find_time_taken(file: StoredFile) -> datetime | None:
    """Return when this service took the snapshot, or ``None`` if it didn't."""
    if file.is_foreign_upload:
        return None
    try:
        for pattern in (_SCHEDULED_KEY, _TIMED_KEY, _RECOVERY_KEY):
            if timed := pattern.fullmatch(file.key):
                return datetime.fromisoformat(timed["time"])
        if old := _OLD_KEY.fullmatch(file.key):
            day = datetime.fromisoformat(old["day"]).replace(tzinfo=UTC)
            return file.uploaded_at if file.uploaded_at - day < _OLD_KEY_UPLOAD_PERIOD else None
    except ValueError:  # there's no such date
        pass
    return None
