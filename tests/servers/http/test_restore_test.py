"""Tests the backup's test restore against scripted nodes. The examples test real ones."""

import contextlib
import hashlib
import json
import threading
from dataclasses import dataclass, field, replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from quorumshift.adapters.access import Access
from quorumshift.adapters.clock import SystemClock
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus
from quorumshift.domain.errors import SnapshotFailed, Transient
from quorumshift.domain.snapshots.restore_test import (
    MAX_TESTED_BYTES,
    RestoreStatus,
    SnapshotHeader,
    parse_checksums,
)
from quorumshift.domain.snapshots.retention import SavedSnapshot
from quorumshift.servers.http import restore_test
from quorumshift.servers.http.restore_test import HttpRestoreTester
from quorumshift.usecases.backups.backup_test import BackupTest, find_missing_endpoint
from quorumshift.usecases.recovery.restore_checks import RestoreChecks
from tests.domain.cluster_builder import cluster

SNAPSHOT = b"state" + hashlib.sha256(b"state").digest()
BACKUP = "s3://bucket/2027-01-15/release-7.db"
WHOLE, LOSSY = {"1": "whole"}, {"1": "lossy"}


def restores(loaded=WHOLE, reloaded=None):
    return 200, {"loaded": loaded, "reloaded": reloaded or loaded}


def fails(stage):
    return 422, {"stage": stage, "error": "cannot parse hunter2"}


NO_ENDPOINT, BUSY, NO_ROOM, HANGS_UP = (404, {}), (409, {}), (413, {}), (0, {})
CRASHES = (0, {"answers": False})
"""After the upload, the node hangs up on every request."""
RESTARTS = (0, {"restarts": True})
"""The upload crashes the server, and its supervisor restarts it at once."""


@contextlib.contextmanager
def node(reply):
    """Yield a node's address, and the uploads that it receives."""
    uploads = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            while "Transfer-Encoding" in self.headers and (size := self.rfile.readline().strip()):
                body += self.rfile.read(int(size, 16) + 2)[:-2]
                if size == b"0":
                    break
            status, document = reply if body or reply[0] in (404, 409, 413) else (400, {})
            has_crashed = reply is CRASHES and bool(uploads)
            uploads.extend([body] if body else [])
            if status and not has_crashed:
                with contextlib.suppress(ConnectionError):  # the client may have given up
                    self.send_response(status)
                    self.end_headers()
                    self.wfile.write(json.dumps(document).encode())

        def do_GET(self):
            self.send_response(503)
            self.end_headers()
            restarts = 2 + len(uploads) * (reply is RESTARTS)
            self.wfile.write(json.dumps({"error": "waiting", "restarts": restarts}).encode())

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.001,), daemon=True).start()
        yield f"127.0.0.1:{server.server_port}", uploads
        server.shutdown()


@dataclass
class Bucket:
    checksums: dict = field(default_factory=lambda: WHOLE)
    size: int = len(SNAPSHOT)
    failing: str = ""
    recorded: list = field(default_factory=list)

    def newest_first(self):
        if self.failing == "list":
            raise SnapshotFailed("cannot read s3://bucket")
        stray = SavedSnapshot("s3://bucket/stray.db", "2027-01-15 09:00 UTC", 1, is_copy=True)
        return [stray, SavedSnapshot(BACKUP, "2027-01-15 08:00 UTC", self.size)]

    def read(self, location):
        assert location == BACKUP
        if self.checksums:
            yield SnapshotHeader.of(parse_checksums(self.checksums))
        if self.failing == "read":
            raise Transient("the download was interrupted")
        yield SNAPSHOT

    def record_test_restore(self, location):
        if self.failing == "record":
            raise Transient("S3 is down")
        self.recorded.append(location)


def run(*new, old=BUSY, bucket=None, is_required=True, down=(), **options):
    """Return the verdict, and the snapshots that the old follower received."""
    with contextlib.ExitStack() as exits:
        green = [exits.enter_context(node(reply))[0] for reply in new]
        follower, uploads = exits.enter_context(node(old))
        blue = ("leader", follower, "other")
        observation = cluster(blue, green, down=down, leader="leader")
        test = BackupTest(
            bucket or Bucket(), HttpRestoreTester(None, 0, Access()), SystemClock(), is_required
        )
        deployment = Deployment("d-1", DeploymentStatus.RUNNING, **options)
        return test.run(deployment, observation, deadline=float("inf")), uploads


