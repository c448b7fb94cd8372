"""Between deployments: whatever is wanted, and whatever AWS takes, no quorum is lost."""

from __future__ import annotations

import sys
from dataclasses import replace

import pytest

from quorumshift.domain.cluster.observation import ClusterObservation, RaftRole
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover.steps import Goal, Plan, PlanDecision, StepKind
from tests.domain.handover.model.between import Between
from tests.domain.handover.model.planting import believing, do, instead, is_step
from tests.domain.handover.model.worlds import Flaw, Planner
from tests.domain.strategies import LACKING

pytestmark = pytest.mark.extended

Sizes = tuple[int, ...]
SETS: dict[str, tuple[int, Sizes, int, int]] = {
    "three, up and down": (3, (3, 5), 2, 1),
    "five, also an even number": (5, (3, 4, 5), 2, 1),
    "five, two faults": (5, (3, 5, 7), 2, 2),
    "seven": (7, (3, 5, 7), 2, 1),
    "nine to three": (9, (3, 9), 2, 1),
}
"""How many tasks serve, how many may be wanted, how often that changes, and how many are lost."""


@pytest.mark.slow
@pytest.mark.parametrize("voters", ["all", "odd", "3"])
@pytest.mark.parametrize("name", SETS)
def test_every_moment_is_safe_and_every_run_ends(name: str, voters: str) -> None:
    size, sizes, wishes, faults = SETS[name]
    check = Between(sizes, Policy(voters=voters))
    moments = check.run(size, wishes=wishes, faults=faults)
    sys.stdout.write(f"{name}, {voters} vote: {moments} moments, {check.ends} of them at rest\n")
    assert check.ends > 1


def test_while_new_tasks_wait_for_their_votes_every_moment_is_as_safe() -> None:
    for size, sizes in ((3, (3, 5)), (5, (3, 7))):
        assert Between(sizes, restless=True).run(size, wishes=3, faults=1) > 100


def without_locks() -> Between:
    """As it was: locks are for deployments."""
    return Between((3, 7), locked=False)


def unlocks_before_it_removes(found: Plan, seen: ClusterObservation, goal: Goal) -> Plan:
    """The vote's lock goes first, and ECS may end the task at once."""
    node = seen.node(found.step.address) if found.step else None
    if is_step(found, StepKind.REMOVE) and node and node.locked_until:
        return do(StepKind.RELEASE, [node], found)
    return found


def removes_whoever_is_locked_last(found: Plan, seen: ClusterObservation, goal: Goal) -> Plan:
    """Two of the voters that are to stay go as well."""
    voters = [n for n in seen.voters if n.report and n.report.leader != n.raft_id]
    staying = [node for node in voters if node.address in goal.voters]
    if is_step(found, StepKind.REMOVE) and staying:
        return do(StepKind.REMOVE, staying[:1], found)
    return found


def gives_back_every_lock_of_the_idle(found: Plan, seen: ClusterObservation, goal: Goal) -> Plan:
    """A task is unlocked that is about to vote."""
    if is_step(found, StepKind.PROMOTE):
        held = [n for n in seen.nodes if n.locked_until and n.role is not RaftRole.VOTER]
        if held:
            return do(StepKind.RELEASE, held, found)
    return found


def takes_those_who_were_told_to_stop_for_healthy(seen: ClusterObservation) -> ClusterObservation:
    """Their task is still there, it thinks."""
    nodes = (
        replace(node, task=f"task/{node.address}", stopping=False)
        if node.task is None and node.report
        else node
        for node in seen.nodes
    )
    return replace(seen, nodes=tuple(nodes))


def is_content_with_too_many(found: Plan, seen: ClusterObservation, goal: Goal) -> Plan:
    """More voters than there should be do no harm, it thinks."""
    if is_step(found, StepKind.REMOVE):
        return replace(found, decision=PlanDecision.DONE, step=None)
    return found


BUGS: dict[str, tuple[Planner, str]] = {
    "unlocks before it removes": (instead(unlocks_before_it_removes), "a lock goes before"),
    "removes who is to stay": (instead(removes_whoever_is_locked_last), "circles|fewer voters"),
    "unlocks who is about to vote": (instead(gives_back_every_lock_of_the_idle), "circles"),
    "believes in tasks that stop": (
        believing(takes_those_who_were_told_to_stop_for_healthy),
        "too many locks",
    ),
    "is content with too many": (instead(is_content_with_too_many), "done"),
}


@pytest.mark.parametrize("name", BUGS)
def test_the_check_finds_a_planted_bug(name: str) -> None:
    planner, flaw = BUGS[name]
    with pytest.raises(Flaw, match=flaw):
        Between((3, 5), planner=planner).run(5, wishes=2, faults=1)


def test_without_locks_ecs_ends_the_quorum() -> None:
    """Seven voters, and somebody wants three tasks: what this is all about."""
    with pytest.raises(Flaw, match="ECS has ended the quorum"):
        without_locks().run(7, wishes=1, faults=0)


@pytest.mark.parametrize("lacks", LACKING)
def test_the_votes_of_a_raft_that_lacks_calls_follow_the_tasks(lacks: str) -> None:
    check = Between((3, 4, 5), dialect=LACKING[lacks])
    check.run(4, wishes=1, faults=1)
    assert check.ends
