"""AWS as the handlers see it: every client an :class:`Api` over one service in memory.

Handlers, use cases and adapters are the real ones; only what would go over the network is ours.
"""

from __future__ import annotations

import json
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

from quorumshift.adapters.aws.client import Client
from quorumshift.domain.cluster.observation import Colour, Task
from quorumshift.domain.handover.lock_record import TAG, LockRecord
from quorumshift.domain.rollout.rollout import EndedBy, Progress, StageStatus
from tests.adapters.aws.api import Api, refusal
from tests.adapters.aws.ecs.one_target import OneTarget
from tests.sample import (
    DEFINITION,
    DIGEST,
    REPOSITORY,
    SETTINGS,
)
from tests.usecases.service import DEPLOYMENT, MemoryService

_STATUS = {
    Progress.RUNNING: "InProgress",
    Progress.SUCCEEDED: "Succeeded",
    Progress.FAILED: "Failed",
    Progress.STOPPED: "Stopped",
}
_CODE = {EndedBy.CHECK: "HOOK_EXECUTION_FAILURE", EndedBy.REQUEST: "MANUAL_STOP"}


def forwards(colour: str) -> dict[str, Any]:
    """A listener that forwards to the target group of one colour; the other one has weight 0."""
    group = "arn:aws:elasticloadbalancing:us-east-1:1:targetgroup/sample-{}/1"
    groups = [
        {"TargetGroupArn": group.format(one), "Weight": 100 if one == colour else 0}
        for one in {"blue": 0, "green": 0, colour: 0}
    ]
    forward = {"Type": "forward", "ForwardConfig": {"TargetGroups": groups}}
    return {"ListenerArn": "arn:production", "DefaultActions": [forward]}


