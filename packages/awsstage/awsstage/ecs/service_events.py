"""What ECS reports about a service: in the events that DescribeServices lists, and to EventBridge.

https://docs.aws.amazon.com/AmazonECS/latest/developerguide/service-event-messages-list.html
https://docs.aws.amazon.com/AmazonECS/latest/developerguide/ecs_service_events.html
https://docs.aws.amazon.com/AmazonECS/latest/developerguide/track-service-rebalancing.html
"""

from __future__ import annotations

import uuid
from collections.abc import Sequence
from typing import Any

from awsstage.core.world import ACCOUNT, REGION, World
from awsstage.ecs.tasks.record import TaskRecord, now
from awsstage.eventbridge.events import emit, iso

MOST_EVENTS = 100
NO_CAPACITY = (
    "Capacity is unavailable at this time. Please try again later or in a different availability"
    " zone."
)


class ServiceEvents:
    """Those of one service, the newest 100. ``record``: moto's."""

    def __init__(self, world: World, record: Any) -> None:
        self._world = world
        self._record = record
        self._events: list[dict[str, Any]] = []
        self._standing: dict[str, str] = {}

    def all(self) -> list[dict[str, Any]]:
        """As DescribeServices answers them, the newest first."""
        return list(self._events)

    def tell(self, text: str, name: str = "", kind: str = "INFO", **detail: Any) -> None:
        """Add one. ``name``: of the service action that EventBridge hears of, if it does."""
        self._events.insert(0, {"id": str(uuid.uuid4()), "createdAt": now(), "message": text})
        del self._events[MOST_EVENTS:]
        if name:
            told = {
                "eventType": kind,
                "eventName": name,
                "clusterArn": self._record.cluster_arn,
                "createdAt": iso(now()),
                **detail,
            }
            emit(self._world, "aws.ecs", "ECS Service Action", told, [self._record.arn])

    def stands(self, about: str, text: str, *action: str, **detail: Any) -> None:
        """How ``about`` stands now: reported once, until it has changed. Empty: nothing to
        report."""
        if self._standing.get(about, "") != text:
            self._standing[about] = text
            if text:
                self.tell(text, *action, **detail)

    def started(self, task_set: str, task: TaskRecord, *, rebalancing: bool) -> None:
        """A task starts."""
        due = f" in {task.place.zone} to AZ Rebalance" if rebalancing else ""
        text = f"{self._of(task_set)} has started 1 tasks{due}: {_listed([task])}."
        self.tell(text, "TASKS_STARTED" if rebalancing else "")

    def stopped(self, task_set: str, tasks: Sequence[TaskRecord], *, rebalancing: bool) -> None:
        """The scheduler ends these, which run."""
        due = f" in {tasks[0].place.zone} due to AZ rebalancing" if rebalancing else ""
        count = f"{len(tasks)} running tasks"
        text = f"{self._of(task_set)} has stopped {count}{due}: {_listed(tasks)}."
        self.tell(text, "TASKS_STOPPED")

    def held(self, task_set: str, protected: int) -> None:
        """So many protected tasks keep a scale-in from ending all it should; 0: none does."""
        text = (
            f"{self._of()} was unable to reach steady state because (taskSet {task_set}) was unable"
            f" to scale in due to (reason {protected} tasks under protection)"
        )
        name = "TASKSET_SCALE_IN_FAILURE_BY_TASK_PROTECTION"
        self.stands(f"protected {task_set}", text if protected else "", name)

    def blocked(self, is_blocked: bool) -> None:
        """Whether the two percentages leave a rolling deployment no step."""
        text = (
            f"{self._of()} was unable to stop or start tasks during a deployment because of the"
            " service deployment configuration. Update the minimumHealthyPercent or maximumPercent"
            " value and try again."
        )
        self.stands("blocked", text if is_blocked else "")

    def steady(self, task_set: str, is_steady: bool) -> None:
        """Whether a task set is; empty: the whole service."""
        if task_set and not self._has_task_sets:
            return
        text = f"{self._of(task_set)} has reached a steady state." if is_steady else ""
        name = "TASKSET_STEADY_STATE" if task_set else "SERVICE_STEADY_STATE"
        self.stands(f"steady {task_set}", text, name)

    def placed(self, task_set: str, provider: str, *, is_placed: bool) -> None:
        """Whether there was capacity for one more task."""
        text = (
            "" if is_placed else f"{self._of()} was unable to place a task. Reason: {NO_CAPACITY}"
        )
        detail: dict[str, Any] = {"reason": "RESOURCE:FARGATE"}
        if provider:
            arn = f"arn:aws:ecs:{REGION}:{ACCOUNT}:capacity-provider/{provider}"
            detail["capacityProviderArns"] = [arn]
        name = "SERVICE_TASK_PLACEMENT_FAILURE"
        self.stands(f"placed {task_set}", "" if is_placed else text, name, "ERROR", **detail)

    def impaired(self, task_set: str, is_impaired: bool) -> None:
        """Whether tasks fail to start again and again."""
        text = f"{self._of()} is unable to consistently start tasks successfully."
        name = "SERVICE_TASK_START_IMPAIRED"
        self.stands(f"impaired {task_set}", text if is_impaired else "", name, "WARN")

    def deleted(self, task_set: str) -> None:
        """A task set is gone."""
        self.tell(f"{self._of(task_set)} has been deleted.")

    @property
    def _has_task_sets(self) -> bool:
        return bool(self._record.deployment_controller["type"] != "ECS")

    def _of(self, task_set: str = "") -> str:
        which = f", taskSet {task_set}" if task_set and self._has_task_sets else ""
        return f"(service {self._record.name}{which})"


def _listed(tasks: Sequence[TaskRecord]) -> str:
    return " ".join(f"(task {task.id})" for task in tasks)
