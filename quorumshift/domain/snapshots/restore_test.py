"""Decides what a *test restore* has shown about a release of a team's own server.

A node loads a snapshot, saves that state, and loads its own snapshot, without starting a cluster.
That gives three checksums, which must be equal::

    live state --saved by the running release--> backup --> loaded --saved again--> reloaded
     original                                               loaded                  reloaded

If ``reloaded`` differs from ``loaded``, the tested release is at fault. If ``loaded`` differs from
``original``, it may be either release, so a node of the running one gets the same backup.
"""

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from quorumshift.domain.text import and_list

type Checksums = Mapping[str, str]
"""A state's checksum in each format that a release can compute, by the format's name."""

MAX_TESTED_BYTES = 2_000_000_000
"""A larger snapshot might not be tested within a Lambda function's 15 minutes."""
TEST_RECORD_KEY = "last-test-restore.txt"
"""The object in the snapshot bucket that names the last snapshot to pass a test restore."""
UNCHECKED = "unchecked"
"""The key under which a hook's evidence has a sentence that the deployment's result repeats."""
OVERRIDE = "--accept-data-loss (accept-data-loss in the workflow, acceptDataLoss in a request)"
OVERRIDE_REFUSAL = (
    "acceptDataLoss: applies only to blue/green deployments of your own Raft server; omit it"
)
_MAX_STORED_BYTES = 1900
"""S3 allows 2 KB of metadata (Amazon S3 User Guide, "User-defined object metadata")."""
SPOILED_MANUAL = "`quorumshift manual servers/copies#the-running-version-spoils-its-backups`"


class SnapshotHeader(bytes):
    """An empty first piece of a snapshot, with the checksums of the state that it was taken from.
    Code that only copies the snapshot's bytes doesn't have to know about it."""

    checksums: Checksums

    @classmethod
    def of(cls, checksums: Checksums) -> SnapshotHeader:
        header = cls()
        header.checksums = checksums
        return header


class RestoreStatus(StrEnum):
    """How a test restore ended."""

    RESTORED = "restored"
    """The node has reported its checksums."""
    UNREADABLE = "unreadable"
    """The release's code failed to load the snapshot."""
    BROKEN = "broken"
    """The release's code loaded the snapshot, and failed in a later stage."""
    CRASHED = "crashed"
    """The node went away during the test. Its code is the likely cause, but nothing proves that."""
    MISSING = "missing"
    """The release doesn't have the endpoint."""
    TOO_LARGE = "tooLarge"
    """The snapshot is above our limit, or the node has no room for it."""
    UNAVAILABLE = "unavailable"
    """The test couldn't run, for a reason that says nothing about the release's snapshots."""


_FIXES = {
    RestoreStatus.MISSING: "Add the endpoint (docs/raft-over-http.yaml)",
    RestoreStatus.CRASHED: "Check that task's log",
}


@dataclass(frozen=True, slots=True)
class RestoreReply:
    """The result of a test restore on one node. ``problem`` is a clause that explains any status
    other than ``RESTORED``. ``original`` is empty if the snapshot came without checksums."""

    status: RestoreStatus
    problem: str = ""
    original: Checksums = field(default_factory=dict)
    loaded: Checksums = field(default_factory=dict)
    reloaded: Checksums = field(default_factory=dict)

    @property
    def is_compared(self) -> bool:
        """Whether the loaded state has a checksum in one of the original's formats."""
        return bool(self.original.keys() & self.loaded.keys())

    @property
    def misses_original(self) -> bool:
        """Whether the node has shown that it doesn't get the original state from the snapshot."""
        return self.status is RestoreStatus.UNREADABLE or checksums_differ(
            self.original, self.loaded
        )

    @property
    def spoils_snapshots(self) -> bool:
        """Whether the node has shown that its own snapshots don't restore."""
        return self.status is RestoreStatus.BROKEN or checksums_differ(self.loaded, self.reloaded)


@dataclass(frozen=True, slots=True)
class RestoreVerdict:
    """Whether the deployment may continue, and why. ``is_proven`` means that the backup was
    restored, saved and restored again, each time with the original's checksum."""

    passed: bool
    reason: str
    is_proven: bool = False


