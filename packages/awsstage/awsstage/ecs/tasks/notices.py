"""Sends a task's description to EventBridge when its status or health changes.

https://docs.aws.amazon.com/AmazonECS/latest/developerguide/ecs_task_events.html
"""

from datetime import datetime
from typing import Any

from awsstage.core.world import World
from awsstage.ecs.tasks.record import TaskRecord
from awsstage.eventbridge.events import emit

DETAIL_TYPE = "ECS Task State Change"


def notify(world: World, task: TaskRecord) -> None:
    """Send a task state change event. Errors are only logged, so that they can't affect the
    task."""
    try:
        emit(world, "aws.ecs", DETAIL_TYPE, _build_event_detail(task.describe()), [task.arn])
    except Exception as error:  # noqa: BLE001 # as the docstring says
        message = (
            f"task {task.id}: failed to send the state change event: {type(error).__name__}: "
            f"{error}"
        )
        world.events.say("error", message, task=task.arn)


def _build_event_detail(description: dict[str, Any]) -> dict[str, Any]:
    """Return a task's description without its ``None`` values, and with times in ISO 8601."""
    return {
        name: value.isoformat(timespec="milliseconds").replace("+00:00", "Z")
        if isinstance(value, datetime)
        else value
        for name, value in description.items()
        if value is not None
    }
