"""Tests that a restore's safety snapshot and an uninstall's final snapshot get the last writes
that the cluster acknowledged, on the models of etcd and of a team's own server."""

import contextlib
import itertools

import pytest

from quorumshift.domain.errors import SnapshotFailed, Transient
from quorumshift.domain.recovery.quorum_recovery import RecoveryDecision
from tests.launcher.restore.bench import AFTER, BEFORE, GARBAGE, GOOD, LAMBDA_SECONDS, Killed
from tests.launcher.restore.on_call.model import FaultyModel
from tests.launcher.restore.on_call.own_server import OwnServerModel

FINAL = "s3://kept/final/2027-01-15/final-080000.db"


@pytest.fixture(params=[FaultyModel, OwnServerModel], ids=["etcd", "http"])
def build_bench(request):
    def build(size=3):
        model = request.param(size)
        model.delete_a_key_after_a_snapshot()
        model.write_before_fence("last")
        return model

    return build


@pytest.fixture
def bench(build_bench):
    return build_bench()


def also_on_call(bench, call, action):
    """Run ``action`` once at this call, and have the cluster accept "last" before the fence."""
    pending = [action]

    def on_call(*current):
        if current == ("fence", BEFORE):
            bench.put("last")
        if current == call and pending:
            pending.pop()()

    bench.on_call = on_call


def kill_function():
    raise Killed


def deny(*_):
    raise SnapshotFailed("AccessDenied")


def has_last_write(bench, location=""):
    safety = [name for name in bench.bucket.saved if "before-restore" in name]
    return bench.holds(bench.bucket.saved[location or safety[-1]], "last")


def stop_writes(bench, location=FINAL):
    return bench.build_recovery().stop_writes(location, LAMBDA_SECONDS)


def keep_service(bench):
    recovery = bench.build_recovery()
    plan = recovery.plan()
    assert (plan.decision, plan.costs) == (RecoveryDecision.RESTART, ())
    assert recovery.recover(plan.confirmation_key, LAMBDA_SECONDS).done


def test_the_restored_cluster_accepts_writes_while_the_last_ones_are_saved(bench):
    also_on_call(bench, ("snapshot", BEFORE), lambda: bench.put("new"))
    result = bench.run_command()
    assert (bench.read_keys(), result.caution) == ({"precious", "new"}, "")
    bench.wait()
    assert bench.run_command(result.undo.location).done
    assert bench.read_keys() == {"later", "last"}


@pytest.mark.parametrize("call", ["fence", "restore", "snapshot"])
def test_a_repeated_command_saves_the_last_writes(bench, call):
    also_on_call(bench, (call, AFTER), kill_function)
    with pytest.raises(Killed):
        bench.run_command()
    assert not has_last_write(bench)
    assert has_last_write(bench, bench.run_command().undo.location)


def test_a_failed_restore_saves_the_last_writes_before_the_old_leader_restarts(bench):
    bench.bucket.saved[GOOD] = GARBAGE
    also_on_call(bench, ("restart_alone", BEFORE), kill_function)
    with pytest.raises(Killed):
        bench.run_command()
    assert has_last_write(bench)


def test_the_old_data_comes_back_even_if_it_cannot_be_saved(bench):
    bench.bucket.saved[GOOD], bench.bucket.save = GARBAGE, deny
    assert bench.run_command().failure
    assert bench.read_keys() == {"later", "last"}


def test_the_old_leader_is_not_stopped_until_its_last_writes_are_saved(bench, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(bench.bucket, "save", deny)
        with pytest.raises(Transient, match=r"give those writes up, stop task .* AccessDenied"):
            bench.run_command()
    assert (bench.stopping, bench.read_keys()) == (set(), {"precious"})
    bench.put("new")
    assert has_last_write(bench, bench.run_command().undo.location)
    assert bench.read_keys() == {"precious", "new"}


def test_a_restore_reports_last_writes_that_were_lost_with_the_old_leader(bench):
    holder = bench.find_leader()
    also_on_call(bench, ("restore", AFTER), lambda: bench.end_task(holder))
    result = bench.run_command()
    assert result.done
    assert "may lack the last writes" in result.caution


def test_a_new_task_at_the_old_leaders_address_does_not_replace_the_safety_snapshot(bench):
    def reuse_address():
        bench.disks[holder] = None
        bench.regrow()

    holder = bench.find_leader()
    also_on_call(bench, ("restore", AFTER), reuse_address)
    with contextlib.suppress(Transient):
        bench.run_command()
    (safety,) = (data for name, data in bench.bucket.saved.items() if "before-restore" in name)
    assert bench.holds(safety, "later")


def test_a_restored_cluster_that_grows_during_the_save_is_kept(bench):
    """Once the old leader is gone, nothing keeps the reconciler from adding voters."""

    def lose_holder():
        bench.end_task(holder)
        bench.wait()

    holder = bench.find_leader()
    also_on_call(bench, ("snapshot", BEFORE), lose_holder)
    assert bench.run_command().done
    assert (bench.read_keys(), len(bench.observe().voters)) == ({"precious"}, 3)


@pytest.mark.parametrize("size", [1, 3])
def test_an_uninstall_stops_the_writes_and_recover_resumes_them(build_bench, size):
    bench = build_bench(size)
    assert (stop_writes(bench, "").is_possible, len(bench.observe().voters)) == (True, size)
    assert stop_writes(bench).location == stop_writes(bench, "").location == FINAL
    assert has_last_write(bench, FINAL)
    assert not bench.list_clusters_with_quorum()
    assert "`quorumshift recover` to keep the service" in bench.observe().restore.advice

    keep_service(bench)
    assert (bench.read_keys(), bench.observe().restore) == ({"later", "last"}, None)


@pytest.mark.extended
@pytest.mark.parametrize("continues", [True, False], ids=["repeated", "cancelled"])
def test_an_uninstall_that_is_interrupted_at_any_step_can_go_either_way(build_bench, continues):
    for step in itertools.count():
        bench, steps, written = build_bench(), itertools.count(), set()

        def on_call(*_, bench=bench, steps=steps, written=written, step=step):
            number = next(steps)
            if bench.write_everywhere(str(number)):
                written.add(str(number))
            if number == step:
                raise Killed

        bench.on_call = on_call
        with contextlib.suppress(Killed):
            stop_writes(bench)
            return
        if continues:
            snapshot = bench.bucket.saved[stop_writes(bench).location]
            assert all(bench.holds(snapshot, key) for key in written), f"step {step}"
            assert not bench.list_clusters_with_quorum()
        elif bench.observe().restore:
            keep_service(bench)
            assert (bench.read_keys(), bench.observe().restore) == ({"later", *written}, None)


def test_an_uninstall_that_cannot_save_the_last_writes_resumes_them(bench):
    bench.bucket.save = deny
    stop = stop_writes(bench)
    assert (stop.location, stop.failure) == ("", "AccessDenied. The cluster accepts writes.")
    assert (bench.read_keys(), bench.observe().restore) == ({"later", "last"}, None)


def test_an_uninstall_leaves_an_unfinished_restore_alone(bench):
    also_on_call(bench, ("restore", AFTER), kill_function)
    with pytest.raises(Killed):
        bench.run_command()
    stop = stop_writes(bench)
    assert (stop.location, f"--snapshot {GOOD}" in stop.failure) == ("", True)
