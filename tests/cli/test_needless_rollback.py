"""Tests that a rollback doesn't undo a good release.

If the deployment of v3 (a *release*) hasn't started or has already been rolled back, v2 is serving.
``previous`` would then replace the working v2 with v1. The revisions ``app:1`` to ``app:3`` are
these versions.
"""

import io
import re

import pytest

from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.messages.execution import ExecutionResult
from quorumshift.domain.messages.unfinished_release import find_unfinished_release
from tests.cli.action.simulated_jobs import GUARD, open_pipeline

SLOW_GUARD = pytest.param(GUARD, marks=pytest.mark.slow)


@pytest.fixture
def pipeline(request, tmp_path):
    """A service in which v2 has been deployed."""
    with open_pipeline(getattr(request, "param", GUARD), tmp_path) as opened:
        opened.deploy("good", image=opened.push())
        yield opened


@pytest.mark.extended
@pytest.mark.parametrize("pipeline", ["codedeploy", "ecs", SLOW_GUARD], indirect=True)
def test_the_state_machine_refuses_previous_after_a_rollback_with_advice_that_works(pipeline):
    assert pipeline.deploy("bad", image=pipeline.push(crashes=True)).ended.at == "RolledBack"
    for attempt in range(12):  # more than the search for the latest release reads
        ended = pipeline.deploy(f"rollback-{attempt}", taskDefinition="previous").ended
        assert (ended.error, pipeline.serving) == ("NothingToRollBack", "v2")
    revision = re.search(r"`quorumshift rollback --to (\S+)`", ended.cause)[1]
    pipeline.deploy("further", taskDefinition=revision, asServed=True)
    assert pipeline.serving == "v1"


@pytest.mark.extended
@pytest.mark.parametrize("pipeline", ["codedeploy"], indirect=True)
@pytest.mark.guard
def test_previous_does_not_cancel_a_release_that_is_still_migrating(pipeline):
    release = pipeline.start("release", image=pipeline.push())
    pipeline.until(lambda: pipeline.world.is_migrating)
    ended = pipeline.deploy("rollback", taskDefinition="previous").ended
    assert ended.error == "DeploymentActive"
    assert "`quorumshift stop release`" in ended.cause
    pipeline.until(lambda: release.ended)
    assert pipeline.serving == "v3"


@pytest.mark.extended
@pytest.mark.guard
def test_a_scripted_rollback_is_refused_after_a_failed_release_but_not_after_a_good_one(pipeline):
    cli = pipeline.cli
    cli.run(3, f"deploy --image {pipeline.push(crashes=True)} --yes")
    count = len(pipeline.executions)
    for command in ("rollback --to previous", "deploy --task-definition previous", "rollback"):
        text = cli.run(4, f"{command} --yes")
    assert (pipeline.serving, len(pipeline.executions)) == ("v2", count)
    advice = re.search(r"`quorumshift (rollback --to \S+)`", text)[1]
    cli.run(0, f"{advice} --yes")
    assert pipeline.serving == "v1"

    cli.run(0, f"deploy --image {pipeline.push()} --yes")
    cli.run(0, "rollback --yes")
    assert pipeline.serving == "v1"


@pytest.mark.slow
@pytest.mark.guard
def test_a_person_can_confirm_a_rollback_after_a_failed_release(pipeline, monkeypatch):
    pipeline.deploy("bad", image=pipeline.push(crashes=True))
    monkeypatch.setattr("quorumshift.cli.commands.deploy.has_terminal", lambda: True)
    monkeypatch.setattr("sys.stdin", io.StringIO("y\n"))
    pipeline.cli.run(4, "rollback --yes")
    assert "has already been rolled back" in pipeline.cli.run(0, "rollback")
    assert pipeline.serving == "v1"


def build_execution(result, old="", new="", *, data=(), **request):
    """Build the result and state of an execution that deploys revision ``new`` over ``old``.

    In the request, ``follow`` tracks a deployment that another tool started, and ``asServed`` marks
    a rollback.
    """
    request = {"deploymentConfig": "config", **request}
    state = {"request": request, "revision": {"from": old, "to": new}, **dict(data)}
    return ExecutionResult(result), DeployState.read(state)


ROLLED_BACK = build_execution("rolledBack", "app:2", "app:3")
CREATED = {"deployment": {"id": "d-1"}}
REVERTS = {"deployment": {"id": "d-1", "restores": True}}
HELD = {**CREATED, "outcome": {"held": True}}
STOPPED = {**CREATED, "stop": {"wasRunning": True}}


@pytest.mark.parametrize(
    ("newest_first", "status"),
    [
        pytest.param([build_execution("running", image="v3")], "still", id="just started"),
        pytest.param(
            [build_execution("running", "app:2", "app:3", follow=True)], "still", id="deploying"
        ),
        pytest.param(
            [(ExecutionResult.REFUSED, DeployState.read({"input": {"image": "v3"}}))],
            "ended",
            id="frozen or invalid",
        ),
        pytest.param(
            [build_execution("stopped", "app:2", "app:3", data=CREATED)], "failed", id="aborted"
        ),
        pytest.param(
            [build_execution("deployed", "app:3", "app:2", data=REVERTS, follow=True)],
            "unfinished",
            id="a hold was undone",
        ),
        pytest.param(
            [build_execution("refused", "app:2", "app:3")], "ended", id="failed migration"
        ),
        pytest.param(
            [build_execution("running", "app:2", "app:3", data=STOPPED)], "stopped", id="stop"
        ),
        pytest.param(
            [build_execution("deployed", "app:2", "app:2"), ROLLED_BACK],
            "rolled back",
            id="canary since",
        ),
        pytest.param(
            [build_execution("rolledBack", "app:2", "app:3", follow=True)],
            "rolled back",
            id="guarded",
        ),
    ],
)
def test_a_release_that_is_not_serving_is_found(newest_first, status):
    # app:2 is serving, and the rollback would restore app:1.
    assert status in find_unfinished_release(newest_first, "app:2", is_guarded=True).status


def test_a_changed_revision_hides_a_rolled_back_release_only_in_blue_green():
    # That's another tool's release in blue/green. In a guard, it's the rollback's pinned copy.
    assert find_unfinished_release([ROLLED_BACK], "app:2", is_guarded=False)
    assert not find_unfinished_release([ROLLED_BACK], "app:4", is_guarded=False)
    assert find_unfinished_release([ROLLED_BACK], "app:4", is_guarded=True)


@pytest.mark.parametrize(
    "newest_first",
    [
        pytest.param(
            [build_execution("deployed", "app:1", "app:2"), ROLLED_BACK], id="released since"
        ),
        pytest.param([build_execution("failed", "app:2", "app:3", data=HELD)], id="held"),
        pytest.param(
            [build_execution("failed", "app:1", "app:2", data=CREATED)], id="failed afterwards"
        ),
        pytest.param(
            [build_execution("refused", "app:2", "app:1", asServed=True)], id="second attempt"
        ),
    ],
)
def test_a_rollback_is_allowed_if_the_latest_version_may_be_serving_or_on_a_retry(newest_first):
    assert find_unfinished_release(newest_first, "app:2", is_guarded=True) is None
