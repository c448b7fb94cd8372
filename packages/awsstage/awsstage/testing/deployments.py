"""Deployments of a :class:`Stage`'s service, and who answers their hooks."""

from __future__ import annotations

import hashlib
import json
import threading
import uuid
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any

import pytest

from awsstage.core.world import World
from awsstage.ecs.engine import EcsEngine
from awsstage.server import EmbeddedAws
from awsstage.testing.service import PORT, Stage, stage, until
from awsstage.testing.waiting import heard

ALL_EVENTS = {
    "enabled": True,
    "events": ["DEPLOYMENT_FAILURE", "DEPLOYMENT_STOP_ON_ALARM", "DEPLOYMENT_STOP_ON_REQUEST"],
}
ENDED = ("Succeeded", "Failed", "Stopped")


@dataclass
class Group:
    """A deployment group of a running service, and what the operator would do with it."""

    stage: Stage
    alarm: str
    hooks: dict[str, str] = field(default_factory=dict)

    @property
    def api(self) -> Any:
        return self.stage.world.client("codedeploy")

    def create(self, termination_minutes: int = 0) -> None:
        world, name = self.stage.world, self.stage.name
        self.api.create_application(applicationName=name, computePlatform="ECS")
        self.set_alarm("OK")
        groups = [arn.split("/")[1] for arn in (self.stage.blue, self.stage.green)]
        self.api.create_deployment_group(
            applicationName=name,
            deploymentGroupName=name,
            serviceRoleArn="arn:aws:iam::123456789012:role/codedeploy",
            deploymentConfigName="CodeDeployDefault.ECSAllAtOnce",
            autoRollbackConfiguration=ALL_EVENTS,
            alarmConfiguration={"enabled": True, "alarms": [{"name": self.alarm}]},
            deploymentStyle={
                "deploymentType": "BLUE_GREEN",
                "deploymentOption": "WITH_TRAFFIC_CONTROL",
            },
            blueGreenDeploymentConfiguration={
                "terminateBlueInstancesOnDeploymentSuccess": {
                    "action": "TERMINATE",
                    "terminationWaitTimeInMinutes": termination_minutes,
                },
                "deploymentReadyOption": {"actionOnTimeout": "CONTINUE_DEPLOYMENT"},
            },
            loadBalancerInfo={
                "targetGroupPairInfoList": [
                    {
                        "targetGroups": [{"name": n} for n in groups],
                        "prodTrafficRoute": {"listenerArns": [self.stage.production]},
                        "testTrafficRoute": {"listenerArns": [self.stage.test]},
                    }
                ]
            },
            ecsServices=[{"clusterName": name, "serviceName": name}],
            triggerConfigurations=[
                {
                    "triggerName": "all",
                    "triggerTargetArn": world.client("sns").create_topic(Name=name)["TopicArn"],
                    "triggerEvents": ["DeploymentStart", "DeploymentSuccess"],
                }
            ],
        )

    def set_alarm(self, state: str) -> None:
        cloudwatch = self.stage.world.client("cloudwatch")
        if state == "OK":
            cloudwatch.put_metric_alarm(
                AlarmName=self.alarm,
                Namespace="Test",
                MetricName=self.alarm,
                Statistic="Average",
                Period=60,
                EvaluationPeriods=1,
                Threshold=1,
                ComparisonOperator="GreaterThanThreshold",
                TreatMissingData="ignore",
            )
        cloudwatch.set_alarm_state(AlarmName=self.alarm, StateValue=state, StateReason="test")

    def appspec(self, definition: str) -> str:
        service = {
            "TaskDefinition": definition,
            "LoadBalancerInfo": {"ContainerName": "app", "ContainerPort": PORT},
        }
        return json.dumps(
            {
                "version": 0.0,
                "Resources": [
                    {"TargetService": {"Type": "AWS::ECS::Service", "Properties": service}}
                ],
                "Hooks": [{event: function} for event, function in self.hooks.items()],
            }
        )

    def deploy(self, behaviour: str = "normal", **more: Any) -> str:
        content = self.appspec(self.stage.definition(behaviour))
        revision = {
            "revisionType": "AppSpecContent",
            "appSpecContent": {
                "content": content,
                "sha256": hashlib.sha256(content.encode()).hexdigest(),
            },
        }
        return str(
            self.api.create_deployment(
                **{
                    "applicationName": self.stage.name,
                    "deploymentGroupName": self.stage.name,
                    "revision": revision,
                    **more,
                }
            )["deploymentId"]
        )

    def info(self, deployment: str) -> dict[str, Any]:
        return dict(self.api.get_deployment(deploymentId=deployment)["deploymentInfo"])

    def target(self, deployment: str) -> dict[str, Any]:
        name = f"{self.stage.name}:{self.stage.name}"
        found = self.api.get_deployment_target(deploymentId=deployment, targetId=name)
        return dict(found["deploymentTarget"]["ecsTarget"])

    def events(self, deployment: str) -> dict[str, dict[str, Any]]:
        return {e["lifecycleEventName"]: e for e in self.target(deployment)["lifecycleEvents"]}

    def end(self, deployment: str, status: str) -> dict[str, Any]:
        until(lambda: self.info(deployment)["status"] in ENDED)
        info = self.info(deployment)
        assert info["status"] == status, info
        return info

    def undone(self, deployment: str) -> None:
        """The rollback of ``deployment`` succeeds, and blue is as it was."""
        back = self.info(deployment)["rollbackInfo"]["rollbackDeploymentId"]
        undo = self.end(back, "Succeeded")
        assert undo["creator"] == "codeDeployRollback"
        assert undo["rollbackInfo"]["rollbackTriggeringDeploymentId"] == deployment
        assert self.weights(self.stage.production) == {self.stage.blue: 100, self.stage.green: 0}
        assert self.weights(self.stage.test)[self.stage.blue] > 0
        (left,) = self.stage.task_sets()
        assert left["status"] == "PRIMARY"
        assert left["loadBalancers"][0]["targetGroupArn"] == self.stage.blue

    def weights(self, listener: str) -> dict[str, int]:
        (found,) = self.stage.elb.describe_listeners(ListenerArns=[listener])["Listeners"]
        groups = found["DefaultActions"][0]["ForwardConfig"]["TargetGroups"]
        return {g["TargetGroupArn"]: g["Weight"] for g in groups}

    def green(self) -> dict[str, Any] | None:
        return next((s for s in self.stage.task_sets() if s["status"] == "ACTIVE"), None)

    def protect(self, task_set: dict[str, Any], on: bool = True) -> None:
        tasks = [t["taskArn"] for t in self.stage.tasks() if t["startedBy"] == task_set["id"]]
        assert not self.stage.protect(tasks, on)["failures"]


