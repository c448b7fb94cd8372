"""AWS as the handlers see it: every client's operations, answered by the simulated world."""

from __future__ import annotations

import functools
import itertools
import json
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any

from tests.adapters.aws.api import refusal
from tests.adapters.aws.ecs.one_target import ARN as TARGET_ARN
from tests.crash.engine import Deployment, Engine, info
from tests.crash.logs import Logs
from tests.crash.machines import ARNS, Execution, Machines
from tests.crash.service import LOST, MEASURED_SECONDS, Service, Task
from tests.crash.source import Source
from tests.crash.tables import Tables
from tests.crash.virtual_time import Hub
from tests.sample import ACCOUNT, REPOSITORY, SETTINGS

Operation = Callable[..., Any]
ALARM = "sample-5xx"
TEST_LISTENER = "arn:test"
SUSPENSIONS = (
    "DynamicScalingInSuspended",
    "DynamicScalingOutSuspended",
    "ScheduledScalingSuspended",
)
_GROUP = "arn:aws:elasticloadbalancing:us-east-1:1:targetgroup/{}/1"


@functools.lru_cache
def when(seconds: float) -> datetime:
    """As AWS tells times."""
    return datetime.fromtimestamp(seconds, UTC)


class Alarms(set):
    """The names of those that fire. ``since``: when each began to."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now, self.since = now, {}

    def add(self, name: str) -> None:
        if name not in self:
            self.since[name] = self._now()
        super().add(name)


class Aws:
    """``messages``: what people were told, and when; ``unserved``: those that say who serves, and
    came while users were led to nobody. ``suspended``, ``tags``: of the scalable target.
    ``alarms``: names of those that ring; ``listens``: whether the group stops for them.
    ``source``: where revisions come from. ``operations``: service → operation → answer."""

    def __init__(self, hub: Hub, service: Service, engine: Engine, machines: Machines) -> None:
        self._hub = hub
        self._service = service
        self._engine = engine
        self._machines = machines
        self.attributes: list[dict[str, str]] = []
        self.messages: list[tuple[float, str, str]] = []
        self.unserved: list[str] = []
        self.suspended: set[str] = {"ScheduledScalingSuspended"}
        self.tags: dict[str, str] = {}
        self.logs = Logs(lambda: hub.now)
        self.tables = Tables()
        self.alarms = Alarms(lambda: self._hub.now)
        self.alarm_groups: dict[str, str] = {}
        """Further alarms, and the target group that each one watches."""
        self.listens = True
        self.source = Source(hub)
        self.operations: dict[str, dict[str, Operation]] = {
            "codedeploy": self._codedeploy(),
            "ecs": self._ecs(),
            "ecr": self.source.ecr,
            "codebuild": self.source.codebuild,
            "dynamodb": self.tables.operations(),
            "logs": self.logs.operations(),
            "elbv2": {
                "describe_listeners": self._listeners,
                "describe_target_health": self._targets,
            },
            "sns": {"publish": self._publish},
            "cloudwatch": {"describe_alarms": self._describe_alarms},
            "stepfunctions": {
                "start_execution": self._start,
                "describe_execution": self._describe_execution,
                "redrive_execution": self._redrive,
                "list_executions": self._list_executions,
            },
            "application-autoscaling": {
                "describe_scalable_targets": self._scalable,
                "register_scalable_target": self._register,
                "tag_resource": self._tag,
                "untag_resource": self._untag,
                "list_tags_for_resource": lambda **_: {"Tags": dict(self.tags)},
            },
        }

    # CodeDeploy

    def _codedeploy(self) -> dict[str, Operation]:
        return {
            "list_deployments": self._list_deployments,
            "batch_get_deployments": lambda deploymentIds: {
                "deploymentsInfo": [self._info(self._engine.all[each]) for each in deploymentIds]
            },
            "create_deployment": self._create_deployment,
            "get_deployment": self._get_deployment,
            "get_deployment_target": self._target,
            "get_deployment_group": lambda **_: {
                "deploymentGroupInfo": {
                    "alarmConfiguration": {
                        "enabled": self.listens,
                        "alarms": [{"name": name} for name in (ALARM, *self.alarm_groups)],
                    }
                }
            },
            "stop_deployment": self._stop_deployment,
            "put_lifecycle_event_hook_execution_status": self._answer,
        }

    def _list_deployments(
        self,
        includeOnlyStatuses: list[str] | None = None,
        createTimeRange: dict[str, Any] | None = None,
        **_: Any,
    ) -> dict[str, Any]:
        since = (createTimeRange or {}).get("start")
        begin = datetime.fromisoformat(since.replace("Z", "+00:00")).timestamp() if since else 0
        return {
            "deployments": [
                one.id
                for one in reversed(self._engine.all.values())
                if (not includeOnlyStatuses or one.status in includeOnlyStatuses)
                and one.created >= begin
            ]
        }

    def _info(self, one: Deployment) -> dict[str, Any]:
        return {**info(one), "createTime": when(one.created)}

    def _create_deployment(
        self, description: str, revision: dict[str, Any], **given: Any
    ) -> dict[str, Any]:
        spec = json.loads(revision["appSpecContent"]["content"])
        asked = spec["Resources"][0]["TargetService"]["Properties"]["TaskDefinition"]
        off = (given.get("overrideAlarmConfiguration") or {}).get("enabled") is False
        made = self._engine.create(description, asked, ignores_alarms=off)
        if made is None:
            raise refusal("DeploymentLimitExceededException")
        if watched := (given.get("overrideAlarmConfiguration") or {}).get("alarms"):
            made.unwatched = {ALARM, *self.alarm_groups} - {one["name"] for one in watched}
        return {"deploymentId": made.id}

    def _get_deployment(self, deploymentId: str) -> dict[str, Any]:
        if deploymentId not in self._engine.all:
            raise refusal("DeploymentDoesNotExistException")
        return {"deploymentInfo": self._info(self._engine.all[deploymentId])}

    def _target(self, deploymentId: str, **_: Any) -> dict[str, Any]:
        one = self._engine.all[deploymentId]
        events = [
            {"lifecycleEventName": name, "status": status} for name, status in one.stages.items()
        ]
        return {"deploymentTarget": {"ecsTarget": {"lifecycleEvents": events}}}

    def _stop_deployment(self, deploymentId: str, **_: Any) -> dict[str, Any]:
        if not self._engine.stop(self._engine.all[deploymentId]):
            raise refusal("DeploymentAlreadyCompletedException")
        return {"status": "Pending"}

    def _answer(
        self, deploymentId: str, lifecycleEventHookExecutionId: str, status: str
    ) -> dict[str, Any]:
        one = self._engine.all[deploymentId]
        wrong = self._engine.answer(one, lifecycleEventHookExecutionId, status)
        if wrong:
            raise refusal(wrong)
        return {"lifecycleEventHookExecutionId": lifecycleEventHookExecutionId}

    # ECS

    def _ecs(self) -> dict[str, Operation]:
        return {
            "describe_services": lambda **_: {
                "services": [
                    {
                        "status": "ACTIVE",
                        "desiredCount": self._service.desired,
                        "taskSets": self._task_sets(),
                    }
                ]
            },
            "list_tasks": lambda desiredStatus, **_: {
                "taskArns": [t.arn for t in self._service.tasks]
                if desiredStatus == "RUNNING"
                else [task.arn for _, task, _ in self._stopped()]
            },
            "describe_tasks": self._describe_tasks,
            "get_task_protection": self._protection,
            "update_task_protection": self._protect,
            "tag_resource": self._tag_task,
            "untag_resource": self._untag_task,
            **self.source.ecs,
        }

    def _task_sets(self) -> list[dict[str, Any]]:
        service = self._service
        return [
            {
                "id": one.id,
                "externalId": one.external,
                "status": "PRIMARY"
                if one is service.primary
                else "DRAINING"
                if one.draining
                else "ACTIVE",
                "createdAt": when(one.made),
                "taskDefinition": one.revision,
                "stabilityStatus": "STEADY_STATE" if service.steady(one) else "STABILIZING",
            }
            for one in service.sets
        ]

    def _task(self, task: Task) -> dict[str, Any]:
        begins = not task.running and task in self._service.tasks
        return _task_as_told(
            task.arn,
            "" if begins else task.address,
            task.set.id,
            task.set.revision,
            self.source.digest(task.set.revision),
            task.running,
            task.healthy,
            *task.tags.items(),
        )

    def _stopped(self) -> list[tuple[float, Task, str]]:
        """ECS remembers them for an hour."""
        since = self._hub.now - 3600
        return [one for one in self._service.stopped if one[0] > since]

    def _describe_tasks(self, tasks: list[str], **_: Any) -> dict[str, Any]:
        running = [self._task(task) for task in self._service.tasks if task.arn in tasks]
        stopped = [
            {**self._task(task), **self._ending(at, reason)}
            for at, task, reason in self._stopped()
            if task.arn in tasks
        ]
        return {"tasks": running + stopped}

    def _ending(self, at: float, reason: str) -> dict[str, Any]:
        return {
            "desiredStatus": "STOPPED",
            "lastStatus": "STOPPED",
            "stopCode": LOST if reason == LOST else "ServiceSchedulerInitiated",
            "stoppedReason": reason,
            "stoppingAt": when(at),
        }

    def _protection(self, tasks: list[str], **_: Any) -> dict[str, Any]:
        now = self._hub.now
        for task in self._service.tasks:
            task.saw |= task.arn in tasks
        return {
            "protectedTasks": [
                {
                    "taskArn": task.arn,  # an id: here is only one cluster
                    "protectionEnabled": True,
                    "expirationDate": when(task.locked_until or 0),
                }
                for task in self._service.tasks
                if task.arn in tasks and task.locked(now)
            ]
        }

    def _protect(
        self, tasks: list[str], protectionEnabled: bool, expiresInMinutes: int = 120, **_: Any
    ) -> dict[str, Any]:
        service, now, failures = self._service, self._hub.now, []
        for arn in tasks:
            found = next((task for task in service.tasks if task.arn == arn), None)
            if found is None:
                failures.append({"arn": arn, "reason": "MISSING"})
            elif not protectionEnabled:
                service.lock(found, None)
            elif reason := service.refuses_lock(found):
                failures.append({"arn": arn, "reason": reason})
            else:
                if not found.saw:
                    found.protected_until = None
                service.lock(found, now + expiresInMinutes * 60)
        return {"protectedTasks": [], "failures": failures}

    def _tag_task(self, resourceArn: str, tags: list[dict[str, str]]) -> dict[str, Any]:
        for task in self._service.tasks:
            if task.arn == resourceArn:
                task.tags |= {tag["key"]: tag["value"] for tag in tags}
        return {}

    def _untag_task(self, resourceArn: str, tagKeys: list[str]) -> dict[str, Any]:
        for task in self._service.tasks:
            if task.arn == resourceArn:
                for key in tagKeys:
                    task.tags.pop(key, None)
        return {}

    # The load balancer

    def _listeners(self, LoadBalancerArn: str = "", **request: Any) -> dict[str, Any]:
        def told(arn: str, port: int, weights: dict[str, int]) -> dict[str, Any]:
            groups = [
                {"TargetGroupArn": _GROUP.format(group), "Weight": weight}
                for group, weight in weights.items()
            ]
            forward = {"Type": "forward", "ForwardConfig": {"TargetGroups": groups}}
            return {
                "ListenerArn": arn,
                "LoadBalancerArn": "arn:balancer",
                "Port": port,
                "DefaultActions": [forward],
            }

        production = told(SETTINGS.listener, 443, self._service.production)
        test = told(TEST_LISTENER, 9090, self._service.test)
        if LoadBalancerArn:
            return {"Listeners": [production, test]}
        return {"Listeners": [test if request["ListenerArns"] == [TEST_LISTENER] else production]}

    def _targets(self, TargetGroupArn: str) -> dict[str, Any]:
        group = TargetGroupArn.split("/")[1]
        return {
            "TargetHealthDescriptions": [
                {
                    "Target": {"Id": task.address},
                    "TargetHealth": {"State": "healthy" if task.healthy else "initial"},
                }
                for task in self._service.tasks
                if task.set.group == group and task.running
            ]
        }

    # What is left of AWS

    def _publish(
        self, Subject: str, Message: str, MessageAttributes: Any = None, **_: Any
    ) -> dict[str, Any]:
        typed = MessageAttributes or {}
        self.attributes.append({name: value["StringValue"] for name, value in typed.items()})
        self.messages.append((self._hub.now, Subject, Message))
        measured = self._hub.now - MEASURED_SECONDS
        served = self._service.serving() or self._service.led_at > measured
        if not served and not self._leaves_it_open(Message):
            self.unserved.append(Message)
        return {"MessageId": "1"}

    def _leaves_it_open(self, message: str) -> bool:
        """Whether it claims nothing about the traffic, because a later deployment really has
        started. That one may have ended again before the message arrives."""
        later = list(self._engine.all)[1:]
        return any(f"Deployment {one} has taken over, so" in message for one in later)

    def _describe_alarms(self, AlarmNames: list[str], **_: Any) -> dict[str, Any]:
        return {
            "MetricAlarms": [
                {
                    "AlarmName": name,
                    "StateValue": "ALARM" if name in self.alarms else "OK",
                    "StateReason": "Threshold Crossed",
                    "Dimensions": [
                        {"Name": "TargetGroup", "Value": f"targetgroup/{group}/1"}
                        for alarm, group in self.alarm_groups.items()
                        if alarm == name
                    ],
                    "StateTransitionedTimestamp": when(self.alarms.since.get(name, 0)),
                }
                for name in AlarmNames
            ]
        }

    def _scalable(self, ResourceIds: list[str], **_: Any) -> dict[str, Any]:
        target = {
            "ServiceNamespace": "ecs",
            "ResourceId": ResourceIds[0],
            "ScalableDimension": "ecs:service:DesiredCount",
            "MinCapacity": 3,
            "MaxCapacity": 9,
            "RoleARN": f"arn:aws:iam::{ACCOUNT}:role/scaling",
            "CreationTime": when(0),
            "SuspendedState": dict.fromkeys(self.suspended, True),
            "ScalableTargetARN": TARGET_ARN,
        }
        return {"ScalableTargets": [target]}

    def _register(self, SuspendedState: dict[str, bool], **_: Any) -> dict[str, Any]:
        for name, on in SuspendedState.items():
            (self.suspended.add if on else self.suspended.discard)(name)
        return {"ScalableTargetARN": TARGET_ARN}

    def _tag(self, Tags: dict[str, str], **_: Any) -> dict[str, Any]:
        self.tags.update(Tags)
        return {}

    def _untag(self, TagKeys: list[str], **_: Any) -> dict[str, Any]:
        for key in TagKeys:
            self.tags.pop(key, None)
        return {}

    # Step Functions

    def _start(self, stateMachineArn: str, name: str, input: str) -> dict[str, Any]:
        machine = next(key for key, arn in ARNS.items() if arn == stateMachineArn)
        made = self._machines.start(machine, name, input)
        if made is None:
            raise refusal("ExecutionAlreadyExists")
        return {"executionArn": made.arn, "startDate": when(made.started)}

    def _describe_execution(self, executionArn: str) -> dict[str, Any]:
        one = self._machines.named(executionArn)
        if one is None:
            raise refusal("ExecutionDoesNotExist")
        return {**_told(one), "input": one.given, "redriveCount": one.redrives}

    def _redrive(self, executionArn: str, **_: Any) -> dict[str, Any]:
        one = self._machines.named(executionArn)
        if one is None or not self._machines.redrive(one):
            raise refusal("ExecutionNotRedrivable")
        return {"redriveDate": when(self._hub.now)}

    def _list_executions(
        self, stateMachineArn: str, statusFilter: str = "", **_: Any
    ) -> dict[str, Any]:
        newest = sorted(self._machines.all.values(), key=lambda one: -one.started)
        return {
            "executions": [
                _told(one)
                for one in itertools.islice(newest, 100)
                if ARNS[one.machine] == stateMachineArn and statusFilter in ("", one.status)
            ]
        }


@functools.lru_cache
def _task_as_told(
    arn: str,
    address: str,
    task_set: str,
    revision: str,
    digest: str,
    running: bool,
    healthy: bool,
    *tags: tuple[str, str],
) -> dict[str, Any]:
    detail = [{"name": "privateIPv4Address", "value": address}] if address else []
    return {
        "taskArn": arn,
        "tags": [{"key": key, "value": value} for key, value in tags],
        "taskDefinitionArn": revision,
        "startedBy": task_set,
        "lastStatus": "RUNNING" if running else "PENDING",
        "healthStatus": "HEALTHY" if healthy else "UNHEALTHY",
        "attachments": [{"details": detail}],
        "containers": [{"name": "app", "image": f"{REPOSITORY}@{digest}", "imageDigest": digest}],
    }


def _told(one: Execution) -> dict[str, Any]:
    return {
        "executionArn": one.arn,
        "stateMachineArn": ARNS[one.machine],
        "name": one.name,
        "status": one.status,
        "startDate": when(one.started),
        **({"stopDate": when(one.stopped)} if one.stopped is not None else {}),
    }
