"""Tests complete simulated CodeDeploy deployments, and each way in which they can end.

``group`` is a deployment group, and ``group.stage`` is its ECS service. ``group.end`` waits for a
final status, and ``group.undone`` for a successful rollback. ``questions`` stands in for the hooks'
Lambda functions: ``asked`` lists their invocations, and ``answers`` sets the status that each
function reports (``None`` for no response).

Each entry of ``asked`` is a pair of the function's name and the IDs that it received.
"""

import io
import time
import zipfile
from typing import Any

import pytest
from botocore.exceptions import ClientError

from awsstage.codedeploy import lifecycle
from awsstage.codedeploy.engine import Responses
from awsstage.codedeploy.lifecycle import Run
from awsstage.elb import forwarding
from awsstage.testing.deployments import (
    DeploymentGroup,
    HookCalls,
    capture_deployment_events,
    group,
    questions,
)
from awsstage.testing.resources import make_role
from awsstage.testing.service import until

__all__ = ["group", "questions"]


@pytest.mark.slow
def test_two_deployments_in_a_row_succeed_and_swap_the_target_groups(
    group: DeploymentGroup, questions: HookCalls
) -> None:
    group.create()
    for hook in (
        "BeforeInstall",
        "AfterInstall",
        "AfterAllowTestTraffic",
        "BeforeAllowTraffic",
        "AfterAllowTraffic",
    ):
        group.hooks[hook] = f"{group.stage.name}-{hook}"
    stage_, (old,) = group.stage, group.stage.task_sets()
    heard = capture_deployment_events(group)
    first = group.deploy(description="one")
    until(lambda: len(questions.asked) == 5)
    info = group.end(first, "Succeeded")
    assert first.startswith("d-")
    assert len(first) == 11  # "d-" and nine characters
    assert info["description"] == "one"
    assert info["creator"] == "user"
    assert_each_hook_ran_once(group, questions, first)
    assert {e["status"] for e in group.events(first).values()} == {"Succeeded"}
    times = [e["startTime"] for e in group.target(first)["lifecycleEvents"]]
    assert times == sorted(times)
    (new,) = stage_.task_sets()
    assert (new["externalId"], new["startedBy"]) == (first, "CODE_DEPLOY")
    assert new["status"] == "PRIMARY"
    assert new["id"] != old["id"]
    assert group.weights(stage_.production) == {stage_.blue: 0, stage_.green: 100}
    assert group.weights(stage_.test) == {stage_.blue: 0, stage_.green: 100}
    service = stage_.ecs.describe_services(cluster=stage_.name, services=[stage_.name])
    assert service["services"][0]["taskDefinition"] == new["taskDefinition"]
    told = {t["taskSetLabel"]: t for t in group.target(first)["taskSetsInfo"]}
    assert told["Green"]["identifer"] == new["id"]
    assert (told["Blue"]["trafficWeight"], told["Green"]["trafficWeight"]) == (0.0, 100.0)

    until(lambda: len(heard()) == 2)
    assert [(e["detail"]["deploymentId"], e["detail"]["state"]) for e in heard()] == [
        (first, "START"),
        (first, "SUCCESS"),
    ]
    subjects = [e.text for e in stage_.world.events.all("notification") if first in e.text]
    assert [subject.split(":")[0] for subject in subjects] == ["CREATED", "SUCCEEDED"]

    assert_second_deployment_swaps_back(group, info)


def assert_each_hook_ran_once(
    group: DeploymentGroup, questions: HookCalls, deployment: str
) -> None:
    assert [name.rpartition("-")[2] for name, _ in questions.asked] == list(group.hooks)
    for _, ids in questions.asked:
        assert set(ids) == {"DeploymentId", "LifecycleEventHookExecutionId"}
        assert ids["DeploymentId"] == deployment
    with pytest.raises(ClientError, match="LifecycleEventAlreadyCompleted"):
        questions.answer(questions.asked[0][1], "Failed")
    with pytest.raises(ClientError, match="InvalidLifecycleEventHookExecutionId"):
        questions.answer(
            {"DeploymentId": deployment, "LifecycleEventHookExecutionId": "x"}, "Failed"
        )


