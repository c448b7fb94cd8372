"""ECS notifies EventBridge of each change of a task's status or health, as it describes the task.

https://docs.aws.amazon.com/AmazonECS/latest/developerguide/ecs_task_events.html
"""

from __future__ import annotations

from datetime import datetime
from typing import Any

from awsstage.core.world import World
from awsstage.ecs.tasks.record import TaskRecord
from awsstage.eventbridge.events import emit

DETAIL_TYPE = "ECS Task State Change"


def notify(world: World, task: TaskRecord) -> None:
    """A failure to notify never harms the task; it is logged."""
    try:
        emit(world, "aws.ecs", DETAIL_TYPE, _told(task.describe()), [task.arn])
    except Exception as error:  # noqa: BLE001 # as the docstring says
        said = (
            f"task {task.id}: failed to send the state change event: {type(error).__name__}: "
            f"{error}"
        )
        world.events.say("error", said, task=task.arn)


def _told(described: dict[str, Any]) -> dict[str, Any]:
    """What is not known is left out, and times are text."""
    return {
        name: value.isoformat(timespec="milliseconds").replace("+00:00", "Z")
        if isinstance(value, datetime)
        else value
        for name, value in described.items()
        if value is not None
    }
