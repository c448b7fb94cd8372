"""Measures this machine's CPU usage, because an overloaded machine makes healthy nodes time out."""

import os
from pathlib import Path

from awsstage.core.cpu_quota import cpu_quota


class CpuMeter:
    """Measures the usage of the processors that this process may run on, starting when it's
    created."""

    def __init__(self, stat: Path = Path("/proc/stat")) -> None:
        self._stat = stat
        self._initial_ticks = self._read_ticks()

    def busy_percent(self) -> int:
        """Return the average CPU usage of all processes so far. In a container with a CPU quota,
        100 means that the quota was used up."""
        idle_before, total_before = self._initial_ticks
        idle, total = self._read_ticks()
        elapsed = total - total_before
        busy = (elapsed - (idle - idle_before)) / elapsed if elapsed else 0
        quota_share = min(1, cpu_quota() / len(os.sched_getaffinity(0)))
        return min(100, round(100 * busy / quota_share))

    def _read_ticks(self) -> tuple[int, int]:
        """Return the idle ticks, including iowait, and the total ticks.

        A processor's columns are user, nice, system, idle, iowait, irq, softirq and steal. The
        guest columns that follow are already included in the first two (``man proc_stat``).
        """
        usable = {f"cpu{number}" for number in os.sched_getaffinity(0)}
        lines = map(str.split, self._stat.read_text(encoding="ascii").splitlines())
        rows = [[int(ticks) for ticks in line[1:9]] for line in lines if line[0] in usable]
        return sum(row[3] + row[4] for row in rows), sum(map(sum, rows))
