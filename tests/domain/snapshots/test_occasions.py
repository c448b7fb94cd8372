"""Tests which snapshots ``recover`` lists and prefers after a restore. Lists are newest first."""

import pytest

from quorumshift.domain.snapshots.occasions import list_recent_snapshots
from quorumshift.domain.snapshots.refusals import why_no_default, why_over_quota
from quorumshift.domain.snapshots.retention import SavedSnapshot
from quorumshift.report.backups import choose_snapshot


def build_snapshot(key):
    return SavedSnapshot(f"s3://kept/{key}.db", "2027-01-15 08:00 UTC", 100)


DAILY = build_snapshot("daily/20270101T030000Z/20270115T030000Z")
DEPLOYMENT = build_snapshot("2027-01-15/release-7")
SAFETY = build_snapshot("2027-01-15/before-restore/080000")
RESTORED = build_snapshot("2027-01-15/after-restore/080100")
COPY = build_snapshot("2027-01-15/copied/other")


def test_repeated_restores_do_not_push_the_other_snapshots_out_of_the_list():
    attempts = [build_snapshot(f"2027-01-15/before-restore/0800{second}") for second in range(12)]
    releases = [build_snapshot(f"2027-01-14/release-{number}") for number in range(12)]
    listed = [entry.snapshot for entry in list_recent_snapshots([*attempts, *releases])]
    assert listed == [*attempts[:10], *releases[:10]]


@pytest.mark.parametrize(
    ("snapshots", "default"),
    [
        pytest.param([DEPLOYMENT, DAILY], DAILY, id="no restore"),
        pytest.param([RESTORED, SAFETY, DAILY], RESTORED, id="finished restore"),
        pytest.param([DEPLOYMENT, SAFETY, DAILY], DEPLOYMENT, id="deployed since"),
        pytest.param([DAILY, RESTORED, SAFETY], DAILY, id="saved daily since"),
        pytest.param([SAFETY, DAILY], None, id="nothing saved since"),
        pytest.param([COPY, SAFETY, DAILY], None, id="only a copy since"),
        pytest.param([SAFETY, RESTORED, DAILY], None, id="second restore"),
    ],
)
def test_the_default_snapshot_is_never_from_before_a_restore(snapshots, default):
    assert choose_snapshot(snapshots, daily=True) == default
    assert bool(why_no_default(snapshots)) is (default is None)


def test_the_quota_does_not_prevent_undoing_the_restore_of_a_full_cluster():
    assert why_over_quota(DAILY, quota_bytes=100)
    assert not why_over_quota(DAILY, quota_bytes=101)
    assert not why_over_quota(SAFETY, quota_bytes=100)
