"""Tests when the schedule saves a snapshot, on a virtual clock. It fires every minute."""

from dataclasses import replace
from datetime import UTC, datetime
from itertools import pairwise

import pytest

from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.errors import SnapshotFailed, Transient
from quorumshift.domain.identity import Identity
from quorumshift.domain.snapshots import backups
from quorumshift.domain.snapshots.backups import Backup
from quorumshift.domain.snapshots.retention import SavedSnapshot, format_saved_at
from quorumshift.ports.raft import SnapshotThrottled
from quorumshift.usecases.backups.scheduled_snapshots import ScheduledSnapshots
from quorumshift.usecases.backups.snapshots import SnapshotSaver
from tests.domain.strategies import ETCD, NOW, fleet

MB, HOUR, DAY = 1_000_000, 60, 1440


class Service:
    """Fakes the cluster, the bucket, the stored record and the clock.

    ``index``: the Raft log's length, which grows each minute while ``is_busy``.
    ``starts``: the minute in which each transfer began.
    ``during_transfer``: is called in each transfer, and may take time or raise.
    """

    def __init__(self, size=MB, is_daily=False):
        self.is_daily = is_daily
        self.size, self.index, self.is_busy = size, 1000, True
        self.silent, self.is_deploying = "", False
        self.clock, self.seconds, self.stored = self, 0.0, None
        self.files, self.starts = [], []
        self.during_transfer = lambda: None
        self.saver = SnapshotSaver(self, self, self, Policy())

    def now(self):
        return NOW + self.seconds

    def sleep(self, seconds):
        self.seconds += seconds

    def observe(self, deployment):
        cluster = fleet(3, 0, silent=self.silent)
        log = {"last_index": self.index, "applied_index": self.index}
        nodes = (
            replace(node, report=node.report and replace(node.report, **log))
            for node in cluster.nodes
        )
        return replace(cluster, at=self.now(), nodes=tuple(nodes))

    def snapshot(self, address, seconds):
        self.starts.append(self.seconds // 60)
        self.during_transfer()
        yield b"data"

    def save(self, name, pieces):
        list(pieces)
        saved_at = format_saved_at(datetime.fromtimestamp(self.now(), UTC))
        self.files.insert(0, SavedSnapshot(f"s3://kept/{name}", saved_at, self.size))
        return self.files[0].location, self.size

    def newest_first(self):
        return list(self.files)

    def delete(self, location):
        self.files = [file for file in self.files if file.location != location]

    def read(self):
        return self.stored

    def write(self, value):
        self.stored = value

    def fire(self):
        scheduled = ScheduledSnapshots(
            self.saver, ETCD, self, 30, self, lambda: self.is_deploying, Identity, self.is_daily
        )
        scheduled.save_if_due(860)

    def run(self, minutes):
        end = self.seconds + 60 * minutes
        while self.seconds < end:
            self.index += self.is_busy
            self.fire()
            self.sleep(60 - self.seconds % 60)

    @property
    def failure(self):
        return backups.why_missing(self.stored, self.now())


def fail_with(error):
    def fail():
        raise error

    return fail


@pytest.mark.parametrize(
    ("megabytes", "minutes"), [(1, 5), (50, 5), (100, 10), (600, 60), (8000, 60)]
)
def test_a_larger_database_is_saved_less_often(megabytes, minutes):
    service = Service(megabytes * MB)
    service.run(2 * minutes + 1)
    assert service.starts == [0, minutes, 2 * minutes]


def test_a_server_that_keeps_each_snapshot_on_its_disk_is_saved_daily_and_is_not_overdue():
    service = Service(is_daily=True)
    service.run(DAY - 1)
    assert (service.starts, service.failure) == ([0], "")
    service.run(2)
    assert service.starts == [0, DAY]


def test_unchanged_data_is_saved_once_a_day_and_is_not_overdue():
    service = Service()
    service.is_busy = False
    service.run(DAY - 1)
    assert (service.starts, service.failure) == ([0], "")
    assert not backups.is_overdue(service.stored, service.now())
    service.run(2)
    service.index += 1
    service.run(5)
    assert service.starts == [0, DAY, DAY + 5]


def test_unchanged_data_is_saved_again_if_its_snapshot_was_deleted():
    service = Service()
    service.is_busy = False
    service.run(1)
    service.files.clear()
    service.run(5)
    assert len(service.files) == 1


def test_unchanged_data_is_saved_again_if_its_snapshot_was_overwritten():
    service = Service()
    service.is_busy = False
    service.run(1)
    service.files = [replace(service.files[0], is_copy=True)]
    service.run(5)
    assert service.starts == [0, 5]


def test_a_server_that_reports_no_log_position_is_always_saved():
    service = Service()
    service.index, service.is_busy = 0, False
    service.run(6)
    assert service.starts == [0, 5]


def test_a_snapshot_is_saved_each_time_that_the_cluster_cannot_survive_another_failure():
    service = Service(2000 * MB)
    for silent in ("", "b3", "", "b2"):
        service.silent = silent
        service.run(10)
    assert service.starts == [0, 10, 30]


def test_a_flapping_node_causes_no_more_than_one_snapshot_in_five_minutes():
    service = Service(2000 * MB)
    service.run(1)
    for silent in ("b3", "") * 10:
        service.silent = silent
        service.run(1)
    assert min(later - earlier for earlier, later in pairwise(service.starts[1:])) >= 5


def test_a_deployment_neither_stops_the_snapshots_nor_adds_one_for_each_restart():
    service = Service()
    service.run(1)
    service.is_deploying, service.silent = True, "b3"
    service.run(10)
    assert service.starts == [0, 5, 10]


def test_a_wipe_starts_a_new_series_even_if_the_log_outgrows_the_old_one_before_it_is_saved():
    service = Service(2000 * MB)
    service.run(1)
    service.index, service.during_transfer = 5, fail_with(Transient("no reply"))
    service.run(1)
    service.index, service.during_transfer = 5000, lambda: None
    service.run(1)
    assert len({file.location.split("/")[4] for file in service.files}) == 2


def test_no_second_transfer_starts_while_one_is_running():
    service = Service()

    def fire_again():
        service.sleep(60)
        service.fire()

    service.during_transfer = fire_again
    service.fire()
    assert len(service.starts) == 1


def test_an_attempt_is_repeated_after_its_function_has_died():
    service = Service()
    service.during_transfer = fail_with(SystemExit())
    with pytest.raises(SystemExit):
        service.fire()
    service.during_transfer = lambda: None
    service.run(16)
    assert service.starts == [0, 15]


@pytest.mark.parametrize(("seconds", "retry_minute"), [(1, 1), (120, 10), (840, 60)])
def test_a_failure_is_retried_later_the_longer_it_took(seconds, retry_minute):
    service = Service()

    def fail_slowly():
        service.sleep(seconds)
        raise SnapshotFailed("it timed out")

    service.during_transfer = fail_slowly
    service.run(retry_minute + 1)
    assert (service.starts, service.failure) == ([0, retry_minute], "it timed out")


@pytest.mark.parametrize(("keeps_failing", "starts"), [(False, [0, 3]), (True, [0, 3, 13])])
def test_losing_a_voter_ends_the_pause_after_a_failure_but_only_once(keeps_failing, starts):
    service = Service(2000 * MB)

    def lose_a_voter():
        if service.silent and not keeps_failing:
            return
        service.sleep(120)
        service.silent = "b3"
        raise Transient("the connection was reset")

    service.during_transfer = lose_a_voter
    service.run(14)
    assert service.starts == starts


def test_a_stopped_schedule_is_noticed_within_the_hour():
    service = Service()
    service.run(1)
    service.sleep(19 * 60)
    assert service.failure == ""
    service.sleep(60)
    assert "overdue" in service.failure


def test_the_record_of_a_daily_schedule_continues_its_series_and_is_not_overdue():
    service = Service()
    service.stored = Backup("20260101T000000Z", NOW - 20 * 3600, Identity(log=(0, 10)))
    assert service.failure == ""
    service.run(1)
    assert "/daily/20260101T000000Z/" in service.files[0].location


def test_the_schedule_leaves_a_rate_limited_servers_next_turn_to_a_deployment():
    service = Service()

    def limit_rate():
        if service.seconds < 200:
            raise SnapshotThrottled("HTTP 429")

    service.during_transfer = limit_rate
    service.fire()
    assert (service.seconds, service.files, service.failure) == (0, [], "")
    with pytest.raises(SnapshotThrottled):
        service.saver.save("2027-01-15/release-7.db", 100)
    service.saver.save("2027-01-15/release-7.db", 860)
    assert (service.seconds, len(service.files)) == (200, 1)
