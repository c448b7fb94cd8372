"""The planner, one turn at a time: cases as files, and what must hold for every observation."""

from __future__ import annotations

import json
from dataclasses import replace
from itertools import combinations, pairwise
from typing import Any

import pytest
from hypothesis import given, settings

from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberListSource,
    NodeCapabilities,
)
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.handover.cluster_analysis import analyse_cluster
from quorumshift.domain.handover.goal import goal_for, last_removal_impossible, last_resort_policy
from quorumshift.domain.handover.iteration import next_iteration
from quorumshift.domain.handover.planner import choose_fallback_goal, plan_handover
from quorumshift.domain.handover.steps import (
    Goal,
    LockCover,
    PathRow,
    Plan,
    PlanDecision,
    StepKind,
)
from quorumshift.domain.serialization import from_json, to_json
from quorumshift.report.forecast import assume_caught_up
from tests.domain import cases
from tests.domain.handover import sketch
from tests.domain.handover.sketch import Sketch
from tests.domain.strategies import (
    ETCD,
    dialects,
    fleet,
    observations,
    policies,
    under_way,
)

GREENS = Goal(frozenset({"g1", "g2", "g3"}))
BLUES = Goal(frozenset({"b1", "b2", "b3"}))


def line(row: PathRow) -> str:
    """A row of a path as one line."""
    step = row.step
    what = f"{step.kind} {' '.join(step.tasks) or step.address}" if step else "now"
    notes = [f"{row.blue}/{row.green} led by {row.leader}"]
    notes.append(f"quorum {row.quorum}, tolerance {row.tolerance}")
    notes += [f"learns: {' '.join(row.learners)}"] if row.learners else []
    notes.append(f"locked: {' '.join(row.locked) or 'nobody'}")
    notes += [f"unhealthy: {' '.join(row.unhealthy)}"] if row.unhealthy else []
    vanish = {"green": row.quorum_without_green, "blue": row.quorum_without_blue}
    notes.append(f"may vanish: {' '.join(c for c, may in vanish.items() if may) or 'neither'}")
    notes += ["POINT OF NO RETURN"] if row.point_of_no_return else []
    return f"{what} → {'; '.join(notes)}"


def readable(found: Plan) -> dict[str, Any]:
    """A plan as it stands in the file of a case."""
    return {**to_json(found), "path": [line(row) for row in found.path]}


@pytest.mark.parametrize("name", cases.names("handover"))
def test_case(name: str) -> None:
    asked = cases.question("handover", name)
    seen = cases.observation("handover", name)
    dialect = from_json(Capabilities, asked["dialect"])
    policy = from_json(Policy, asked["policy"])
    found = plan_handover(seen, goal_for(seen, Colour(asked["goal"])), dialect, policy)
    cases.compare("handover", name, "plan", readable(found))


def test_there_are_enough_cases() -> None:
    assert len(cases.names("handover")) >= 20


# What holds for anything


@pytest.mark.extended
@settings(max_examples=400, deadline=None)
@given(observations() | under_way(), dialects(), policies())
def test_every_plan_is_sound(
    observation: ClusterObservation, dialect: Capabilities, policy: Policy
) -> None:
    for colour in (Colour.GREEN, Colour.BLUE):
        goal = goal_for(observation, colour)
        found = plan_handover(observation, goal, dialect, policy)
        assert from_json(Plan, json.loads(json.dumps(to_json(found)))) == found
        assert found.reason
        assert (found.step is not None) is (found.decision is PlanDecision.STEP)
        assert bool(found.advice) is (found.decision is PlanDecision.BLOCKED)
        inferred = observation.membership is MemberListSource.INFERRED and policy.allow_inferred
        uncertain = not inferred and observation.membership is not MemberListSource.CONFIRMED
        if found.step and found.step.kind not in (StepKind.LOCK, StepKind.RELEASE):
            assert not uncertain
            assert not found.baking
        if found.path and found.path[-1].step:
            check_end(found, goal, observation)
            check_path(found, policy, observation.desired, back=colour is Colour.BLUE)


def check_end(found: Plan, goal: Goal, observation: ClusterObservation) -> None:
    """A path ends with the goal. It may end with some voters more, if tasks are missing; or with
    one more, if only that one could have removed the others."""
    last = found.path[-1]
    kept = set(last.voters) - goal.voters
    assert goal.voters <= set(last.voters)
    assert last.leader in last.voters
    if kept and len(goal.voters) < observation.desired:
        assert len(last.voters) <= observation.desired
    elif kept:
        (node,) = (observation.node(address) for address in kept)
        assert node is not None
        assert node.report is not None
        assert node.report.capabilities is NodeCapabilities.FULL
        assert last_removal_impossible(observation, goal)


