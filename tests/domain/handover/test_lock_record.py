"""Tests the task tag that distinguishes our lock from task protection that was set externally.

``LockRecord(until, before)`` holds our lock's expiry and that of any earlier external protection.
The functions under test take the record, the expiry that ECS reports, and the current time.

``build_lock_record`` returns ``None`` if no lock is needed. ``minutes_to_give_back`` returns the
minutes of external protection to restore on release: 0 removes the protection, and ``None`` leaves
the task alone because we hold no lock.
"""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumshift.domain.handover.lock_record import (
    MAX_PROTECTION_MINUTES,
    SLACK_SECONDS,
    TAG,
    LockRecord,
    build_lock_record,
    find_external_expiry,
    minutes_to_give_back,
    parse_lock_record,
)

NOW = 1_790_000_000.0
TWO_HOURS = 7200.0
LOCK_MINUTES = 120


@pytest.mark.parametrize("before", [None, NOW, NOW + 12.25])
def test_a_record_can_be_read_back_from_its_tag(before: float | None) -> None:
    read = parse_lock_record(LockRecord(NOW + TWO_HOURS, before).text())
    assert read is not None
    assert read.until == NOW + TWO_HOURS
    assert (read.before is None) is (before is None)
    assert (before or 0) <= (read.before or 0) < (before or 0) + 1


@pytest.mark.parametrize(
    "text",
    [None, "", "by hand", "until:x before:-", "until:1", "until:1 before:-x", "until:-1 before:-"],
)
def test_missing_or_malformed_lock_tag_is_ignored(text: str | None) -> None:
    assert parse_lock_record(text) is None
    assert minutes_to_give_back(parse_lock_record(text), NOW + 60, NOW) is None


def test_release_removes_protection_from_a_previously_unprotected_task() -> None:
    record = build_lock_record(None, None, NOW, LOCK_MINUTES)
    assert record == LockRecord(NOW + TWO_HOURS)
    assert find_external_expiry(record, NOW + TWO_HOURS + 3) is None
    assert minutes_to_give_back(record, NOW + TWO_HOURS + 3, NOW + 600) == 0


def test_release_removes_a_lock_that_ecs_does_not_report_yet() -> None:
    """Otherwise only the record would be removed, and the lock would count as external protection
    for hours (seed 129028 of the crash matrix)."""
    assert minutes_to_give_back(LockRecord(NOW + TWO_HOURS), None, NOW) == 0
    assert minutes_to_give_back(LockRecord(NOW), None, NOW) is None
    assert minutes_to_give_back(None, None, NOW) is None


def test_shorter_external_protection_is_extended_and_restored_on_release() -> None:
    theirs = NOW + 1800
    record = build_lock_record(None, theirs, NOW, LOCK_MINUTES)
    assert record == LockRecord(NOW + TWO_HOURS, theirs)
    assert find_external_expiry(record, NOW + TWO_HOURS) == theirs
    assert minutes_to_give_back(record, NOW + TWO_HOURS, NOW + 600) == 20  # 1800 - 600 s are left
    assert minutes_to_give_back(record, NOW + TWO_HOURS, NOW + 601) == 20, (
        "never for less than it was"
    )
    assert minutes_to_give_back(record, NOW + TWO_HOURS, NOW + 1800) == 0


def test_longer_external_protection_is_left_alone() -> None:
    theirs = NOW + TWO_HOURS + 1
    assert build_lock_record(None, theirs, NOW, LOCK_MINUTES) is None
    assert build_lock_record(LockRecord(NOW + 60), theirs, NOW, LOCK_MINUTES) is None
    assert minutes_to_give_back(None, theirs, NOW) is None


def test_renewal_remembers_external_protection_that_has_not_expired() -> None:
    first = LockRecord(NOW + TWO_HOURS, NOW + 4000)
    again = build_lock_record(first, NOW + TWO_HOURS, NOW + 3600, LOCK_MINUTES)
    assert again == LockRecord(NOW + 3600 + TWO_HOURS, NOW + 4000)
    late = build_lock_record(first, NOW + TWO_HOURS, NOW + 4000, LOCK_MINUTES)
    assert late == LockRecord(NOW + 4000 + TWO_HOURS), "which has ended by then"


def test_a_task_that_protects_itself_during_a_lock_stays_protected() -> None:
    record, theirs = LockRecord(NOW + TWO_HOURS), NOW + TWO_HOURS + 600
    assert find_external_expiry(record, theirs) == theirs
    assert minutes_to_give_back(record, theirs, NOW + 600) is None
    assert build_lock_record(record, theirs, NOW + 3600, LOCK_MINUTES) == LockRecord(
        NOW + 3600 + TWO_HOURS, theirs
    )


