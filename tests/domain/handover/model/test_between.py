"""Model-checks that scaling and lost tasks don't cost the quorum between deployments.

``BetweenDeploymentsCheck((3, 5)).run(3, wishes=2, faults=1)`` starts with three voters, and
explores every order of two changes of the desired count (to 3 or 5) and one lost task. It raises
``InvariantViolation`` for an unsafe or stuck state, and otherwise returns the number of states.
``ends`` counts the states in which the planner has finished. See ``between.py``.
"""

import sys
from dataclasses import replace

import pytest

from quorumshift.domain.cluster.observation import ClusterObservation, RaftRole
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover.steps import Goal, Plan, PlanDecision, StepKind
from tests.domain.handover.model.between import BetweenDeploymentsCheck
from tests.domain.handover.model.planting import (
    alter_plan,
    distort_observation,
    is_step,
    replace_step,
)
from tests.domain.handover.model.worlds import InvariantViolation, Planner
from tests.domain.strategies import LACKING

pytestmark = pytest.mark.extended

Sizes = tuple[int, ...]
SCENARIOS: dict[str, tuple[int, Sizes, int, int]] = {
    "three, up and down": (3, (3, 5), 2, 1),
    "five, also an even number": (5, (3, 4, 5), 2, 1),
    "five, two faults": (5, (3, 5, 7), 2, 2),
    "seven": (7, (3, 5, 7), 2, 1),
    "nine to three": (9, (3, 9), 2, 1),
}
"""The initial voters, the possible desired counts, the number of changes, and the number of
faults."""


@pytest.mark.slow
@pytest.mark.parametrize("voters", ["all", "odd", "3"])
@pytest.mark.parametrize("name", SCENARIOS)
def test_scaling_with_task_failures_is_safe_and_always_finishes(name: str, voters: str) -> None:
    """``voters`` selects how many tasks vote: all of them, an odd number, or three."""
    size, sizes, wishes, faults = SCENARIOS[name]
    check = BetweenDeploymentsCheck(sizes, Policy(voters=voters))
    moments = check.run(size, wishes=wishes, faults=faults)
    sys.stdout.write(f"{name}, {voters} vote: {moments} moments, {check.ends} of them at rest\n")
    assert check.ends > 1


def test_scaling_is_safe_while_the_scale_in_cooldown_delays_new_voters() -> None:
    """``restless`` enables the cooldown. The state count shows that the search wasn't trivial."""
    for size, sizes in ((3, (3, 5)), (5, (3, 7))):
        assert BetweenDeploymentsCheck(sizes, restless=True).run(size, wishes=3, faults=1) > 100


def build_check_without_locks() -> BetweenDeploymentsCheck:
    """Build a check in which voters aren't locked between deployments."""
    return BetweenDeploymentsCheck((3, 7), locked=False)


def unlocks_before_it_removes(plan: Plan, observation: ClusterObservation, goal: Goal) -> Plan:
    """Bug: release a voter before removing it, so that ECS may stop the task immediately."""
    node = observation.node(plan.step.address) if plan.step else None
    if is_step(plan, StepKind.REMOVE) and node and node.locked_until:
        return replace_step(StepKind.RELEASE, [node], plan)
    return plan


def removes_whoever_is_locked_last(plan: Plan, observation: ClusterObservation, goal: Goal) -> Plan:
    """Bug: remove a voter that should stay."""
    voters = [n for n in observation.voters if n.report and n.report.leader != n.raft_id]
    staying = [node for node in voters if node.address in goal.voters]
    if is_step(plan, StepKind.REMOVE) and staying:
        return replace_step(StepKind.REMOVE, staying[:1], plan)
    return plan


def gives_back_every_lock_of_the_idle(
    plan: Plan, observation: ClusterObservation, goal: Goal
) -> Plan:
    """Bug: release a task that is about to be promoted."""
    if is_step(plan, StepKind.PROMOTE):
        held = [n for n in observation.nodes if n.locked_until and n.role is not RaftRole.VOTER]
        if held:
            return replace_step(StepKind.RELEASE, held, plan)
    return plan


def takes_those_who_were_told_to_stop_for_healthy(
    observation: ClusterObservation,
) -> ClusterObservation:
    """Bug: treat stopping tasks as running."""
    nodes = (
        replace(node, task=f"task/{node.address}", stopping=False)
        if node.task is None and node.report
        else node
        for node in observation.nodes
    )
    return replace(observation, nodes=tuple(nodes))


def is_content_with_too_many(plan: Plan, observation: ClusterObservation, goal: Goal) -> Plan:
    """Bug: finish without removing surplus voters."""
    if is_step(plan, StepKind.REMOVE):
        return replace(plan, decision=PlanDecision.DONE, step=None)
    return plan


# Each bug's planner, and a pattern for the violation that it causes ("circles" is an endless loop).
BUGS: dict[str, tuple[Planner, str]] = {
    "unlocks before it removes": (alter_plan(unlocks_before_it_removes), "a lock goes before"),
    "removes who is to stay": (alter_plan(removes_whoever_is_locked_last), "circles|fewer voters"),
    "unlocks who is about to vote": (alter_plan(gives_back_every_lock_of_the_idle), "circles"),
    "believes in tasks that stop": (
        distort_observation(takes_those_who_were_told_to_stop_for_healthy),
        "too many locks",
    ),
    "is content with too many": (alter_plan(is_content_with_too_many), "done"),
}


@pytest.mark.parametrize("name", BUGS)
def test_the_check_finds_a_planted_bug(name: str) -> None:
    planner, flaw = BUGS[name]
    with pytest.raises(InvariantViolation, match=flaw):
        BetweenDeploymentsCheck((3, 5), planner=planner).run(5, wishes=2, faults=1)


def test_scale_in_from_seven_to_three_loses_the_quorum_without_locks() -> None:
    """This is why voters stay locked between deployments."""
    with pytest.raises(InvariantViolation, match="ECS has ended the quorum"):
        build_check_without_locks().run(7, wishes=1, faults=0)


@pytest.mark.parametrize("lacks", LACKING)
def test_scaling_is_safe_on_a_server_without_learners_or_leadership_transfer(lacks: str) -> None:
    check = BetweenDeploymentsCheck((3, 4, 5), dialect=LACKING[lacks])
    check.run(4, wishes=1, faults=1)
    assert check.ends
