"""Tests which objects in the bucket count as the service's own snapshots, and their times."""

from datetime import UTC, datetime, timedelta

import pytest

from quorumshift.domain.snapshots.occasions import (
    Occasion,
    build_snapshot_key,
    build_snapshot_name,
    find_occasion,
    get_snapshot_name,
    list_default_candidates,
    list_recent_snapshots,
)
from quorumshift.domain.snapshots.provenance import StoredFile, identify_snapshots
from quorumshift.domain.snapshots.retention import find_last_before_losses, list_expired_snapshots
from quorumshift.report.read.snapshots import choose_snapshot

NOON = datetime(2027, 1, 15, 12, tzinfo=UTC)
SERIES = "daily/20270101T000000Z"
LATEST = StoredFile(f"{SERIES}/20270115T120000Z.db", 100, NOON, is_foreign_upload=False)


def upload_later(key, *, is_foreign, size=100):
    return StoredFile(key, size, NOON + timedelta(hours=1), is_foreign)


@pytest.mark.parametrize(
    ("key", "is_foreign"),
    [
        pytest.param("keep/year-end.db", False, id="a folder of the operator's"),
        pytest.param(f"keep/{SERIES}/20270102T000000Z.db", False, id="a whole folder, copied"),
        pytest.param("daily/keep/20270102T000000Z.db", False, id="beside the series"),
        pytest.param(f"{SERIES}/good.db", False, id="within the series"),
        pytest.param(f"{SERIES}/20271399T000000Z.db", False, id="no such date"),
        pytest.param("2027-13-99/release-7.db", False, id="no such day"),
        pytest.param("final/2026-11-02/final-083000.db", False, id="re-encrypted in the console"),
        pytest.param("2027-01-13/release-7.db", False, id="over a day after its date"),
        pytest.param("2027-01-15/notes.txt", False, id="not a snapshot"),
        pytest.param("2027-01-15/release-7.db", True, id="named like a deployment's"),
        pytest.param("2027-01-15/before-restore/125900.db", True, id="named like a safety one"),
        pytest.param("daily/20270103T000000Z/20270115T125900Z.db", True, id="another service's"),
    ],
)
def test_a_stray_file_is_listed_but_affects_neither_the_default_nor_retention(key, is_foreign):
    files = [LATEST, upload_later(key, is_foreign=is_foreign, size=1)]
    stray, latest = snapshots = identify_snapshots("kept", files)
    assert (stray.location, find_occasion(stray)) == (f"s3://kept/{key}", Occasion.COPY)
    assert list_default_candidates(snapshots) == [latest]
    assert choose_snapshot(snapshots, daily=True) == latest
    assert find_last_before_losses(snapshots) == []
    assert list_expired_snapshots(snapshots, 1, (NOON + timedelta(days=9)).timestamp()) == []


@pytest.mark.parametrize(
    ("key", "occasion"),
    [
        ("2027-01-14/release-7.db", Occasion.DEPLOYMENT),  # its execution began the day before
        ("2027-01-15/20270115T090000Z-alice.db", Occasion.DEPLOYMENT),  # the default name
        ("2027-01-15/deploy-20270115T090000Z.db", Occasion.DEPLOYMENT),
        ("2027-01-15/recover-130000-10.0.0.1.db", Occasion.RECOVERY),
        ("2027-01-15/final-130000.db", Occasion.FINAL),  # as 0.10.0 named it
        ("final/2027-01-15/final-130000.db", Occasion.FINAL),
        ("2027-01-15/install/130000.db", Occasion.INSTALL),
        ("2027-01-15/manual/130000.db", Occasion.MANUAL),
        ("2027-01-15/before-restore/130000.db", Occasion.SAFETY),
        ("2027-01-15/after-restore/130000.db", Occasion.RESTORED),
        (f"{SERIES}/20270115T130000Z.db", Occasion.DAILY),
    ],
)
def test_every_key_that_a_release_has_saved_is_recognised(key, occasion):
    newest, _ = identify_snapshots("kept", [LATEST, upload_later(key, is_foreign=False)])
    assert (find_occasion(newest), newest.saved_at) == (occasion, "2027-01-15 13:00 UTC")


@pytest.mark.parametrize(
    ("occasion", "file"),
    [
        (Occasion.DEPLOYMENT, "v1.2-123456.20270115T110000Z.db"),
        (Occasion.RECOVERY, "recover-20270115T110000Z-10.0.0.1.db"),
        (Occasion.FINAL, "final-20270115T110000Z.db"),
        (Occasion.INSTALL, "install/20270115T110000Z.db"),
        (Occasion.MANUAL, "manual/20270115T110000Z.db"),
        (Occasion.SAFETY, "before-restore/20270115T110000Z.db"),
        (Occasion.RESTORED, "after-restore/20270115T110000Z.db"),
    ],
)
def test_a_console_copy_has_the_time_of_the_original_and_does_not_become_the_latest(occasion, file):
    """The operator's clock, which says 23:59:59, doesn't count either."""
    is_deployment = occasion is Occasion.DEPLOYMENT
    name = "v1.2-123456" if is_deployment else build_snapshot_name(occasion, "235959", "10.0.0.1")
    key = build_snapshot_key(name, (NOON - timedelta(hours=1)).timestamp())
    assert key == f"2027-01-15/{file}"
    for copied_to in (key, f"final/{key}", f"2027-01-16/{file}"):
        latest, copy = identify_snapshots(
            "kept", [LATEST, upload_later(copied_to, is_foreign=False)]
        )
        assert latest.location.endswith(LATEST.key)
        assert (find_occasion(copy), copy.saved_at) == (occasion, "2027-01-15 11:00 UTC")
        assert not is_deployment or get_snapshot_name(copy) == name


def test_a_scheduled_snapshot_is_dated_by_when_it_was_taken():
    old = upload_later(f"{SERIES}/20270102T030000Z.db", is_foreign=False)
    times = [snapshot.saved_at for snapshot in identify_snapshots("kept", [old, LATEST])]
    assert times == ["2027-01-15 12:00 UTC", "2027-01-02 03:00 UTC"]


def test_a_folder_marker_is_not_listed():
    assert identify_snapshots("kept", [upload_later("keep/", is_foreign=True, size=0)]) == []


def test_many_copies_do_not_push_a_deployments_snapshot_out_of_the_list():
    copies = [upload_later(f"keep/{number}.db", is_foreign=True) for number in range(20)]
    own = StoredFile("2027-01-15/release-7.db", 100, NOON, is_foreign_upload=False)
    listed = list_recent_snapshots(identify_snapshots("kept", [own, *copies]))
    assert listed[-1].occasion is Occasion.DEPLOYMENT