def parse_checksums(reported: object) -> Checksums:
    """Return the ``Checksums`` in a node's JSON, or none if they're invalid. The values are hashed,
    because they may reveal data and S3 doesn't encrypt metadata."""
    import hashlib  # only here: it loads OpenSSL, which is slow

    if not isinstance(reported, dict) or not all(isinstance(one, str) for one in reported.values()):
        return {}
    checksums = {
        name: hashlib.sha256(json.dumps(value).encode()).hexdigest()[:32]
        for name, value in reported.items()
    }
    return checksums if len(json.dumps(checksums)) <= _MAX_STORED_BYTES else {}


def compute_test_seconds(size: int) -> float:
    """Return how long a node may take for a snapshot of this many bytes. The rate allows for a
    quarter of a vCPU and small values."""
    return 60 + size / 2_000_000


def skip_test(why: str) -> RestoreVerdict:
    """Let the deployment continue without a test."""
    return RestoreVerdict(passed=True, reason=f"The backup was not test-restored, because {why}.")


def judge_restore(
    backup: str,
    new: RestoreReply,
    running: RestoreReply | None,
    *,
    is_required: bool,
    is_urgent: bool,
    is_rollback: bool,
) -> RestoreVerdict:
    """Decide whether the new release may have the data.

    ``running`` is the running release's result for the same ``backup``, if the new one missed the
    original. ``is_required`` is ``raft.checksums``. ``is_urgent`` marks a rollback or a fix during
    an outage, which a test that can't run doesn't stop. Only a rollback may lack the backup's
    checksum format, because a fix can compute it.
    """
    if new.misses_original:
        return _refuse(_explain_mismatch(backup, new, running))
    if new.spoils_snapshots:
        symptom = new.problem or "its own snapshot of that data restores with a different checksum"
        return _refuse(
            f"the new version would spoil every later backup: it loaded {backup}, but {symptom}. "
            "Fix its snapshot code"
        )
    if new.status is not RestoreStatus.RESTORED:
        must_run = is_required or new.status is RestoreStatus.CRASHED
        if is_urgent or not must_run or new.status is RestoreStatus.TOO_LARGE:
            return skip_test(new.problem)
        fix = _FIXES.get(new.status, "Deploy again")
        return _refuse(f"the backup could not be test-restored, because {new.problem}. {fix}")
    if new.is_compared:
        reason = (
            f"The new version restored {backup}, saved that data and restored it again, each time "
            "with the original's checksum."
        )
        return RestoreVerdict(passed=True, reason=reason, is_proven=True)
    if new.original and not is_rollback:
        formats = and_list(sorted(f'"{name}"' for name in new.original))
        return _refuse(
            f"the new version shares no checksum format with {backup}, so lost data would go "
            f"unnoticed. Have it also compute one of the backup's formats ({formats})"
        )
    why = "they share no checksum format" if new.original else "the backup has no checksum"
    reason = (
        f"The new version loaded {backup}, and its own snapshot of that data restored correctly. "
        f"What it loaded was not compared with the original, because {why}."
    )
    return RestoreVerdict(passed=True, reason=reason)


def _explain_mismatch(backup: str, new: RestoreReply, running: RestoreReply | None) -> str:
    """Say which release keeps the backup from being restored."""
    symptom = new.problem or "the loaded data has a different checksum than the original"
    if running and running.misses_original:
        return (
            f"the running version spoils its backups: it can't restore {backup} correctly itself, "
            "so this is not the new version's fault. Do not stop any task, because some data may "
            f"exist only in their memory. To keep that data, follow {SPOILED_MANUAL}"
        )
    if running and running.is_compared:
        return (
            f"the new version misreads {backup}: {symptom}. The running version restores that "
            "backup correctly, so fix the new code that loads a snapshot"
        )
    if running and running.status is RestoreStatus.CRASHED:
        return (
            f"the running version can't restore its backups either: {running.problem}. That task "
            f"was a voter, so do not stop any other, and follow {SPOILED_MANUAL}"
        )
    return (
        f"the new version doesn't get the original data from {backup}: {symptom}. No task of the "
        "running version has tested that backup, so either version may be at fault. If a "
        "redeployment of the running version fails in the same way, do not stop any task, and "
        f"follow {SPOILED_MANUAL}"
    )


def _refuse(problem: str) -> RestoreVerdict:
    return RestoreVerdict(passed=False, reason=f"{problem}. To continue anyway, use {OVERRIDE}")


def checksums_differ(first: Checksums, second: Checksums) -> bool:
    """Whether the two have different values in a format that they share."""
    return any(first[name] != second[name] for name in first.keys() & second.keys())
