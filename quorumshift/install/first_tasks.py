"""Finds out why a new ECS service's tasks don't become healthy.

CloudFormation waits for those tasks for up to three hours, and its events never say what is wrong.
"""

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import EcsClient, aws_error_code
from quorumshift.adapters.aws.ecs.reader import describe_definition, describe_services
from quorumshift.adapters.aws.ecs.service import list_tasks
from quorumshift.adapters.aws.load_balancer import describe_target_health
from quorumshift.domain.ecs.services import ServiceDescription
from quorumshift.domain.errors import ObservationFailed
from quorumshift.install.assembly import Json
from quorumshift.names import Names

_CREATION_MINUTES = 30
_ROUNDS_BEFORE_GIVING_UP = 2
_SCHEDULER_PROBLEMS = ("unable to place a task", "failed to launch a task")
"""Parts of the service events that explain why there is no task to inspect (Amazon ECS Developer
Guide, "Service event messages")."""
_DEPLOYMENT_FAILED = "deployment failed: "
_SCALED_IN = "Scaling activity initiated"
_PASSING_TARGET_STATES = ("healthy", "unused")


@dataclass(frozen=True, slots=True)
class FailedTask:
    """A task that ECS has stopped because it crashed, failed a health check or couldn't start."""

    arn: str
    reason: str
    has_started: bool
    """Whether its containers ran, so that they could write logs."""


@dataclass(frozen=True, slots=True)
class FirstTasks:
    """The tasks of a service that is being created. The defaults describe one that doesn't exist.

    ``scheduler_problems`` are ECS's messages about tasks that it couldn't place or launch.
    ``deployment_failures`` say why ECS gave up on the first deployment, such as a failed hook.
    """

    desired_count: int = 0
    failed: Sequence[FailedTask] = ()
    scheduler_problems: Sequence[str] = ()
    has_healthy_task: bool = False
    deployment_failures: Sequence[str] = ()

    @property
    def are_failing(self) -> bool:
        """Whether no task is healthy, and that isn't just because they're still starting."""
        has_problem = bool(self.scheduler_problems) or self._count_failed_rounds() >= 1
        return has_problem and not self.has_healthy_task

    @property
    def keep_failing(self) -> bool:
        """Whether the replacements have failed too, so that there's no point in waiting."""
        return self.are_failing and self._count_failed_rounds() >= _ROUNDS_BEFORE_GIVING_UP

    def _count_failed_rounds(self) -> int:
        return len(self.failed) // max(self.desired_count, 1)


def compute_creation_minutes(health_grace_seconds: int) -> int:
    """Return how long CloudFormation may take to create the stack that has the ECS service."""
    return _CREATION_MINUTES + math.ceil(health_grace_seconds / 60)


def read_first_tasks(client: Callable[..., Any], names: Names, since: datetime) -> FirstTasks:
    """Read the tasks of the service that was created after ``since``, even if a rollback has begun
    to delete it. ECS also lists the stopped tasks of an earlier attempt, which are left out.

    Raises ``ObservationFailed`` or ``Transient`` if AWS doesn't return the tasks.
    """
    try:
        return _read_tasks(client, names, since)
    except ClientError as error:
        if aws_error_code(error) in ("ClusterNotFoundException", "ServiceNotFoundException"):
            return FirstTasks()
        raise ObservationFailed(str(error)) from error


def _read_tasks(client: Callable[..., Any], names: Names, since: datetime) -> FirstTasks:
    ecs = client("ecs")
    service = next(describe_services(ecs, names.cluster, [names.service]), None)
    if service is None or (not service.is_active and service.described["createdAt"] < since):
        return FirstTasks()
    (listing,) = list_tasks(ecs, names.cluster, [names.service], with_locks=False)
    failed = [
        _parse_failed_task(task)
        for task in listing.stopped
        # A task that is still stopping has neither an exit code nor its last log lines yet.
        if task["createdAt"] >= since and task["lastStatus"] == "STOPPED"
        if not task.get("stoppedReason", "").startswith(_SCALED_IN)
    ]
    events = service.described.get("events", ())
    messages = [event["message"] for event in events if event["createdAt"] >= since]
    problems = [text for text in messages if any(words in text for words in _SCHEDULER_PROBLEMS)]
    reasons = [reason for text in messages if (reason := text.partition(_DEPLOYMENT_FAILED)[2])]
    passes_container_check = any(
        _passes_container_check(ecs, task)
        for task in listing.tasks
        if task["desiredStatus"] == task["lastStatus"] == "RUNNING"
    )
    is_healthy = passes_container_check and _passes_balancer_check(client, service)
    return FirstTasks(service.desired, failed, problems, is_healthy, reasons)


def _parse_failed_task(task: Json) -> FailedTask:
    reasons = [task.get("stoppedReason") or "ECS gave no reason"]
    has_exited = task.get("stopCode") == "EssentialContainerExited"
    for container in task.get("containers", ()):
        if container.get("reason"):
            reasons.append(container["reason"])
        if container.get("exitCode") is not None and has_exited:
            reasons.append(f"exit code {container['exitCode']}")
    reason = "; ".join(dict.fromkeys(text.rstrip(". ") for text in reasons))
    has_started = task.get("stopCode") != "TaskFailedToStart"
    return FailedTask(task["taskArn"], reason, has_started)


def _passes_container_check(ecs: EcsClient, task: Json) -> bool:
    """Return whether a running task is healthy, or has no container health check."""
    if task.get("healthStatus") == "HEALTHY":
        return True
    containers = describe_definition(ecs, task["taskDefinitionArn"]).containers
    return not any(container.health_command for container in containers)


def _passes_balancer_check(client: Callable[..., Any], service: ServiceDescription) -> bool:
    """Return whether any task passes the load balancer's health check, if the service has one."""
    return not service.target_groups or any(
        target.state in _PASSING_TARGET_STATES
        for group in service.target_groups
        for target in describe_target_health(client("elbv2"), group)
    )
