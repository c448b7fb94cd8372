"""Tests a restore onto a working cluster with faults, on the model. The keys are those of
test_overwrite.py."""

import contextlib
import itertools
from dataclasses import replace

import pytest

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.errors import Transient
from quorumshift.domain.handover.iteration import next_iteration
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.reconciler.periodic import PeriodicObservation, list_releasable_locks
from quorumshift.domain.recovery.quorum_recovery import RecoveryDecision
from tests.launcher.restore.bench import AFTER, BEFORE, GARBAGE, GOOD, LAMBDA_SECONDS, Killed
from tests.launcher.restore.model import ModelBench

OLD, RESTORED = {"later"}, {"precious"}


def build_bench(size=3):
    bench = ModelBench(size)
    bench.delete_a_key_after_a_snapshot()
    return bench


@pytest.fixture
def bench():
    return build_bench()


def check_invariants(bench):
    """At most one cluster accepts writes, and the old data survives until the new one does."""
    working = bench.list_clusters_with_quorum()
    assert len(working) <= 1
    kept = [disk for address, disk in bench.disks.items() if disk and address not in bench.stopping]
    has_old_data = any(disk.cluster.keys == OLD for disk in kept)
    assert has_old_data or (working and bench.read_keys() == RESTORED)


def fail_at_step(bench, step, error):
    """Raise ``error`` at this step, counting the start and the end of each call. Check the
    invariants at every step. Return the counter."""
    steps = itertools.count()

    def on_call(*_):
        check_invariants(bench)
        if next(steps) == step:
            raise error

    bench.on_call = on_call
    return steps


@pytest.mark.extended
@pytest.mark.parametrize("size", [3, pytest.param(5, marks=pytest.mark.slow)])
@pytest.mark.parametrize("error", [Killed(), Transient("no response")], ids=["killed", "lost"])
def test_the_same_command_finishes_after_a_fault_at_any_step(size, error):
    undisturbed = build_bench(size)
    counter = fail_at_step(undisturbed, None, error)
    assert undisturbed.run_command().done
    for step in range(next(counter)):
        bench = build_bench(size)
        fail_at_step(bench, step, error)
        with contextlib.suppress(Killed, Transient):
            bench.run_command()
        if bench.observe().restore or bench.read_keys() == OLD:
            assert bench.run_command().done, f"step {step}"
        assert bench.read_keys() == RESTORED, f"step {step}"
        assert bench.observe().restore is None, f"step {step}"


@pytest.mark.extended
def test_the_same_command_brings_the_old_data_back_after_a_failure_is_interrupted_at_any_step():
    def build_failing_bench():
        failing = build_bench()
        failing.bucket.saved[GOOD] = GARBAGE
        return failing

    undisturbed = build_failing_bench()
    counter = fail_at_step(undisturbed, None, Killed())
    assert undisturbed.run_command().failure
    for step in range(next(counter)):
        bench = build_failing_bench()
        fail_at_step(bench, step, Killed())
        with pytest.raises(Killed):
            bench.run_command()
        assert bench.run_command().failure, f"step {step}"
        assert (bench.read_keys(), bench.observe().restore) == (OLD, None), f"step {step}"


@pytest.mark.parametrize(
    ("call", "moment"), [("remove", AFTER), ("fence", AFTER), ("stop_task", BEFORE)]
)
def test_the_reconciler_changes_no_member_and_releases_no_lock_during_a_restore(
    bench, call, moment
):
    bench.fail_once(call, moment, Killed())
    with pytest.raises(Killed):
        bench.run_command()
    cluster = bench.observe()
    locked = [replace(node, locked_until=cluster.at + 60) for node in cluster.nodes]
    cluster = replace(cluster, nodes=tuple(locked))
    step = next_iteration(
        ClusterState(cluster, stopped=False),
        Colour.BLUE,
        last=None,
        last_result=None,
        capabilities=bench.connect().dialect,
        policy=bench.policy,
        between_deployments=True,
    ).plan.step
    assert step is None or step.kind is StepKind.LOCK
    assert list_releasable_locks(PeriodicObservation(cluster), bench.policy) == ()


@pytest.mark.extended
def test_a_restored_member_that_never_leads_has_stopped_before_the_old_data_comes_back(bench):
    bench.restored_member_starts = False
    restarted_beside = []

    def note_other_data(call, moment):
        if (call, moment) == ("restart_alone", BEFORE):
            restarted_beside.extend(disk.cluster.keys for disk in bench.disks.values() if disk)

    bench.on_call = note_other_data
    assert "did not start from the snapshot" in bench.run_command().failure
    assert restarted_beside == [OLD]
    assert bench.read_keys() == OLD