def assert_second_deployment_swaps_back(group: DeploymentGroup, info: dict[str, Any]) -> None:
    stage_, first = group.stage, info["deploymentId"]
    second = group.deploy()
    group.end(second, "Succeeded")
    assert group.weights(stage_.production) == {stage_.blue: 100, stage_.green: 0}
    (newest,) = stage_.task_sets()
    assert newest["loadBalancers"][0]["targetGroupArn"] == stage_.blue
    listed = group.api.list_deployments(
        applicationName=stage_.name,
        deploymentGroupName=stage_.name,
        includeOnlyStatuses=["Succeeded"],
        createTimeRange={"start": info["createTime"]},
    )["deployments"]
    assert listed == [second, first]
    described = group.api.get_deployment_group(
        applicationName=stage_.name, deploymentGroupName=stage_.name
    )["deploymentGroupInfo"]
    assert described["lastSuccessfulDeployment"]["deploymentId"] == second
    assert described["alarmConfiguration"]["alarms"] == [{"name": group.alarm}]


def test_a_lambda_hook_that_reports_failed_rolls_the_deployment_back(
    group: DeploymentGroup,
) -> None:
    group.create()
    code = (
        "import boto3, os\n"
        "def handler(event, context):\n"
        "    boto3.client('codedeploy').put_lifecycle_event_hook_execution_status(\n"
        "        deploymentId=event['DeploymentId'], status='Failed',\n"
        "        lifecycleEventHookExecutionId=event['LifecycleEventHookExecutionId'])\n"
    )
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        archive.writestr("hook.py", code)
    world = group.stage.world
    arn = world.client("lambda").create_function(
        FunctionName=f"{group.stage.name}-no",
        Runtime="python3.14",
        Role=make_role(world, "codedeploy:PutLifecycleEventHookExecutionStatus"),
        Handler="hook.handler",
        Code={"ZipFile": packed.getvalue()},
        Timeout=10,
    )["FunctionArn"]
    group.hooks = {"AfterInstall": arn}
    deployment = group.deploy()
    info = group.end(deployment, "Failed")
    assert info["errorInformation"]["code"] == "HOOK_EXECUTION_FAILURE"
    events = group.events(deployment)
    assert events["AfterInstall"]["diagnostics"]["errorCode"] == "ScriptFailed"
    assert events["AllowTraffic"]["status"] == "Skipped"
    group.undone(deployment)


@pytest.mark.slow
def test_protected_blue_tasks_delay_success_and_protected_green_tasks_delay_rollback(
    group: DeploymentGroup, questions: HookCalls
) -> None:
    group.create()
    (blue,) = group.stage.task_sets()
    group.protect(blue)
    first = group.deploy()
    until(lambda: any(s["status"] == "DRAINING" for s in group.stage.task_sets()))
    time.sleep(0.5)
    assert group.info(first)["status"] == "InProgress"
    group.protect(blue, on=False)
    group.end(first, "Succeeded")

    group.hooks = {"AfterAllowTraffic": "no"}
    questions.answers["no"] = None
    second = group.deploy()
    until(lambda: questions.asked)
    green = until(group.green)
    group.protect(green)
    questions.answer(questions.asked[0][1], "Failed")
    group.end(second, "Failed")
    back = group.info(second)["rollbackInfo"]["rollbackDeploymentId"]
    until(lambda: any(s["status"] == "DRAINING" for s in group.stage.task_sets()))
    time.sleep(0.5)
    assert group.info(back)["status"] == "InProgress"
    with pytest.raises(ClientError, match="DeploymentLimitExceeded"):
        group.deploy()
    group.protect(green, on=False)
    group.end(back, "Succeeded")


