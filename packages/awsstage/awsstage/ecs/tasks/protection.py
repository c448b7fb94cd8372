"""UpdateTaskProtection and GetTaskProtection, which moto lacks.

While more tasks are protected than the service's desired count, ECS rejects protection with
``DEPLOYMENT_BLOCKED``. Read literally, that includes renewals: after a scale-in below the number
of protected tasks, no task's protection can be extended.

https://docs.aws.amazon.com/AmazonECS/latest/developerguide/task-scale-in-protection.html
https://docs.aws.amazon.com/AmazonECS/latest/APIReference/API_UpdateTaskProtection.html
"""

import threading
import time
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from typing import Any

from moto.ecs.exceptions import ECSException

from awsstage.core.world import World
from awsstage.ecs.tasks.record import TaskRecord

DEFAULT_MINUTES = 120
MAX_PROTECTION_MINUTES = 2880
MAX_TASKS_PER_UPDATE = 10
MAX_TASKS_PER_GET = 100
CHANGE_LOCK = threading.Lock()
"""Held while protection changes, and while the rolling scheduler reads it and stops tasks."""

FindTask = Callable[[str], TaskRecord | None]
ExplainBlocked = Callable[[TaskRecord], str]
ProtectionResponse = dict[str, list[dict[str, Any]]]


def update(
    world: World,
    names: Sequence[str],
    enabled: bool,
    minutes: int | None,
    find_task: FindTask,
    explain_blocked: ExplainBlocked,
) -> ProtectionResponse:
    """Handle UpdateTaskProtection for the task IDs or ARNs in ``names``.

    ``explain_blocked(task)`` returns why a task can't be protected, or an empty string. ``minutes``
    is simulated time, so at speed 60 a minute lasts one real second. Raises
    ``InvalidParameterException`` if it's out of range.
    """
    if minutes is not None and not 1 <= minutes <= MAX_PROTECTION_MINUTES:
        raise ECSException(
            "InvalidParameterException",
            f"expiresInMinutes must be between 1 and {MAX_PROTECTION_MINUTES}, not {minutes}.",
        )
    until = time.time() + world.real((minutes or DEFAULT_MINUTES) * 60)
    response: ProtectionResponse = {"protectedTasks": [], "failures": []}
    for name in names:
        task = find_task(name)
        with CHANGE_LOCK:
            failure = _find_failure(name, task, enabled, explain_blocked)
            if task is not None and failure is None:
                task.protected_until = until if enabled else min(task.protected_until, time.time())
        if task is None or failure is not None:
            response["failures"].append(failure or {})
            continue
        response["protectedTasks"].append(_describe_protection(world, task))
        status = f"protected for {minutes or DEFAULT_MINUTES} min" if enabled else "not protected"
        world.events.say(
            "task",
            f"task {task.number} ({task.address}): {status}",
            task=task.arn,
            address=task.address,
            protected=enabled,
        )
    return response


def get(world: World, names: Sequence[str], find_task: FindTask) -> ProtectionResponse:
    """Handle GetTaskProtection for the task IDs or ARNs in ``names``."""
    response: ProtectionResponse = {"protectedTasks": [], "failures": []}
    for name in names:
        task = find_task(name)
        if task is None:
            response["failures"].append({"arn": name, "reason": "MISSING"})
        else:
            response["protectedTasks"].append(_describe_protection(world, task))
    return response


def check_task_count(names: Sequence[str], max_tasks: int) -> None:
    """Raise ``InvalidParameterException`` if a request lists no tasks, or too many."""
    if not 1 <= len(names) <= max_tasks:
        raise ECSException(
            "InvalidParameterException", f"Give 1 to {max_tasks} tasks, not {len(names)}."
        )


def _find_failure(
    name: str,
    task: TaskRecord | None,
    enabled: bool,
    explain_blocked: ExplainBlocked,
) -> dict[str, str] | None:
    """Return the task's entry in ``failures``, or ``None`` if the update is allowed."""
    if task is None:
        return {"arn": name, "reason": "MISSING"}
    if not task.wanted:
        return {
            "arn": _remove_cluster_from_arn(task.arn),
            "reason": "TASK_STOPPING_OR_STOPPED",
            "detail": "The task is stopping or has stopped.",
        }
    if enabled and (reason := explain_blocked(task)):
        return {
            "arn": _remove_cluster_from_arn(task.arn),
            "reason": "DEPLOYMENT_BLOCKED",
            "detail": reason,
        }
    return None


def _remove_cluster_from_arn(arn: str) -> str:
    """Return the short task ARN that only these two operations use (see the AWS CLI's examples)."""
    kind, _, name = arn.partition("/")
    return f"{kind}/{name.rpartition('/')[2]}"


def _describe_protection(world: World, task: TaskRecord) -> dict[str, Any]:
    """Return the task's entry in ``protectedTasks``. The time until expiry is simulated time, so
    that a caller that renews with a quarter of the duration left does so at the right moment."""
    arn = _remove_cluster_from_arn(task.arn)
    described: dict[str, Any] = {"taskArn": arn, "protectionEnabled": task.protected}
    if task.protected:
        now = time.time()
        expiry = now + (task.protected_until - now) * world.speed
        described["expirationDate"] = datetime.fromtimestamp(expiry, UTC)
    return described
