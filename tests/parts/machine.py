"""Decides which job starts next, without doing any I/O.

A real-time job reserves cores, and the reservations never exceed the machine's cores. A background
job, whose tests use a simulated clock, reserves none and runs at a lower priority.

On a slow machine a job needs more CPU than it reserved, and a busy machine has less to offer. So a
real-time job also waits until its share is measured as free, unless no other real-time job is
running.
"""

import math
from collections.abc import Sequence

from tests.parts.table import BACKGROUND, Job


def next_job(waiting: Sequence[Job], running: Sequence[Job], cores: int, free: float) -> Job | None:
    """Return the job that may start now, given that ``free`` cores are unused.

    Real-time jobs and background jobs each start in order, so a large job isn't starved. A job that
    asks for more cores than the machine has gets all of them.
    """
    reserved = math.fsum(job.cores for job in running)
    first = next((job for job in waiting if job.cores != BACKGROUND), None)
    if first and (not reserved or (reserved + first.cores <= cores and first.cores <= free)):
        return first
    if sum(job.cores == BACKGROUND for job in running) < cores:
        return next((job for job in waiting if job.cores == BACKGROUND), None)
    return None


def free_seconds(stat: str, ticks_a_second: int) -> float:
    """Return the CPU seconds since boot that were idle or spent at a lower priority, and so were
    available to a real-time job. ``stat`` is the text of ``/proc/stat`` (see ``man proc_stat``)."""
    _, _, nice, _, idle, iowait, *_ = stat.split()
    return (int(nice) + int(idle) + int(iowait)) / ticks_a_second