@pytest.mark.slow
def test_stop_deployment_rolls_back_unless_the_install_has_not_started(
    group: DeploymentGroup, questions: HookCalls
) -> None:
    group.create()
    group.hooks = {"BeforeInstall": "before", "BeforeAllowTraffic": "traffic"}
    questions.answers = {"before": None, "traffic": None}
    early = group.deploy()
    until(lambda: questions.asked)
    with pytest.raises(ClientError, match=early):
        group.deploy()  # DeploymentLimitExceededException names the active one
    stopped = group.api.stop_deployment(deploymentId=early, autoRollbackEnabled=True)
    assert stopped["status"] == "Pending"
    info = group.end(early, "Stopped")
    assert info["errorInformation"]["code"] == "MANUAL_STOP"
    assert "rollbackDeploymentId" not in info["rollbackInfo"]
    with pytest.raises(ClientError, match="LifecycleEventAlreadyCompleted"):
        questions.answer(questions.asked[0][1], "Succeeded")
    with pytest.raises(ClientError, match="DeploymentAlreadyCompleted"):
        group.api.stop_deployment(deploymentId=early)

    questions.answers["before"] = "Succeeded"
    late = group.deploy()
    until(lambda: questions.asked[-1][0] == "traffic")
    assert group.weights(group.stage.test)[group.stage.green] == 100
    group.api.stop_deployment(deploymentId=late, autoRollbackEnabled=True)
    group.end(late, "Stopped")
    group.undone(late)


def pause_traffic_shift_at(
    percent: int, group: DeploymentGroup, monkeypatch: pytest.MonkeyPatch
) -> list[tuple[int, float]]:
    """Make the traffic step to ``percent`` last until the deployment is interrupted.

    The returned list receives green's listener weight and the time, before and after each step.
    """
    samples: list[tuple[int, float]] = []
    shift = Run.shift

    def record_weight() -> None:
        weights = group.weights(group.stage.production)
        samples.append((weights.get(group.stage.green, 0), time.monotonic()))

    def shift_and_record(run: Run, green_percent: int, production: str) -> None:
        record_weight()
        shift(run, green_percent, production)
        record_weight()
        if green_percent == percent:
            run.wait(lambda: False, float("inf"))

    monkeypatch.setattr(Run, "shift", shift_and_record)
    return samples


@pytest.mark.slow
def test_linear_traffic_shifts_in_steps_and_an_alarm_rolls_the_deployment_back(
    group: DeploymentGroup, monkeypatch: pytest.MonkeyPatch
) -> None:
    group.create()
    config = f"linear-{group.stage.name}"
    group.api.create_deployment_config(
        deploymentConfigName=config,
        computePlatform="ECS",
        trafficRoutingConfig={
            "type": "TimeBasedLinear",
            "timeBasedLinear": {"linearPercentage": 40, "linearInterval": 5},
        },
    )
    samples = pause_traffic_shift_at(80, group, monkeypatch)
    deployment = group.deploy(deploymentConfigName=config)
    until(lambda: len(samples) >= 4)
    weights, times = zip(*samples, strict=True)
    assert weights == (0, 40, 40, 80)
    assert times[2] - times[1] >= group.stage.world.real(5 * 60)
    shares = {
        t["taskSetLabel"]: t["trafficWeight"] for t in group.target(deployment)["taskSetsInfo"]
    }
    assert shares == {"Blue": 20.0, "Green": 80.0}
    group.set_alarm("ALARM")
    info = group.end(deployment, "Stopped")
    assert info["errorInformation"]["code"] == "ALARM_ACTIVE"
    assert group.alarm in info["errorInformation"]["message"]
    group.undone(deployment)
    again = group.deploy()  # the alarm is still active
    info = group.end(again, "Stopped")
    assert info["errorInformation"]["code"] == "ALARM_ACTIVE"
    assert "rollbackDeploymentId" not in info["rollbackInfo"]
    assert len(group.stage.task_sets()) == 1
    assert "overrideAlarmConfiguration" not in info
    off = {"enabled": False}
    back = group.deploy(overrideAlarmConfiguration=off)
    assert group.end(back, "Succeeded")["overrideAlarmConfiguration"] == off


