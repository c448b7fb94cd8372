"""Time limits for real work, which a busy machine does not use up.

A stage shortens AWS's limits by its speed, but its tasks and functions get no faster. So a stalled
second would cost them a minute. A limit counts only the time in which they could run.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable
from pathlib import Path

_LONGEST_GAP = 0.5
"""Real seconds between two polls, beyond which this process itself was stalled."""
_LEAST_SHARE = 0.1
"""So that a limit also ends on a machine that stays overloaded."""


def processor_share(load: Path = Path("/proc/loadavg")) -> float:
    """Return how much of a processor each thread that wants one gets now, at most 1. The file's
    fourth field begins with their number, which includes the reader (``man proc_loadavg``)."""
    others = int(load.read_text(encoding="ascii").split()[3].partition("/")[0]) - 1
    processors = os.cpu_count() or 1
    return max(_LEAST_SHARE, processors / max(processors, others))


class Limit:
    """So many real seconds of a machine that has time. Poll it several times a second."""

    def __init__(
        self,
        seconds: float,
        clock: Callable[[], float] = time.monotonic,
        share: Callable[[], float] = processor_share,
    ) -> None:
        self._left, self._clock, self._share = seconds, clock, share
        self._polled = clock()

    def is_over(self) -> bool:
        """Count the time since the last poll, and return whether none is left."""
        before, self._polled = self._polled, self._clock()
        self._left -= min(self._polled - before, _LONGEST_GAP) * self._share()
        return self._left <= 0
