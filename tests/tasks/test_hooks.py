"""Tests that lifecycle hooks always report a status to CodeDeploy or ECS, and log the reason.

``world`` simulates AWS and a cluster with three blue voters, ``world.answer`` stubs an AWS call,
and ``world.messages`` lists the notifications (see ``conftest.py``). An empty status means that the
hook hasn't reported to CodeDeploy yet.

The last hook starts the handover. With ECS, it first waits until green has served for five minutes,
which ``AFTER_BAKE`` simulates.
"""

import json

import pytest

from quorumshift.domain.errors import (
    Transient,
)
from quorumshift.names import HOOKS, to_snake_case
from tasks.wiring import wiring
from tests.adapters.aws.api import make_client_error
from tests.crash.scripted import (
    ACCESS_DENIED,
    AFTER_BAKE,
    BLUE_3,
    DEPLOYMENT,
    GREEN_1,
    HANDOVER_TO_GREEN,
    SERVER_ERROR,
)
from tests.sample import FUNCTIONS_OF
from tests.tasks.conftest import BOTH_ENGINES, ECS_ENGINE

EVERY_HOOK = pytest.mark.parametrize("hook", HOOKS)
LAST_HOOK = "AfterAllowTraffic"
WRITE_LOG = "logs.put_log_events"


def break_deployment_lookup(world, error):
    """Make both engines respond with ``error`` when the deployment is read."""
    world.answer("codedeploy.get_deployment", error)
    world.answer("ecs.describe_service_deployments", error)


@BOTH_ENGINES
@EVERY_HOOK
def test_an_unexpected_error_fails_the_hook_and_is_logged_under_the_hooks_name(world, hook):
    world.deploy(until_hook=hook)
    break_deployment_lookup(world, RuntimeError("boom"))
    assert world.invoke_hook().upper() == "FAILED"
    (logged,) = world.evidence
    assert logged["name"] == hook
    assert logged["passed"] is False
    assert "RuntimeError: boom" in logged["reason"]


@BOTH_ENGINES
@EVERY_HOOK
def test_a_hook_with_a_missing_environment_variable_fails_and_logs_its_name(
    world, monkeypatch, hook
):
    world.deploy(until_hook=hook)
    monkeypatch.delenv("QUORUMSHIFT_CLUSTER")
    wiring.cache_clear()
    assert world.invoke_hook().upper() == "FAILED"
    assert "QUORUMSHIFT_CLUSTER" in world.evidence[0]["reason"]


@EVERY_HOOK
@pytest.mark.parametrize(
    "error",
    [SERVER_ERROR, make_client_error("DeploymentDoesNotExistException")],
    ids=["outage", "not visible yet"],
)
def test_a_hook_that_cannot_read_its_deployment_raises_so_that_lambda_retries_it(
    world, hook, error
):
    """It first keeps trying for most of its 900 seconds, and reports nothing to CodeDeploy."""
    world.deploy(until_hook=hook)
    break_deployment_lookup(world, error)
    began = world.now
    with pytest.raises(Transient):
        world.invoke_hook(lambda_timeout=900)
    assert 600 < world.now - began < 800
    assert world.reported_status == ""
    assert world.evidence == []
    assert world.handovers == {}


@ECS_ENGINE
@EVERY_HOOK
@pytest.mark.parametrize(
    "error", [SERVER_ERROR, {"serviceDeployments": []}], ids=["outage", "not visible yet"]
)
def test_a_hook_that_cannot_read_its_deployment_asks_ecs_to_invoke_it_again(world, hook, error):
    world.deploy(until_hook=hook)
    break_deployment_lookup(world, error)
    assert world.invoke_hook() == "IN_PROGRESS"
    assert world.evidence == []


@pytest.mark.parametrize(
    ("error", "max_delay"),
    [
        pytest.param(RuntimeError("down"), 0, id="permanent error"),
        pytest.param(SERVER_ERROR, 30, id="transient error"),
    ],
)
def test_a_logging_failure_delays_a_passing_hook_by_at_most_thirty_seconds(world, error, max_delay):
    world.deploy(until_hook="BeforeAllowTraffic")
    world.answer(WRITE_LOG, error)
    began = world.now
    assert world.invoke_hook(lambda_timeout=900) == "Succeeded"
    assert world.now - began <= max_delay


@EVERY_HOOK
def test_the_hooks_of_a_rollback_pass_even_with_an_unresponsive_voter(world, hook):
    world.deploy(until_hook=hook)
    world.deployment.undoes = "d-0"  # makes it the rollback of d-0
    world.hub.looks = lambda: None  # turn off the invariant checks, which don't know d-0
    world.make_unresponsive(BLUE_3)
    assert world.invoke_hook() == "Succeeded"


@EVERY_HOOK
@pytest.mark.parametrize("status", ["Stopped", "Failed", "Succeeded"])
def test_a_hook_invoked_after_its_deployment_has_ended_starts_no_handover(world, hook, status):
    """Lambda may deliver an event hours late. The hook's failure is logged as a consequence of the
    deployment's end, not as its cause."""
    world.deploy(until_hook=hook)
    world.deployment.status = status
    world.invoke_hook()
    (logged,) = world.evidence
    assert logged["passed"] is False
    assert logged["consequence"] is True
    assert world.handovers == {}


