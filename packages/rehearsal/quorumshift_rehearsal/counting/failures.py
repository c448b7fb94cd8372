"""Counts failures by error message, and lost writes. Callers pass in all times, in seconds."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import NamedTuple

_MAX_DISTINCT_MESSAGES = 10


@dataclass(frozen=True, slots=True)
class Failure:
    """An error message (``what``) and how often it occurred. ``at`` is the time of its first
    occurrence, in seconds since the run started."""

    at: float
    what: str
    count: int


class Failures:
    """Counts failures by message. After ten distinct messages, new ones count as "others"."""

    def __init__(self) -> None:
        self.last: str | None = None
        self._by_message: dict[str, tuple[float, int]] = {}

    def note(self, message: str, at: float) -> None:
        """Count a failure that occurred ``at`` seconds into the run."""
        self.last = message
        if message not in self._by_message and len(self._by_message) >= _MAX_DISTINCT_MESSAGES:
            message = "others"
        first_at, count = self._by_message.get(message, (at, 0))
        self._by_message[message] = (first_at, count + 1)

    def all(self) -> tuple[Failure, ...]:
        """Return the failures in order of first occurrence."""
        return tuple(
            Failure(round(at, 2), message, count)
            for message, (at, count) in self._by_message.items()
        )


@dataclass(frozen=True, slots=True)
class Overwrites:
    """The results of reading keys that are overwritten repeatedly.

    ``stale_reads``: reads that returned a value older than the last acknowledged write.
    ``lost_updates``: keys that still had such a value at the end of the run.
    ``examples``: descriptions of the first few problems.
    """

    reads: int = 0
    stale_reads: int = 0
    lost_updates: int = 0
    examples: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Restore:
    """The writes that had to survive a restore from a snapshot.

    ``before_snapshot``: writes that were acknowledged before the snapshot was taken.
    ``lost``: how many of those, and of the restored cluster's writes, were missing at the end.
    """

    before_snapshot: int
    lost: int


class WriteTimes(NamedTuple):
    """When a write was sent, and when it was acknowledged, in epoch seconds."""

    sent: float
    acknowledged: float


def count_restored_writes(
    writes: Mapping[str, WriteTimes],
    lost: set[str],
    snapshot_at: float,
    restored_at: float,
    *,
    were_all_read: bool = True,
) -> Restore:
    """Count the writes that had to survive. A restore may lose only those that the old cluster
    acknowledged after the snapshot. ``restored_at`` is a time between the two clusters' writes.

    The snapshot was requested at ``snapshot_at``, and taken somewhat later. If it has a write, it
    must also have every write that was acknowledged before that one was sent.
    """
    for key, times in writes.items():
        if were_all_read and key not in lost and times.acknowledged <= restored_at:
            snapshot_at = max(snapshot_at, times.sent)
    return Restore(
        before_snapshot=sum(times.acknowledged < snapshot_at for times in writes.values()),
        lost=sum(not snapshot_at <= writes[key].acknowledged <= restored_at for key in lost),
    )
