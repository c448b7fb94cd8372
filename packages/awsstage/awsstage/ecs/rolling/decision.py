"""Decides which tasks the rolling scheduler starts and stops now. No clock, no I/O.

Where the guide says that the scheduler *may* stop a task, it does so at once.
https://docs.aws.amazon.com/AmazonECS/latest/developerguide/deployment-type-ecs.html
https://docs.aws.amazon.com/AmazonECS/latest/developerguide/ecs_services.html
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum, auto


class State(Enum):
    """A task's state. ``STARTING``: neither healthy nor unhealthy yet. ``RETIRING``: healthy, but
    replaced for maintenance or rebalancing. ``STOPPING``: it takes room until it has stopped."""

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
    """One of a service's ``deployments``. ``count``: its desired count. ``launches``: false once it
    has failed, and before it begins."""

    id: str
    count: int
    launches: bool = True


@dataclass(frozen=True, slots=True)
class Decision:
    """``start``: a deployment's id for each task. ``old_count``: the most tasks that an old
    deployment keeps from now on. ``held``: the protected tasks that keep a deployment from scaling
    in. ``blocked``: the two percentages allow no step."""

    start: tuple[str, ...]
    stop: tuple[Task, ...]
    old_count: int
    held: tuple[Task, ...]
    blocked: bool


def limits(desired: int, least_percent: int, most_percent: int) -> tuple[int, int]:
    """The fewest healthy tasks, rounded up, and the most tasks, rounded down."""
    return -(-desired * least_percent // 100), desired * most_percent // 100


def decide(
    primary: Deployment, old: Sequence[Deployment], tasks: Sequence[Task], least: int, most: int
) -> Decision:
    """One pass. ``tasks``: in the order in which ECS prefers to stop them. ``least``, ``most``:
    see :func:`limits`."""
    new = [task for task in tasks if task.deployment == primary.id]
    others = [task for task in tasks if task.deployment != primary.id]
    needed = max(0, least - len(_having(new, *_SERVING)))
    old_count = min(needed, sum(one.count for one in old))
    missing = _replacements(old, others, old_count)
    if primary.launches:
        missing += [primary.id] * (primary.count - len(_having(new, *_STAYING)))

    stop = _replaced(new, primary.count) + _replaced(others, old_count)
    if not primary.launches:
        stop += [task for task in _having(new, State.UNHEALTHY) if task not in stop]
    staying = _having(new, State.STARTING) + _having(new, State.HEALTHY)
    surplus, held = _scale_in(staying, len(staying) - primary.count)
    stop += surplus
    if primary.launches:
        excess = len(_having(others, *_STAYING)) - old_count
        stop += _scale_in(_having(others, State.STARTING), excess)[0]
        serving = [task for task in _having(tasks, *_SERVING) if task not in stop]
        surplus, spared = _scale_in([t for t in serving if t in others], len(serving) - least)
        stop += surplus
        held += spared

    room = max(0, most - len(tasks))
    if missing and not room and not stop and not _having(tasks, State.STOPPING):
        stop = _preempted(tasks, can_surge=most > primary.count)
    blocked = bool(missing and others and not room and not stop) and most <= least
    return Decision(tuple(missing[:room]), tuple(stop), old_count, tuple(held), blocked)


def _having(tasks: Sequence[Task], *states: State) -> list[Task]:
    return [task for task in tasks if task.state in states]


def _replacements(old: Sequence[Deployment], tasks: Sequence[Task], count: int) -> list[str]:
    """An old task that fails while the minimum needs it is replaced from its own revision."""
    staying = Counter(task.deployment for task in _having(tasks, *_STAYING))
    gaps = [one.id for one in old if one.launches for _ in range(one.count - staying[one.id])]
    return gaps[: max(0, count - staying.total())]


def _replaced(tasks: Sequence[Task], count: int) -> list[Task]:
    """An unhealthy task stops when its successor is healthy or unhealthy too, a retiring one when
    it is healthy. Protection is against scale-in and deployments, so it holds neither."""
    unhealthy, retiring = _having(tasks, State.UNHEALTHY), _having(tasks, State.RETIRING)
    excess = len(_having(tasks, *_SERVING)) - count
    return unhealthy[: max(0, excess + len(unhealthy))] + retiring[: max(0, excess)]


def _scale_in(tasks: Sequence[Task], count: int) -> tuple[list[Task], list[Task]]:
    """Up to ``count`` tasks to stop and, if those are too few, the protected ones."""
    free = [task for task in tasks if not task.protected]
    held = [task for task in tasks if task.protected] if len(free) < count else []
    return free[: max(0, count)], held


def _preempted(tasks: Sequence[Task], *, can_surge: bool) -> list[Task]:
    """Without room for a successor, one task at a time stops first."""
    waits = can_surge or _having(tasks, State.STARTING)
    return (_having(tasks, State.UNHEALTHY) + ([] if waits else _having(tasks, State.RETIRING)))[:1]
