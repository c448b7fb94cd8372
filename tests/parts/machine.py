"""Decides which job starts next. Pure.

A job in real time reserves cores, and never are more reserved than the machine has. A job in
virtual time reserves none: it runs at a lower priority, so the kernel prefers the others.

A slow machine needs more for a job than it has reserved, and a busy one has less to give. So the
job's share must also have been seen free, unless it would be the only one in real time.
"""

from __future__ import annotations

import math
from collections.abc import Sequence

from tests.parts.table import BACKGROUND, Job


def next_job(waiting: Sequence[Job], running: Sequence[Job], cores: int, free: float) -> Job | None:
    """Return the job that may start now. No job overtakes one of its kind, so a large one gets its
    turn. One that wants more cores than there are gets them all. ``free``: in cores."""
    reserved = math.fsum(job.cores for job in running)
    first = next((job for job in waiting if job.cores != BACKGROUND), None)
    if first and (not reserved or (reserved + first.cores <= cores and first.cores <= free)):
        return first
    if sum(job.cores == BACKGROUND for job in running) < cores:
        return next((job for job in waiting if job.cores == BACKGROUND), None)
    return None


def free_seconds(stat: str, ticks_a_second: int) -> float:
    """Return the processor time since the boot that a job in real time could have had: it was
    idle, or spent at a lower priority. ``stat``: the text of ``/proc/stat`` (``man proc_stat``)."""
    _, _, nice, _, idle, iowait, *_ = stat.split()
    return (int(nice) + int(idle) + int(iowait)) / ticks_a_second