@pytest.mark.slow
def test_the_termination_wait_can_be_cut_short_and_rolled_back(group: DeploymentGroup) -> None:
    group.create(termination_minutes=120)
    deployment = group.deploy()
    until(lambda: group.info(deployment)["status"] == "Ready")
    assert group.info(deployment)["instanceTerminationWaitTimeStarted"] is True
    assert len(group.stage.task_sets()) == 2
    group.api.stop_deployment(deploymentId=deployment, autoRollbackEnabled=True)
    group.end(deployment, "Stopped")
    group.undone(deployment)
    second = group.deploy()
    with pytest.raises(ClientError, match="DeploymentIsNotInReadyState"):
        group.api.continue_deployment(deploymentId=second, deploymentWaitType="READY_WAIT")
    until(lambda: group.info(second)["status"] == "Ready")
    group.api.continue_deployment(deploymentId=second, deploymentWaitType="TERMINATION_WAIT")
    group.end(second, "Succeeded")


def test_a_hook_that_times_out_or_has_no_function_fails_the_deployment(
    group: DeploymentGroup, questions: HookCalls, monkeypatch: pytest.MonkeyPatch
) -> None:
    group.create()
    group.hooks = {"BeforeInstall": "mute"}
    questions.answers["mute"] = None
    monkeypatch.setattr(group.stage.world, "speed", 3600)
    monkeypatch.setattr("awsstage.codedeploy.hooks.MIN_REAL_TIMEOUT_SECONDS", 0)
    deployment = group.deploy()
    info = group.end(deployment, "Failed")
    assert group.events(deployment)["BeforeInstall"]["diagnostics"]["errorCode"] == (
        "ScriptTimedOut"
    )
    assert "rollbackDeploymentId" not in info["rollbackInfo"]
    monkeypatch.undo()
    group.hooks = {"BeforeInstall": "nobody"}
    absent = group.deploy()
    info = group.end(absent, "Failed")
    assert info["errorInformation"]["code"] == "INVALID_LAMBDA_FUNCTION"


def test_green_tasks_that_exit_at_startup_time_out_the_install_and_roll_back(
    group: DeploymentGroup, monkeypatch: pytest.MonkeyPatch
) -> None:
    group.create()
    monkeypatch.setattr(group.stage.world, "speed", 1200)
    deployment = group.deploy("exit")
    info = group.end(deployment, "Failed")
    assert info["errorInformation"]["code"] == "TIMEOUT"
    assert group.events(deployment)["Install"]["status"] == "Failed"
    group.undone(deployment)


def test_create_deployment_refuses_invalid_requests(group: DeploymentGroup) -> None:
    group.create()
    refused: tuple[tuple[str, dict[str, Any]], ...] = (
        ("DescriptionTooLong", {"description": "x" * 257}),
        ("DeploymentConfigDoesNotExist", {"deploymentConfigName": "CodeDeployDefault.Magic"}),
        ("InvalidRevision", {"revision": _build_revision("{}")}),
        ("InvalidRevision", {"revision": _build_revision(group.appspec("x:1"), "0" * 64)}),
        ("DeploymentGroupDoesNotExist", {"deploymentGroupName": "other"}),
    )
    for code, wrong in refused:
        with pytest.raises(ClientError, match=code):
            group.deploy(**wrong)
    group.hooks = {"AfterBreakfast": "f"}
    with pytest.raises(ClientError, match="AfterBreakfast is none of"):
        group.deploy()
    assert (
        group.stage.world.client("codedeploy").list_deployments(
            applicationName=group.stage.name, deploymentGroupName=group.stage.name
        )["deployments"]
        == []
    )


def _build_revision(content: str, sha256: str | None = None) -> dict[str, Any]:
    inner = {"content": content, **({"sha256": sha256} if sha256 else {})}
    return {"revisionType": "AppSpecContent", "appSpecContent": inner}


