"""Tests what is checked before a restore and saved after it, on the model. The keys are those of
test_overwrite.py."""

from dataclasses import replace

import pytest

from quorumshift.domain.cluster.launchers import Launcher
from quorumshift.domain.errors import ChangeRefused, SnapshotFailed
from quorumshift.domain.snapshots.retention import parse_saved_at
from quorumshift.servers.etcd.control import EtcdRaft
from tests.launcher.restore.bench import AFTER, BEFORE, GOOD, LAMBDA_SECONDS, Killed
from tests.launcher.restore.model import ModelBench

OLD, RESTORED = {"later"}, {"precious"}
DISCARDED = "s3://kept/2027-01-15/release-8.db"


@pytest.fixture
def bench():
    model = ModelBench()
    model.delete_a_key_after_a_snapshot()
    return model


def lose_every_task(bench):
    for address in bench.list_running():
        bench.end_task(address)
    for _ in range(bench.size):
        bench.start_task()


def recover(bench, **choices):
    recovery = bench.build_recovery(**choices)
    return recovery.recover(recovery.plan().confirmation_key, LAMBDA_SECONDS)


@pytest.mark.parametrize("is_lost", [False, True], ids=["working", "lost"])
@pytest.mark.parametrize(("saved_by", "is_refused"), [((), False), ((3, 5), False), ((3, 6), True)])
def test_only_a_snapshot_from_a_newer_minor_version_is_refused(
    bench, monkeypatch, is_lost, saved_by, is_refused
):
    monkeypatch.setattr(EtcdRaft, "read_snapshot_version", lambda *_: saved_by)
    if is_lost:
        lose_every_task(bench)
    else:
        bench.launcher = replace(bench.launcher, server_version=())  # the members report it too
    result = bench.run_command()
    assert (result.done, result.plan.needs_choice) == (not is_refused, is_refused)
    if is_refused:
        assert "saved by etcd 3.6, and the tasks run etcd 3.5" in result.plan.reason
        assert list(bench.bucket.saved) == [GOOD]


def test_a_snapshot_that_cannot_be_read_is_refused(bench):
    bench.bucket.read_range = deny
    assert bench.run_command().plan.reason == "The snapshot was not restored. AccessDenied."


def test_a_snapshot_over_the_quota_is_refused_only_while_the_cluster_works(bench):
    bench.quota_bytes = len(bench.bucket.saved[GOOD])
    assert "would reject every write" in bench.run_command().plan.reason
    assert bench.read_keys() == OLD
    lose_every_task(bench)
    assert bench.run_command().done


def test_a_restored_cluster_that_fails_a_test_write_is_not_called_writable(bench, monkeypatch):
    monkeypatch.setattr(EtcdRaft, "try_write", lambda *_: "timed out")
    assert "failed (timed out)" in bench.run_command().rejects_writes


def test_a_task_that_gives_up_on_the_snapshot_is_reported_at_once(bench):
    def empty_the_disks(*call):
        if call == ("restore", AFTER):
            bench.disks = dict.fromkeys(bench.disks)

    lose_every_task(bench)
    bench.on_call = empty_the_disks
    with pytest.raises(ChangeRefused, match=f"could not start from {GOOD}"):
        recover(bench)


@pytest.mark.parametrize("is_lost", [False, True], ids=["working", "lost"])
def test_a_total_loss_after_a_restore_does_not_bring_the_discarded_data_back(bench, is_lost):
    bench.save(DISCARDED)
    if is_lost:
        lose_every_task(bench)
    assert bench.run_command().done
    lose_every_task(bench)
    assert recover(bench).done
    assert bench.read_keys() == RESTORED


@pytest.mark.parametrize(("choice", "keys"), [("safety", OLD), ("same", RESTORED)])
def test_the_operator_has_to_choose_if_the_function_died_before_it_saved_the_restored_data(
    bench, choice, keys
):
    bench.save(DISCARDED)
    bench.fail_once("try_write", BEFORE, Killed())
    with pytest.raises(Killed):
        bench.run_command()
    safety = bench.bucket.newest_first()[0].location
    lose_every_task(bench)

    refused = recover(bench)
    assert (refused.done, refused.plan.needs_choice) == (False, True)
    assert f"`quorumshift recover --snapshot {safety}`" in refused.plan.reason
    assert recover(bench, snapshot_location=safety if choice == "safety" else GOOD).done
    assert bench.read_keys() == keys


def deny(*_):
    raise SnapshotFailed("AccessDenied")


def deny_saving_restored_data(bench):
    save = bench.bucket.save
    bench.bucket.save = lambda name, *rest: (deny if "after-restore" in name else save)(name, *rest)


