"""How a bug is planted in a planner, for the model check to find.

Some believe a false observation, some do another step than the planned one, some have a wrong rule
inside the search. Each is a slip that a person could make.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import Protocol

import pytest

from quorumshift.domain.cluster.observation import ClusterObservation, Node
from quorumshift.domain.handover import planner as handover
from quorumshift.domain.handover.planner import plan_handover
from quorumshift.domain.handover.search import space as handover_search
from quorumshift.domain.handover.search.space import Space
from quorumshift.domain.handover.steps import Goal, Plan, PlanDecision, Step, StepKind
from tests.domain.handover.model.worlds import Planner

Patch = pytest.MonkeyPatch


class Maker(Protocol):
    """A function that plants a bug."""

    __name__: str

    def __call__(self, patch: Patch, /) -> Planner: ...


BUGS: dict[str, tuple[Maker, str]] = {}
"""Each bug, and what the check must say about it."""
LIMITED: set[str] = set()
"""The bugs that do harm only if blue has limited capabilities."""


WORLDS: dict[str, str] = {}
"""The bugs that do harm only in one set of worlds, and that set."""
LATE = "three, ECS starts no task of one that is missing"
CUT = "three, a voter is cut off"
LACKS = "three, no learners, a fault"
ALARM = "three, an alarm"


def bug(flaw: str, *, limited: bool = False, world: str = "") -> Callable[[Maker], Maker]:
    def enlist(make: Maker) -> Maker:
        BUGS[make.__name__] = (make, flaw)
        if world:
            WORLDS[make.__name__] = world
        if limited:
            LIMITED.add(make.__name__)
        return make

    return enlist


def believing(lie: Callable[[ClusterObservation], ClusterObservation]) -> Planner:
    def planner(seen, goal, dialect, policy, refused):
        return plan_handover(lie(seen), goal, dialect, policy, refused)

    return planner


def each(lie: Callable[[Node], Node]) -> Planner:
    return believing(lambda seen: replace(seen, nodes=tuple(lie(node) for node in seen.nodes)))


def instead(change: Callable[[Plan, ClusterObservation, Goal], Plan]) -> Planner:
    def planner(seen, goal, dialect, policy, refused):
        return change(plan_handover(seen, goal, dialect, policy, refused), seen, goal)

    return planner


def do(kind: StepKind, nodes: Iterable[Node], old: Plan) -> Plan:
    first, *rest = nodes
    tasks = tuple(node.task for node in (first, *rest) if node.task)
    step = Step(kind, first.address, first.raft_id, first.task, "A bug.", tasks)
    return replace(old, decision=PlanDecision.STEP, step=step)


def is_step(found: Plan, kind: StepKind) -> bool:
    return found.step is not None and found.step.kind is kind


def searching(patch: Patch) -> Planner:
    patch.setattr(
        handover_search, "_get_cached_space", Space
    )  # nothing of the bug stays in the cache
    return handover.plan_handover
