"""Tests the lifecycle hooks, stops and rollbacks of ECS-native blue/green deployments.

``hook(stage, *statuses)`` configures a hook that returns those statuses in order, and
``hook.answer_back`` sets its status during a rollback. ``hook.weights`` lists the (test,
production) weights in its invocations, each as [new, old]. ``service.at`` waits for a lifecycle
stage, and ``service.end`` for a final status (SUCCESSFUL by default). ``uncertain`` holds the
settings for undocumented ECS behaviour, which ``awsstage.ecs.uncertain`` explains.

``hook.asked`` lists the events that the hooks received. The status ``raise`` crashes a hook.
"""

import pytest
from botocore.exceptions import ClientError

from awsstage.core.world import World
from awsstage.ecs.deployments import hooks, lifecycle
from awsstage.ecs.uncertain import RollbackOrder
from awsstage.server import EmbeddedAws
from awsstage.testing.lifecycle_hooks import Hooks, hook
from awsstage.testing.resources import make_role
from awsstage.testing.service import until
from awsstage.testing.service_deployments import (
    TrafficShiftingService,
    prepare_shifting_service,
    service,
)
from awsstage.testing.waiting import capture_events

pytestmark = pytest.mark.slow

__all__ = ["hook", "service"]


def test_each_lifecycle_stage_invokes_its_hook_until_the_hook_succeeds(
    service: TrafficShiftingService, hook: Hooks
) -> None:
    asked = [hook(stage, "SUCCEEDED") for stage in HOOK_STAGES if stage != "POST_SCALE_UP"]
    patient = hook("POST_SCALE_UP", "IN_PROGRESS", "IN_PROGRESS", "SUCCEEDED")
    deployment = service.deploy(lifecycleHooks=[*asked, patient])
    ended = service.end(deployment)
    events = hook.asked()
    assert [event["lifecycleStage"] for event in events] == [
        stage for stage in HOOK_STAGES for _ in range(3 if stage == "POST_SCALE_UP" else 1)
    ]
    assert {event["resourceArn"] for event in events} == {deployment}
    target = ended["targetServiceRevision"]["arn"]
    assert {e["executionDetails"]["targetServiceRevisionArn"] for e in events} == {target}
    assert len({event["executionId"] for event in events}) == len(HOOK_STAGES)
    weights = {stage: hook.weights(stage)[0] for stage in HOOK_STAGES}
    assert weights == {
        "PRE_SCALE_UP": ([], []),
        "POST_SCALE_UP": ([], []),
        "TEST_TRAFFIC_SHIFT": ([100, 0], []),
        "POST_TEST_TRAFFIC_SHIFT": ([], []),
        "PRE_PRODUCTION_TRAFFIC_SHIFT": ([], [0, 100]),
        "PRODUCTION_TRAFFIC_SHIFT": ([], [100, 0]),
        "POST_PRODUCTION_TRAFFIC_SHIFT": ([], []),
    }


HOOK_STAGES = (
    "PRE_SCALE_UP",
    "POST_SCALE_UP",
    "TEST_TRAFFIC_SHIFT",
    "POST_TEST_TRAFFIC_SHIFT",
    "PRE_PRODUCTION_TRAFFIC_SHIFT",
    "PRODUCTION_TRAFFIC_SHIFT",
    "POST_PRODUCTION_TRAFFIC_SHIFT",
)


def test_a_failed_hook_rolls_back_and_invokes_both_traffic_shift_hooks_again(
    service: TrafficShiftingService, hook: Hooks
) -> None:
    weights, (blue,) = service.weights(service.production), service.stage.tasks()
    deployment = service.deploy(
        lifecycleHooks=[
            hook("POST_PRODUCTION_TRAFFIC_SHIFT", "FAILED"),
            hook("PRODUCTION_TRAFFIC_SHIFT", "SUCCEEDED"),
            hook("TEST_TRAFFIC_SHIFT", "SUCCEEDED"),
        ]
    )
    ended = service.end(deployment, "ROLLBACK_SUCCESSFUL")
    assert ended["statusReason"].startswith(
        "Service deployment rolled back because POST_PRODUCTION_TRAFFIC_SHIFT lifecycle hook(s)"
        " failed. Lifecycle hook target arn:aws:lambda:"
    )
    assert hook.weights("PRODUCTION_TRAFFIC_SHIFT") == [([], [100, 0]), ([], [0, 100])]
    assert hook.weights("TEST_TRAFFIC_SHIFT") == [([100, 0], []), ([0, 100], [])]
    assert service.weights(service.production) == service.weights(service.test) == weights
    assert [task["taskArn"] for task in service.stage.tasks()] == [blue["taskArn"]]


