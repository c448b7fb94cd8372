"""Distinguishes our vote locks from task protection that somebody else has set.

ECS keeps one protection for each task, and reports only when it expires. The task itself may have
set it, through its agent's endpoint, or the operator. So before each lock we write a record into a
tag of the task, and a release puts back the protection that the record names. Protection without a
record, or that outlasts the recorded lock, is somebody else's.

Times are epoch seconds.
"""

import math
from dataclasses import dataclass

from quorumshift.domain.serialization import read_fields

TAG = "quorumshift:lock"
"""The start of each record's tag key, to which ``build_timestamped_key`` adds the time."""
SLACK_SECONDS = 120.0
"""How much the recorded and reported expiry of one protection may differ. ECS counts from our
request, which comes several calls after we read the clock, and protection that we put back is
rounded up to a minute."""
MAX_PROTECTION_MINUTES = 2880
"""The longest time that ECS protects a task for (API reference of UpdateTaskProtection)."""


@dataclass(frozen=True, slots=True)
class LockRecord:
    """The record of one of our locks.

    ``until`` is the lock's latest expiry. ``before`` is the expiry of the protection that the task
    had before we locked it, if any.
    """

    until: float
    before: float | None = None

    def text(self) -> str:
        """Return the tag's value, such as ``until:1790000000 before:-``."""
        before = "-" if self.before is None else math.ceil(self.before)
        return f"until:{math.ceil(self.until)} before:{before}"


def parse_lock_record(text: str | None) -> LockRecord | None:
    """Parse the tag's value, or return ``None`` if it's missing or malformed."""
    fields = read_fields(text, until=r"\d{1,12}", before=r"\d{1,12}|-")
    if fields is None:
        return None
    before = None if fields["before"] == "-" else float(fields["before"])
    return LockRecord(float(fields["until"]), before)


def find_external_expiry(record: LockRecord | None, locked_until: float | None) -> float | None:
    """Return when the task's protection would expire without our lock, or ``None`` if it would have
    none. The result equals ``locked_until``, the expiry that ECS reports, if we hold no lock.

    A record can exist without a lock, if locking failed after the record was written, or a release
    didn't remove the record. The task then has its earlier protection.
    """
    if record is None or locked_until is None:
        return locked_until
    if locked_until > record.until + SLACK_SECONDS:
        return locked_until
    if record.before is not None and locked_until <= record.before + SLACK_SECONDS:
        return locked_until
    return record.before


def build_lock_record(
    record: LockRecord | None, locked_until: float | None, now: float, minutes: int
) -> LockRecord | None:
    """Build the record to write before locking a task for ``minutes``. Return ``None`` if no lock
    is needed, because the task is already protected for longer."""
    until = now + minutes * 60
    if locked_until is not None and locked_until > until:
        return None
    external_expiry = find_external_expiry(record, locked_until)
    return LockRecord(
        until, external_expiry if external_expiry is not None and external_expiry > now else None
    )


def minutes_to_give_back(
    record: LockRecord | None, locked_until: float | None, now: float
) -> int | None:
    """Return how many minutes of external protection to put back when we release our lock.

    Returns 0 if the protection should be removed, and ``None`` if we hold no lock on the task.
    """
    if locked_until is None and record is not None and record.before is None:
        locked_until = record.until  # ECS's answer may be from before the lock
    if locked_until is None or locked_until <= now:
        return None
    external_expiry = find_external_expiry(record, locked_until)
    if external_expiry == locked_until:
        return None
    if external_expiry is None:
        return 0
    return max(0, min(MAX_PROTECTION_MINUTES, math.ceil((external_expiry - now) / 60)))
