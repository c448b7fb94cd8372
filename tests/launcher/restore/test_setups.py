"""Tests a restore onto a working cluster with real etcd, in the setups that users run. The keys are
those of test_overwrite.py."""

from dataclasses import replace

import pytest

from quorumshift.domain.cluster.health import Decision, assess_health
from quorumshift.domain.version_numbers import parse_version
from quorumshift_rehearsal.programs.etcd import find_etcd
from tests.launcher.restore.bench import AFTER, GARBAGE, GOOD, LAMBDA_SECONDS, Killed
from tests.launcher.restore.real import launch_bench
from tests.launcher.secure import build_secure_variables
from tests.launcher.tasks import b64, build_etcdctl_command, run_command
from tests.rehearsal.fleet import until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

RELEASE_0_6_0 = "c1fcd7d3"
LOGIN = {"QUORUMSHIFT_ETCD_USER": "root:secret"}


def require_etcd(*version):
    if parse_version(find_etcd().version) < version:
        pytest.skip("this needs a newer etcd; `make etcds` has one")


def enable_authentication(bench, password):
    """Lengthen the log first, so that a restored cluster's stays too short for the login tokens."""
    client, leader = bench.build_client(), bench.find_leader()
    for _ in range(300):
        assert client.post(leader, "/v3/kv/put", {"key": b64("later")}, 10).ok
    bench.enable_authentication(root=password)


def restore_and_regrow(bench):
    """Return the restore's result, once every task is a healthy voter again."""
    bench.delete_a_key_after_a_snapshot()
    bench.write_before_fence("the last write")
    result = bench.run_command()
    assert (result.done, bench.read_keys()) == (True, {"precious"}), result.failure
    assert b"the last write" in bench.bucket.saved[result.undo.location]
    for address in list(bench.stopping):
        bench.end_task(address)
    bench.regrow()
    assert assess_health(bench.observe(), bench.policy).decision is Decision.PROCEED
    return result


@pytest.mark.seam("etcd")
def test_five_voters_are_restored_over_grpc(tmp_path):
    with launch_bench(tmp_path, size=5) as bench:
        bench.speaks_grpc = True
        restore_and_regrow(bench)
        assert len(bench.observe().voters) == 5


@pytest.mark.may_skip
def test_a_cluster_with_tls_and_a_password_is_restored(tmp_path, authority):
    require_etcd(3, 5, 6)  # before that, a member that joins from a snapshot rejects logins
    with launch_bench(tmp_path, **authority, **LOGIN) as bench:
        enable_authentication(bench, "secret")
        assert restore_and_regrow(bench).caution == ""


def test_the_last_writes_are_saved_with_the_starters_tls_and_logins(tmp_path):
    with launch_bench(tmp_path, **build_secure_variables()) as bench:
        assert restore_and_regrow(bench).caution == ""

        bench.write_before_fence("the final write")
        final = bench.save("s3://kept/final/2027-01-15/final-080000.db")
        assert bench.build_recovery().stop_writes(final, LAMBDA_SECONDS).location == final
        assert b"the final write" in bench.bucket.saved[final]
        assert not bench.list_clusters_with_quorum()

        recovery = bench.build_recovery()
        assert recovery.recover(recovery.plan().confirmation_key, LAMBDA_SECONDS).done
        bench.regrow()
        assert bench.read_keys() == {"precious", "the final write"}


def test_the_launcher_of_an_old_release_recovers_a_lost_quorum_but_does_not_overwrite(tmp_path):
    with launch_bench(tmp_path, release=RELEASE_0_6_0) as bench:
        bench.delete_a_key_after_a_snapshot()
        assert "is older than quorumshift" in bench.run_command().plan.reason
        assert bench.read_keys() == {"later"}

        for address in bench.list_running()[1:]:
            bench.end_task(address)
        recovery = bench.build_recovery()
        assert recovery.recover(recovery.plan().confirmation_key, LAMBDA_SECONDS).done
        assert bench.read_keys() == {"later"}


def test_the_old_data_comes_back_twice_from_a_log_that_has_raft_snapshots(tmp_path):
    """There, a member that restarts alone keeps its learners (etcd-io/etcd issue 20893)."""
    with launch_bench(tmp_path, ETCD_SNAPSHOT_COUNT="2") as bench:
        bench.delete_a_key_after_a_snapshot()
        bench.bucket.saved[GOOD] = GARBAGE
        for _ in range(2):
            assert bench.run_command().failure
            bench.regrow()
            assert bench.read_keys() == {"later"}


def test_the_old_data_comes_back_if_the_snapshot_has_an_earlier_password(tmp_path):
    with launch_bench(tmp_path, QUORUMSHIFT_ETCD_USER="root:current") as bench:
        enable_authentication(bench, "earlier")
        bench.delete_a_key_after_a_snapshot()
        bench.call_etcd("/v3/auth/user/changepw", name="root", password="current")
        bench.credentials = replace(bench.credentials, password="current")
        bench.stop_task = lambda task, reason: bench.end_task(task.removeprefix("arn:"))
        assert "rejected the credentials in raft.secret" in bench.run_command().failure
        assert bench.read_keys() == {"later"}


def test_a_full_cluster_is_restored_and_a_snapshot_that_has_the_alarm_is_reported(tmp_path):
    with launch_bench(tmp_path, ETCD_QUOTA_BACKEND_BYTES="2000000") as bench:
        bench.delete_a_key_after_a_snapshot()
        client, request = bench.build_client(), {"key": b64("large"), "value": b64("x" * 300_000)}
        until(lambda: client.post(bench.find_leader(), "/v3/kv/put", request, 10).status == 429)
        assert "NOSPACE" in bench.build_recovery().preview().rejects_writes

        result = bench.run_command()
        assert (result.done, result.rejects_writes) == (True, "")
        bench.put("accepted")
        undone = bench.run_command(result.undo.location)
        assert undone.done
        assert "NOSPACE" in undone.rejects_writes


def test_removing_the_learner_cancels_a_restore_that_has_not_stopped_the_writes(tmp_path):
    """These are the steps in docs/guides/recovery.md."""
    with launch_bench(tmp_path) as bench:
        bench.delete_a_key_after_a_snapshot()
        bench.fail_once("remove", AFTER, Killed())
        with pytest.raises(Killed):
            bench.run_command()
        leader = bench.find_leader()
        listing = run_command(build_etcdctl_command(leader, "member", "list")).stdout
        (line,) = (line for line in listing.splitlines() if "quorumshift-restore" in line)
        run_command(build_etcdctl_command(leader, "member", "remove", line.split(",")[0]))
        assert bench.observe().restore is None
        bench.regrow()
        assert bench.read_keys() == {"later"}