@pytest.mark.parametrize("order", ["ask-move-end", "move-ask-end", "move-end-ask"])
def test_a_rollback_runs_hooks_shifts_traffic_and_stops_tasks_in_the_configured_order(
    service: TrafficShiftingService,
    hook: Hooks,
    order: RollbackOrder,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """In ``order``, ``ask`` invokes the hooks, ``move`` shifts the traffic back, and ``end`` stops
    the green tasks. The test inspects the service while the hook is in progress."""
    uncertain = service.stage.engine.deployments.uncertain
    monkeypatch.setattr(uncertain, "rollback", order)
    before = service.weights(service.production)
    deployment = service.deploy(
        lifecycleHooks=[
            hook("PRODUCTION_TRAFFIC_SHIFT", "SUCCEEDED"),
            hook("POST_PRODUCTION_TRAFFIC_SHIFT", "IN_PROGRESS"),
        ]
    )
    service.at(deployment, "POST_PRODUCTION_TRAFFIC_SHIFT")
    (green,) = service.tasks(service.look(deployment)["targetServiceRevision"]["arn"])
    hook.answer_back("IN_PROGRESS")
    service.ecs.stop_service_deployment(serviceDeploymentArn=deployment, stopType="ROLLBACK")
    until(lambda: len(hook.weights("PRODUCTION_TRAFFIC_SHIFT")) > 1)
    assert service.look(deployment)["status"] == "ROLLBACK_IN_PROGRESS"
    moved, alive = order != "ask-move-end", order != "move-end-ask"
    assert service.weights(service.production) == (before if moved else before[::-1])
    assert (green["taskArn"] in [task["taskArn"] for task in service.stage.tasks()]) == alive
    hook.answer_back("SUCCEEDED")
    service.end(deployment, "ROLLBACK_SUCCESSFUL")
    assert service.weights(service.production) == before


@pytest.mark.parametrize(
    ("answer", "said"),
    [
        ("raise", "due to: HookStatus must not be null"),
        ("PERHAPS", "due to: HookStatus must not be null"),
    ],
)
def test_a_hook_that_crashes_or_returns_an_unknown_status_causes_a_rollback(
    service: TrafficShiftingService, hook: Hooks, answer: str, said: str
) -> None:
    ended = service.end(
        service.deploy(lifecycleHooks=[hook("PRE_SCALE_UP", answer)]), "ROLLBACK_SUCCESSFUL"
    )
    assert said in ended["statusReason"]


def test_a_hook_role_without_invoke_permission_causes_a_rollback(
    service: TrafficShiftingService, hook: Hooks
) -> None:
    role = make_role(service.stage.world, "s3:GetObject")
    powerless = hook("PRE_SCALE_UP", "SUCCEEDED", roleArn=role)
    ended = service.end(service.deploy(lifecycleHooks=[powerless]), "ROLLBACK_SUCCESSFUL")
    assert "is not authorized to perform: lambda:InvokeFunction" in ended["statusReason"]


def test_a_lambda_outage_fails_a_hook_unless_ecs_is_set_to_retry(
    aws: EmbeddedAws, service: TrafficShiftingService, hook: Hooks, monkeypatch: pytest.MonkeyPatch
) -> None:
    yes = [hook("PRE_SCALE_UP", "SUCCEEDED")]
    aws.lambdas.take_down()
    try:
        ended = service.end(service.deploy(lifecycleHooks=yes), "ROLLBACK_SUCCESSFUL")
        assert "Lambda is unavailable" in ended["statusReason"]
        uncertain = service.stage.engine.deployments.uncertain
        monkeypatch.setattr(uncertain, "asks_lambda_again", True)
        deployment = service.deploy(lifecycleHooks=yes)
        service.at(deployment, "PRE_SCALE_UP")
    finally:
        aws.lambdas.bring_back()
    service.end(deployment)


def test_a_hook_that_stays_in_progress_times_out_with_its_configured_action(
    service: TrafficShiftingService, hook: Hooks, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(hooks, "MIN_TIMEOUT_REAL_SECONDS", 0.0)
    timeout_events = capture_events(
        service.stage.world, {"detail": {"eventName": ["HOOK_TIMED_OUT"]}}
    )
    for action, status in (("CONTINUE", "SUCCESSFUL"), ("ROLLBACK", "ROLLBACK_SUCCESSFUL")):
        timeout = {"timeoutInMinutes": 2, "action": action}
        silent = hook("PRE_SCALE_UP", "IN_PROGRESS", timeoutConfiguration=timeout)
        deployment = service.deploy(lifecycleHooks=[silent])
        service.end(deployment, status)
        assert timeout_events()[-1]["detail"]["serviceDeploymentArn"] == deployment


def test_stop_service_deployment_rolls_back_a_running_deployment_and_refuses_others(
    service: TrafficShiftingService, hook: Hooks
) -> None:
    (blue,) = service.stage.tasks()
    deployment = service.deploy(lifecycleHooks=[hook("POST_SCALE_UP", "IN_PROGRESS")])
    (hook_details,) = until(lambda: service.look(deployment)["lifecycleHookDetails"])
    assert (hook_details["targetType"], hook_details["timeoutAction"]) == ("AWS_LAMBDA", "ROLLBACK")
    stop = service.ecs.stop_service_deployment
    with pytest.raises(ClientError, match="Valid values are: ROLLBACK"):
        stop(serviceDeploymentArn=deployment, stopType="ABORT")
    assert stop(serviceDeploymentArn=deployment)["serviceDeploymentArn"] == deployment
    ended = service.end(deployment, "ROLLBACK_SUCCESSFUL")
    assert ended["rollback"]["reason"] == "Service deployment rolled back by user."
    assert [task["taskArn"] for task in service.stage.tasks()] == [blue["taskArn"]]
    with pytest.raises(ClientError, match="ConflictException"):
        stop(serviceDeploymentArn=deployment)
    with pytest.raises(ClientError, match="ServiceDeploymentNotFound"):
        stop(serviceDeploymentArn=f"{deployment}x")


def test_the_first_deployment_of_a_service_cannot_roll_back(
    world: World, role: str, service: TrafficShiftingService, hook: Hooks
) -> None:
    new = prepare_shifting_service(world, service.stage.engine, role)
    failing_hooks = [hook("PRE_SCALE_UP", "FAILED")]
    configuration = {
        "strategy": "BLUE_GREEN",
        "bakeTimeInMinutes": 0,
        "lifecycleHooks": failing_hooks,
    }
    ended = new.end(new.create(deploymentConfiguration=configuration), "ROLLBACK_FAILED")
    assert ended["statusReason"] == "No rollback candidate was found to run the rollback."
    assert "PRE_SCALE_UP lifecycle hook(s) failed" in ended["rollback"]["reason"]
    (message,) = new.stage.events("deployment failed")
    assert "PRE_SCALE_UP lifecycle hook(s) failed" in message
    assert not new.stage.tasks()
    new.stage.end()


def test_a_pause_hook_waits_for_continue_service_deployment(
    service: TrafficShiftingService,
) -> None:
    awaited = capture_events(
        service.stage.world, {"detail": {"eventName": ["HOOK_AWAITING_ACTION"]}}
    )
    proceed = service.ecs.continue_service_deployment
    pause = {"targetType": "PAUSE", "lifecycleStages": ["PRE_PRODUCTION_TRAFFIC_SHIFT"]}
    steps = {"canaryPercent": 10, "canaryBakeTimeInMinutes": 0}
    deployment = service.deploy(
        strategy="CANARY", canaryConfiguration=steps, lifecycleHooks=[pause]
    )
    ids: list[str] = []
    for action in ("CONTINUE", "ROLLBACK"):  # the deployment pauses before each step
        until(lambda: len(awaited()) > len(ids))
        (hook_details,) = service.look(deployment)["lifecycleHookDetails"]
        assert (hook_details["targetType"], hook_details["status"]) == ("PAUSE", "AWAITING_ACTION")
        ids.append(hook_details["hookId"])
        assert [event["detail"]["hookId"] for event in awaited()] == ids
        proceed(serviceDeploymentArn=deployment, hookId=ids[-1], action=action)
        with pytest.raises(ClientError, match="does not wait for the hook"):
            proceed(serviceDeploymentArn=deployment, hookId=ids[-1])
    ended = service.end(deployment, "ROLLBACK_SUCCESSFUL")
    assert "rolled back by user request" in ended["statusReason"]


def test_a_pause_hook_is_refused_in_the_test_traffic_shift_stage(
    service: TrafficShiftingService,
) -> None:
    pause = {"targetType": "PAUSE", "lifecycleStages": ["TEST_TRAFFIC_SHIFT"]}
    with pytest.raises(ClientError, match="Invalid lifecycle stage provided for Pause Hook"):
        service.deploy(lifecycleHooks=[pause])


def test_protected_old_tasks_keep_a_deployment_in_clean_up(service: TrafficShiftingService) -> None:
    (blue,) = service.stage.tasks()
    service.stage.protect([blue["taskArn"]])
    deployment = service.deploy()
    service.at(deployment, "CLEAN_UP")
    with pytest.raises(ClientError, match="can no longer be stopped"):
        service.ecs.stop_service_deployment(serviceDeploymentArn=deployment)
    assert blue["taskArn"] in [task["taskArn"] for task in service.stage.tasks()]
    service.stage.protect([blue["taskArn"]], on=False)
    service.end(deployment)
    until(lambda: len(service.stage.tasks()) == 1)


def test_clean_up_can_be_set_to_time_out_and_roll_back_if_old_tasks_stay_protected(
    service: TrafficShiftingService, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(service.stage.engine.deployments.uncertain, "limits_clean_up", True)
    monkeypatch.setattr(lifecycle, "MAX_STAGE_SECONDS", 60)
    (blue,) = service.stage.tasks()
    service.stage.protect([blue["taskArn"]])
    ended = service.end(service.deploy(), "ROLLBACK_SUCCESSFUL")
    assert "did not end in time" in ended["statusReason"]
    assert [task["taskArn"] for task in service.stage.tasks()] == [blue["taskArn"]]
    service.stage.protect([blue["taskArn"]], on=False)


def test_a_stop_during_clean_up_can_be_set_to_roll_back_and_replace_stopped_tasks(
    service: TrafficShiftingService, monkeypatch: pytest.MonkeyPatch
) -> None:
    uncertain = service.stage.engine.deployments.uncertain
    monkeypatch.setattr(uncertain, "stops_in_clean_up", True)
    service.update(desiredCount=2)
    blue = until(lambda: len(tasks := service.stage.tasks()) == 2 and tasks)
    service.stage.protect([blue[0]["taskArn"]])
    deployment = service.deploy()
    service.at(deployment, "CLEAN_UP")
    until(lambda: len(service.stage.tasks()) == 3)  # two new tasks and the protected old one
    service.ecs.stop_service_deployment(serviceDeploymentArn=deployment)
    ended = service.end(deployment, "ROLLBACK_SUCCESSFUL")
    left = [task["taskArn"] for task in service.tasks(ended["sourceServiceRevisions"][0]["arn"])]
    assert blue[0]["taskArn"] in left
    assert blue[1]["taskArn"] not in left
    assert len(left) == 2
    service.stage.protect([blue[0]["taskArn"]], on=False)
    service.update(desiredCount=1)
