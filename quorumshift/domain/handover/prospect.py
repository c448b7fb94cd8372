"""A whole handover, seen from now: the next step, the path, what the end of each task would do, and
how it ends."""

from __future__ import annotations

from dataclasses import dataclass, replace

from quorumshift.domain.cluster.health import Verdict
from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Node, RaftRole
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.handover.calls import Change
from quorumshift.domain.handover.forecast import (
    Objective,
    PredictedOutcome,
    TaskLosses,
    caught_up,
    forecast,
    lacks_tasks,
    outlook,
    reached,
)
from quorumshift.domain.handover.guard import termination_guard
from quorumshift.domain.handover.locks import locked
from quorumshift.domain.handover.planner import goal_for, plan
from quorumshift.domain.handover.steps import PathRow, Plan, PlanDecision


@dataclass(frozen=True, slots=True)
class PlanPreview:
    """What ``quorumshift plan`` tells."""

    goal: Colour
    """The colour that should vote."""
    safe: bool
    """Whether there is something safe to do, or nothing left to do."""
    imagined: tuple[str, ...]
    """Addresses of tasks that do not exist yet."""
    plan: Plan
    """The next step and the path. If locks must be renewed first, the path that follows."""
    outlook: PredictedOutcome
    """How a handover that is under way would go on."""
    forecast: tuple[TaskLosses, ...]
    """For each row of the path, what the end of each task would do."""
    ending: Verdict | None
    """Whether the other colour may end at the end of the path; ``None``: no path leads to the
    goal."""
    observation: ClusterObservation
    """What all this rests on, with the imagined tasks."""
    dialect: Capabilities
    """What the service's Raft can do."""
    policy: Policy
    """What the team requires."""
    deployment: str | None = None
    """The deployment that was asked about."""
    stopped: bool = False
    """Whether that deployment has stopped."""
    irreversible: bool = False
    """Whether the deployment cannot be undone once the last old voter has left."""
    bake_minutes: int = 0
    """With ECS: how long blue stays after its votes have gone, unless there is no way back."""
    busy: str = ""
    """If no deployment was asked about: the one that is under way."""
    changes: tuple[Change, ...] = ()
    """What the next deployment will change; empty while one is under way, or if none is safe."""


def preview_handover(
    observation: ClusterObservation, colour: Colour, dialect: Capabilities, policy: Policy
) -> PlanPreview:
    """Plan the handover to ``colour``. Pure; never raises for what is observed."""
    seen, imagined = imagine_green(observation, colour)
    objective = Objective(colour, dialect, policy)
    found = plan(seen, goal_for(seen, colour), dialect, policy)
    if found.decision is PlanDecision.STEP and not found.path:
        found = replace(found, path=_from_now(objective.plan(seen).path, seen))
    rows = found.path
    arrives = len(rows) > 1 or found.decision is PlanDecision.DONE
    other = Colour.BLUE if colour is Colour.GREEN else Colour.GREEN
    return PlanPreview(
        goal=colour,
        safe=is_safe(found, seen, objective),
        imagined=imagined,
        plan=found,
        outlook=outlook(seen, objective),
        forecast=forecast(seen, rows, objective),
        ending=termination_guard(reached(seen, caught_up(rows[-1]), objective), other, policy)
        if arrives
        else None,
        observation=seen,
        dialect=dialect,
        policy=policy,
    )


def _from_now(path: tuple[PathRow, ...], seen: ClusterObservation) -> tuple[PathRow, ...]:
    """The path of a later moment, when more was locked, with the locks of now in its first row."""
    held = tuple(sorted(node.address for node in locked(seen)))
    return tuple(replace(row, locked=held) if row.step is None else row for row in path)


def imagine_green(
    observation: ClusterObservation, goal: Colour
) -> tuple[ClusterObservation, tuple[str, ...]]:
    """If green should vote and no green task exists: the observation with as many ready green tasks
    as the service wants, and their addresses."""
    if goal is not Colour.GREEN or any(node.colour is Colour.GREEN for node in observation.nodes):
        return observation, ()
    names = tuple(f"green-{at}" for at in range(1, observation.desired + 1))
    new = tuple(Node(name, Colour.GREEN, RaftRole.NON_MEMBER, name, ready=True) for name in names)
    return replace(observation, nodes=(*observation.nodes, *new)), names


def imagine_replacement(
    seen: ClusterObservation, address: str, policy: Policy
) -> ClusterObservation:
    """The observation once the node at ``address`` should leave: with one ready task more."""
    new = Node("a new task", Colour.BLUE, RaftRole.NON_MEMBER, "a new task", ready=True)
    nodes = (replace(node, leaving=node.address == address) for node in seen.nodes)
    wanted = seen.desired + 1
    return replace(
        seen, nodes=(*nodes, new), desired=wanted, wanted_voters=policy.wanted_voters(wanted)
    )


def is_safe(found: Plan, seen: ClusterObservation, objective: Objective) -> bool:
    """Whether there is a step to do, nothing left to do, or a wait that ends by itself: on a path
    that is known, or for tasks that ECS starts."""
    if found.decision is not PlanDecision.WAIT:
        return found.decision is not PlanDecision.BLOCKED
    if found.path and found.path[0].tolerance < 0:
        return False
    known = bool(found.path) or not objective.voters(seen).voters
    return len(found.path) > 1 or (known and lacks_tasks(seen, objective))
