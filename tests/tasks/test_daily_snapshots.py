"""Tests a blue/green service's scheduled snapshots and their alert, with the real handlers.

``world`` simulates AWS and a cluster with three blue voters, ``world.answer`` stubs an AWS call,
and ``world.messages`` lists the notifications (see ``conftest.py``).

Snapshots expire after ``DAYS_KEPT``, which is 2.
"""

import re
from dataclasses import replace

import pytest

from quorumshift.adapters.aws.snapshot_bucket import SnapshotBucket
from quorumshift.domain.cluster.unfinished_restore import UnfinishedRestore
from quorumshift.domain.snapshots.backups import POSTPONED
from quorumshift.usecases.cluster.observer import Observer
from quorumshift.wiring.backups import BackupWiring
from tasks.wiring import wiring
from tests.crash.fake_snapshots import DAYS_KEPT, HOUR, FakeSnapshots
from tests.crash.scripted import ACCESS_DENIED, AFTER_BAKE, BLUE

pytestmark = pytest.mark.parametrize("world", ["codedeploy", "ecs"], indirect=True)
DAY = 24 * HOUR


@pytest.fixture
def bucket(world, monkeypatch):
    """Enable scheduled snapshots, and return a fake S3 bucket. Setting ``refuses`` makes uploads
    fail."""
    data = FakeSnapshots()
    data.hub = world
    monkeypatch.setattr(SnapshotBucket, "_upload", data.upload)
    monkeypatch.setattr(
        "quorumshift.wiring.backups.BackupWiring.bucket", SnapshotBucket(data, "snapshots")
    )
    monkeypatch.setattr("quorumshift.servers.etcd.client.EtcdSnapshots.snapshot", data.snapshot)
    world.configure(snapshots="snapshots", daily_snapshot_days=DAYS_KEPT)
    return data


def fire_schedule(world, after=0):
    world.sleep(after)
    world.call("SaveSnapshot", {"daily": True}, lambda_timeout=900)


def reconcile(world, after=0):
    """Run the periodic reconciler, and return all snapshot alerts so far."""
    world.sleep(after)
    world.call("Keep")
    return [text for text in world.messages if "scheduled snapshot" in text]


@pytest.mark.extended
def test_unchanged_data_is_saved_each_day_and_old_snapshots_expire(world, bucket):
    fire_schedule(world)
    fire_schedule(world, after=HOUR)
    (first,) = bucket.files
    fire_schedule(world, after=DAY)
    assert len(bucket.files) == 2
    fire_schedule(world, after=DAY)
    assert len(bucket.files) == 2
    assert first not in bucket.files
    assert reconcile(world) == reconcile(world, after=HOUR / 2) == []


def test_the_last_snapshot_before_the_cluster_lost_its_data_never_expires(world, bucket):
    """A Raft log that is shorter than at the previous snapshot shows that the data was wiped."""
    fire_schedule(world)
    (before_wipe,) = bucket.files
    log = wiring().job(BackupWiring).backup_log
    last = log.read()
    log.write(replace(last, of=replace(last.of, log=(0, 10**9))))  # the log used to be longer
    fire_schedule(world, after=HOUR)
    _, after_wipe = bucket.files
    fire_schedule(world, after=DAYS_KEPT * DAY + HOUR)
    assert before_wipe in bucket.files
    assert after_wipe not in bucket.files


def test_a_failed_upload_deletes_no_snapshot_and_is_reported_after_a_retry(world, bucket):
    fire_schedule(world)
    fire_schedule(world, after=DAY)
    bucket.refuses = True
    fire_schedule(world, after=DAY + HOUR)
    assert "refused it" in wiring().job(BackupWiring).backup_log.describe_failure()
    assert reconcile(world) == []
    fire_schedule(world, after=600)
    (alert,) = reconcile(world, after=900)
    assert "refused it" in alert
    assert len(reconcile(world, after=600)) == 1
    assert len(reconcile(world, after=HOUR)) == 2  # the first reminder
    assert len(bucket.files) == 2

    bucket.refuses = False
    fire_schedule(world)
    assert wiring().job(BackupWiring).backup_log.describe_failure() == ""
    assert len(reconcile(world, after=DAY + 60)) == 2, "the next failure gets its own retry"


