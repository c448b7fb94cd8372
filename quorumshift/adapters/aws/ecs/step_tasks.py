"""Runs pre-deploy commands as one-off Fargate tasks."""

import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import (
    EcsClient,
    aws_error_code,
    aws_error_message,
)
from quorumshift.adapters.aws.ecs.reader import (
    describe_services,
    describe_tasks,
    list_task_arns,
)
from quorumshift.adapters.aws.ecs.task_definitions import EcsTaskDefinitions
from quorumshift.domain.deployment.step_task import (
    TAG,
    StepTask,
    build_step_definition,
    name_step_family,
)
from quorumshift.domain.errors import PreDeployFailed


@dataclass(frozen=True, slots=True)
class EcsStepTasks:
    """Implements ``ports.StepTasks``. The fields after ``ecs`` describe the service."""

    ecs: EcsClient
    cluster: str
    service: str
    service_family: str
    container: str
    raft_ports: tuple[int, ...]

    @property
    def _family(self) -> str:
        return name_step_family(self.service_family)

    def start(self, revision: str, command: Sequence[str], key: str) -> str:
        """Run the command with the settings of ``revision``, and return the task's ARN. Calls with
        the same ``key`` start only one task. It never runs on Spot, even if the service does."""
        try:
            response = self.ecs.run_task(
                cluster=self.cluster,
                taskDefinition=self._register(revision, command),
                launchType="FARGATE",
                startedBy="quorumshift",
                tags=[{"key": TAG, "value": self._family}],
                clientToken=hashlib.sha256(key.encode()).hexdigest(),
                **self._read_network_and_platform(),
            )
        except ClientError as error:
            # An earlier attempt with different parameters has started the task.
            arns = error.response.get("resourceIds")
            if aws_error_code(error) == "ConflictException" and arns:
                return str(arns[0])
            raise PreDeployFailed(aws_error_message(error)) from error
        if not response["tasks"]:
            reasons = (failure.get("reason", "") for failure in response["failures"])
            raise PreDeployFailed("; ".join(reasons))
        return str(response["tasks"][0]["taskArn"])

    def describe(self, arn: str) -> StepTask | None:
        """Return the task, if ECS shows it."""
        return next(map(self._parse_task, describe_tasks(self.ecs, self.cluster, [arn])), None)

    def list_unfinished(self) -> list[str]:
        """Return the ARNs of the tasks that are starting, running or still shutting down."""
        list_arns = partial(list_task_arns, self.ecs, self.cluster, family=self._family)
        running = list_arns(desiredStatus="RUNNING")
        stopped = describe_tasks(self.ecs, self.cluster, list_arns(desiredStatus="STOPPED"))
        return running + [
            task.arn for task in map(self._parse_task, stopped) if not task.has_stopped
        ]

    def stop(self, arn: str, reason: str) -> None:
        """Ask ECS to stop the task."""
        self.ecs.stop_task(cluster=self.cluster, task=arn, reason=reason)

    def _register(self, revision: str, command: Sequence[str]) -> str:
        """Return the ARN of the step's task definition, reusing an identical recent revision."""
        definitions = EcsTaskDefinitions(
            self.ecs, self._family, self.container, live=lambda: revision
        )
        contents = definitions.contents(revision)
        try:
            definition = build_step_definition(contents, self.container, command, self.raft_ports)
        except ValueError as error:
            raise PreDeployFailed(str(error)) from error
        return definitions.with_contents(revision, definition)

    def _read_network_and_platform(self) -> dict[str, Any]:
        """Return the serving tasks' settings. CodeDeploy keeps them in the primary task set."""
        service = next(describe_services(self.ecs, self.cluster, [self.service]), None)
        if service is None:
            raise PreDeployFailed(f"ECS service {self.service} was not found")
        settings = {**service.described, **service.serving.described}
        keys = ("networkConfiguration", "platformVersion")
        return {key: settings[key] for key in keys if settings.get(key)}

    def _parse_task(self, task: Mapping[str, Any]) -> StepTask:
        containers = {entry["name"]: entry for entry in task.get("containers", ())}
        container = containers.get(self.container, {})
        reasons = dict.fromkeys((task.get("stoppedReason"), container.get("reason")))
        return StepTask(
            arn=task["taskArn"],
            status=task["lastStatus"],
            is_stopping=task.get("desiredStatus") == "STOPPED",
            stop_code=task.get("stopCode", ""),
            reason="; ".join(filter(None, reasons)) or "ECS gave no reason",
            exit_code=container.get("exitCode"),
        )
