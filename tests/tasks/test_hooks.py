"""The hooks answer both engines in every case, and log the reason."""

from __future__ import annotations

import json

import pytest

from quorumshift.domain.errors import (
    Transient,
)
from quorumshift.names import HOOKS, snake
from tasks.wiring import wiring
from tests.adapters.aws.api import refusal
from tests.crash.scripted import (
    B3,
    DENIED,
    DEPLOYMENT,
    DOWN,
    G1,
)
from tests.sample import FUNCTIONS_OF
from tests.tasks.conftest import BY_ECS, ENGINES

EACH = pytest.mark.parametrize("hook", HOOKS)
LAST = "AfterAllowTraffic"
WATCHED = {"hookDetails": {"waited": 300}}
PUT = "logs.put_log_events"


def hide(world, error):
    """Neither engine shows the deployment."""
    world.answer("codedeploy.get_deployment", error)
    world.answer("ecs.describe_service_deployments", error)


@ENGINES
@EACH
def test_an_error_fails_the_hook_in_its_name(world, hook):
    world.deploy(hook)
    hide(world, RuntimeError("boom"))
    assert world.hook().upper() == "FAILED"
    (logged,) = world.evidence
    assert logged["name"] == hook
    assert logged["passed"] is False
    assert "RuntimeError: boom" in logged["reason"]


@ENGINES
@EACH
def test_a_hook_without_settings_fails(world, monkeypatch, hook):
    world.deploy(hook)
    monkeypatch.delenv("QUORUMSHIFT_CLUSTER")
    wiring.cache_clear()
    assert world.hook().upper() == "FAILED"
    assert "QUORUMSHIFT_CLUSTER" in world.evidence[0]["reason"]


@EACH
@pytest.mark.parametrize("error", [DOWN, refusal("DeploymentDoesNotExistException")])
def test_what_aws_does_not_show_is_left_to_lambdas_next_try(world, hook, error):
    world.deploy(hook)
    hide(world, error)
    began = world.hub.now
    with pytest.raises(Transient):
        world.hook(seconds=900)
    assert 600 < world.hub.now - began < 800
    assert world.heard == ""
    assert world.evidence == []
    assert world.handovers == {}


@BY_ECS
@EACH
@pytest.mark.parametrize("error", [DOWN, {"serviceDeployments": []}])
def test_what_aws_does_not_show_is_left_to_the_next_invocation_by_ecs(world, hook, error):
    world.deploy(hook)
    hide(world, error)
    assert world.hook() == "IN_PROGRESS"
    assert world.evidence == []


@pytest.mark.parametrize(("error", "seconds"), [(RuntimeError("down"), 0), (DOWN, 30)])
def test_the_answer_does_not_wait_long_for_the_log(world, error, seconds):
    world.deploy("BeforeAllowTraffic")
    world.answer(PUT, error)
    began = world.hub.now
    assert world.hook(seconds=900) == "Succeeded"
    assert world.hub.now - began <= seconds


@EACH
def test_the_hooks_of_a_rollback_always_pass(world, hook):
    world.deploy(hook)
    world.deployment.undoes = "d-0"
    world.hub.looks = lambda: None  # the judges know no d-0
    world.silence(B3)
    assert world.hook() == "Succeeded"


@EACH
@pytest.mark.parametrize("status", ["Stopped", "Failed", "Succeeded"])
def test_a_late_invocation_starts_nothing(world, hook, status):
    """Lambda may deliver the event hours later. A handover would then be the second one."""
    world.deploy(hook)
    world.deployment.status = status
    world.hook()
    (logged,) = world.evidence
    assert logged["passed"] is False
    assert logged["consequence"] is True
    assert world.handovers == {}


@pytest.mark.parametrize("event", [{}, {"DeploymentId": DEPLOYMENT}])
def test_what_is_no_event_of_a_hook_is_refused(world, event):
    with pytest.raises(ValueError, match="LifecycleEventHookExecutionId"):
        world.call("BeforeInstall", event)