@pytest.mark.parametrize("event", [{}, {"DeploymentId": DEPLOYMENT}])
def test_an_event_without_a_hook_execution_id_is_rejected(world, event):
    with pytest.raises(ValueError, match="LifecycleEventHookExecutionId"):
        world.call("BeforeInstall", event)


def test_a_passing_hook_returns_and_logs_the_same_fields_including_the_deployment_id(world, capsys):
    world.deploy(until_hook="BeforeInstall")
    result = world.call("BeforeInstall", world.event)
    logged = json.loads(capsys.readouterr().out)
    assert result | {"level": "INFO", "message": "Hook passed"} == logged | {"answered": True}
    assert result["deployment"] == DEPLOYMENT
    assert result["passed"] is True


def test_invoking_the_last_hook_twice_starts_one_handover_and_reports_no_status(world):
    """The handover reports the status to CodeDeploy later."""
    world.deploy_until_last_hook()
    assert world.invoke_hook() == ""
    assert [*world.handovers] == [HANDOVER_TO_GREEN]
    world.deployment.asked["another"] = world.now  # CodeDeploy issues a second invocation ID
    second_result = world.call(
        LAST_HOOK, world.event | {"LifecycleEventHookExecutionId": "another"}
    )
    assert second_result["passed"] is False
    assert world.reported_status == ""
    assert [*world.handovers] == [HANDOVER_TO_GREEN]


def test_a_handover_that_cannot_start_fails_the_hook(world):
    world.deploy_until_last_hook()
    world.answer("stepfunctions.start_execution", ACCESS_DENIED)
    assert world.invoke_hook() == "Failed"


@ECS_ENGINE
@pytest.mark.parametrize(
    ("handover_status", "hook_status"), [("SUCCEEDED", "SUCCEEDED"), ("FAILED", "FAILED")]
)
def test_with_ecs_the_last_hook_stays_in_progress_and_then_returns_the_handovers_result(
    world, handover_status, hook_status
):
    world.deploy_until_last_hook()
    assert world.invoke_hook() == "IN_PROGRESS"
    assert world.handovers == {}
    assert {world.invoke_hook(**AFTER_BAKE) for _ in range(2)} == {"IN_PROGRESS"}
    (handover,) = world.handovers.values()
    handover.status = handover_status
    assert world.invoke_hook(**AFTER_BAKE) == hook_status


@ECS_ENGINE
@pytest.mark.parametrize("raises", [False, True])
def test_the_first_hook_logs_the_deployments_mark_even_if_its_check_crashes(world, raises):
    """The *mark* identifies the execution that owns the deployment. ECS may not return it again,
    and a rollback needs it."""
    world.deploy(until_hook="BeforeInstall")
    if raises:
        world.answer("ecs.list_tasks", RuntimeError("boom"))
    assert world.invoke_hook() == ("FAILED" if raises else "SUCCEEDED")
    assert world.evidence[0]["evidence"]["asked"]["quorumshift"] == world.deployment.description


@ECS_ENGINE
def test_the_first_hook_does_not_pass_until_it_has_logged_the_deployments_mark(world):
    """The *mark*, in ``hookDetails``, lists the required approvals. A deployment without one
    needn't wait for the log, and neither does a failed check."""
    world.deploy(until_hook="BeforeInstall")
    world.answer(WRITE_LOG, SERVER_ERROR)
    assert world.invoke_hook() == "IN_PROGRESS"
    assert world.invoke_hook(hookDetails={}) == "SUCCEEDED"
    world.make_unresponsive(BLUE_3)
    assert world.invoke_hook() == "FAILED"


def invoke_rollback_hook(world, stage="TEST_TRAFFIC_SHIFT"):
    """Invoke the last hook as ECS does before it stops the new tasks, and return its status."""
    details = world.event["executionDetails"]
    weights = {"testTrafficWeights": {details["targetServiceRevisionArn"]: 0}}
    return world.invoke_hook(lifecycleStage=stage, executionDetails=details | weights)


@ECS_ENGINE
@pytest.mark.parametrize("broken", ["settings", "ecs"])
@pytest.mark.parametrize("stage", ["TEST_TRAFFIC_SHIFT", "RECONCILE_SERVICE"])
def test_a_hook_that_protects_voters_stays_in_progress_after_an_error(
    world, monkeypatch, stage, broken
):
    """In a rollback, and when a deployment is superseded, a failure would let ECS stop voters."""
    world.deploy_until_last_hook()
    if broken == "settings":
        monkeypatch.delenv("QUORUMSHIFT_CLUSTER")
        wiring.cache_clear()
    else:
        world.answer("ecs.describe_services", RuntimeError("boom"))
    assert invoke_rollback_hook(world, stage) == "IN_PROGRESS"


@ECS_ENGINE
def test_the_last_hook_resumes_a_stopped_handover_using_only_calls_that_its_role_allows(world):
    """The handover is stopped after a green node has joined, and then ECS rolls back."""
    world.deploy_until_last_hook()
    world.invoke_hook(**AFTER_BAKE)
    world.add_members(GREEN_1)
    world.machines.stop(world.handovers[HANDOVER_TO_GREEN])
    assert invoke_rollback_hook(world) == "IN_PROGRESS"
    assert world.handovers[HANDOVER_TO_GREEN].redrives == 1
    spec = FUNCTIONS_OF["ecs"][LAST_HOOK]
    calls = {name for name, _ in world.aws_calls if "execution" in name}
    assert calls <= {to_snake_case(action.partition(":")[2]) for action in spec.actions}
