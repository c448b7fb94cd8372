"""Implements the AWS API operations that the handlers call, on top of the simulation's models."""

import functools
import json
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any

from tests.adapters.aws.api import make_client_error
from tests.adapters.aws.ecs.fake_scalable_target import ARN as TARGET_ARN
from tests.crash.engine import Deployment, Engine, info
from tests.crash.logs import Logs
from tests.crash.machines import ARNS, Execution, Machines
from tests.crash.service import BLUE, GREEN, LOST, MEASURED_SECONDS, Service, Task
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
    """Convert epoch seconds to a timestamp as boto3 returns it."""
    return datetime.fromtimestamp(seconds, UTC)


class Alarms(set):
    """The names of the firing alarms. ``since`` maps each name to the time it started firing."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now, self.since = now, {}
        self.on_firing: Callable[[], object] = lambda: None

    def add(self, name: str) -> None:
        if name not in self:
            self.since[name] = self._now()
            self.on_firing()
        super().add(name)


class Aws:
    """The simulated AWS account.

    ``operations``: the function that implements each operation, by API and operation name.
    ``messages``: the time, subject and text of each SNS notification.
    ``unserved``: the notifications that were sent while production traffic reached no task.
    ``suspended``, ``tags``: the scalable target's suspended activities and tags.
    ``listens``: whether the deployment group's alarms are enabled.
    ``source``: the builds, images and task definitions.
    """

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
                "describe_rules": self._list_rules,
                "describe_target_health": self._targets,
            },
            "sns": {"publish": self._publish},
            "cloudwatch": {
                "describe_alarms": self._describe_alarms,
                "get_metric_data": self._count_requests,
            },
            "stepfunctions": {
                "start_execution": self._start,
                "describe_execution": self._describe_execution,
                "redrive_execution": self._redrive,
                "list_executions": self._list_executions,
                "get_execution_history": self._machines.read_last_events,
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
                "deploymentsInfo": [
                    self._info(self._engine.all[deployment_id]) for deployment_id in deploymentIds
                ]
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
                deployment.id
                for deployment in reversed(self._engine.all.values())
                if (not includeOnlyStatuses or deployment.status in includeOnlyStatuses)
                and deployment.created >= begin
            ]
        }

    def _info(self, deployment: Deployment) -> dict[str, Any]:
        return {**info(deployment), "createTime": when(deployment.created)}

    def _create_deployment(
        self, description: str, revision: dict[str, Any], **request: Any
    ) -> dict[str, Any]:
        spec = json.loads(revision["appSpecContent"]["content"])
        task_definition = spec["Resources"][0]["TargetService"]["Properties"]["TaskDefinition"]
        alarms_disabled = (request.get("overrideAlarmConfiguration") or {}).get("enabled") is False
        deployment = self._engine.create(
            description, task_definition, ignores_alarms=alarms_disabled
        )
        if deployment is None:
            raise make_client_error("DeploymentLimitExceededException")
        return {"deploymentId": deployment.id}

    def _get_deployment(self, deploymentId: str) -> dict[str, Any]:
        if deploymentId not in self._engine.all:
            raise make_client_error("DeploymentDoesNotExistException")
        return {"deploymentInfo": self._info(self._engine.all[deploymentId])}

    def _target(self, deploymentId: str, **_: Any) -> dict[str, Any]:
        deployment = self._engine.all[deploymentId]
        events = [
            {"lifecycleEventName": name, "status": status}
            for name, status in deployment.stages.items()
        ]
        target: dict[str, Any] = {"lifecycleEvents": events}
        if self.alarm_groups and deployment.green:  # only these alarms need the task sets
            target["taskSetsInfo"] = [
                {
                    "taskSetLabel": "Green" if group == deployment.green.group else "Blue",
                    "targetGroup": {"name": group},
                    "trafficWeight": weight,
                }
                for group, weight in ({BLUE: 0, GREEN: 0} | self._service.production).items()
            ]
        return {"deploymentTarget": {"ecsTarget": target}}

    def _stop_deployment(self, deploymentId: str, **_: Any) -> dict[str, Any]:
        if not self._engine.stop(self._engine.all[deploymentId]):
            raise make_client_error("DeploymentAlreadyCompletedException")
        return {"status": "Pending"}

    def _answer(
        self, deploymentId: str, lifecycleEventHookExecutionId: str, status: str
    ) -> dict[str, Any]:
        deployment = self._engine.all[deploymentId]
        error_code = self._engine.answer(deployment, lifecycleEventHookExecutionId, status)
        if error_code:
            raise make_client_error(error_code)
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
                "id": task_set.id,
                "externalId": task_set.external,
                "status": "PRIMARY"
                if task_set is service.primary
                else "DRAINING"
                if task_set.draining
                else "ACTIVE",
                "createdAt": when(task_set.made),
                "taskDefinition": task_set.revision,
                "stabilityStatus": "STEADY_STATE" if service.steady(task_set) else "STABILIZING",
            }
            for task_set in service.sets
        ]

    def _task(self, task: Task) -> dict[str, Any]:
        is_starting = not task.running and task in self._service.tasks
        return _render_task(
            task.arn,
            "" if is_starting else task.address,
            task.set.id,
            task.set.revision,
            self.source.digest(task.set.revision),
            task.running,
            task.healthy,
            *task.tags.items(),
        )

    def _stopped(self) -> list[tuple[float, Task, str]]:
        """List the tasks that stopped in the last hour. ECS forgets older ones."""
        since = self._hub.now - 3600
        return [entry for entry in self._service.stopped if entry[0] > since]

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
                    "taskArn": task.arn,  # just an ID, because there is only one cluster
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
            target = next((task for task in service.tasks if task.arn == arn), None)
            if target is None:
                failures.append({"arn": arn, "reason": "MISSING"})
            elif not protectionEnabled:
                service.lock(target, None)
            elif reason := service.refuses_lock(target):
                failures.append({"arn": arn, "reason": reason})
            else:
                if not target.saw:
                    target.protected_until = None
                service.lock(target, now + expiresInMinutes * 60)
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
        def render_listener(arn: str, port: int, weights: dict[str, int]) -> dict[str, Any]:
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

        production = render_listener(SETTINGS.listener, 443, self._service.production)
        test = render_listener(TEST_LISTENER, 9090, self._service.test)
        if LoadBalancerArn:
            return {"Listeners": [production, test]}
        return {"Listeners": [test if request["ListenerArns"] == [TEST_LISTENER] else production]}

    def _list_rules(self, ListenerArn: str) -> dict[str, Any]:
        """Implement DescribeRules for a listener that has only its default action."""
        (listener,) = self._listeners(ListenerArns=[ListenerArn])["Listeners"]
        return {"Rules": [{"IsDefault": True, "Actions": listener["DefaultActions"]}]}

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

    # SNS, CloudWatch and Application Auto Scaling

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
        """Return whether the message makes no claim about the traffic, because a later deployment
        really has started. That deployment may have ended before the message arrives."""
        later = list(self._engine.all)[1:]
        return any(f"Deployment {deployment} has taken over, so" in message for deployment in later)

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

    def _count_requests(self, MetricDataQueries: list[Any], **_: Any) -> dict[str, Any]:
        """Report one request for each metric, as if the test listener had switched at once."""
        point = {"StatusCode": "Complete", "Timestamps": [when(self._hub.now)], "Values": [1.0]}
        return {"MetricDataResults": [{"Id": query["Id"], **point} for query in MetricDataQueries]}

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
        execution = self._machines.start(machine, name, input)
        if execution is None:
            raise make_client_error("ExecutionAlreadyExists")
        return {"executionArn": execution.arn, "startDate": when(execution.started)}

    def _describe_execution(self, executionArn: str) -> dict[str, Any]:
        execution = self._machines.named(executionArn)
        if execution is None:
            raise make_client_error("ExecutionDoesNotExist")
        return {
            **_render_execution(execution),
            "input": execution.given,
            "redriveCount": execution.redrives,
        }

    def _redrive(self, executionArn: str, **_: Any) -> dict[str, Any]:
        execution = self._machines.named(executionArn)
        if execution is None or not self._machines.redrive(execution):
            raise make_client_error("ExecutionNotRedrivable")
        return {"redriveDate": when(self._hub.now)}

    def _list_executions(
        self, stateMachineArn: str, statusFilter: str = "", **_: Any
    ) -> dict[str, Any]:
        newest = self._machines.list_newest_first(stateMachineArn, statusFilter)
        return {"executions": [_render_execution(execution) for execution in newest[:100]]}


@functools.lru_cache
def _render_task(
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


def _render_execution(execution: Execution) -> dict[str, Any]:
    return {
        "executionArn": execution.arn,
        "stateMachineArn": ARNS[execution.machine],
        "name": execution.name,
        "status": execution.status,
        "startDate": when(execution.started),
        **({"stopDate": when(execution.stopped)} if execution.stopped is not None else {}),
    }