def check_path(found: Plan, policy: Policy, desired: int, *, back: bool = False) -> None:
    """No row of a path is without a quorum, below the promised tolerance, or without locks."""
    for before, after in pairwise(found.path):
        fit = set(after.voters) - set(after.unhealthy)
        floor = min(policy.tolerance, before.tolerance)
        assert after.step is not None
        well = not assume_caught_up(before).unhealthy
        if back and well and after.unhealthy == (after.step.address,):
            floor = 0  # while a voter joins without the log, or the leader has been ended
        for dead in combinations(sorted(fit), max(0, floor)):
            assert 2 * len(fit - set(dead)) > len(after.voters)
        assert len(after.locked) <= max(desired, len(before.locked))
        changed = set(before.voters) ^ set(after.voters)
        assert len(changed) <= 1
        if changed and found.cover is LockCover.QUORUM:
            check_locks(assume_caught_up(before), after, desired)


def check_locks(before: PathRow, after: PathRow, desired: int) -> None:
    """Before the change as many voters are locked as possible, and after it no more are missing."""
    fit = set(before.voters) - set(before.unhealthy)
    kept = sum(at.startswith("g") and at in before.locked for at in before.unhealthy)
    assert before.quorum - lacking(before) >= min(before.quorum, len(fit), desired - kept)
    assert lacking(after) <= lacking(before)


def lacking(row: PathRow) -> int:
    """How many locks are missing until a quorum of healthy voters is locked."""
    fit = set(row.voters) - set(row.unhealthy)
    return max(0, row.quorum - len(fit & set(row.locked)))


def test_a_refused_step_is_avoided_if_there_is_another_path() -> None:
    """Two green nodes vote instead of one blue one, and the leader admits nobody."""
    observation = fleet(3, 3, voters="b2 b3 g1 g2", locked="b2 b3 g1", leader="b2")
    refused = frozenset({(StepKind.ADMIT, "b1")})
    found = plan_handover(observation, BLUES, ETCD, Policy(), refused)
    assert found.path[1].step is not None
    assert found.path[1].step.kind is StepKind.REMOVE
    assert found.path[-1].voters == ("b1", "b2", "b3"), "with other voters it may be admitted"
    three = fleet(3, 3, voters="b2 b3 g1", locked="b2 b3 g1", leader="b2")
    again = plan_handover(three, BLUES, ETCD, Policy(), refused)
    assert again.step is not None
    assert (again.step.kind, again.step.address) == (StepKind.ADMIT, "b1"), "there is no other way"


def test_after_two_refused_admissions_no_third_is_tried() -> None:
    observation = fleet(3, 3, voters="b3 g1 g2 g3", locked="b3 g1 g2", leader="b3")
    refused = frozenset({(StepKind.ADMIT, "b1"), (StepKind.ADMIT, "g9")})
    for tried in (refused, refused - {(StepKind.ADMIT, "g9")}):
        found = plan_handover(observation, BLUES, ETCD, Policy(), tried)
        first = found.path[1].step
        assert first is not None
        expected = (StepKind.REMOVE, None) if len(tried) > 1 else (StepKind.ADMIT, "b2")
        assert first.kind is expected[0]
        assert expected[1] in (None, first.address)


def test_locks_that_ecs_refuses_for_long_are_no_longer_needed() -> None:
    observation = fleet(3, 3, voters="b1 b2 b3 g1", locked="b1", leader="b1")
    refused = frozenset({(StepKind.LOCK, "b2")})
    assert plan_handover(observation, BLUES, ETCD, last_resort_policy(Policy())).step is not None
    found = plan_handover(observation, BLUES, ETCD, last_resort_policy(Policy()), refused)
    assert found.step is not None
    assert (found.step.kind, found.step.address) == (StepKind.REMOVE, "g1")


def test_a_learner_whose_removal_is_refused_stays_and_is_named() -> None:
    observation = fleet(3, 3, voters="b1 b2 b3", learners="g1", locked="b1 b2", leader="b1")
    found = plan_handover(observation, BLUES, ETCD, Policy(), frozenset({(StepKind.REMOVE, "g1")}))
    assert found.decision is PlanDecision.DONE
    assert found.reason.endswith(
        "Some learners remain (g1) because the server rejected the removal."
    )


