"""Tests what the guard's ``Observe`` function adds to its response."""

import pytest

from guard_tests.simulations.terminal import terminal


@pytest.mark.extended
def test_a_guard_adds_its_stored_rollback_target_to_the_revisions_in_use(tmp_path, monkeypatch):
    monkeypatch.setattr(
        "quorumshift_guard.tasks.observe.find_previous_revision", lambda *_: "sample:1"
    )
    with terminal("double", tmp_path) as cli:
        event = {"revisionsInUse": {}}
        call = cli.world.hub.spawn(lambda: cli.world.functions.call("Observe", event))
        cli.until(lambda: call.over)
    *serving, target = call.value["revisionsInUse"]
    assert serving
    assert target == "sample:1"