class MemoryAws:
    """``answers``: what hooks were answered. ``evidence``: the lines left. ``streams``: the log's
    streams. ``messages``: what people were told. ``executions``: of the handover, name → status;
    ``inputs``: what each was started with; ``redriven``: the names of those that were resumed.
    ``scaling``: of the service, which does not scale. ``leads``: the colour that the production
    listener leads to, where it is not that of who serves; ``green``: the revision of green.
    ``description``: of the deployment once it was created, else ``None``. ``records``: of locks, as
    they stand in the tasks' tags.
    """

    def __init__(self, *, green: bool = True) -> None:
        self.service = MemoryService(green=green)
        self.answers: list[tuple[str, str]] = []
        self.evidence: list[str] = []
        self.streams: set[str] = set()
        self.messages: list[tuple[str, str]] = []
        self.executions: dict[str, str] = {}
        self.inputs: dict[str, str] = {}
        self.redriven: list[str] = []
        self.description: str | None = None
        self.digest = DIGEST  # of what runs
        self.undoes = ""
        self.scaling = OneTarget(scales=False)
        self.leads = ""
        self.green = f"{DEFINITION}12"
        self.records: dict[str, dict[str, str]] = {}
        self.apis = {
            "codedeploy": self._codedeploy(),
            "ecs": self._ecs(),
            "ecr": Api(
                "ecr",
                describe_images={"imageDetails": [{"imageDigest": DIGEST}]},
                batch_get_image={"images": [{"imageManifest": "{}"}]},
            ),
            "logs": self._logs(),
            "elbv2": self._elbv2(),
            "sns": Api("sns", publish=self._publish),
            "cloudwatch": Api("cloudwatch", describe_alarms={}),
            "stepfunctions": Api(
                "stepfunctions",
                start_execution=self._start,
                describe_execution=self._describe,
                redrive_execution=self._redrive,
                list_executions=self._list_executions,
            ),
            "application-autoscaling": self.scaling.api,
        }

    def client(self, name: str, read_seconds: int = 0) -> Client:
        """Stands for ``tasks.wiring.client``."""
        return Client(lambda: self.apis[name])

    def listed_later(self, seconds: float) -> None:
        """The created deployment only appears after so many seconds."""
        late, self.description = self.description, None
        born = self.service.clock.now() + seconds
        listed = self.apis["codedeploy"].answers["list_deployments"]

        def arrives(**which: Any) -> Any:
            if self.service.clock.now() >= born:
                self.description = late
            return listed(**which)

        self.apis["codedeploy"].answers["list_deployments"] = arrives

    def _codedeploy(self) -> Api:
        return Api(
            "codedeploy",
            list_deployments=lambda **which: {"deployments": self._listed(which)},
            batch_get_deployments=lambda **_: {"deploymentsInfo": [self._info()]},
            create_deployment=self._create,
            get_deployment=lambda **_: {"deploymentInfo": self._info()},
            get_deployment_target=lambda **_: {"deploymentTarget": {"ecsTarget": self._target()}},
            get_deployment_group={"deploymentGroupInfo": {}},
            stop_deployment=self._stop,
            put_lifecycle_event_hook_execution_status=self._answer,
        )

    def _listed(self, which: dict[str, Any]) -> list[str]:
        statuses = which.get("includeOnlyStatuses")
        there = self.description is not None
        wanted = statuses is None or _STATUS[self.service.rollout.progress] in statuses
        return [DEPLOYMENT] if there and wanted else []

    def _info(self) -> dict[str, Any]:
        rollout = self.service.rollout
        info: dict[str, Any] = {
            "deploymentId": DEPLOYMENT,
            "status": _STATUS[rollout.progress],
            "description": self.description or "",
            "createTime": datetime(2026, 11, 22, tzinfo=UTC),
            "rollbackInfo": {"rollbackTriggeringDeploymentId": self.undoes} if self.undoes else {},
        }
        if rollout.ended_by in _CODE:
            info["errorInformation"] = {"code": _CODE[rollout.ended_by], "message": "so"}
        return info

    def _target(self) -> dict[str, Any]:
        words = {
            StageStatus.DONE: "Succeeded",
            StageStatus.FAILED: "Failed",
            StageStatus.RUNNING: "InProgress",
        }
        traffic = self.service.rollout.traffic
        weights = {"Blue": traffic.blue, "Green": traffic.green} if traffic else {}
        return {
            "taskSetsInfo": [
                {"taskSetLabel": colour, "trafficWeight": percent}
                for colour, percent in weights.items()
            ],
            "lifecycleEvents": [
                {"lifecycleEventName": stage.name, "status": words[stage.status]}
                for stage in self.service.rollout.stages
            ],
        }

    def _create(self, description: str, revision: Any, **_: Any) -> dict[str, Any]:
        self.description = description
        spec = json.loads(revision["appSpecContent"]["content"])
        self.green = spec["Resources"][0]["TargetService"]["Properties"]["TaskDefinition"]
        return {"deploymentId": DEPLOYMENT}

    def _stop(self, deploymentId: str, autoRollbackEnabled: bool) -> dict[str, Any]:
        self.service.stop(deploymentId)
        return {"status": "Pending"}

    def _answer(self, lifecycleEventHookExecutionId: str, status: str, **_: Any) -> dict[str, Any]:
        self.answers.append((lifecycleEventHookExecutionId, status))
        return {"lifecycleEventHookExecutionId": lifecycleEventHookExecutionId}

    def _elbv2(self) -> Api:
        """The production listener forwards to blue, and after a success to green."""

        def healthy(TargetGroupArn: str) -> dict[str, Any]:
            colour = TargetGroupArn.split("/")[1].removeprefix("sample-")
            ours = [task.address for task in self._tasks() if task.colour.value == colour]
            return {
                "TargetHealthDescriptions": [
                    {"Target": {"Id": address}, "TargetHealth": {"State": "healthy"}}
                    for address in ours
                ]
            }

        def listeners(**_: Any) -> dict[str, Any]:
            done = self.service.rollout.progress is Progress.SUCCEEDED
            return {"Listeners": [forwards(self.leads or ("green" if done else "blue"))]}

        return Api("elbv2", describe_listeners=listeners, describe_target_health=healthy)

    def _task_sets(self) -> list[dict[str, Any]]:
        return [
            {"id": "ecs-svc/1", "status": "PRIMARY", "taskDefinition": f"{DEFINITION}11"},
            {"id": "ecs-svc/2", "status": "ACTIVE", "externalId": DEPLOYMENT},
        ]

    def _ecs(self) -> Api:
        container = {"name": "app", "image": f"{REPOSITORY}@{DIGEST}"}
        return Api(
            "ecs",
            describe_services=lambda **_: {
                "services": [
                    {
                        "status": "ACTIVE",
                        "desiredCount": self.service.size,
                        "taskSets": [
                            {**one, "stabilityStatus": "STEADY_STATE"} for one in self._task_sets()
                        ],
                    }
                ]
            },
            list_tasks=lambda desiredStatus, **_: {
                "taskArns": [task.arn for task in self._tasks() if desiredStatus == "RUNNING"]
            },
            describe_tasks=lambda tasks, **_: {"tasks": [self._task(arn) for arn in tasks]},
            get_task_protection=lambda tasks, **_: {
                "protectedTasks": [
                    {
                        "taskArn": task.arn,
                        "protectionEnabled": True,
                        "expirationDate": datetime.fromtimestamp(task.locked_until, UTC),
                    }
                    for task in self._tasks()
                    if task.arn in tasks and task.locked_until
                ]
            },
            update_task_protection=self._protect,
            tag_resource=self._tag_task,
            untag_resource=self._untag_task,
            list_task_definitions={"taskDefinitionArns": [f"{DEFINITION}11"]},
            describe_task_definition={
                "taskDefinition": {
                    "taskDefinitionArn": f"{DEFINITION}11",
                    "family": "sample",
                    "status": "ACTIVE",
                    "containerDefinitions": [container],
                }
            },
        )

    def _tasks(self) -> Any:
        return self.service.roster(None).tasks

    def _task(self, arn: str) -> dict[str, Any]:
        (task,) = [one for one in self._tasks() if one.arn == arn]
        blue = task.colour is Colour.BLUE
        detail = {"name": "privateIPv4Address", "value": task.address}
        return {
            "taskArn": arn,
            "tags": self._tags(task),
            "taskDefinitionArn": f"{DEFINITION}11" if blue else self.green,
            "startedBy": "ecs-svc/1" if blue else "ecs-svc/2",
            "lastStatus": "RUNNING",
            "healthStatus": "HEALTHY",
            "attachments": [{"details": [detail]}],
            "containers": [{"name": "app", "image": "sample:v2", "imageDigest": self.digest}],
        }

    def _protect(self, tasks: list[str], protectionEnabled: bool, **more: Any) -> dict[str, Any]:
        service = self.service
        until = service.clock.now() + more["expiresInMinutes"] * 60 if protectionEnabled else None
        for task in self._tasks():
            if task.arn in tasks:
                service.tasks[task.address] = replace(task, locked_until=until)
        return {"protectedTasks": [], "failures": []}

    def _tag_task(self, resourceArn: str, tags: list[dict[str, str]]) -> dict[str, Any]:
        self.records.setdefault(resourceArn, {}).update({one["key"]: one["value"] for one in tags})
        return {}

    def _untag_task(self, resourceArn: str, tagKeys: list[str]) -> dict[str, Any]:
        known = self.records.get(resourceArn, {})
        self.records[resourceArn] = {key: known[key] for key in known if key not in tagKeys}
        return {}

    def _tags(self, task: Task) -> list[dict[str, Any]]:
        """A lock that a test made by the service itself is ours, as it says there."""
        made = task.locked_until and task.locked_until != task.foreign_until
        record = LockRecord(task.locked_until or 0, task.foreign_until)
        known = self.records.get(task.arn, {TAG: record.text()} if made else {})
        return [{"key": key, "value": value} for key, value in known.items()]

    def _logs(self) -> Api:
        def make(logStreamName: str, **_: Any) -> Any:
            if logStreamName in self.streams:
                return refusal("ResourceAlreadyExistsException")
            self.streams.add(logStreamName)
            return {}

        def read(logStreamName: str, nextToken: str = "", **_: Any) -> Any:
            if logStreamName.startswith("told-") and logStreamName not in self.streams:
                return refusal("ResourceNotFoundException")
            lines = [] if nextToken else [{"message": line} for line in self.evidence]
            return {"events": lines, "nextForwardToken": "end"}

        def write(logEvents: list[dict[str, Any]], **_: Any) -> dict[str, Any]:
            self.evidence += [str(event["message"]) for event in logEvents]
            return {}

        return Api("logs", create_log_stream=make, put_log_events=write, get_log_events=read)

    def _publish(self, Subject: str, Message: str, **_: Any) -> dict[str, Any]:
        self.messages.append((Subject, Message))
        return {"MessageId": "1"}

    def _start(self, name: str, input: str, **_: Any) -> Any:
        if name in self.executions:
            return refusal("ExecutionAlreadyExists")
        self.executions[name] = "RUNNING"
        self.inputs[name] = input
        return {"executionArn": f"arn:{name}", "startDate": datetime.now(UTC)}

    def _describe(self, executionArn: str) -> Any:
        name = executionArn.rpartition(":")[2]
        if name not in self.executions:
            return refusal("ExecutionDoesNotExist")
        return {
            "executionArn": executionArn,
            "stateMachineArn": SETTINGS.handover,
            "status": self.executions[name],
            "input": self.inputs.get(name, "{}"),
            "startDate": datetime.now(UTC),
            "redriveCount": self.redriven.count(name),
        }

    def _list_executions(self, statusFilter: str, **_: Any) -> dict[str, Any]:
        found = [name for name, status in self.executions.items() if status == statusFilter]
        return {
            "executions": [
                {
                    "name": name,
                    "executionArn": f"arn:{name}",
                    "stateMachineArn": SETTINGS.handover,
                    "status": statusFilter,
                    "startDate": datetime.now(UTC),
                }
                for name in found
            ]
        }

    def _redrive(self, executionArn: str, clientToken: str) -> Any:
        name = executionArn.rpartition(":")[2]
        if self.executions[name] != "ABORTED":
            return refusal("ExecutionNotRedrivable")
        self.executions[name] = "RUNNING"
        self.redriven.append(name)
        return {"redriveDate": datetime.now(UTC)}