def test_a_healthy_release_passes_and_is_recorded_without_loading_an_old_task():
    bucket = Bucket()
    verdict, old_uploads = run(restores(), bucket=bucket)
    assert (verdict.passed, verdict.is_proven) == (True, True)
    assert (bucket.recorded, old_uploads) == ([BACKUP], [])


def test_a_failure_to_record_the_test_does_not_stop_the_release():
    assert run(restores(), bucket=Bucket(failing="record"))[0].passed


def test_another_new_task_runs_the_test_if_one_is_busy():
    assert run(BUSY, restores(), BUSY)[0].is_proven


def test_a_new_format_is_compared_in_the_previous_one():
    assert run(restores({"2": "new", **WHOLE}))[0].is_proven
    assert not run(restores({"2": "new", **LOSSY}))[0].passed


PROVEN_LOSSES = {
    "lossy writer": (restores(WHOLE, LOSSY), BUSY, "the new version would spoil"),
    "failing writer": (fails("save"), BUSY, "the new version would spoil"),
    "unreadable own snapshot": (fails("reload"), BUSY, "the new version would spoil"),
    "lossy reader": (restores(LOSSY), restores(), "the new version misreads"),
    "spoiled backup": (restores(LOSSY), restores(LOSSY), "the running version spoils"),
    "old task can't load it": (restores(LOSSY), fails("load"), "the running version spoils"),
    "unreadable backup": (fails("load"), restores(), "either version may be at fault"),
    "old task crashes": (restores(LOSSY), CRASHES, "That task was a voter"),
    "no room on the old task": (restores(LOSSY), NO_ROOM, "either version may be at fault"),
}


@pytest.mark.parametrize("loss", PROVEN_LOSSES)
@pytest.mark.parametrize("options", [{}, {"is_urgent": True, "is_required": False}], ids=str)
def test_a_proven_loss_stops_any_deployment_and_names_the_override(loss, options):
    new, old, cause = PROVEN_LOSSES[loss]
    bucket = Bucket()
    verdict, _ = run(new, old=old, bucket=bucket, **options)
    assert not verdict.passed
    assert cause in verdict.reason
    assert "--accept-data-loss" in verdict.reason
    assert "hunter2" not in verdict.reason
    assert not bucket.recorded


def test_the_override_lets_a_proven_loss_through_and_says_so():
    verdict, _ = run(restores(LOSSY), accepts_data_loss=True)
    assert (verdict.passed, verdict.is_proven) == (True, False)
    assert "not test-restored, because of --accept-data-loss" in verdict.reason


def test_no_voter_is_given_a_backup_that_does_not_load():
    verdict, old_uploads = run(fails("load"), old=restores())
    assert (verdict.passed, old_uploads) == (False, [])


@pytest.mark.parametrize("crash", [CRASHES, RESTARTS], ids=["task ends", "restarted in place"])
def test_a_crash_stops_any_release_that_is_not_urgent(crash):
    verdict, _ = run(crash, is_required=False)
    assert not verdict.passed
    assert "stopped while it loaded the snapshot" in verdict.reason
    assert run(crash, is_urgent=True)[0].passed


@pytest.mark.parametrize(
    ("reply", "is_refused"),
    [
        (restores(), False),
        (NO_ROOM, False),
        (NO_ENDPOINT, False),
        (restores(LOSSY), True),
        (fails("load"), True),
        (CRASHES, True),
        (RESTARTS, True),
        (HANGS_UP, False),
    ],
)
def test_a_cluster_is_not_discarded_in_favour_of_a_lossy_snapshot(reply, is_refused):
    bucket = Bucket()
    checks = RestoreChecks(None, bucket, tester=HttpRestoreTester(None, 0, Access()))
    with node(reply) as (follower, _):
        observation = cluster(("leader", follower), leader="leader")
        why = checks.why_lossy(bucket.newest_first()[1], observation, 60)
    assert ("only in the tasks' memory" in why, bool(why)) == (is_refused, is_refused)