def test_on_the_way_back_a_node_is_admitted_though_a_voter_is_silent_to_us() -> None:
    """To etcd a frozen node is connected. On the way forward it is better to turn back."""
    back = fleet(3, 3, voters="b1 b2 g1 g2", silent="g1", locked="b1 b2 g2", leader="b1")
    deaf = plan_handover(back, BLUES, ETCD, Policy(), frozenset({(StepKind.REMOVE, "g1")}))
    assert deaf.path[1].step is not None
    assert deaf.path[1].step.kind in (StepKind.ADMIT, StepKind.REMOVE)
    ahead = fleet(3, 3, voters="b1 b2 b3 g1", silent="g1", locked="b1 b2 b3", leader="b1")
    assert plan_handover(ahead, GREENS, ETCD, Policy()).step is None


# Baking


class TestRest:
    policy = Policy(bake_before_majority=True)

    def planned(self, observation: ClusterObservation, policy: Policy | None = None) -> Plan:
        return plan_handover(observation, GREENS, ETCD, policy or self.policy)

    def test_it_rests_before_the_step_from_which_green_may_not_vanish(self) -> None:
        observation = fleet(3, 3, voters="b1 b2 g1", locked="b1 g1 g2", learners="g2")
        found = self.planned(observation)
        assert (found.decision, found.baking, found.needs_green) == (PlanDecision.WAIT, True, False)
        assert found.path[0].quorum_without_green
        assert found.path[1].point_of_no_return

    def test_without_the_policy_it_goes_on(self) -> None:
        observation = fleet(3, 3, voters="b1 b2 g1", locked="b1 g1 g2", learners="g2")
        found = self.planned(observation, Policy())
        assert found.step is not None
        assert (found.step.kind, found.step.address) == (StepKind.PROMOTE, "g2")

    def test_a_wait_for_a_learner_is_no_rest(self) -> None:
        observation = fleet(3, 3, voters="b1 b2 g1", locked="b1 g1 g2", learners="g2", behind="g2")
        assert not self.planned(observation).baking

    def test_it_rests_neither_earlier_nor_later(self) -> None:
        assert self.planned(fleet(3, 3)).decision is PlanDecision.STEP
        past = fleet(3, 3, voters="b1 b2 g1 g2", locked="b1 g1 g2")
        assert self.planned(past).decision is PlanDecision.STEP


def test_a_goal_that_has_vanished_is_refused() -> None:
    gone = Goal(frozenset({"g1", "g2", "g9"}))
    found = plan_handover(fleet(3, 3), gone, ETCD, Policy())
    assert found.decision is PlanDecision.BLOCKED
    assert (
        found.sentence
        == "No task is running at g9 any more. Create a new plan for the running tasks."
    )


def test_a_row_tells_the_tolerance_after_losses() -> None:
    row = plan_handover(fleet(3, 3, silent="b3"), GREENS, ETCD, Policy()).path[0]
    assert (row.tolerance, row.unhealthy) == (0, ("b3",))
    assert row.without(frozenset({"b3", "g1"})) == 0
    assert row.without(frozenset({"b1"})) == -1


def test_following_the_plan_ends_with_green_alone() -> None:
    """The steps in order, as in the log of a rehearsal."""
    path = plan_handover(fleet(3, 3), GREENS, ETCD, Policy()).path
    steps = [row.step for row in path if row.step]
    assert [sketch.words(step) for step in steps] == [
        "lock b1 b2 g1",
        "admit g1",
        "promote g1",
        "remove b2",
        "release b2",
        "lock g2",
        "admit g2",
        "promote g2",
        "remove b3",
        "transfer g1",
        "release b1",
        "lock g3",
        "admit g3",
        "promote g3",
        "remove b1",
    ]


def test_without_writes_votes_go_back_to_blue_and_not_to_green() -> None:
    """An alarm of etcd stops writes, but not changes of members. Blue may not end during it."""
    seen = fleet(3, 3, voters="b1 b2 b3 g1", locked="b1 b2 g1")
    nodes = (
        replace(n, report=replace(n.report, alarms=("alarm NOSPACE",)) if n.report else None)
        for n in seen.nodes
    )
    ringing = replace(seen, nodes=tuple(nodes))
    onward = plan_handover(ringing, GREENS, ETCD, Policy())
    assert onward.decision == PlanDecision.BLOCKED
    assert "alarm NOSPACE" in onward.reason
    assert plan_handover(ringing, BLUES, ETCD, Policy()).decision is PlanDecision.STEP
    assert choose_fallback_goal(analyse_cluster(ringing, ETCD, Policy()), GREENS) == BLUES


