"""Remembers the final snapshot of an ``uninstall``, in case the command has to be run again.

The deployment stack is deleted first, and only it knows the snapshot bucket's name. So an empty
object in the package bucket, which is deleted last, has the snapshot's location in its key.
"""

import contextlib
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.snapshot_bucket import SnapshotBucket
from quorumshift.domain.errors import SnapshotFailed, Transient
from quorumshift.domain.snapshots.retention import SavedSnapshot, compute_snapshot_age
from quorumshift.install.bucket import PackageBucket

_PREFIX = "final-snapshot/"
_RECENT_SECONDS = 3 * 3600
"""Long enough to wait for a slow deletion. After that, clients may be using the service again."""


def record_final_snapshot(bucket: PackageBucket, location: str) -> None:
    """Record an ``s3://`` location. A failure only means that a second run won't know it."""
    with contextlib.suppress(ClientError, Transient):
        bucket.upload_missing({_PREFIX + location.removeprefix("s3://"): b""})


def find_final_snapshot(bucket: PackageBucket, s3: Any) -> SavedSnapshot | None:
    """Return the newest recorded snapshot that is known to still exist."""
    keys = bucket.list_keys() or ()
    paths = {key.removeprefix(_PREFIX) for key in keys if key.startswith(_PREFIX)}
    snapshots: list[SavedSnapshot] = []
    for name in {path.partition("/")[0] for path in paths}:
        with contextlib.suppress(SnapshotFailed):  # the bucket is gone, or we may not list it
            snapshots += SnapshotBucket(s3, name).newest_first()
    recorded = (entry for entry in snapshots if entry.location.removeprefix("s3://") in paths)
    return max(recorded, key=lambda snapshot: snapshot.saved_at, default=None)


def is_recent(snapshot: SavedSnapshot, now: float) -> bool:
    """Return whether the snapshot can still serve as the final one, without the operator's word."""
    return compute_snapshot_age(snapshot, now) <= _RECENT_SECONDS