def test_no_old_task_is_loaded_while_a_voter_is_down():
    verdict, old_uploads = run(restores(LOSSY), old=restores(), down=("other",))
    assert (verdict.passed, old_uploads) == (False, [])


OBSTACLES = {
    "no endpoint": (NO_ENDPOINT, ""),
    "busy": (BUSY, ""),
    "broken connection": (HANGS_UP, ""),
    "no checksums in the reply": ((200, {"loaded": {}, "reloaded": {}}), ""),
    "other formats after the reload": (restores(WHOLE, {"2": "whole"}), ""),
    "S3 can't list": (restores(), "list"),
    "S3 can't read": (restores(), "read"),
}


@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_a_test_that_cannot_run_stops_only_an_ordinary_release_that_requires_it(obstacle):
    reply, failing = OBSTACLES[obstacle]
    assert not run(reply, bucket=Bucket(failing=failing))[0].passed
    for options in ({"is_urgent": True}, {"is_required": False}):
        verdict, _ = run(reply, bucket=Bucket(failing=failing), **options)
        assert (verdict.passed, verdict.is_proven) == (True, False)
        assert verdict.reason.startswith("The backup was not test-restored, because")


@pytest.mark.parametrize(
    ("reply", "size"), [(NO_ROOM, len(SNAPSHOT)), (restores(), MAX_TESTED_BYTES + 1)]
)
def test_data_that_is_too_large_is_skipped(reply, size):
    verdict, _ = run(reply, bucket=Bucket(size=size))
    assert (verdict.passed, verdict.is_proven) == (True, False)
    assert "not test-restored" in verdict.reason


def test_no_shared_format_stops_a_release_and_a_fix_but_not_a_rollback():
    other_format = restores({"2": "whole"})
    verdict, _ = run(other_format, is_required=False)
    assert not verdict.passed
    assert 'also compute one of the backup\'s formats ("1")' in verdict.reason
    assert not run(other_format, is_urgent=True)[0].passed
    verdict, _ = run(other_format, is_urgent=True, is_rollback=True)
    assert (verdict.passed, verdict.is_proven) == (True, False)
    assert "share no checksum format" in verdict.reason


def test_a_backup_without_checksums_still_tests_the_new_writer():
    verdict, _ = run(restores(), bucket=Bucket(checksums={}))
    assert (verdict.passed, verdict.is_proven) == (True, False)
    assert "the backup has no checksum" in verdict.reason
    assert not run(restores(WHOLE, LOSSY), bucket=Bucket(checksums={}))[0].passed


def test_a_snapshot_of_unknown_size_is_streamed_up_to_the_limit(monkeypatch):
    tester = HttpRestoreTester(None, 0, Access())
    with node(restores()) as (address, uploads):
        assert tester.test(address, Bucket().read(BACKUP), 60).is_compared
        assert uploads == [SNAPSHOT]
        monkeypatch.setattr(restore_test, "MAX_TESTED_BYTES", len(SNAPSHOT) - 1)
        assert tester.test(address, Bucket().read(BACKUP), 60).status is RestoreStatus.TOO_LARGE


@pytest.mark.parametrize("reported", [None, [], {"1": 7}, {str(n): "v" for n in range(100)}])
def test_invalid_or_oversized_checksums_count_as_none(reported):
    assert parse_checksums(reported) == {}


def test_a_checksums_value_is_not_stored_in_clear():
    assert "alice" not in json.dumps(parse_checksums({"1": "alice,bob"}))


@pytest.mark.parametrize(
    ("reply", "lacks_checksum", "missing"),
    [(BUSY, False, ""), (NO_ENDPOINT, False, "/raft/test-restore"), (BUSY, True, "/raft/checksum")],
)
def test_install_learns_which_endpoint_a_voter_lacks(reply, lacks_checksum, missing):
    with node(reply) as (address, _):
        observation = cluster([address])
        (voter,) = observation.nodes
        voter = replace(voter, report=replace(voter.report, lacks_checksum=lacks_checksum))
        tester = HttpRestoreTester(None, 0, Access())
        problem = find_missing_endpoint(tester, replace(observation, nodes=(voter,)))
    assert problem.rpartition(" ")[2] == missing
