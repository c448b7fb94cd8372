"""Tests a task set's reconciliation, using task records without processes.

``task_set.reconcile(1)`` runs one scheduler pass with a desired count of 1. ``task.wanted`` is true
while a task's desired status is RUNNING.
"""

from datetime import timedelta
from types import SimpleNamespace
from typing import Any

import pytest

from awsstage.core.world import World
from awsstage.ecs.task_sets import TaskSet
from awsstage.ecs.tasks import targets
from awsstage.ecs.tasks.record import CONTAINER_EXITED, RUNNING, Place, TaskRecord, now

PLACE = Place("subnet-1", "us-east-1a")


class FakeService:
    """A service that creates task records instead of processes, and ignores all other calls."""

    most_percent = 200.0

    def __init__(self) -> None:
        self.started: list[TaskRecord] = []

    def spawn(self, task_set: TaskSet) -> Any:
        number = len(self.started)
        definition = {"containerDefinitions": [{"name": "app"}]}
        task = TaskRecord(
            f"task/{number}", "", "", task_set.id, definition, number, number, "", "", PLACE
        )
        self.started.append(task)
        return SimpleNamespace(task=task)

    def tasks(self) -> list[TaskRecord]:
        return self.started

    def __getattr__(self, name: str) -> Any:
        return lambda *_: None


def test_a_task_that_fails_during_reconciliation_is_not_replaced_immediately(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    owner: Any = FakeService()
    task_set = TaskSet(world, "", "", "", "", {}, [], {}, {}, 0.0, owner, (PLACE,))
    task_set.reconcile(1)
    (first,) = owner.started

    def poll_targets() -> None:
        first.end("Essential container in task exited", CONTAINER_EXITED)

    monkeypatch.setattr(task_set, "poll_targets", poll_targets)
    task_set.reconcile(1)
    assert owner.started == [first]


def test_a_new_task_survives_failed_target_health_checks_until_it_was_once_healthy(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A real process needs real time to start, so a task that's 20 seconds old is still in its
    grace period."""
    owner: Any = FakeService()
    balancers: Any = [{"targetGroupArn": "blue"}]
    task_set = TaskSet(world, "", "", "", "", {}, balancers, {}, {}, 0.0, owner, (PLACE,))
    health = "unhealthy"
    monkeypatch.setattr(targets, "states", lambda *_: [{task.address: health}])

    def survives(health_now: str) -> bool:
        nonlocal health
        health, task_set._looked = health_now, 0.0  # force a new poll of target health
        task_set.reconcile(1)
        return task.wanted

    task_set.reconcile(1)
    (task,) = owner.started
    task.last_status, task.times["startedAt"] = RUNNING, now() - timedelta(seconds=20)
    assert survives("unhealthy")
    assert survives("healthy")
    assert not survives("unhealthy")
