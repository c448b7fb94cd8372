"""Provides helpers that plant a bug in the planner, to show that the model check finds it.

A bug distorts the observation, alters the planned step, or breaks a rule of the search. Each is a
plausible mistake.
"""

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


class BugFactory(Protocol):
    """A function that plants a bug."""

    __name__: str

    def __call__(self, patch: Patch, /) -> Planner: ...


BUGS: dict[str, tuple[BugFactory, str]] = {}
"""Maps each bug's name to its factory, and a regex for the violation that must be reported."""
LIMITED: set[str] = set()
"""The bugs that do harm only if blue has limited capabilities."""


WORLDS: dict[str, str] = {}
"""Maps a bug that needs a particular scenario to that scenario's name in
``test_model_check.py``."""
LATE = "three, ECS starts no task of one that is missing"
CUT = "three, a voter is cut off"
LACKS = "three, no learners, a fault"
ALARM = "three, an alarm"


def register_bug(
    flaw: str, *, limited: bool = False, world: str = ""
) -> Callable[[BugFactory], BugFactory]:
    """Register a bug that must cause a violation matching the regex ``flaw``.

    Set ``limited`` if it needs blue nodes with limited capabilities, or ``world`` to name its
    scenario.
    """

    def register(factory: BugFactory) -> BugFactory:
        BUGS[factory.__name__] = (factory, flaw)
        if world:
            WORLDS[factory.__name__] = world
        if limited:
            LIMITED.add(factory.__name__)
        return factory

    return register


def distort_observation(distort: Callable[[ClusterObservation], ClusterObservation]) -> Planner:
    """Return a planner that passes its observation through ``distort`` first."""

    def planner(observation, goal, dialect, policy, refused):
        return plan_handover(distort(observation), goal, dialect, policy, refused)

    return planner


def distort_nodes(distort: Callable[[Node], Node]) -> Planner:
    """Return a planner that passes each observed node through ``distort`` first."""
    return distort_observation(
        lambda observation: replace(
            observation, nodes=tuple(distort(node) for node in observation.nodes)
        )
    )


def alter_plan(change: Callable[[Plan, ClusterObservation, Goal], Plan]) -> Planner:
    """Return a planner that passes the real planner's result through ``change``."""

    def planner(observation, goal, dialect, policy, refused):
        return change(plan_handover(observation, goal, dialect, policy, refused), observation, goal)

    return planner


def replace_step(kind: StepKind, nodes: Iterable[Node], plan: Plan) -> Plan:
    first, *rest = nodes
    tasks = tuple(node.task for node in (first, *rest) if node.task)
    step = Step(kind, first.address, first.raft_id, first.task, "A bug.", tasks)
    return replace(plan, decision=PlanDecision.STEP, step=step)


def is_step(plan: Plan, kind: StepKind) -> bool:
    return plan.step is not None and plan.step.kind is kind


def build_uncached_planner(patch: Patch) -> Planner:
    patch.setattr(
        handover_search, "_get_cached_space", Space
    )  # nothing of the bug stays in the cache
    return handover.plan_handover
