"""Tells the snapshots that this service saved from other files in its bucket, and dates them.

An operator may put any file there, under any key. Its upload time says nothing about the age of
its data, and it may come from another cluster. So a file counts as a copy unless both its key and
the way that it was uploaded are ours.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime

from quorumshift.domain.snapshots.occasions import FINAL_FOLDER
from quorumshift.domain.snapshots.retention import DAILY, SavedSnapshot, format_saved_at

_TIMESTAMP = "[0-9]{8}T[0-9]{6}Z"
_SCHEDULED_KEY = re.compile(rf"{DAILY}/{_TIMESTAMP}/({_TIMESTAMP})\.db")
_DATED_KEY = re.compile(rf"({FINAL_FOLDER}/)?[0-9]{{4}}-[0-9]{{2}}-[0-9]{{2}}/.+\.db")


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
    dated.sort(key=lambda entry: entry[0] or entry[1].uploaded_at)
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
    if scheduled := _SCHEDULED_KEY.fullmatch(file.key):
        try:
            return datetime.fromisoformat(scheduled[1])
        except ValueError:
            return None
    return file.uploaded_at if _DATED_KEY.fullmatch(file.key) else None