def test_the_result_and_the_functions_log_name_the_deployment(world, capsys):
    world.deploy("BeforeInstall")
    result = world.call("BeforeInstall", world.event)
    logged = json.loads(capsys.readouterr().out)
    assert result | {"level": "INFO", "message": "Hook passed"} == logged | {"answered": True}
    assert result["deployment"] == DEPLOYMENT
    assert result["passed"] is True


def test_the_last_hook_leaves_the_answer_to_one_handover(world):
    world.deploy()
    assert world.hook() == ""
    assert [*world.handovers] == ["green"]
    world.deployment.asked["another"] = world.hub.now
    other = world.call(LAST, world.event | {"LifecycleEventHookExecutionId": "another"})
    assert other["passed"] is False
    assert world.heard == ""
    assert [*world.handovers] == ["green"]


def test_a_handover_that_cannot_start_fails_the_hook(world):
    world.deploy()
    world.answer("stepfunctions.start_execution", DENIED)
    assert world.hook() == "Failed"


@BY_ECS
@pytest.mark.parametrize(("status", "heard"), [("SUCCEEDED", "SUCCEEDED"), ("FAILED", "FAILED")])
def test_ecs_hears_how_the_handover_ended(world, status, heard):
    world.deploy()
    assert world.hook() == "IN_PROGRESS"
    assert world.handovers == {}
    assert {world.hook(**WATCHED) for _ in range(2)} == {"IN_PROGRESS"}
    (handover,) = world.handovers.values()
    handover.status = status
    assert world.hook(**WATCHED) == heard


@BY_ECS
@pytest.mark.parametrize("raises", [False, True])
def test_the_mark_is_kept_with_the_evidence(world, raises):
    """ECS may not show it again, and then nobody knows whose deployment it rolls back."""
    world.deploy("BeforeInstall")
    if raises:
        world.answer("ecs.list_tasks", RuntimeError("boom"))
    assert world.hook() == ("FAILED" if raises else "SUCCEEDED")
    assert world.evidence[0]["evidence"]["asked"]["quorumshift"] == world.deployment.description


@BY_ECS
def test_a_deployment_does_not_go_on_until_its_mark_is_kept(world):
    """It says where the operator must approve, and whether the deployment can be undone."""
    world.deploy("BeforeInstall")
    world.answer(PUT, DOWN)
    assert world.hook() == "IN_PROGRESS"
    assert world.hook(hookDetails={}) == "SUCCEEDED"
    world.silence(B3)
    assert world.hook() == "FAILED"


def going_back(world, stage="TEST_TRAFFIC_SHIFT"):
    """What the last hook answers when ECS is about to stop tasks."""
    details = world.event["executionDetails"]
    weights = {"testTrafficWeights": {details["targetServiceRevisionArn"]: 0}}
    return world.hook(lifecycleStage=stage, executionDetails=details | weights)


@BY_ECS
@pytest.mark.parametrize("broken", ["settings", "ecs"])
@pytest.mark.parametrize("stage", ["TEST_TRAFFIC_SHIFT", "RECONCILE_SERVICE"])
def test_a_hook_that_holds_voters_never_fails(world, monkeypatch, stage, broken):
    """In a rollback, and when a deployment is superseded, a failure would let ECS stop voters."""
    world.deploy()
    if broken == "settings":
        monkeypatch.delenv("QUORUMSHIFT_CLUSTER")
        wiring.cache_clear()
    else:
        world.answer("ecs.describe_services", RuntimeError("boom"))
    assert going_back(world, stage) == "IN_PROGRESS"


@BY_ECS
def test_the_last_hook_may_make_every_call_that_moves_votes(world):
    """The handover was stopped, and then the deployment: the rollback resumes the handover."""
    world.deploy()
    world.hook(**WATCHED)
    world.admit(G1)
    world.machines.stop(world.handovers["green"])
    assert going_back(world) == "IN_PROGRESS"
    assert world.handovers["green"].redrives == 1
    spec = FUNCTIONS_OF["ecs"][LAST]
    calls = {name for name, _ in world.made if "execution" in name}
    assert calls <= {snake(action.partition(":")[2]) for action in spec.actions}