@pytest.mark.parametrize("is_lost", [False, True], ids=["working", "lost"])
def test_the_discarded_data_is_not_the_default_if_the_restored_data_cannot_be_saved(bench, is_lost):
    bench.sleep(parse_saved_at(bench.bucket.newest_first()[0]))  # the bucket's times are fixed

    def save_discarded_data(*call):
        """The schedule may still save the old data after the safety snapshot."""
        if call == ("mark_restore", BEFORE):
            bench.save(DISCARDED)

    bench.on_call = save_discarded_data
    deny_saving_restored_data(bench)
    if is_lost:
        bench.save(DISCARDED)
        lose_every_task(bench)
    assert bench.run_command().done
    lose_every_task(bench)

    refused = recover(bench)
    assert (refused.done, refused.plan.needs_choice) == (False, True)
    assert f"`quorumshift recover --snapshot {GOOD}`" in refused.plan.reason
    assert recover(bench, snapshot_location=GOOD).done
    assert bench.read_keys() == RESTORED


def test_an_unavailable_record_of_restores_needs_a_choice_but_prevents_no_restore(bench):
    bench.choices.write = bench.choices.newest_first = deny
    lose_every_task(bench)
    assert f"`quorumshift recover --snapshot {GOOD}`" in recover(bench).plan.reason
    assert recover(bench, snapshot_location=GOOD).done


@pytest.mark.parametrize("is_lost", [False, True], ids=["working", "lost"])
def test_a_restore_is_recorded_for_history_only_once_it_has_replaced_the_data(bench, is_lost):
    damaged = bench.save(DISCARDED)
    bench.bucket.saved[damaged] += b"!"
    recover(bench, snapshot_location=damaged, may_overwrite=True, undo_location=GOOD)
    assert bench.restores.written == []
    del bench.bucket.saved[damaged]

    if is_lost:
        lose_every_task(bench)
    assert (recover(bench) if is_lost else bench.run_command()).done
    assert [restore.snapshot.location for restore in bench.restores.written] == [GOOD]


def test_a_restore_succeeds_even_if_it_cannot_be_recorded_for_history(bench):
    bench.restores.write = deny
    assert bench.run_command().done


def test_a_restore_succeeds_with_a_caution_if_the_restored_data_cannot_be_saved(bench):
    deny_saving_restored_data(bench)
    result = bench.run_command()
    assert result.done
    assert "pass the same --snapshot again" in result.caution


@pytest.mark.parametrize("is_lost", [False, True], ids=["working", "lost"])
def test_the_change_is_announced_once_and_only_if_nothing_refuses_it(bench, is_lost):
    announced = []
    choices = {"snapshot_location": GOOD, "may_overwrite": True, "before_change": announced.append}
    assert "No safety snapshot" in recover(bench, **choices).plan.reason
    damaged = bench.save(DISCARDED)
    bench.bucket.saved[damaged] += b"!"
    refused = recover(bench, **choices | {"snapshot_location": damaged}, undo_location=GOOD)
    assert "doesn't end with the hash" in refused.plan.reason
    assert not announced

    if is_lost:
        lose_every_task(bench)
    assert recover(bench, **choices, undo_location=GOOD).done
    assert [plan.overwrites for plan in announced] == [not is_lost]


@pytest.mark.parametrize(
    ("launcher", "reason"),
    [
        pytest.param(Launcher(), "is older than quorumshift", id="no version"),
        pytest.param(Launcher((0, 9, 9)), "copy its launcher.pyz", id="old"),
        pytest.param(None, "didn't report its version", id="no response"),
    ],
)
def test_a_working_cluster_is_not_overwritten_by_an_old_or_unknown_launcher(
    bench, launcher, reason
):
    bench.launcher = launcher
    result = bench.run_command()
    assert not result.done
    assert reason in result.plan.reason
    assert (bench.read_keys(), len(bench.observe().voters)) == (OLD, bench.size)


@pytest.mark.parametrize("launcher", [Launcher(), None], ids=["old", "no response"])
def test_a_lost_cluster_is_restored_with_any_launcher(bench, launcher):
    bench.launcher = launcher
    lose_every_task(bench)
    result = recover(bench)
    assert (result.done, bench.read_keys()) == (True, RESTORED)
    assert ("is older than quorumshift" in result.plan.reason) is bool(launcher)


def test_a_stray_copy_is_not_restored_and_does_not_set_the_used_revision(bench, monkeypatch):
    stray = "s3://kept/keep/year-end.db"
    bench.bucket.saved[stray] = b"old"
    copy, own = bench.bucket.newest_first()
    bench.bucket.newest_first = lambda: [replace(copy, is_copy=True), own]
    monkeypatch.setattr(EtcdRaft, "read_used_revision", lambda _, read: len(read(0, 1000)))
    assert bench.build_recovery().checks.find_used_revision() == own.size
    lose_every_task(bench)
    assert recover(bench).plan.snapshot == own
