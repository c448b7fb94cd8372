"""Tests a restore onto a working cluster. Most tests run on the model and with real launchers.

Every test starts after someone has deleted the key "precious", which is in the snapshot ``GOOD``,
and has written the key "later", which isn't.
"""

import pytest

from quorumshift.domain.cluster.health import Decision, assess_health
from quorumshift.domain.recovery.quorum_recovery import RecoveryDecision
from tests.launcher.restore.bench import AFTER, BEFORE, GARBAGE, GOOD, Killed
from tests.launcher.restore.model import ModelBench
from tests.launcher.restore.real import launch_bench

pytestmark = pytest.mark.timeout(600)


@pytest.fixture(params=["model", pytest.param("real", marks=pytest.mark.slow)])
def bench(request, tmp_path):
    if request.param == "model":
        model = ModelBench()
        model.delete_a_key_after_a_snapshot()
        yield model
        return
    with launch_bench(tmp_path) as real:
        real.delete_a_key_after_a_snapshot()
        yield real


def test_a_restore_replaces_the_data_and_can_be_undone_while_the_old_task_still_runs(bench):
    bench.write_before_fence("last")
    result = bench.run_command()
    assert (result.done, bench.read_keys()) == (True, {"precious"})
    assert len(bench.stopping) == 1
    bench.regrow()
    assert assess_health(bench.observe(), bench.policy).decision is Decision.PROCEED

    assert bench.run_command(result.undo.location).done
    assert bench.read_keys() == {"later", "last"}
    assert len(bench.list_clusters_with_quorum()) == 1
    assert len(bench.stopping) == 2


@pytest.mark.parametrize(
    ("call", "moment", "accepts_writes"),
    [
        ("mark_restore", AFTER, True),
        ("remove", AFTER, True),
        ("fence", BEFORE, True),
        ("fence", AFTER, False),
        ("restore", AFTER, None),  # the restored member may still be starting
        ("stop_task", BEFORE, True),
    ],
)
def test_after_an_interruption_the_advice_is_the_same_command_and_it_finishes(
    bench, call, moment, accepts_writes
):
    bench.fail_once(call, moment, Killed())
    with pytest.raises(Killed):
        bench.run_command()
    if accepts_writes is not None:
        assert len(bench.list_clusters_with_quorum()) == int(accepts_writes)

    cluster = bench.observe()
    plain = bench.build_recovery().plan()
    assert f"`quorumshift recover --snapshot {GOOD} --overwrite`" in plain.reason
    assert plain.decision is RecoveryDecision.WAIT
    assert plain.reason.lower().endswith(f"{cluster.restore.advice}.".lower())
    assert assess_health(cluster, bench.policy).decision is Decision.ABORT

    result = bench.run_command()
    assert (result.done, bench.read_keys()) == (True, {"precious"})
    assert result.undo.location in bench.bucket.saved
    assert bench.observe().restore is None


def test_a_damaged_snapshot_changes_nothing(bench):
    bench.bucket.saved[GOOD] = bench.bucket.saved[GOOD][:-1]
    result = bench.run_command()
    assert not result.done
    assert "doesn't end with the hash of its content" in result.plan.reason
    assert assess_health(bench.observe(), bench.policy).decision is Decision.PROCEED
    assert bench.read_keys() == {"later"}


@pytest.mark.parametrize("bench", ["model"], indirect=True)
def test_the_old_data_comes_back_if_the_task_cannot_restore_the_snapshot(bench):
    """test_setups.py does this with real launchers."""
    bench.bucket.saved[GOOD] = GARBAGE
    result = bench.run_command()
    assert not result.done
    assert "snapshot cannot be restored" in result.failure
    assert (bench.read_keys(), bench.stopping) == ({"later"}, set())
    bench.regrow()
    assert assess_health(bench.observe(), bench.policy).decision is Decision.PROCEED


def test_the_old_data_comes_back_if_the_target_is_lost_during_an_interruption(bench):
    bench.fail_once("fence", AFTER, Killed())
    with pytest.raises(Killed):
        bench.run_command()
    bench.end_task(bench.observe().restore.fence.target)
    assert "stopped while it loaded the snapshot" in bench.run_command().failure
    assert bench.read_keys() == {"later"}
    assert bench.run_command().done
    assert bench.read_keys() == {"precious"}


def test_a_deployment_that_starts_just_before_the_mark_cancels_the_restore(bench):
    def start_deployment(call, moment):
        if call == "mark_restore":
            bench.busy = "Execution canary is running."

    bench.on_call = start_deployment
    assert bench.run_command().failure == "Execution canary is running."
    assert assess_health(bench.observe(), bench.policy).decision is Decision.PROCEED
    assert bench.read_keys() == {"later"}
