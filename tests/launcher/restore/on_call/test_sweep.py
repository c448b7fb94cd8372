"""Plays the simulated operator on the model. To see a run's transcript, pass its name to
``python -m tests.launcher.restore.on_call``."""

import re
from dataclasses import replace

import pytest

from quorumshift.cli.commands.recover import manual
from quorumshift.domain.cluster import matching
from quorumshift.report.read import snapshots
from quorumshift.usecases.recovery import overwriter, recover, restore_checks
from tests.launcher.restore.on_call.faults import Operation, Run
from tests.launcher.restore.on_call.incident import MODELS, Violation, list_runs, play_on_model
from tests.launcher.restore.on_call.reading import flatten, list_tasks_to_stop

SAMPLE_STRIDE = 61
"""A prime, so that the sample has every fault and every task."""

NAMED = {
    "the quorum is lost before the fence": (
        "restore:3:kill:0:remove:2:function-dies",
        "The quorum is lost: 1 of 2 voters responded",
    ),
    "a removed member keeps its files": (
        "restore:3:kill:0:fence:1:function-dies",
        "still has Raft data.* stop task arn:",
    ),
    "the safety snapshot has the last copy": (
        "restore:3:kill:0:fence:1:function-dies",
        r"The snapshot to restore is \S+/before-restore/",
    ),
    "the target dies after it served clients": (
        "restore:3:kill:1:stop_task:1:function-dies",
        "FAILED.* Any writes that .* acknowledged are lost",
    ),
    "the target dies as the holder is stopped": (
        "restore:3:kill:1:stop_task:1:function-lives",
        r"no longer responds.* The snapshot to restore is \S+/before-restore/",
    ),
    "the holder wakes up after the new cluster has grown": (
        "restore:3:pause:0:stop_task:1:function-dies",
        r"Finishing the restore.* Restored s3:",
    ),
    "a task freezes after a total loss": (
        "total-loss:3:freeze:0:restore:1:function-dies",
        "does not report whether any Raft data is left.* stop task arn:",
    ),
}


@pytest.mark.extended
@pytest.mark.parametrize(("name", "expected"), NAMED.values(), ids=NAMED)
def test_the_operator_gets_out(name, expected):
    assert re.search(expected, flatten(play_on_model(Run.parse(name)).transcript))


@pytest.mark.extended
@pytest.mark.parametrize("size", [3, 5])
@pytest.mark.parametrize("operation", Operation)
@pytest.mark.parametrize("server", MODELS)
def test_the_operator_gets_out_of_a_sample_of_the_faults(server, operation, size):
    for run in list_runs(operation, size, server)[::SAMPLE_STRIDE]:
        play_on_model(run, server)


@pytest.mark.slow
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("size", [3, 5])
@pytest.mark.parametrize("operation", Operation)
@pytest.mark.parametrize("server", MODELS)
def test_the_operator_gets_out_of_every_fault(server, operation, size):
    for run in list_runs(operation, size, server):
        play_on_model(run, server)


@pytest.mark.extended
def test_the_operator_gets_out_if_the_leader_hangs_before_any_removed_member_is_empty():
    transcript = play_on_model(Run.parse("restore:3:hang:0:roster:8:function-lives")).transcript
    assert len(list_tasks_to_stop(transcript)) == 3


def let_a_mark_hide_a_lost_quorum(monkeypatch):
    monkeypatch.setattr(matching, "find_lost_quorum", lambda cluster: None)


def never_name_a_task_to_stop(monkeypatch):
    monkeypatch.setattr(
        "quorumshift.domain.recovery.quorum_recovery._advise_stopping", lambda nodes: ""
    )


def hide_the_targets_writes(monkeypatch):
    monkeypatch.setattr(overwriter, "_LOST_WRITES", "")


def hide_the_safety_snapshot(monkeypatch):
    monkeypatch.setattr(restore_checks, "why_no_default", lambda *_: "")
    for module in (snapshots, manual):
        monkeypatch.setattr(module, "list_restore_cautions", lambda *_: ())


def skip_the_second_save(monkeypatch):
    monkeypatch.setattr(overwriter.Overwriter, "_save_old_data", lambda *_, **__: "")


def restore_beside_a_silent_task(monkeypatch):
    plan_restore = recover.plan_restore

    def assume_empty(plan, cluster, data, snapshot, **keywords):
        nodes = tuple(node for node in cluster.nodes if data.get(node.address) is False)
        return plan_restore(plan, replace(cluster, nodes=nodes), data, snapshot, **keywords)

    monkeypatch.setattr(recover, "plan_restore", assume_empty)


PLANTED = {
    let_a_mark_hide_a_lost_quorum: "was refused",
    never_name_a_task_to_stop: "was refused",
    hide_the_targets_writes: "was acknowledged and is gone",
    hide_the_safety_snapshot: "has lost writes, and was not named",
    skip_the_second_save: "would lose an acknowledged write",
    restore_beside_a_silent_task: "two clusters acknowledged a write",
}


@pytest.mark.parametrize(
    "plant",
    [
        pytest.param(plant, marks=pytest.mark.slow if position else pytest.mark.extended)
        for position, plant in enumerate(PLANTED)
    ],
)
def test_the_sweep_finds_a_planted_bug(plant, monkeypatch):
    runs = list_runs(Operation.RESTORE, size=3)
    plant(monkeypatch)

    def finds_bug(run):
        try:
            play_on_model(run)
        except Violation as violation:
            return PLANTED[plant] in str(violation).partition("\n")[0]
        return False

    # The faults at the changes come first, because they find most bugs.
    runs.sort(key=lambda run: run.call not in ("remove", "fence", "stop_task"))
    assert any(map(finds_bug, runs))
