"""Test helpers for CodeDeploy deployments of the sample service, and for their lifecycle hooks."""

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
from awsstage.testing.service import PORT, SampleService, prepare_sample_service, until
from awsstage.testing.waiting import capture_events

ALL_EVENTS = {
    "enabled": True,
    "events": ["DEPLOYMENT_FAILURE", "DEPLOYMENT_STOP_ON_ALARM", "DEPLOYMENT_STOP_ON_REQUEST"],
}
ENDED = ("Succeeded", "Failed", "Stopped")


@dataclass
class DeploymentGroup:
    """A CodeDeploy deployment group, with shortcuts for an operator's API calls.

    ``stage``: the sample service to deploy.
    ``alarm``: the name of the alarm that stops a deployment.
    ``hooks``: the Lambda function for each lifecycle event in the AppSpec.
    """

    stage: SampleService
    alarm: str
    hooks: dict[str, str] = field(default_factory=dict)

    @property
    def api(self) -> Any:
        return self.stage.world.client("codedeploy")

    def create(self, termination_minutes: int = 0) -> None:
        """Create the application, the alarm and a deployment group with automatic rollbacks."""
        world = self.stage.world
        name = self.stage.name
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
                        "targetGroups": [{"name": group_name} for group_name in groups],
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
        """Set the alarm's state. Setting it to OK also creates the alarm if necessary."""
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

    def deploy(self, behaviour: str = "normal", **overrides: Any) -> str:
        """Start deploying a new ``tiny_task`` image with this behaviour, and return the
        deployment's ID."""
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
                    **overrides,
                }
            )["deploymentId"]
        )

    def info(self, deployment: str) -> dict[str, Any]:
        return dict(self.api.get_deployment(deploymentId=deployment)["deploymentInfo"])

    def target(self, deployment: str) -> dict[str, Any]:
        name = f"{self.stage.name}:{self.stage.name}"
        response = self.api.get_deployment_target(deploymentId=deployment, targetId=name)
        return dict(response["deploymentTarget"]["ecsTarget"])

    def events(self, deployment: str) -> dict[str, dict[str, Any]]:
        """Return a deployment's lifecycle events by name."""
        return {
            event["lifecycleEventName"]: event
            for event in self.target(deployment)["lifecycleEvents"]
        }

    def end(self, deployment: str, status: str) -> dict[str, Any]:
        """Wait for a deployment to end, assert that it has ``status``, and return its
        description."""
        until(lambda: self.info(deployment)["status"] in ENDED)
        info = self.info(deployment)
        assert info["status"] == status, info
        return info

    def undone(self, deployment: str) -> None:
        """Wait for a deployment's rollback to succeed, and assert that only blue remains and serves
        traffic."""
        rollback_id = self.info(deployment)["rollbackInfo"]["rollbackDeploymentId"]
        rollback = self.end(rollback_id, "Succeeded")
        assert rollback["creator"] == "codeDeployRollback"
        assert rollback["rollbackInfo"]["rollbackTriggeringDeploymentId"] == deployment
        assert self.weights(self.stage.production) == {self.stage.blue: 100, self.stage.green: 0}
        assert self.weights(self.stage.test)[self.stage.blue] > 0
        (task_set,) = self.stage.task_sets()
        assert task_set["status"] == "PRIMARY"
        assert task_set["loadBalancers"][0]["targetGroupArn"] == self.stage.blue

    def weights(self, listener: str) -> dict[str, int]:
        """Return a listener's weights by target group ARN."""
        (description,) = self.stage.elb.describe_listeners(ListenerArns=[listener])["Listeners"]
        groups = description["DefaultActions"][0]["ForwardConfig"]["TargetGroups"]
        return {g["TargetGroupArn"]: g["Weight"] for g in groups}

    def green(self) -> dict[str, Any] | None:
        """Return the task set that isn't primary, if there is one."""
        return next((s for s in self.stage.task_sets() if s["status"] == "ACTIVE"), None)

    def protect(self, task_set: dict[str, Any], on: bool = True) -> None:
        """Turn task protection on or off for every task in a task set."""
        tasks = [t["taskArn"] for t in self.stage.tasks() if t["startedBy"] == task_set["id"]]
        assert not self.stage.protect(tasks, on)["failures"]


@pytest.fixture
def group(
    world: World, aws: EmbeddedAws, monkeypatch: pytest.MonkeyPatch
) -> Iterator[DeploymentGroup]:
    """A running service with one task. The test calls ``create`` to create its deployment group."""
    monkeypatch.setattr(world, "speed", 300)
    engine = next(e for e in aws.engines if isinstance(e, EcsEngine))
    deployment_group = DeploymentGroup(
        prepare_sample_service(world, engine), f"alarm-{uuid.uuid4().hex[:6]}"
    )
    deployment_group.stage.create(desired=1)
    deployment_group.stage.steady()
    yield deployment_group
    deployment_group.stage.end()


def capture_deployment_events(group: DeploymentGroup) -> Callable[[], list[dict[str, Any]]]:
    """Capture the application's CodeDeploy events, and return a function that lists those so
    far."""
    pattern = {"source": ["aws.codedeploy"], "detail": {"application": [group.stage.name]}}
    return capture_events(group.stage.world, pattern)


class HookCalls:
    """Replaces the hooks' Lambda functions: records each invocation, and reports a status to
    CodeDeploy.

    ``asked``: the function name and payload of each invocation.
    ``answers``: the status that each function reports, ``Succeeded`` by default. A function with
    ``None`` never reports.
    """

    def __init__(self, group: DeploymentGroup, monkeypatch: pytest.MonkeyPatch) -> None:
        self.asked: list[tuple[str, dict[str, str]]] = []
        self.answers: dict[str, str | None] = {}
        self._group = group
        client = group.stage.world.client("lambda")
        monkeypatch.setattr(client, "invoke", self._invoke)

    def _invoke(self, FunctionName: str, InvocationType: str, Payload: bytes) -> dict[str, Any]:
        assert InvocationType == "Event"
        ids = json.loads(Payload)
        self.asked.append((FunctionName, ids))
        status = self.answers.get(FunctionName, "Succeeded")
        if status is not None:
            threading.Thread(target=self.answer, args=(ids, status)).start()
        return {"StatusCode": 202}

    def answer(self, ids: dict[str, str], status: str) -> None:
        """Report a hook's status to CodeDeploy. ``ids`` is the payload that the hook received."""
        self._group.api.put_lifecycle_event_hook_execution_status(
            deploymentId=ids["DeploymentId"],
            lifecycleEventHookExecutionId=ids["LifecycleEventHookExecutionId"],
            status=status,
        )


@pytest.fixture
def questions(group: DeploymentGroup, monkeypatch: pytest.MonkeyPatch) -> HookCalls:
    """Intercepts the deployment group's hook invocations."""
    return HookCalls(group, monkeypatch)
