"""Tests the GitHub action's ``wait: before`` and ``wait: after`` steps, which surround another
step's deployment.

``job.step`` returns the exit code and the ``ending`` output.
``packages/guard/guard_tests/deployment_tools`` uses the real AWS CLI.

Setups (see ``packages/guard/guard_tests/crash/world.py``): ``static`` (one service per node at
0/100, static membership), ``double`` (one service at 100/200), ``deaf`` (ECS events are lost),
``unbaked`` (no bake), ``hold`` (a failed deployment is held) and ``observes`` (observe-only mode).
Faults include
``bad:crashes`` (new tasks crash) and ``breaker`` (ECS's circuit breaker is on). The fault
``bad:voter@0+8`` crashes each new voter after 8 seconds.

``outcome`` is GitHub's result for the deploying step. Exit code 1 means failed or held, and 3 means
rolled back. In ``world``, ``first`` is the first ``deploy`` execution, ``deeds`` injects faults,
and ``hub`` is the clock. ``register(FIRST)`` registers the new version.
"""

import pytest

from guard_tests.crash.world import FIRST
from guard_tests.simulations.action_job import ActionJob, build_action_environment
from guard_tests.simulations.terminal import terminal
from quorumshift.cli.action.request import BadInput, asked
from quorumshift_guard.tasks import observe
from tests.crash.faults import Fault


@pytest.mark.slow
@pytest.mark.parametrize(
    ("shape", "faults", "outcome", "ends"),
    [
        pytest.param(
            "double,unbaked,deaf", "", "success", (0, "deployed"), id="deployed with events lost"
        ),
        pytest.param(
            "static,unbaked", "", "failure", (1, "deployed"), id="deployed although the tool fails"
        ),
        pytest.param(
            "double",
            "bad:voter@0+8",
            "success",
            (3, "rolledBack"),
            id="rolled back although the tool succeeds",
        ),
        pytest.param(
            "double",
            "bad:voter@0+8",
            "failure",
            (3, "rolledBack"),
            id="rolled back and the tool fails",
        ),
        pytest.param("double,hold", "bad:voter@0+8", "success", (1, "failed"), id="held"),
    ],
)
def test_after_step_exits_with_the_outcome_of_the_deployment(
    shape, faults, outcome, ends, tmp_path, monkeypatch
):
    with terminal(shape, tmp_path, faults) as cli:
        job = ActionJob(cli, monkeypatch)
        assert job.step(wait="before") == (0, None)
        cli.world.update_all(cli.world.register(FIRST))
        assert job.step(wait="after", outcome=outcome) == ends
        assert ("did not succeed (outcome: failure)" in job.log) == (outcome == "failure")
        assert ("::error" in job.log) == bool(ends[0])


def test_circuit_breaker_rollback_fails_the_after_step_even_if_events_are_lost(
    tmp_path, monkeypatch
):
    with terminal("double,deaf", tmp_path, "bad:crashes@0") as cli:
        cli.world.deeds.do(Fault("breaker", 0))
        job = ActionJob(cli, monkeypatch)
        job.step(wait="before")
        cli.world.update_all(cli.world.register(FIRST))
        assert job.step(wait="after", outcome="success") == (3, "rolledBack")


def test_before_step_waits_for_an_earlier_deployment_which_the_after_step_ignores(
    tmp_path, monkeypatch
):
    with terminal("double", tmp_path, "bad:crashes@0") as cli:
        cli.somebody_deploys()
        job = ActionJob(cli, monkeypatch)
        assert job.step(wait="before") == (0, None)
        assert cli.world.first.status == "FAILED"
        assert job.step(wait="after", outcome="success") == (0, "skipped")
        assert job.step(wait="after", outcome="skipped") == (1, "skipped")


@pytest.mark.slow
def test_rerun_during_a_hold_fails_promptly_and_a_fix_succeeds(tmp_path, monkeypatch):
    with terminal("static,hold,unbaked", tmp_path, "bad:crashes@0") as cli:
        cli.somebody_deploys()
        cli.until_ended()
        job, began = ActionJob(cli, monkeypatch), cli.world.hub.now
        job.step(wait="before")
        assert job.step(wait="after", outcome="success") == (1, "failed")
        assert cli.world.hub.now - began < 60
        assert "is still held" in job.log
        job.step(wait="before")
        cli.world.update_all(cli.world.register("fix"))
        assert job.step(wait="after", outcome="success") == (0, "deployed")


def test_before_step_fails_for_an_observe_only_guard(tmp_path, monkeypatch):
    with (
        terminal("double,observes", tmp_path) as cli,
        pytest.raises(BadInput, match="observe-only"),
    ):
        ActionJob(cli, monkeypatch).step(wait="before")


def test_both_steps_fail_if_the_function_does_not_report_deployments(tmp_path, monkeypatch):
    # The function no longer recognizes the action's request, like that of a pipeline.
    monkeypatch.delitem(observe.QUERIES, "activitySince")
    with terminal("double", tmp_path) as cli:
        job = ActionJob(cli, monkeypatch)
        with pytest.raises(BadInput, match="requires a guard"):
            job.step(wait="before")
        with pytest.raises(BadInput, match="requires a successful 'wait: before' step"):
            job.step(wait="after", outcome="success")


@pytest.mark.parametrize(
    ("given", "why"),
    [
        ({"wait": "true"}, "use before or after"),
        ({"wait": "after"}, "steps.ID.outcome"),
        ({"outcome": "success"}, "the outcome input requires wait: after"),
        ({"wait": "before", "task_definition": "current"}, "remove task-definition"),
        ({"every_node": "yes"}, "every-node: 'yes' is not valid"),
    ],
)
def test_invalid_action_inputs_are_rejected(given, why):
    with pytest.raises(BadInput, match=why):
        asked(build_action_environment(**given))