@pytest.fixture
def group(world: World, aws: EmbeddedAws, monkeypatch: pytest.MonkeyPatch) -> Iterator[Group]:
    monkeypatch.setattr(world, "speed", 300)
    engine = next(e for e in aws.engines if isinstance(e, EcsEngine))
    made = Group(stage(world, engine), f"alarm-{uuid.uuid4().hex[:6]}")
    made.stage.create(desired=1)
    made.stage.steady()
    yield made
    made.stage.end()


def listen(group: Group) -> Callable[[], list[dict[str, Any]]]:
    """A rule on CodeDeploy's events of this application; what its queue has received so far."""
    pattern = {"source": ["aws.codedeploy"], "detail": {"application": [group.stage.name]}}
    return heard(group.stage.world, pattern)


class HookCalls:
    """Stands in the place of the functions: records what each hook is asked, and answers."""

    def __init__(self, group: Group, monkeypatch: pytest.MonkeyPatch) -> None:
        self.asked: list[tuple[str, dict[str, str]]] = []
        self.answers: dict[str, str | None] = {}
        self._group = group
        client = group.stage.world.client("lambda")
        monkeypatch.setattr(client, "invoke", self._invoke)

    def _invoke(self, FunctionName: str, InvocationType: str, Payload: bytes) -> dict[str, Any]:
        assert InvocationType == "Event"
        ids = json.loads(Payload)
        self.asked.append((FunctionName, ids))
        answer = self.answers.get(FunctionName, "Succeeded")
        if answer is not None:
            threading.Thread(target=self.answer, args=(ids, answer)).start()
        return {"StatusCode": 202}

    def answer(self, ids: dict[str, str], status: str) -> None:
        self._group.api.put_lifecycle_event_hook_execution_status(
            deploymentId=ids["DeploymentId"],
            lifecycleEventHookExecutionId=ids["LifecycleEventHookExecutionId"],
            status=status,
        )


@pytest.fixture
def questions(group: Group, monkeypatch: pytest.MonkeyPatch) -> HookCalls:
    return HookCalls(group, monkeypatch)
