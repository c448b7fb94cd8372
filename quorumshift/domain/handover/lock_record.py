"""Distinguishes our vote locks from task protection that somebody else has set.

ECS keeps one protection for each task, and reports only when it expires. The task itself may have
set it, through its agent's endpoint, or the operator. So before each lock we write a record into a
tag of the task, and a release restores the protection that the record names. Protection without a
record, or that outlasts the recorded lock, is somebody else's.

Times are epoch seconds.
"""

from __future__ import annotations

import math
from dataclasses import dataclass

from quorumshift.domain.serialization import read_fields

TAG = "quorumshift:lock"
"""The name of the tags that hold the records (see ``tags``)."""
SLACK_SECONDS = 120.0
"""How far two times of the same protection may differ. ECS counts from when it is called, which is
several calls after our own time was taken; and restored protection is rounded up to a minute."""
MOST_MINUTES = 2880
"""The longest time that ECS protects a task for (API reference of UpdateTaskProtection)."""


@dataclass(frozen=True, slots=True)
class LockRecord:
    """A lock of ours. ``until``: when it expires, at the latest. ``before``: when the task's
    earlier protection expires; ``None``: it had none."""

    until: float
    before: float | None = None

    def text(self) -> str:
        """The value of the tag: ``until:1790000000 before:-``."""
        before = "-" if self.before is None else math.ceil(self.before)
        return f"until:{math.ceil(self.until)} before:{before}"


def read_lock_record(text: str | None) -> LockRecord | None:
    """The record in a tag's value; ``None``: it cannot be read."""
    found = read_fields(text, until=r"\d{1,12}", before=r"\d{1,12}|-")
    if found is None:
        return None
    before = None if found["before"] == "-" else float(found["before"])
    return LockRecord(float(found["until"]), before)


def foreign_until(record: LockRecord | None, locked_until: float | None) -> float | None:
    """Return when the task's protection would expire without our lock; equal to ``locked_until``:
    it has no lock of ours.

    A record can exist without a lock: the lock failed after the record was written, or was released
    without removing it. Then the task has its earlier protection.
    """
    if record is None or locked_until is None:
        return locked_until
    if locked_until > record.until + SLACK_SECONDS:
        return locked_until
    if record.before is not None and locked_until <= record.before + SLACK_SECONDS:
        return locked_until
    return record.before


def record_for_lock(
    record: LockRecord | None, locked_until: float | None, now: float, minutes: int
) -> LockRecord | None:
    """The record to write before a lock of ``minutes`` from ``now``; ``None``: no lock is needed,
    because the task is protected for longer."""
    until = now + minutes * 60
    if locked_until is not None and locked_until > until:
        return None
    foreign = foreign_until(record, locked_until)
    return LockRecord(until, foreign if foreign is not None and foreign > now else None)


def minutes_to_restore(
    record: LockRecord | None, locked_until: float | None, now: float
) -> int | None:
    """For how many minutes from ``now`` the task must stay protected when our lock is released; 0:
    not at all; ``None``: it has no lock of ours."""
    if locked_until is None and record is not None and record.before is None:
        locked_until = record.until  # ECS's answer may be from before the lock
    if locked_until is None or locked_until <= now:
        return None
    foreign = foreign_until(record, locked_until)
    if foreign == locked_until:
        return None
    if foreign is None:
        return 0
    return max(0, min(MOST_MINUTES, math.ceil((foreign - now) / 60)))