def test_a_task_that_ends_its_protection_during_a_lock_is_locked_again() -> None:
    record = LockRecord(NOW + TWO_HOURS, NOW + 3600)
    assert minutes_to_give_back(record, None, NOW) is None
    assert build_lock_record(record, None, NOW + 60, LOCK_MINUTES) == LockRecord(
        NOW + 60 + TWO_HOURS
    )


def test_expiry_within_two_minutes_of_a_recorded_time_matches_the_record() -> None:
    record, until = LockRecord(NOW + TWO_HOURS), NOW + TWO_HOURS + SLACK_SECONDS
    assert find_external_expiry(record, until) is None
    assert find_external_expiry(record, until + 1) == until + 1
    theirs = LockRecord(NOW + TWO_HOURS, NOW + 3600)
    assert find_external_expiry(theirs, NOW + 3600 + SLACK_SECONDS) == NOW + 3600 + SLACK_SECONDS
    assert find_external_expiry(theirs, NOW + 3600 + SLACK_SECONDS + 1) == NOW + 3600


def test_protection_that_expires_exactly_now_counts_as_expired() -> None:
    record = LockRecord(NOW + TWO_HOURS, NOW)
    assert minutes_to_give_back(record, NOW, NOW) is None
    assert minutes_to_give_back(LockRecord(NOW + TWO_HOURS), NOW, NOW) is None
    assert minutes_to_give_back(LockRecord(NOW), NOW - 1, NOW) is None
    assert minutes_to_give_back(record, NOW + TWO_HOURS, NOW) == 0
    assert build_lock_record(None, NOW, NOW, LOCK_MINUTES) == LockRecord(NOW + TWO_HOURS)
    assert build_lock_record(None, NOW + TWO_HOURS, NOW, LOCK_MINUTES) == LockRecord(
        NOW + TWO_HOURS, NOW + TWO_HOURS
    )


def test_restored_protection_is_capped_at_the_ecs_maximum() -> None:
    most = MAX_PROTECTION_MINUTES * 60
    record = LockRecord(NOW + most + TWO_HOURS, NOW + most + 600)
    assert minutes_to_give_back(record, NOW + most + TWO_HOURS, NOW) == MAX_PROTECTION_MINUTES
    assert (
        minutes_to_give_back(record, NOW + most + TWO_HOURS, NOW + 1200)
        == MAX_PROTECTION_MINUTES - 10  # it expires 600 s short of the maximum
    )


@given(
    theirs=st.none() | st.floats(NOW + 1, NOW + MAX_PROTECTION_MINUTES * 60),
    minutes=st.integers(60, MAX_PROTECTION_MINUTES),
    later=st.floats(0, TWO_HOURS),
    delay=st.floats(0, SLACK_SECONDS),
)
def test_crash_between_tagging_and_protecting_a_task_preserves_external_protection(
    theirs: float | None, minutes: int, later: float, delay: float
) -> None:
    """``theirs`` is the external protection's expiry. Our lock takes effect after ``delay``
    seconds, and is released or renewed after ``later`` seconds."""
    record = build_lock_record(None, theirs, NOW, minutes)
    if record is None:
        return
    read = parse_lock_record(record.text())
    # After a crash before locking, there is nothing to restore, and a retry records the same.
    if theirs is not None:
        assert minutes_to_give_back(read, theirs, NOW) is None
        again = build_lock_record(read, theirs, NOW, minutes)
        assert again is not None
        assert again.before == theirs
    # Once the task is locked, a release restores the old expiry, unless it's almost the same.
    until, then = NOW + delay + minutes * 60, NOW + later
    if until <= then:
        return
    back = minutes_to_give_back(read, until, then)
    if theirs is None:
        assert back == 0
    elif back is not None:
        end = then + back * 60 if back else then
        assert max(theirs, then) - 1 <= end <= max(theirs, then) + 61
        # After a crash before the record is deleted, there is nothing more to restore.
        assert back == 0 or minutes_to_give_back(read, end, then) is None
    else:
        assert until <= theirs + SLACK_SECONDS + 1
    # If a renewal crashes after writing its record, the old lock still counts as ours.
    renewed = build_lock_record(read, until, then, minutes)
    if renewed is not None and back == 0:
        assert minutes_to_give_back(parse_lock_record(renewed.text()), until, then) == 0


def test_the_tag_that_an_earlier_release_left_on_a_task_is_read() -> None:
    tags = {"quorumshift:lock": "until:2000 before:1000"}
    assert parse_lock_record(tags.get(TAG)) == LockRecord(2000, 1000)