def test_a_snapshot_that_never_finishes_is_reported_as_overdue(world, bucket):
    assert reconcile(world) == []
    (alert,) = reconcile(world, after=1.5 * HOUR)
    assert "overdue" in alert
    assert "overdue" in wiring().job(BackupWiring).backup_log.describe_failure()


def test_a_cluster_that_is_still_starting_is_not_shown_as_a_failure(world, bucket):
    world.make_unresponsive(*BLUE)
    fire_schedule(world)
    assert bucket.files == {}
    assert wiring().job(BackupWiring).backup_log.describe_failure() == ""


def test_a_restore_postpones_the_snapshot(world, bucket, monkeypatch):
    observe, restore = Observer.observe, UnfinishedRestore("s3://snapshots/release-7.db")
    with monkeypatch.context() as patch:
        patch.setattr(
            Observer, "observe", lambda *a, **k: replace(observe(*a, **k), restore=restore)
        )
        fire_schedule(world)
    assert (bucket.files, wiring().job(BackupWiring).backup_log.read().error) == ({}, POSTPONED)
    fire_schedule(world, after=HOUR)
    assert len(bucket.files) == 1


def test_snapshots_continue_after_a_deployment_has_moved_the_votes(world, bucket):
    world.deploy_until_last_hook()
    fire_schedule(world)
    world.invoke_hook(**AFTER_BAKE)
    assert world.run_handover().status == "SUCCEEDED"
    fire_schedule(world, after=300)
    before, after = bucket.files
    assert before.split("/")[1] == after.split("/")[1]  # the series


def test_a_final_snapshot_is_saved_outside_the_folders_that_expire(world, bucket):
    request = {"execution": {"name": "final-080000", "startTime": "2027-01-15T08:00:00Z"}}
    world.call("SaveSnapshot", request | {"final": True}, lambda_timeout=900)
    (key,) = bucket.files
    assert re.fullmatch(r"final/2[\d-]+/final-\d{8}T\d{6}Z\.db", key)


def test_locks_and_a_handover_do_not_wait_for_a_running_snapshot(world, bucket, monkeypatch):
    def stream_slowly(*_):
        world.lock(*BLUE, minutes=5)
        reconcile(world)
        assert min(map(world.minutes_locked, BLUE)) > 60
        world.deploy_until_last_hook()
        world.invoke_hook(**AFTER_BAKE)
        assert world.run_handover().status == "SUCCEEDED"
        yield b"data"

    monkeypatch.setattr("quorumshift.servers.etcd.client.EtcdSnapshots.snapshot", stream_slowly)
    fire_schedule(world)
    assert len(bucket.files) == 1
    assert world.voters.isdisjoint(BLUE)


def test_locks_are_renewed_even_if_the_snapshot_record_is_unreadable(world, bucket):
    world.lock(*BLUE, minutes=5)
    read = world.aws.operations["logs"]["get_log_events"]

    def deny_the_record(**request):
        return ACCESS_DENIED if request["logStreamName"] == "backup" else read(**request)

    world.answer("logs.get_log_events", deny_the_record)
    with pytest.raises(Exception, match="AccessDenied"):
        reconcile(world)
    assert min(map(world.minutes_locked, BLUE)) > 60


def test_nothing_is_saved_or_reported_after_the_schedule_is_turned_off(world, bucket):
    world.configure(daily_snapshot_days=0)
    fire_schedule(world)
    assert bucket.files == {}
    assert reconcile(world) == reconcile(world, after=2 * HOUR) == []
