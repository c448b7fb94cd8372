"""Reads the CPU quota of this process's cgroup, which ``docker run --cpus`` sets.

A process that has used up its quota waits while the machine looks idle, so the load average
doesn't show it. See cgroups(7).
"""

import functools
import math
from pathlib import Path


@functools.cache
def cpu_quota(
    membership: Path = Path("/proc/self/cgroup"), root: Path = Path("/sys/fs/cgroup")
) -> float:
    """Return the lowest quota of the cgroup and its parents, in cores; infinity if none has one."""
    quotas = [math.inf]
    for line in membership.read_text(encoding="utf-8").splitlines() if membership.exists() else ():
        _, controllers, name = line.split(":", 2)
        group = Path(name.lstrip("/"))
        for folder in (group, *group.parents):
            if not controllers:  # cgroup v2
                quotas.append(_read_quota(root / folder, "cpu.max"))
            elif "cpu" in controllers.split(","):
                quotas.append(
                    _read_quota(root / "cpu" / folder, "cpu.cfs_quota_us", "cpu.cfs_period_us")
                )
    return min(quotas)


def _read_quota(folder: Path, *files: str) -> float:
    """Return one cgroup's quota in cores. Together, ``files`` contain the quota and its period."""
    try:
        quota, period = " ".join((folder / file).read_text("ascii") for file in files).split()
    except OSError:  # a container sees only its own part of the hierarchy
        return math.inf
    return math.inf if quota in ("max", "-1") else int(quota) / int(period)
