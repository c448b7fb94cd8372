"""Tests the warning that a rollback may be unnecessary.

If the deployment of v3 (a *release*) hasn't started or has already been rolled back, v2 is serving.
``rollback`` would then replace the working v2 with v1. The revisions ``app:1`` to ``app:3`` are
these versions.
"""

from unittest.mock import Mock

import pytest

from quorumshift.cli.preview import _warn_of_needless_rollback
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.messages.execution import ExecutionResult
from quorumshift.domain.messages.unfinished_release import warn_of_unfinished_release
from quorumshift.domain.request.request import Request
from quorumshift.usecases.revisions import RevisionChoice
from tests.crash.machines import DEPLOY
from tests.service_lifecycle.simulation import SimulatedService


def preview_warning(service, target):
    """Preview a rollback, using the data of the simulated service's executions."""
    executions = [run for run in service.machines.all.values() if run.machine == DEPLOY]
    cli = Mock()
    cli.executions.newest = lambda _: [Mock(id=run, status=run.status) for run in executions[::-1]]
    cli.executions.read_position = lambda run: Mock(
        state=run.ended and run.ended.at, document=run.data
    )
    choice = RevisionChoice(service.service.primary.revision, target, "v1")
    return " ".join(_warn_of_needless_rollback(cli, Request("config", as_served=True), choice))


@pytest.mark.extended
@pytest.mark.parametrize("engine", ["codedeploy", "ecs"])
def test_the_preview_warns_while_a_release_migrates_and_after_it_has_rolled_back(engine):
    service = SimulatedService(engine)
    with service.running():
        first = service.service.primary.revision
        service.expect_end(service.start(image=service.push_image()), "Deployed")
        service.sleep(60)
        assert preview_warning(service, first) == ""

        service.crashing.add("v3")
        release = service.start(image=service.push_image())
        service.wait_until(lambda: service.is_migrating, "the migration")
        assert f"`quorumshift stop {release.name}`" in preview_warning(service, first)

        service.expect_end(release, "RolledBack")
        assert "has already been rolled back" in preview_warning(service, first)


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
STOPPED = {**CREATED, "stop": {"wasRunning": True}}


@pytest.mark.parametrize(
    ("newest_first", "status"),
    [
        pytest.param([build_execution("running", image="v3")], "hasn't started", id="just started"),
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
def test_rollback_warns_if_the_latest_attempted_version_is_not_serving(newest_first, status):
    # app:2 is serving, and the rollback would restore app:1.
    (warning,) = warn_of_unfinished_release(newest_first, "app:2", "app:1")
    assert status in warning


@pytest.mark.parametrize(
    "newest_first",
    [
        pytest.param(
            [build_execution("deployed", "app:1", "app:2"), ROLLED_BACK], id="released since"
        ),
        pytest.param(
            [build_execution("rolledBack", "app:1", "app:3")], id="another tool deployed since"
        ),
        pytest.param([build_execution("failed", "app:2", "app:3", data=CREATED)], id="held"),
        pytest.param(
            [build_execution("running", "app:2", "app:3", follow=True)], id="ECS is deploying"
        ),
        pytest.param(
            [build_execution("refused", "app:2", "app:1", asServed=True)], id="second attempt"
        ),
    ],
)
def test_rollback_does_not_warn_if_the_latest_version_may_be_serving_or_on_a_retry(newest_first):
    assert warn_of_unfinished_release(newest_first, "app:2", "app:1") == []
