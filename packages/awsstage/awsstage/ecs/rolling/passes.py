"""Runs one pass of the rolling scheduler over a service: observes, decides, starts and stops.

It runs during a deployment and between deployments alike. A service's task sets are what the API
calls its ``deployments``.
"""

import time
from collections.abc import Sequence

from awsstage.ecs import placement
from awsstage.ecs.deployment_configuration import Percentages
from awsstage.ecs.rolling.decision import (
    Decision,
    Deployment,
    State,
    Task,
    compute_task_limits,
    decide,
)
from awsstage.ecs.service_events import ServiceEvents
from awsstage.ecs.task_sets import PRIMARY, TaskSet
from awsstage.ecs.tasks.record import SCHEDULER, STOPPED, TaskRecord
from awsstage.ecs.uncertain import Uncertain

LATE_SECONDS = 300.0
"""Simulated seconds between a task's release and its stop, under ``stops_released="late"``."""


def run(
    task_sets: Sequence[TaskSet],
    desired: int,
    percentages: Percentages,
    uncertain: Uncertain,
    events: ServiceEvents,
) -> None:
    """Start and stop tasks as :func:`decide` says, and drop the empty old task sets once the
    primary one is healthy. ``task_sets`` is oldest first, and includes the primary one."""
    (primary,) = [task_set for task_set in task_sets if task_set.status == PRIMARY]
    old = [task_set for task_set in task_sets if task_set is not primary]
    tasks = _observe_tasks(primary, old, uncertain)
    for task_set in task_sets:
        task_set.note_failed_starts()  # after the observation, so that no back-off is skipped
    decision = decide(
        _to_deployment(primary, desired),
        [_to_deployment(task_set, desired) for task_set in old],
        tasks,
        *compute_task_limits(desired, percentages.minimum_healthy, percentages.maximum),
    )
    for task_set in old:
        task_set.cap = min(task_set.desired(desired), decision.old_count)
    for task_set in task_sets:
        _apply_decision(task_set, decision)
        task_set.note_stability(task_set.desired(desired))
    events.blocked(decision.blocked)
    for task_set in old:
        empty = all(task.last_status == STOPPED for task in task_set.tasks)
        if empty and primary.launches and primary.healthy() >= desired:
            task_set.drain()


def _to_deployment(task_set: TaskSet, desired: int) -> Deployment:
    return Deployment(task_set.id, task_set.desired(desired), task_set.launches)


def _observe_tasks(primary: TaskSet, old: Sequence[TaskSet], uncertain: Uncertain) -> list[Task]:
    """Return the tasks that haven't stopped, in the order in which ECS would stop them: the newest
    deployment's first and, within a deployment, so that the zones stay balanced."""
    release_delay = primary.world.real(LATE_SECONDS) if uncertain.stops_released == "late" else 0.0
    wanted = [task for task_set in (primary, *old) for task in task_set.present()]
    observed = []
    for task_set in (primary, *reversed(old)):
        ignores_protection = task_set.superseded and uncertain.superseded == "end"
        tasks = [task for task in task_set.tasks if task.last_status != STOPPED]
        unprotected = [
            task
            for task in tasks
            if ignores_protection or time.time() >= task.protected_until + release_delay
        ]
        stop_order = placement.choose_tasks_to_stop(
            [task for task in unprotected if task.wanted], wanted, len(unprotected)
        )
        observed += [
            Task(task.id, task_set.id, _classify_task(task_set, task), task not in unprotected)
            for task in stop_order + [task for task in tasks if task not in stop_order]
        ]
    return observed


def _classify_task(task_set: TaskSet, task: TaskRecord) -> State:
    if not task.wanted:
        return State.STOPPING
    if task_set.failed_check(task):
        return State.UNHEALTHY
    if not task_set.is_healthy(task):
        return State.STARTING
    return State.RETIRING if task.leaving else State.HEALTHY


def _apply_decision(task_set: TaskSet, decision: Decision) -> None:
    """Stop and start this task set's share of the decision's tasks, and report service events."""
    ids_to_stop = {task.id for task in decision.stop}
    scaled_in = []
    for task in [task for task in task_set.tasks if task.id in ids_to_stop]:
        if reason := task_set.failed_check(task):
            task.rejected = not task_set.was_healthy(task)
            task.end(reason, SCHEDULER)
        elif task.end(task.leaving or task_set.scaling_reason, SCHEDULER):
            scaled_in.append(task)
    if scaled_in:
        task_set.owner.stopped(task_set, scaled_in)
    task_set.owner.held(task_set, sum(task.deployment == task_set.id for task in decision.held))
    task_set.start(decision.start.count(task_set.id))
