"""Counts failures by error message, and lost writes. Callers pass in all times, in seconds."""

from collections.abc import Mapping
from dataclasses import dataclass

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

    ``before_snapshot``: writes that were acknowledged before the snapshot began.
    ``lost``: how many of those, and of the writes after the restore, were missing at the end.
    """

    before_snapshot: int
    lost: int


def count_restored_writes(
    acknowledged_at: Mapping[str, float], lost: set[str], snapshot_at: float, restored_at: float
) -> Restore:
    """Count the writes that had to survive. Any restore loses those that follow the snapshot."""
    return Restore(
        before_snapshot=sum(at < snapshot_at for at in acknowledged_at.values()),
        lost=sum(not snapshot_at <= acknowledged_at[key] <= restored_at for key in lost),
    )
