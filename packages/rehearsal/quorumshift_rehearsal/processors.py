"""How busy this machine is. Without time on a processor, healthy nodes answer too late.

So a rehearsal without ``--rate`` offers only the load that the free processors can carry.
"""

from __future__ import annotations

import contextlib
import os
import time
from pathlib import Path

LEAST_RATE = 25
"""Requests a second. The alarms need some requests to green in each rehearsed minute."""
_ENOUGH_PROCESSORS = 1.5
"""So many free ones carry a sample's whole rate with three nodes."""
_SAMPLE_SECONDS = 0.5


def carried_rate(most: int, nodes: int, free: float) -> int:
    """Requests a second that ``free`` processors carry, in steps of five. Pure.

    More nodes count twice: each stores every write, and each takes processor time while idle."""
    share = free / _ENOUGH_PROCESSORS * (3 / nodes) ** 2
    return min(most, max(LEAST_RATE, 5 * round(most * share / 5)))


def free_processors(limit: Path = Path("/sys/fs/cgroup/cpu.max")) -> float:
    """How many processors this process may use and nobody else does, measured for half a second.
    ``limit``: a container's quota, as ``QUOTA PERIOD`` (the kernel's "Control Group v2")."""
    usable = float(len(os.sched_getaffinity(0)))
    with contextlib.suppress(OSError, ValueError):  # no such file, or the quota is "max"
        quota, period = limit.read_text(encoding="ascii").split()
        usable = min(usable, int(quota) / int(period))
    processors = Processors()
    time.sleep(_SAMPLE_SECONDS)
    return min(usable, (os.cpu_count() or 1) * (1 - processors.busy_percent() / 100))


class Processors:
    """All of the machine's, from now on. ``stat``: where Linux counts their time."""

    def __init__(self, stat: Path = Path("/proc/stat")) -> None:
        self._stat = stat
        self._began = self._ticks()

    def busy_percent(self) -> int:
        """How much of their time since then they were not idle, whoever had it."""
        (idle_before, all_before), (idle, whole) = self._began, self._ticks()
        passed = whole - all_before
        return round(100 * (passed - (idle - idle_before)) / passed) if passed else 0

    def _ticks(self) -> tuple[int, int]:
        """Idle ones, and all. The first line has user, nice, system, idle, iowait, irq, softirq and
        steal; those of guests follow, and are part of the first two (``man proc_stat``)."""
        ticks = [int(one) for one in self._stat.read_text(encoding="ascii").split()[1:9]]
        return ticks[3] + ticks[4], sum(ticks)
