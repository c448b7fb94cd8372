"""Tests which snapshots ``recover`` lists and prefers after a restore. Lists are newest first."""

import pytest

from quorumshift.domain.snapshots.occasions import RestoreChoice, list_recent_snapshots
from quorumshift.domain.snapshots.refusals import explain_wrong_hash, why_no_default, why_over_quota
from quorumshift.domain.snapshots.retention import SavedSnapshot, parse_saved_at
from quorumshift.report.read.snapshots import choose_snapshot
from quorumshift.report.render.snapshots import format_all_snapshots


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


@pytest.mark.parametrize(
    ("key", "has_default"),
    [
        pytest.param("daily/a/20270115T080029Z", False, id="scheduled just before"),
        pytest.param("daily/b/20270115T080031Z", True, id="scheduled just after"),
        pytest.param("2027-01-15/after-restore/080020", False, id="an earlier restore's"),
        pytest.param("2027-01-15/after-restore/080040", True, id="this restore's"),
        pytest.param("2027-01-15/after-restore/20270115T080020Z", False, id="earlier, new key"),
        pytest.param("2027-01-15/after-restore/20270115T080040Z", True, id="this one's, new key"),
        pytest.param("2027-01-15/release-8", False, id="in the same minute"),
        pytest.param("2027-01-15/release-7", True, id="the chosen one"),
    ],
)
def test_after_a_recorded_restore_the_default_must_be_known_to_follow_it(key, has_default):
    choice = RestoreChoice(DEPLOYMENT.location, parse_saved_at(DEPLOYMENT) + 30)
    assert (why_no_default([build_snapshot(key), DEPLOYMENT], choice) == "") is has_default


def test_scheduled_snapshots_do_not_push_a_deployments_out_of_the_list():
    scheduled = [build_snapshot(f"daily/a/{number}") for number in range(40)]
    listed = [entry.snapshot for entry in list_recent_snapshots([*scheduled, DEPLOYMENT])]
    assert listed == [*scheduled[:3], DEPLOYMENT]


def test_a_list_without_scheduled_snapshots_does_not_call_the_rest_other():
    text = format_all_snapshots(list_recent_snapshots([DEPLOYMENT]), "quorumshift recover")
    assert text.startswith("Snapshots, newest first:")


def test_the_quota_does_not_prevent_undoing_the_restore_of_a_full_cluster():
    assert why_over_quota(DAILY, quota_bytes=100)
    assert not why_over_quota(DAILY, quota_bytes=101)
    assert not why_over_quota(SAFETY, quota_bytes=100)


@pytest.mark.parametrize(
    ("snapshots", "advice"),
    [
        pytest.param([DAILY, COPY, DEPLOYMENT], DEPLOYMENT.location, id="past a copy"),
        pytest.param([DAILY, SAFETY, DEPLOYMENT], "Choose another", id="not past a restore"),
        pytest.param([DAILY], "Choose another", id="the only one"),
    ],
)
def test_a_damaged_snapshot_is_refused_with_the_previous_default(snapshots, advice):
    """A server's own format may begin like gzip, so only a copy is taken for a compressed file."""
    assert advice in explain_wrong_hash(DAILY, b"\x1f\x8b", snapshots)
