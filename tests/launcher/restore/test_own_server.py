"""Tests the steps of a restore that differ for a team's own server, on its model."""

from tests.launcher.restore.bench import AFTER
from tests.launcher.restore.on_call.own_server import OwnServerModel


def start_cluster():
    bench = OwnServerModel(3)
    bench.delete_a_key_after_a_snapshot()
    return bench


def test_a_server_that_cannot_pause_is_told_so_before_anything_changes(monkeypatch):
    bench = start_cluster()
    build_status = bench._build_status
    monkeypatch.setattr(
        bench,
        "_build_status",
        lambda disk: {key: value for key, value in build_status(disk).items() if key != "hold"},
    )
    assert "requires PUT /raft/hold" in bench.run_command().plan.reason
    assert not bench.build_recovery().stop_writes("", 900).is_possible
    assert (len(bench.observe().voters), bench.read_keys()) == (3, {"later"})


def test_a_deployment_that_starts_while_an_election_has_ended_the_mark_cancels_the_restore():
    bench = start_cluster()

    def lose_the_mark(call, moment):
        if (call, moment) == ("remove", AFTER) and not bench.busy:
            bench.holds_by_id.clear()
            bench.busy = "Execution canary is running."

    bench.on_call = lose_the_mark
    assert bench.run_command().failure == "Execution canary is running."
    assert (bench.observe().restore, bench.read_keys()) == (None, {"later"})
