"""Tests which scheduled snapshots are thinned out, and which expire."""

from datetime import UTC, datetime
from itertools import pairwise

import pytest

from quorumshift.domain.snapshots.retention import (
    DAY_SECONDS,
    SavedSnapshot,
    format_saved_at,
    list_expired_snapshots,
)


def parse_snapshots(text):
    """Build one snapshot per word and day, starting on 1 January 1970, and return them newest
    first.

    ``a8`` is a daily snapshot of 8 bytes in the series (S3 folder) ``a``. ``-8`` is a snapshot that
    a deployment saved.
    """
    return [
        SavedSnapshot(
            f"s3://daily/{'1970-01-01' if word[0] == '-' else f'daily/{word[0]}'}/{day}.db",
            f"1970-01-0{day} 00:00 UTC",
            int(word[1:]),
        )
        for day, word in enumerate(text.split(), 1)
    ][::-1]


@pytest.mark.parametrize(
    ("saved", "days"),
    [
        pytest.param("", [], id="none"),
        pytest.param("a8 a8 a8", [2, 1], id="the newest stays"),
        pytest.param("-8 a8 -8", [], id="a deployment's does not count"),
        pytest.param("a8 a8 b8 b8 c8", [3, 1], id="the last of each series stays"),
        pytest.param("a9 a9 a4 a4", [3, 1], id="the last large one stays"),
        pytest.param("a8 a1 a4", [2, 1], id="until the data have grown again"),
    ],
)
def test_old_daily_snapshots_expire_except_the_last_of_a_series_or_before_a_shrink(saved, days):
    """``days`` lists the deleted snapshots by their position in ``saved``, counting from 1. All are
    past their 30 days. A shrink means that every later snapshot is under half the size."""
    deleted = list_expired_snapshots(parse_snapshots(saved), 30, 365 * DAY_SECONDS)
    assert [int(snapshot.saved_at[9]) for snapshot in deleted] == days  # the day of the month


def test_snapshots_are_kept_for_the_retention_period():
    """After three days with a retention of two, only the oldest snapshot has expired."""
    snapshots = parse_snapshots("a8 a8 a8 a8")
    assert list_expired_snapshots(snapshots, 2, 3 * DAY_SECONDS) == snapshots[-1:]


def thin_out(minutes, *, sizes=None, new_series_at=None):
    """Save a snapshot at each of these minutes, and delete what has expired after each one. Return
    the minutes of those that are left. ``sizes`` maps a minute to a size other than 8."""
    bucket = {}
    for minute in minutes:
        series = "b" if new_series_at and minute >= new_series_at else "a"
        saved_at = format_saved_at(datetime.fromtimestamp(60 * minute, UTC))
        size = (sizes or {}).get(minute, 8)
        bucket[SavedSnapshot(f"s3://kept/daily/{series}/{minute}.db", saved_at, size)] = minute
        for snapshot in list_expired_snapshots([*reversed(bucket)], 3, 60 * minute):
            del bucket[snapshot]
    return [*bucket.values()]


def test_all_snapshots_stay_for_an_hour_one_an_hour_for_a_day_and_then_one_a_day():
    end = 4 * 1440 + 30
    left = thin_out(range(0, end + 1, 5))
    gaps = [later - earlier for earlier, later in pairwise(left)]
    assert left[0] == 2 * 1440  # older ones have expired
    assert gaps == [1440, *[60] * 23, 30, *[5] * 12]


def test_snapshots_that_were_saved_once_a_day_are_not_thinned_out():
    """Two of them fall on the same date."""
    daily = [10, 10 + 1410, 10 + 2 * 1410]
    assert thin_out([*daily, *range(daily[-1] + 1, daily[-1] + 1480, 5)])[:3] == daily


def test_the_last_snapshot_before_a_quiet_period_is_not_thinned_out():
    assert thin_out([0, 5, 10, 300, 305, 400])[:2] == [0, 10]


@pytest.mark.parametrize(
    ("loss", "is_kept"),
    [
        pytest.param({}, False, id="no loss"),
        pytest.param({"new_series_at": 25}, True, id="restored"),
        pytest.param({"sizes": {25: 3}}, True, id="shrank and grew again"),
    ],
)
def test_the_last_snapshot_before_a_loss_is_not_thinned_out(loss, is_kept):
    assert (20 in thin_out(range(0, 1600, 5), **loss)) is is_kept
