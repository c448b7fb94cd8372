"""The GitHub action waits for another step's deployment. tests/clients has the real AWS CLI."""

import pytest

from quorumshift.cli.action.request import BadInput, asked
from tests.crash.faults import Fault
from tests.crash.rolling.world import FIRST
from tests.engines.rolling.action_job import Job, inputs
from tests.engines.rolling.terminal import terminal


@pytest.mark.slow
@pytest.mark.parametrize(
    ("shape", "faults", "outcome", "ends"),
    [
        ("double,unbaked,deaf", "", "success", (0, "deployed")),
        ("static,unbaked", "", "failure", (1, "deployed")),
        ("double", "bad:voter@0+8", "success", (3, "rolledBack")),
        ("double", "bad:voter@0+8", "failure", (3, "rolledBack")),
        ("double,hold", "bad:voter@0+8", "success", (1, "failed")),
    ],
)
def test_the_last_step_ends_as_wait_does(shape, faults, outcome, ends, tmp_path, monkeypatch):
    with terminal(shape, tmp_path, faults) as at:
        job = Job(at, monkeypatch)
        assert job.step(wait="before") == (0, None)
        at.world.update_all(at.world.register(FIRST))
        assert job.step(wait="after", outcome=outcome) == ends
        assert ("did not succeed (outcome: failure)" in job.log) == (outcome == "failure")
        assert ("::error" in job.log) == bool(ends[0])


def test_a_version_that_ecs_rolled_back_unseen_fails_the_step(tmp_path, monkeypatch):
    with terminal("double,deaf", tmp_path, "bad:crashes@0") as at:
        at.world.deeds.do(Fault("breaker", 0))
        job = Job(at, monkeypatch)
        job.step(wait="before")
        at.world.update_all(at.world.register(FIRST))
        assert job.step(wait="after", outcome="success") == (3, "rolledBack")


def test_an_earlier_deployment_ends_first_and_does_not_count(tmp_path, monkeypatch):
    with terminal("double", tmp_path, "bad:crashes@0") as at:
        at.somebody_deploys()
        job = Job(at, monkeypatch)
        assert job.step(wait="before") == (0, None)
        assert at.world.first.status == "FAILED"
        assert job.step(wait="after", outcome="success") == (0, "skipped")
        assert job.step(wait="after", outcome="skipped") == (1, "skipped")


@pytest.mark.slow
def test_a_rerun_during_a_hold_is_red_soon_and_a_fix_is_waited_for(tmp_path, monkeypatch):
    with terminal("static,hold,unbaked", tmp_path, "bad:crashes@0") as at:
        at.somebody_deploys()
        at.until_ended()
        job, began = Job(at, monkeypatch), at.world.hub.now
        job.step(wait="before")
        assert job.step(wait="after", outcome="success") == (1, "failed")
        assert at.world.hub.now - began < 60
        assert "is still held" in job.log
        job.step(wait="before")
        at.world.update_all(at.world.register("fix"))
        assert job.step(wait="after", outcome="success") == (0, "deployed")


def test_a_guard_that_only_observes_fails_the_first_step(tmp_path, monkeypatch):
    with terminal("double,observes", tmp_path) as at, pytest.raises(BadInput, match="observe-only"):
        Job(at, monkeypatch).step(wait="before")


def test_an_older_guard_fails_the_first_step_and_then_there_is_no_verdict(tmp_path, monkeypatch):
    monkeypatch.setattr("tasks.rolling.observe.ACTIVITY_SINCE", "unknown to it")
    with terminal("double", tmp_path) as at:
        job = Job(at, monkeypatch)
        with pytest.raises(BadInput, match="Upgrade the guard"):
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
def test_inputs_that_cannot_be_meant_are_refused(given, why):
    with pytest.raises(BadInput, match=why):
        asked(inputs(**given))