@pytest.mark.extended
def test_a_target_that_an_earlier_run_started_is_only_stopped_by_the_operator(bench):
    bench.fail_once("stop_task", BEFORE, Killed())
    with pytest.raises(Killed):
        bench.run_command()
    bench.put("acknowledged by the restored cluster")
    target = bench.observe().restore.fence.target
    bench.unreachable.add(target)
    with pytest.raises(Transient, match=f"stop task arn:{target} and run this command again"):
        bench.run_command()
    assert not bench.stopping

    bench.stop_task(f"arn:{target}", "as advised")
    assert bench.run_command().failure
    assert bench.read_keys() == OLD


def test_the_last_piece_is_not_sent_unless_the_writes_have_stopped(bench):
    def refuse_fence(call, moment):
        if call == "fence":
            raise Transient("no response")

    bench.on_call = refuse_fence
    assert "writes could not be stopped" in bench.run_command().failure
    assert (bench.read_keys(), bench.observe().restore) == (OLD, None)


def test_a_fence_beside_a_second_voter_does_not_count_as_stopping_the_writes(bench):
    def add_voter_first(call, moment):
        if (call, moment) == ("fence", BEFORE):
            bench.regrow()

    bench.on_call = add_voter_first
    assert "writes could not be stopped" in bench.run_command().failure
    assert (bench.read_keys(), bench.observe().restore) == (OLD, None)


def test_the_old_data_comes_back_if_the_snapshot_is_deleted_during_an_interruption(bench):
    bench.fail_once("fence", AFTER, Killed())
    with pytest.raises(Killed):
        bench.run_command()
    del bench.bucket.saved[GOOD]
    assert "NoSuchKey" in bench.run_command().failure
    assert bench.read_keys() == OLD


def test_another_snapshot_is_refused_until_the_interrupted_restore_has_finished(bench):
    other = bench.save("s3://kept/2027-01-15/release-8.db")
    bench.fail_once("restore", AFTER, Killed())
    with pytest.raises(Killed):
        bench.run_command()
    result = bench.run_command(other)
    assert (result.done, result.plan.unfinished.snapshot) == (False, GOOD)


def test_an_unreachable_voter_is_removed_first_and_is_not_the_target(bench):
    hung = list(bench.disks)[1]
    bench.unreachable.add(hung)
    result = bench.run_command()
    assert (result.done, bench.read_keys()) == (True, RESTORED)
    assert result.plan.address != hung


def test_a_restore_waits_for_a_deployment(bench):
    bench.busy = "Execution canary is running."
    plan = bench.run_command().plan
    assert (plan.decision, len(bench.bucket.saved)) == (RecoveryDecision.WAIT, 1)
    assert bench.busy in plan.reason


def test_a_restore_needs_a_second_task():
    bench = build_bench(size=1)
    assert "A second task must load the snapshot" in bench.run_command().plan.reason


def test_a_restore_needs_the_leaders_recovery_port(bench, monkeypatch):
    monkeypatch.setattr(bench, "have_data", dict.fromkeys)
    assert "could not be brought back" in bench.run_command().plan.reason


def test_the_function_refuses_to_overwrite_without_a_safety_snapshot(bench):
    recovery = bench.build_recovery(snapshot_location=GOOD, may_overwrite=True)
    result = recovery.recover(recovery.plan().confirmation_key, LAMBDA_SECONDS)
    assert "No safety snapshot" in result.plan.reason
    assert (result.done, bench.read_keys()) == (False, OLD)


def test_the_function_refuses_to_overwrite_if_the_safety_snapshot_is_damaged(bench):
    undo = "s3://kept/2027-01-15/before-restore/1.db"
    bench.bucket.saved[undo] = bench.take_snapshot()[:-1]
    recovery = bench.build_recovery(snapshot_location=GOOD, may_overwrite=True, undo_location=undo)
    result = recovery.recover(recovery.plan().confirmation_key, LAMBDA_SECONDS)
    assert f"The safety snapshot {undo} could not be verified" in result.plan.reason
    assert (result.done, bench.read_keys()) == (False, OLD)


def test_a_confirmed_restore_of_a_lost_cluster_does_not_overwrite_one_that_has_come_back(bench):
    recovery = bench.build_recovery(snapshot_location=GOOD, may_overwrite=True, undo_location=GOOD)
    assert not recovery.recover(GOOD, LAMBDA_SECONDS).done
    assert bench.read_keys() == OLD


def test_a_request_without_overwrite_plans_nothing(bench):
    plan = bench.build_recovery(snapshot_location=GOOD).plan()
    assert (plan.decision, plan.can_overwrite) == (RecoveryDecision.NOTHING, True)