@pytest.mark.parametrize("goal", [GREENS, BLUES])
def test_an_unworkable_cluster_is_not_changed(goal: Goal) -> None:
    seen = replace(fleet(3, 3, locked="b1 b2"), unsupported=("Authentication is on.",))
    found = plan_handover(seen, goal, ETCD, Policy())
    assert (found.decision, found.reason) == (PlanDecision.BLOCKED, "Authentication is on.")


def test_voters_that_are_behind_are_waited_for_and_named() -> None:
    found = plan_handover(fleet(3, 3, behind="b2 b3"), GREENS, ETCD, Policy())
    assert (found.decision, found.step, found.advice) == (PlanDecision.WAIT, None, "")
    assert found.reason.startswith("The quorum is lost (b2 is 1,000 log entries behind")
    assert found.reason.endswith("Healthy voters required: 2.")
    assert [row.tolerance for row in found.path] == [-1]


def test_without_tasks_it_waits_for_ecs_unless_the_service_wants_none() -> None:
    for desired, decision in ((0, PlanDecision.BLOCKED), (3, PlanDecision.WAIT)):
        seen = fleet(0, 0, desired=desired, voters="")
        assert (
            plan_handover(seen, goal_for(seen, Colour.GREEN), ETCD, Policy()).decision is decision
        )


def test_an_unknown_comes_before_a_missing_leader() -> None:
    seen = replace(fleet(3, 3, leader=""), unknown=("The table cannot be read.",))
    assert plan_handover(seen, GREENS, ETCD, Policy()).reason == "The table cannot be read."


def test_a_renewal_comes_first_unless_locks_are_refused() -> None:
    seen = fleet(3, 3, locked="b1 b2")
    soon = (replace(n, locked_until=seen.at + 60 if n.locked_until else None) for n in seen.nodes)
    seen = replace(seen, nodes=tuple(soon))
    due = plan_handover(seen, GREENS, ETCD, Policy())
    assert "is about to expire" in due.reason
    admission = frozenset({(StepKind.ADMIT, "g1"), (StepKind.RELEASE, "")})
    assert plan_handover(seen, GREENS, ETCD, Policy(), admission) == due
    locks = plan_handover(seen, GREENS, ETCD, Policy(), frozenset({(StepKind.LOCK, "")}))
    assert "is about to expire" not in locks.reason


# Why a handover cannot go on, and what it does meanwhile.


def test_all_ended_tasks_of_the_goal_are_named_in_order() -> None:
    goal = Goal(frozenset(f"g{at}" for at in range(1, 10)))
    found = plan_handover(fleet(3, 2, learners="g2", gone="g2"), goal, ETCD, Policy())
    assert found.reason == "No task is running at g2, g3, g4, g5, g6, g7, g8, g9 any more."


def test_an_alarm_blocks_a_goal_with_a_single_green_voter() -> None:
    found = plan_handover(
        Sketch("ringing b1").seen, Goal(frozenset({"b1", "b2", "g1"})), ETCD, Policy()
    )
    assert found.advice == "Clear the alarm, then try again."


def test_nobody_is_told_to_stop_a_task_that_has_ended() -> None:
    seen = fleet(3, 3, locked="b1 b2")
    seen = replace(seen, nodes=(*seen.nodes[:-1], replace(seen.nodes[-1], task=None)))
    found = plan_handover(seen, Goal(frozenset({"g1", "g2"})), ETCD, Policy())
    assert found.reason == "Waiting for ECS to start the green tasks (2 of 3 so far)."


# What a turn decides besides the plan. Whole handovers: tests/usecases/test_iterations.py.


def test_a_handover_that_is_overtaken_plans_nothing() -> None:
    look = ClusterState(fleet(3, 3), stopped=False, superseded="d-2 is under way")
    turn = next_iteration(look, Colour.GREEN, None, None, ETCD, Policy())
    assert turn.plan == Plan(PlanDecision.WAIT, None, look.superseded, "", (), needs_green=False)


def test_no_lock_is_planned_for_votes_that_belong_to_a_deployment() -> None:
    look = ClusterState(fleet(3, 0, locked="b1 b2"), stopped=False, busy="d-2")
    turn = next_iteration(look, Colour.BLUE, None, None, ETCD, Policy(), between_deployments=True)
    assert turn.plan.step is None
