"""Who protects a task: what a lock of ours found, written down beside it.

ECS keeps one protection for each task, and tells only when it ends. The task itself may have set
it, through its agent's endpoint, or a person. So each lock of ours leaves a record in a tag of the
task, written before the lock. With it, a lock that is given back leaves what was there before.
Protection without a record, or protection that ends later than the recorded lock can, is somebody
else's.

Times are epoch seconds.
"""

from __future__ import annotations

import math
from dataclasses import dataclass

from quorumshift.domain.data import read_fields

TAG = "quorumshift:lock"
"""The name of the tags that hold the records (see ``tags``)."""
SLACK_SECONDS = 120.0
"""How far two times of the same protection may differ. ECS counts from when it is called, which is
several calls after our own time was taken; and what is given back is rounded up to a minute."""
MOST_MINUTES = 2880
"""The longest time that ECS protects a task for (API reference of UpdateTaskProtection)."""


@dataclass(frozen=True, slots=True)
class LockRecord:
    """A lock of ours. ``until``: when it ends, at the latest. ``before``: when the protection ends
    that the task had without it; ``None``: it had none."""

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
    """When the protection ends that the task has without us; equal to ``locked_until``: it has no
    lock of ours.

    A record may stand beside no lock of ours: the lock failed after it was written, or was given
    back without removing it. Then the task has the protection from before.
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
    """For how many minutes from ``now`` the task must stay protected when our lock is given back;
    0: not at all; ``None``: it has no lock of ours."""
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