@pytest.mark.slow
def test_a_scale_out_that_cannot_finish_during_the_traffic_shift_fails_the_deployment(
    group: DeploymentGroup, monkeypatch: pytest.MonkeyPatch
) -> None:
    """``engine.lacking`` lists the zones that have no capacity for new tasks."""
    monkeypatch.setattr(lifecycle, "MIN_SCALING_REAL_SECONDS", 0.0)
    group.create()
    deployment = group.deploy(
        deploymentConfigName="CodeDeployDefault.ECSLinear10PercentEvery3Minutes"
    )
    until(lambda: group.weights(group.stage.production).get(group.stage.green, 0) > 0)
    group.stage.engine.lacking |= {"us-east-1a", "us-east-1b"}
    try:
        group.stage.scale(2)
        info = group.end(deployment, "Failed")
    finally:
        group.stage.engine.lacking.clear()
    assert "scaled to 2 while its traffic shifted" in info["errorInformation"]["message"]
    group.undone(deployment)


def test_a_second_deployment_group_per_service_and_an_eleventh_alarm_are_refused(world) -> None:
    api = world.client("codedeploy")

    def create(name: str, service: str, alarms: int) -> None:
        api.create_application(applicationName=name, computePlatform="ECS")
        api.create_deployment_group(
            applicationName=name,
            deploymentGroupName=name,
            serviceRoleArn="arn:aws:iam::123456789012:role/codedeploy",
            ecsServices=[{"clusterName": "limits", "serviceName": service}],
            alarmConfiguration={"alarms": [{"name": f"a{at}"} for at in range(alarms)]},
        )

    create("limits-first", "one", 10)
    with pytest.raises(ClientError, match="ECSServiceMappingLimitExceededException"):
        create("limits-second", "one", 0)
    with pytest.raises(ClientError, match="AlarmsLimitExceededException"):
        create("limits-third", "other", 11)


@pytest.mark.slow
def test_a_load_balancer_must_name_a_port_that_its_container_maps(group: DeploymentGroup) -> None:
    with pytest.raises(ClientError, match="app did not have a container port"):
        group.stage.add_task_set(taskDefinition=group.stage.definition(portMappings=[]))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("moves_rules", "shares"), [("all", [100, 100]), ("first", [100, 0]), ("none", [0, 0])]
)
def test_a_deployment_moves_the_configured_listener_rules(group, moves_rules, shares, monkeypatch):
    """``moves_rules`` is a simulator setting, and ``shares`` is green's final weight in each
    rule."""
    monkeypatch.setattr(Responses.engine.uncertain, "moves_rules", moves_rules)
    stage = group.stage
    rules = [
        stage.elb.create_rule(
            ListenerArn=stage.production,
            Priority=priority,
            Conditions=[{"Field": "path-pattern", "Values": [f"/{priority}"]}],
            Actions=[{"Type": "forward", "TargetGroupArn": stage.blue}],
        )["Rules"][0]["RuleArn"]
        for priority in (1, 2)
    ]
    response = {"StatusCode": "404", "ContentType": "text/plain"}
    not_found = {"Type": "fixed-response", "FixedResponseConfig": response}
    stage.elb.modify_listener(ListenerArn=stage.production, DefaultActions=[not_found])
    group.create()
    group.end(group.deploy(), "Succeeded")
    assert [
        forwarding.read_weights(stage.world, rule).get(stage.green, 0) for rule in rules
    ] == shares


@pytest.mark.parametrize("kind", ["production", "test"])
def test_a_deployment_fails_if_a_listener_forwards_to_the_idle_group(
    group: DeploymentGroup, kind: str
) -> None:
    group.create()
    stage = group.stage
    listener = getattr(stage, kind)
    forwarding.set_weights(stage.world, listener, {stage.blue: 0, stage.green: 100})
    error = group.end(group.deploy(), "Failed")["errorInformation"]
    assert f"must be behind listener {listener}" in error["message"]
    assert len(stage.task_sets()) == 1
