"""Timeouts that don't count the time lost to an overloaded machine.

The simulation divides AWS's timeouts by its speed, but tasks and Lambda functions don't run any
faster, so a one-second stall could cost them a simulated minute. These timeouts count only the time
in which they could run.
"""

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
_MAX_POLL_GAP_SECONDS = 0.5
"""A longer gap between two polls means that this process was itself stalled."""
_MIN_PROCESSOR_SHARE = 0.1
"""Ensures that a timeout expires even on a machine that stays overloaded."""


def processor_share(load: Path = Path("/proc/loadavg")) -> float:
    """Estimate the fraction of a processor, at most 1, that each runnable thread currently gets.

    The fourth field of ``load`` starts with the number of runnable threads, including the reader
    (``man proc_loadavg``). We assume that they share the processors that this process may use.
    """
    runnable_threads = int(load.read_text(encoding="ascii").split()[3].partition("/")[0]) - 1
    processors = min(len(os.sched_getaffinity(0)), cpu_quota())
    return max(_MIN_PROCESSOR_SHARE, processors / max(processors, runnable_threads, 1))


class LoadAwareTimeout:
    """A timeout in real seconds that runs more slowly while the machine is overloaded. Call
    :meth:`is_over` several times a second, or pass the ``interval`` between your calls."""

    def __init__(
        self,
        seconds: float,
        clock: Callable[[], float] = time.monotonic,
        share: Callable[[], float] = processor_share,
        *,
        interval: float = 0.0,
    ) -> None:
        self._seconds_left = seconds
        self._clock = clock
        self._share = share
        self._max_gap = interval + _MAX_POLL_GAP_SECONDS
        self._polled_at = clock()

    def is_over(self) -> bool:
        """Deduct the usable time since the last poll, and return whether the timeout has
        expired."""
        previous_poll = self._polled_at
        self._polled_at = self._clock()
        self._seconds_left -= min(self._polled_at - previous_poll, self._max_gap) * self._share()
        return self._seconds_left <= 0


def wait_on(condition: threading.Condition, predicate: Callable[[], bool], seconds: float) -> bool:
    """Like ``condition.wait_for``, but with a :class:`LoadAwareTimeout`."""
    limit = LoadAwareTimeout(seconds)
    while not condition.wait_for(predicate, POLL_SECONDS):
        if limit.is_over():
            return False
    return True


def communicate[AnyStr: (bytes, str)](
    process: subprocess.Popen[AnyStr], seconds: float
) -> tuple[AnyStr, AnyStr]:
    """Like ``process.communicate``, but with a :class:`LoadAwareTimeout`. Kills the process before
    raising ``TimeoutExpired``."""
    limit = LoadAwareTimeout(seconds)
    while not limit.is_over():
        with contextlib.suppress(subprocess.TimeoutExpired):
            return process.communicate(timeout=POLL_SECONDS)
    process.kill()
    raise subprocess.TimeoutExpired(process.args, seconds)


@contextlib.asynccontextmanager
async def within_limit(seconds: float) -> AsyncIterator[None]:
    """Like ``asyncio.timeout``, but with a :class:`LoadAwareTimeout`."""

    async def expire(timeout: asyncio.Timeout) -> None:
        limit = LoadAwareTimeout(seconds)
        while not limit.is_over():
            await asyncio.sleep(POLL_SECONDS)
        timeout.reschedule(0)

    async with asyncio.timeout(None) as timeout:
        timer = asyncio.create_task(expire(timeout))
        try:
            yield
        finally:
            timer.cancel()


class ProcessTimeout:
    """A timeout in real seconds that excludes the time that a process's main thread waits for a
    processor, because a real Lambda function has its own. Poll it several times a second."""

    def __init__(self, seconds: float, pid: int) -> None:
        self._folder = Path("/proc", str(pid))
        self._last_stats = self._read_scheduler_stats()
        _, self._initial_wait, _ = self._last_stats
        self._deadline = time.monotonic() + seconds

    def is_over(self) -> bool:
        """Return whether the timeout has expired. It can't expire while the process is waiting for
        a processor, because the kernel counts a wait only once it has ended."""
        previous_stats = self._last_stats
        self._last_stats = self._read_scheduler_stats()
        _, waited, is_runnable = self._last_stats
        is_waiting = is_runnable and self._last_stats == previous_stats
        lost_seconds = max(0.0, waited - self._initial_wait)
        return not is_waiting and time.monotonic() >= self._deadline + lost_seconds

    def _read_scheduler_stats(self) -> tuple[float, float, bool]:
        """Return the seconds spent running, the seconds spent waiting for a processor, and whether
        the process is doing either now (the kernel's Documentation/scheduler/sched-stats.rst)."""
        try:
            ran, waited, _ = (self._folder / "schedstat").read_bytes().split()
            state = (self._folder / "stat").read_bytes().rpartition(b")")[2].split()[0]
        except OSError:  # the process has ended, or the kernel keeps no statistics
            return 0.0, 0.0, False
        return int(ran) / 1e9, int(waited) / 1e9, state == b"R" and bool(int(ran))
