"""Collects the load generator's per-second statistics during a benchmark."""

import math
import time
from collections.abc import Iterable
from dataclasses import dataclass

from quorumshift_rehearsal.load import Load, LoadResult, Second


@dataclass(frozen=True, slots=True)
class Window:
    """The load's statistics over all whole seconds that overlap a period. ``total`` counts the
    completed requests that were due in those seconds."""

    total: int
    failed: int
    longest_write_ms: float


def summarize_window(seconds: Iterable[Second], first: float, last: float) -> Window:
    """Combine the statistics from ``first`` to ``last``, in seconds since the load started."""
    inside = [second for second in seconds if math.floor(first) <= second.at <= last]
    return Window(
        total=sum(second.total for second in inside),
        failed=sum(second.failed for second in inside),
        longest_write_ms=max((second.longest_write_ms for second in inside), default=0.0),
    )


class Traffic:
    """Accumulates a load's per-second statistics, because a snapshot has only the latest ones."""

    def __init__(self, load: Load) -> None:
        self._load = load
        self._seconds: dict[int, Second] = {}
        self._began = 0.0

    def look(self) -> None:
        """Collect the latest statistics. Calls must be under ten seconds apart to miss none."""
        snapshot = self._load.snapshot()
        self._began = snapshot.began
        self._seconds |= {second.at: second for second in snapshot.recent}

    def window(self, began: float, ended: float) -> Window:
        """Summarize the load between two times, in epoch seconds."""
        return summarize_window(self._seconds.values(), began - self._began, ended - self._began)

    def flows(self, since: float, rate: int) -> bool:
        """Whether any full second after ``since`` (epoch) had ``rate`` requests and no failure."""
        after = math.floor(since - self._began) + 1
        now = math.floor(time.time() - self._began)
        return any(
            second.total >= rate and not second.failed
            for at, second in self._seconds.items()
            if after <= at < now
        )

    def finish(self) -> LoadResult:
        """End the load and read every acknowledged write back."""
        result = self._load.finish()
        self._seconds = {second.at: second for second in result.timeline}
        return result
