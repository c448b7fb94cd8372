"""Tests that ``wait`` prints its result once, and that ``status`` recommends one next step."""

import json
import re

import pytest

from guard_tests.simulations.scenarios import hang_task, install_apply_tool, list_old_followers
from guard_tests.simulations.terminal import terminal
from quorumshift.cli.commands import watch
from quorumshift.cli.errors import ExitCode
from quorumshift_guard.cli import waiting

pytestmark = pytest.mark.extended


@pytest.fixture
def at(tmp_path, monkeypatch):
    """Yield a terminal for a guarded cluster, to which a fake ``apply`` command deploys a bad
    version.

    The ``bad:voter`` fault makes that version crash once it votes (see tests/crash/faults.py for
    the notation). ``at.run(code, line)`` runs a command, asserts its exit code and returns its
    output. Exit code 3 means rolled back.
    """
    monkeypatch.setattr(watch, "PAUSE_SECONDS", 30)
    # "double" is one shared service at 100/200.
    with terminal("double", tmp_path, "bad:voter@0+8") as cluster:
        install_apply_tool(cluster, monkeypatch, lasts=0)
        yield cluster


@pytest.mark.parametrize("live_display", [False, True])
def test_wait_prints_the_result_once(at, monkeypatch, live_display):
    monkeypatch.setattr(watch, "supports_live_display", lambda _: live_display)
    output = at.run(3, "wait apply")
    assert output.count("Next:") == 1
    assert output.count("Rolled back") == 1


def test_wait_with_json_still_logs_the_cause(at):
    out, err = at._run(3, "wait apply --output json")  # like run, but keeps the streams apart
    assert json.loads(out)["cause"] in " ".join(err.split())


def test_wait_prints_the_rollbacks_cause_once_even_if_another_failure_sets_the_exit_code(
    at, monkeypatch
):
    wait_for_outcome = waiting.wait_for_outcome

    def decided_elsewhere(*arguments):
        wait_for_outcome(*arguments)
        return waiting.Outcome(ExitCode.BROKEN)

    monkeypatch.setattr(waiting, "wait_for_outcome", decided_elsewhere)
    output = at.run(1, "wait apply")
    assert output.count(at.json(0, "history")[0]["cause"]) == 1


def test_status_in_an_outage_omits_the_advice_of_an_old_rollback(at):
    at.run(3, "wait apply")
    for task in list_old_followers(at):
        hang_task(at, task)
    at.wait(30)
    status, output = at.json(0, "status"), at.run(0, "status")
    cause, _, old_advice = status["last"]["cause"].partition(" Next: ")
    assert status["quorum"] is False
    assert old_advice not in output
    assert cause in output
    assert re.findall(r"(?m)^next |Next:", at._run(0, "status")[0]) == ["next "]
    del at.world.watcher.wrong["quorum"]  # the test caused this outage


def test_a_refused_deployment_prints_its_reason_once(at):
    at.run(0, "deploy --image v2 --yes --no-wait")
    output = at.run(ExitCode.REFUSED, "deploy --image v2 --yes")
    reason = output.rpartition("deployment not started: ")[2][:40]
    assert output.count(reason) == 1
