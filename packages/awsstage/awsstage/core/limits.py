"""Time limits for real work, which a busy machine does not use up.

A stage shortens AWS's limits by its speed, but its tasks and functions get no faster. So a stalled
second would cost them a minute. A limit counts only the time in which they could run.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import subprocess
import threading
import time
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import AnyStr

from awsstage.core.cpu_quota import cpu_quota

POLL_SECONDS = 0.1
_LONGEST_GAP = 0.5
"""Real seconds between two polls, beyond which this process itself was stalled."""
_LEAST_SHARE = 0.1
"""So that a limit also ends on a machine that stays overloaded."""


def processor_share(load: Path = Path("/proc/loadavg")) -> float:
    """Return how much of a processor each thread that wants one gets now, at most 1. The file's
    fourth field begins with their number, which includes the reader (``man proc_loadavg``).
    They are taken to share the processors that this process may use."""
    others = int(load.read_text(encoding="ascii").split()[3].partition("/")[0]) - 1
    processors = min(len(os.sched_getaffinity(0)), cpu_quota())
    return max(_LEAST_SHARE, processors / max(processors, others, 1))


class Limit:
    """So many real seconds of a machine that has time. Poll it several times a second, or pass
    the ``interval`` at which you poll it."""

    def __init__(
        self,
        seconds: float,
        clock: Callable[[], float] = time.monotonic,
        share: Callable[[], float] = processor_share,
        *,
        interval: float = 0.0,
    ) -> None:
        self._left, self._clock, self._share = seconds, clock, share
        self._longest_gap = interval + _LONGEST_GAP
        self._polled = clock()

    def is_over(self) -> bool:
        """Count the time since the last poll, and return whether none is left."""
        before, self._polled = self._polled, self._clock()
        self._left -= min(self._polled - before, self._longest_gap) * self._share()
        return self._left <= 0


def wait_on(condition: threading.Condition, predicate: Callable[[], bool], seconds: float) -> bool:
    """Like ``condition.wait_for``, with a :class:`Limit` as the timeout."""
    limit = Limit(seconds)
    while not condition.wait_for(predicate, POLL_SECONDS):
        if limit.is_over():
            return False
    return True


def communicate(process: subprocess.Popen[AnyStr], seconds: float) -> tuple[AnyStr, AnyStr]:
    """Like ``process.communicate``, with a :class:`Limit` as the timeout. Kills the process before
    it raises ``TimeoutExpired``."""
    limit = Limit(seconds)
    while not limit.is_over():
        with contextlib.suppress(subprocess.TimeoutExpired):
            return process.communicate(timeout=POLL_SECONDS)
    process.kill()
    raise subprocess.TimeoutExpired(process.args, seconds)


@contextlib.asynccontextmanager
async def within_limit(seconds: float) -> AsyncIterator[None]:
    """Like ``asyncio.timeout``, with a :class:`Limit` as the timeout."""

    async def expire(timeout: asyncio.Timeout) -> None:
        limit = Limit(seconds)
        while not limit.is_over():
            await asyncio.sleep(POLL_SECONDS)
        timeout.reschedule(0)

    async with asyncio.timeout(None) as timeout:
        timer = asyncio.create_task(expire(timeout))
        try:
            yield
        finally:
            timer.cancel()


class ProcessLimit:
    """So many real seconds of a process that has a processor of its own, as a function has. The
    time that its main thread waits for one does not count. Poll it several times a second."""

    def __init__(self, seconds: float, pid: int) -> None:
        self._folder = Path("/proc", str(pid))
        _, self._waited, _ = self._seen = self._read()
        self._end = time.monotonic() + seconds

    def is_over(self) -> bool:
        """Whether none is left. The kernel counts a wait only when it has ended."""
        before, self._seen = self._seen, self._read()
        _, waited, wants_processor = self._seen
        is_waiting = wants_processor and self._seen == before
        return not is_waiting and time.monotonic() >= self._end + max(0.0, waited - self._waited)

    def _read(self) -> tuple[float, float, bool]:
        """Seconds on a processor, seconds in its queue, and whether it is in either place now
        (the kernel's Documentation/scheduler/sched-stats.rst)."""
        try:
            ran, waited, _ = (self._folder / "schedstat").read_bytes().split()
            state = (self._folder / "stat").read_bytes().rpartition(b")")[2].split()[0]
        except OSError:  # it has ended, or the kernel keeps no statistics
            return 0.0, 0.0, False
        return int(ran) / 1e9, int(waited) / 1e9, state == b"R" and bool(int(ran))
