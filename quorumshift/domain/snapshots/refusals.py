"""Explains why a snapshot won't be restored. A ``why`` function returns nothing if it may be."""

import shlex
from collections.abc import Iterable, Sequence

from quorumshift.domain.snapshots.occasions import (
    Occasion,
    RestoreChoice,
    find_occasion,
    find_unsettled_safety_snapshot,
    follows_restore,
    list_default_candidates,
    list_since_last_restore,
)
from quorumshift.domain.snapshots.retention import SavedSnapshot
from quorumshift.domain.version_numbers import format_version

_GZIP_MAGIC = b"\x1f\x8b"
"""RFC 1952, section 2.3.1."""


def explain_wrong_hash(
    snapshot: SavedSnapshot, first_bytes: bytes, snapshots: Sequence[SavedSnapshot]
) -> str:
    """Refuse a file that doesn't end with the hash of its content, and say what to restore instead.
    ``snapshots`` are all those in the bucket, newest first."""
    if first_bytes.startswith(_GZIP_MAGIC) and find_occasion(snapshot) is Occasion.COPY:
        return (
            f"{snapshot.location} is compressed with gzip. Unpack it with `aws s3 cp "
            f"{shlex.quote(snapshot.location)} - | gunzip > snapshot.db`, and repeat the command "
            "with `--snapshot snapshot.db`."
        )
    problem = (
        f"{snapshot.location} doesn't end with the hash of its content, so it's truncated, damaged "
        "or not a snapshot."
    )
    candidates = list_default_candidates(list_since_last_restore(snapshots))
    if snapshot not in candidates[:-1]:
        return f"{problem} Choose another one from `quorumshift snapshot`."
    previous = candidates[candidates.index(snapshot) + 1]
    return (
        f"{problem} To restore the previous one, from {previous.saved_at}, repeat the command with "
        f"`--snapshot {shlex.quote(previous.location)}`."
    )


def why_too_new(
    snapshot: SavedSnapshot, saved_by: tuple[int, ...], running: Iterable[tuple[int, ...]]
) -> str:
    """Refuse a snapshot from a newer minor version than a task runs. An unknown version is
    empty."""
    oldest = min(filter(None, running), default=())[:2]
    if not oldest or saved_by <= oldest:
        return ""
    newer, older = format_version(saved_by), format_version(oldest)
    return (
        f"{snapshot.location} was saved by etcd {newer}, and the tasks run etcd {older}, which "
        f"can't open it. Deploy an image with etcd {newer} first, or choose a snapshot from before "
        "the upgrade."
    )


def why_over_quota(snapshot: SavedSnapshot, quota_bytes: int | None) -> str:
    """Refuse to replace a working cluster with one that would reject every write. A safety snapshot
    is exempt, so that the restore of a full cluster can be undone."""
    if not quota_bytes or snapshot.size < quota_bytes or find_occasion(snapshot) is Occasion.SAFETY:
        return ""
    return (
        f"{snapshot.location} has {snapshot.size:,} bytes, and etcd's quota is {quota_bytes:,} "
        "bytes, so the restored cluster would reject every write. Raise ETCD_QUOTA_BACKEND_BYTES "
        "and deploy that setting first, or choose a smaller snapshot."
    )


def why_no_default(snapshots: Sequence[SavedSnapshot], choice: RestoreChoice | None = None) -> str:
    """Refuse to choose among the snapshots (newest first) if the latest ones may have the data that
    the operator discarded. ``choice`` is the last restore of a snapshot that they named."""
    if safety := find_unsettled_safety_snapshot(snapshots):
        return (
            f"A restore began at {safety.saved_at}, and no snapshot was saved after it, so you "
            "have to choose one. To get the data from just before that restore, run `quorumshift "
            f"recover --snapshot {shlex.quote(safety.location)}`. If you meant to discard that "
            "data, pass the snapshot that you were restoring instead."
        )
    candidates = list_default_candidates(snapshots)
    if not (choice and candidates) or choice.location == candidates[0].location:
        return ""
    if any(follows_restore(snapshot, choice) for snapshot in candidates):
        return ""
    return (
        "No snapshot was saved after the last restore, so the latest one may have the data that "
        "you discarded, and you have to choose one. To restore the same snapshot again, run "
        f"`quorumshift recover --snapshot {shlex.quote(choice.location)}`."
    )
