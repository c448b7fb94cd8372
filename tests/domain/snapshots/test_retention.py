"""Tests which daily snapshots are deleted when they expire."""

import pytest

from quorumshift.domain.snapshots.retention import (
    DAY_SECONDS,
    SavedSnapshot,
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
