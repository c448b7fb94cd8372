"""Decides which job starts next. Pure.

A job in real time reserves cores, and never are more reserved than the machine has. A job in
virtual time reserves none: it runs at a lower priority, so the kernel prefers the others.
"""

from __future__ import annotations

import math
from collections.abc import Sequence

from tests.parts.table import BACKGROUND, Job


def next_job(waiting: Sequence[Job], running: Sequence[Job], cores: int) -> Job | None:
    """Return the job that may start now. No job overtakes one of its kind, so a large one gets its
    turn. One that wants more cores than there are gets them all."""
    reserved = math.fsum(job.cores for job in running)
    first = next((job for job in waiting if job.cores != BACKGROUND), None)
    if first and reserved + min(first.cores, cores) <= cores:
        return first
    if sum(job.cores == BACKGROUND for job in running) < cores:
        return next((job for job in waiting if job.cores == BACKGROUND), None)
    return None
