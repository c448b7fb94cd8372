"""How busy this machine is. Without time on a processor, healthy nodes answer too late."""

from __future__ import annotations

import os
from pathlib import Path

from awsstage.core.cpu_quota import cpu_quota


class Processors:
    """Those that this process may use, from now on. ``stat``: where Linux counts their time."""

    def __init__(self, stat: Path = Path("/proc/stat")) -> None:
        self._stat = stat
        self._began = self._ticks()

    def busy_percent(self) -> int:
        """How much of their time since then they were not idle, whoever had it. In a container
        with a CPU quota, 100 means that the quota was used up."""
        (idle_before, all_before), (idle, whole) = self._began, self._ticks()
        passed = whole - all_before
        busy = (passed - (idle - idle_before)) / passed if passed else 0
        allowed = min(1, cpu_quota() / len(os.sched_getaffinity(0)))
        return min(100, round(100 * busy / allowed))

    def _ticks(self) -> tuple[int, int]:
        """Idle ones, and all. A processor's line has user, nice, system, idle, iowait, irq, softirq
        and steal; those of guests follow, and are part of the first two (``man proc_stat``)."""
        usable = {f"cpu{number}" for number in os.sched_getaffinity(0)}
        lines = map(str.split, self._stat.read_text(encoding="ascii").splitlines())
        rows = [[int(one) for one in line[1:9]] for line in lines if line[0] in usable]
        return sum(row[3] + row[4] for row in rows), sum(map(sum, rows))
