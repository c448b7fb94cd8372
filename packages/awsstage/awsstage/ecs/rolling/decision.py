"""Decides which tasks the rolling scheduler starts and stops now. No clock, no I/O.

Where the guide says that the scheduler *may* stop a task, it does so at once.
https://docs.aws.amazon.com/AmazonECS/latest/developerguide/deployment-type-ecs.html
https://docs.aws.amazon.com/AmazonECS/latest/developerguide/ecs_services.html
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum, auto


class State(Enum):
    """A task's state, as the scheduler sees it.

    ``STARTING``: neither healthy nor unhealthy yet.
    ``RETIRING``: healthy, but due to be replaced for maintenance or rebalancing.
    ``STOPPING``: counts towards the maximum number of tasks until it has stopped.
    """

    STARTING = auto()
    HEALTHY = auto()
    RETIRING = auto()
    UNHEALTHY = auto()
    STOPPING = auto()


_SERVING = (State.HEALTHY, State.RETIRING)
_STAYING = (State.HEALTHY, State.STARTING)


@dataclass(frozen=True, slots=True)
class Task:
    """A task that has not stopped."""

    id: str
    deployment: str
    state: State
    protected: bool = False


@dataclass(frozen=True, slots=True)
class Deployment:
    """One of a service's ``deployments``, with its desired ``count``. ``launches`` says whether it
    may start tasks, and is false before it begins and after it fails."""

    id: str
    count: int
    launches: bool = True


@dataclass(frozen=True, slots=True)
class Decision:
    """The result of one scheduler pass.

    ``start``: the deployment ID of each task to start.
    ``old_count``: the most tasks that an old deployment keeps from now on.
    ``held``: the protected tasks that keep a deployment from scaling in.
    ``blocked``: whether the task limits allow neither starting nor stopping a task.
    """

    start: tuple[str, ...]
    stop: tuple[Task, ...]
    old_count: int
    held: tuple[Task, ...]
    blocked: bool


def compute_task_limits(desired: int, min_percent: int, max_percent: int) -> tuple[int, int]:
    """Return the minimum healthy task count (rounded up) and the maximum total (rounded down)."""
    return -(-desired * min_percent // 100), desired * max_percent // 100


def decide(
    primary: Deployment,
    old: Sequence[Deployment],
    tasks: Sequence[Task],
    min_healthy: int,
    max_tasks: int,
) -> Decision:
    """Decide which tasks to start and stop to move the service towards the ``primary`` deployment,
    within its task limits. ``tasks`` is in the order in which ECS prefers to stop them."""
    new_tasks = [task for task in tasks if task.deployment == primary.id]
    old_tasks = [task for task in tasks if task.deployment != primary.id]
    # Old tasks are needed only to make up the minimum that the new tasks don't cover yet.
    needed = max(0, min_healthy - len(_in_state(new_tasks, *_SERVING)))
    old_count = min(needed, sum(deployment.count for deployment in old))
    to_start = _plan_old_replacements(old, old_tasks, old_count)
    if primary.launches:
        to_start += [primary.id] * (primary.count - len(_in_state(new_tasks, *_STAYING)))

    # Stop the tasks that have been replaced, then surplus new tasks, then unneeded old ones.
    stop = _find_replaced(new_tasks, primary.count) + _find_replaced(old_tasks, old_count)
    if not primary.launches:
        stop += [task for task in _in_state(new_tasks, State.UNHEALTHY) if task not in stop]
    staying = _in_state(new_tasks, State.STARTING) + _in_state(new_tasks, State.HEALTHY)
    surplus, held = _plan_scale_in(staying, len(staying) - primary.count)
    stop += surplus
    if primary.launches:
        excess = len(_in_state(old_tasks, *_STAYING)) - old_count
        surplus, _ = _plan_scale_in(_in_state(old_tasks, State.STARTING), excess)
        stop += surplus
        serving = [task for task in _in_state(tasks, *_SERVING) if task not in stop]
        old_serving = [task for task in serving if task in old_tasks]
        surplus, held_old = _plan_scale_in(old_serving, len(serving) - min_healthy)
        stop += surplus
        held += held_old

    free_slots = max(0, max_tasks - len(tasks))
    if to_start and not free_slots and not stop and not _in_state(tasks, State.STOPPING):
        stop = _choose_task_to_preempt(tasks, can_surge=max_tasks > primary.count)
    is_stalled = bool(to_start and old_tasks and not free_slots and not stop)
    blocked = is_stalled and max_tasks <= min_healthy
    return Decision(tuple(to_start[:free_slots]), tuple(stop), old_count, tuple(held), blocked)


def _in_state(tasks: Sequence[Task], *states: State) -> list[Task]:
    return [task for task in tasks if task.state in states]


def _plan_old_replacements(
    old: Sequence[Deployment], tasks: Sequence[Task], count: int
) -> list[str]:
    """Return a deployment ID for each task to start so that the old deployments have ``count``
    tasks. An old task that fails while the minimum needs it is replaced from its own revision."""
    staying = Counter(task.deployment for task in _in_state(tasks, *_STAYING))
    gaps = [
        deployment.id
        for deployment in old
        if deployment.launches
        for _ in range(deployment.count - staying[deployment.id])
    ]
    return gaps[: max(0, count - staying.total())]


def _find_replaced(tasks: Sequence[Task], desired: int) -> list[Task]:
    """Return the unhealthy and retiring tasks that can stop because they've been replaced.

    An unhealthy task stops once its replacement is healthy or unhealthy too, and a retiring task
    once its replacement is healthy. Task protection saves neither, because it applies only to
    scale-in and deployments.
    """
    unhealthy = _in_state(tasks, State.UNHEALTHY)
    retiring = _in_state(tasks, State.RETIRING)
    excess = len(_in_state(tasks, *_SERVING)) - desired
    return unhealthy[: max(0, excess + len(unhealthy))] + retiring[: max(0, excess)]


def _plan_scale_in(tasks: Sequence[Task], count: int) -> tuple[list[Task], list[Task]]:
    """Return up to ``count`` unprotected tasks to stop and, if there are too few, the protected
    tasks that block the scale-in."""
    unprotected = [task for task in tasks if not task.protected]
    held = [task for task in tasks if task.protected] if len(unprotected) < count else []
    return unprotected[: max(0, count)], held


def _choose_task_to_preempt(tasks: Sequence[Task], *, can_surge: bool) -> list[Task]:
    """Choose at most one task to stop before its replacement starts, when there's no room for both.

    Unhealthy tasks come first. A retiring task is chosen only if no task is starting, and the
    service may never exceed its desired count (``can_surge`` is false).
    """
    candidates = _in_state(tasks, State.UNHEALTHY)
    if not can_surge and not _in_state(tasks, State.STARTING):
        candidates += _in_state(tasks, State.RETIRING)
    return candidates[:1]
