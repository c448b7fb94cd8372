"""Records the service events that DescribeServices lists, and sends service actions to EventBridge.

https://docs.aws.amazon.com/AmazonECS/latest/developerguide/service-event-messages-list.html
https://docs.aws.amazon.com/AmazonECS/latest/developerguide/ecs_service_events.html
https://docs.aws.amazon.com/AmazonECS/latest/developerguide/track-service-rebalancing.html
"""

import uuid
from collections.abc import Sequence
from typing import Any

from awsstage.core.world import ACCOUNT, REGION, World
from awsstage.ecs.tasks.record import TaskRecord, now
from awsstage.eventbridge.events import emit, format_event_time

MAX_EVENTS = 100
NO_CAPACITY = (
    "Capacity is unavailable at this time. Please try again later or in a different availability"
    " zone."
)


class ServiceEvents:
    """One service's latest events. ``record`` is moto's service, and ``task_set`` is always an
    ID."""

    def __init__(self, world: World, record: Any) -> None:
        self._world = world
        self._record = record
        self._events: list[dict[str, Any]] = []
        self._last_text_by_topic: dict[str, str] = {}

    def all(self) -> list[dict[str, Any]]:
        """Return the events for DescribeServices, newest first."""
        return list(self._events)

    def add_event(self, text: str, name: str = "", kind: str = "INFO", **detail: Any) -> None:
        """Add an event. If it has a ``name``, also send it to EventBridge as a service action."""
        self._events.insert(0, {"id": str(uuid.uuid4()), "createdAt": now(), "message": text})
        del self._events[MAX_EVENTS:]
        if name:
            event_detail = {
                "eventType": kind,
                "eventName": name,
                "clusterArn": self._record.cluster_arn,
                "createdAt": format_event_time(now()),
                **detail,
            }
            emit(self._world, "aws.ecs", "ECS Service Action", event_detail, [self._record.arn])

    def add_if_changed(self, topic: str, text: str, *action: str, **detail: Any) -> None:
        """Add an event about an ongoing condition, unless it repeats the last text for ``topic``.

        An empty ``text`` means that the condition has ended, and adds no event. ``action`` is the
        name and kind to pass to :meth:`add_event`.
        """
        if self._last_text_by_topic.get(topic, "") != text:
            self._last_text_by_topic[topic] = text
            if text:
                self.add_event(text, *action, **detail)

    def started(self, task_set: str, task: TaskRecord, *, rebalancing: bool) -> None:
        """Report that the scheduler has started a task."""
        suffix = f" in {task.place.zone} to AZ Rebalance" if rebalancing else ""
        subject = self._format_subject(task_set)
        text = f"{subject} has started 1 tasks{suffix}: {_format_tasks([task])}."
        self.add_event(text, "TASKS_STARTED" if rebalancing else "")

    def stopped(self, task_set: str, tasks: Sequence[TaskRecord], *, rebalancing: bool) -> None:
        """Report that the scheduler is stopping these tasks."""
        suffix = f" in {tasks[0].place.zone} due to AZ rebalancing" if rebalancing else ""
        count = f"{len(tasks)} running tasks"
        subject = self._format_subject(task_set)
        text = f"{subject} has stopped {count}{suffix}: {_format_tasks(tasks)}."
        self.add_event(text, "TASKS_STOPPED")

    def held(self, task_set: str, protected: int) -> None:
        """Report once that this many protected tasks block a scale-in. Pass 0 when none does."""
        text = (
            f"{self._format_subject()} was unable to reach steady state because (taskSet"
            f" {task_set}) was unable to scale in due to (reason {protected} tasks under"
            " protection)"
        )
        name = "TASKSET_SCALE_IN_FAILURE_BY_TASK_PROTECTION"
        self.add_if_changed(f"protected {task_set}", text if protected else "", name)

    def blocked(self, is_blocked: bool) -> None:
        """Report once that the task limits keep a rolling deployment from making progress."""
        text = (
            f"{self._format_subject()} was unable to stop or start tasks during a deployment"
            " because of the service deployment configuration. Update the minimumHealthyPercent or"
            " maximumPercent value and try again."
        )
        self.add_if_changed("blocked", text if is_blocked else "")

    def steady(self, task_set: str, is_steady: bool) -> None:
        """Report once that a task set, or the service if ``task_set`` is empty, has become
        steady."""
        if task_set and not self._has_task_sets:
            return
        text = f"{self._format_subject(task_set)} has reached a steady state." if is_steady else ""
        name = "TASKSET_STEADY_STATE" if task_set else "SERVICE_STEADY_STATE"
        self.add_if_changed(f"steady {task_set}", text, name)

    def placed(
        self, task_set: str, provider: str, *, is_placed: bool, reason: str = NO_CAPACITY
    ) -> None:
        """Report once that there's no capacity for a task. A successful placement resets this."""
        text = f"{self._format_subject()} was unable to place a task. Reason: {reason}"
        detail: dict[str, Any] = {"reason": "RESOURCE:FARGATE"}
        if provider:
            arn = f"arn:aws:ecs:{REGION}:{ACCOUNT}:capacity-provider/{provider}"
            detail["capacityProviderArns"] = [arn]
        name = "SERVICE_TASK_PLACEMENT_FAILURE"
        self.add_if_changed(
            f"placed {task_set}", "" if is_placed else text, name, "ERROR", **detail
        )

    def impaired(self, task_set: str, is_impaired: bool) -> None:
        """Report once that tasks repeatedly fail to start."""
        text = f"{self._format_subject()} is unable to consistently start tasks successfully."
        name = "SERVICE_TASK_START_IMPAIRED"
        self.add_if_changed(f"impaired {task_set}", text if is_impaired else "", name, "WARN")

    def deleted(self, task_set: str) -> None:
        """Report that a task set has been deleted."""
        self.add_event(f"{self._format_subject(task_set)} has been deleted.")

    @property
    def _has_task_sets(self) -> bool:
        """Whether the API shows the service's task sets, which the ECS controller doesn't."""
        return bool(self._record.deployment_controller["type"] != "ECS")

    def _format_subject(self, task_set: str = "") -> str:
        suffix = f", taskSet {task_set}" if task_set and self._has_task_sets else ""
        return f"(service {self._record.name}{suffix})"


def _format_tasks(tasks: Sequence[TaskRecord]) -> str:
    return " ".join(f"(task {task.id})" for task in tasks)
