"""Tests the handover planner's decisions, with golden files, invariants and single scenarios.

The *goal* is the set of nodes that should vote in the end, so ``BLUES`` is a reverse handover. A
plan's ``path`` has a row for the current state, and one for the state after each step. The last
argument of ``plan_handover`` lists the steps that the server or ECS keeps refusing.

``fleet(3, 1, silent="b3")`` (see ``tests/domain/strategies.py``) is an observation of three blue
tasks, b1 to b3, and one green task, g1. By default, the blue tasks vote, b1 leads and nothing is
locked. A ``silent`` node doesn't respond, a ``gone`` member's task has stopped, and a member that
is ``behind`` has an empty log.
"""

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
from quorumshift.report.read.handover_simulation import assume_caught_up
from tests.domain import cases
from tests.domain.handover import sketch
from tests.domain.handover.sketch import Sketch
from tests.domain.strategies import (
    ETCD,
    dialects,
    fleet,
    mid_handover_observations,
    observations,
    policies,
)

GREENS = Goal(frozenset({"g1", "g2", "g3"}))
BLUES = Goal(frozenset({"b1", "b2", "b3"}))


def format_row(row: PathRow) -> str:
    step = row.step
    action = f"{step.kind} {' '.join(step.tasks) or step.address}" if step else "now"
    notes = [f"{row.blue}/{row.green} led by {row.leader}"]
    notes.append(f"quorum {row.quorum}, tolerance {row.tolerance}")
    notes += [f"learns: {' '.join(row.learners)}"] if row.learners else []
    notes.append(f"locked: {' '.join(row.locked) or 'nobody'}")
    notes += [f"unhealthy: {' '.join(row.unhealthy)}"] if row.unhealthy else []
    vanish = {"green": row.quorum_without_green, "blue": row.quorum_without_blue}
    notes.append(f"may vanish: {' '.join(c for c, may in vanish.items() if may) or 'neither'}")
    notes += ["POINT OF NO RETURN"] if row.point_of_no_return else []
    return f"{action} → {'; '.join(notes)}"


def format_plan(plan: Plan) -> dict[str, Any]:
    """Convert a plan to the form used in the golden files."""
    return {**to_json(plan), "path": [format_row(row) for row in plan.path]}


@pytest.mark.parametrize("name", cases.list_cases("handover"))
def test_plan_matches_the_golden_file(name: str) -> None:
    asked = cases.load_inputs("handover", name)
    seen = cases.load_observation("handover", name)
    dialect = from_json(Capabilities, asked["dialect"])
    policy = from_json(Policy, asked["policy"])
    plan = plan_handover(seen, goal_for(seen, Colour(asked["goal"])), dialect, policy)
    cases.assert_matches_golden("handover", name, "plan", format_plan(plan))


def test_at_least_20_golden_cases_exist() -> None:
    assert len(cases.list_cases("handover")) >= 20


# Invariants of every plan.


@pytest.mark.extended
@settings(max_examples=400, deadline=None)
@given(observations() | mid_handover_observations(), dialects(), policies())
def test_every_plan_is_well_formed_and_keeps_the_quorum_tolerance_and_locks(
    observation: ClusterObservation, dialect: Capabilities, policy: Policy
) -> None:
    for colour in (Colour.GREEN, Colour.BLUE):
        goal = goal_for(observation, colour)
        plan = plan_handover(observation, goal, dialect, policy)
        assert from_json(Plan, json.loads(json.dumps(to_json(plan)))) == plan
        assert plan.reason
        assert (plan.step is not None) is (plan.decision is PlanDecision.STEP)
        assert bool(plan.advice) is (plan.decision is PlanDecision.BLOCKED)
        inferred = observation.membership is MemberListSource.INFERRED and policy.allow_inferred
        uncertain = not inferred and observation.membership is not MemberListSource.CONFIRMED
        if plan.step and plan.step.kind not in (StepKind.LOCK, StepKind.RELEASE):
            assert not uncertain
            assert not plan.baking
        if plan.path and plan.path[-1].step:
            assert_path_reaches_goal(plan, goal, observation)
            assert_path_is_safe(plan, policy, observation.desired, back=colour is Colour.BLUE)


def assert_path_reaches_goal(plan: Plan, goal: Goal, observation: ClusterObservation) -> None:
    """A path ends with the goal. It may end with some voters more, if tasks are missing; or with
    one more, if only that one could have removed the others."""
    last = plan.path[-1]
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


def assert_path_is_safe(plan: Plan, policy: Policy, desired: int, *, back: bool = False) -> None:
    """Assert that every row keeps the quorum, the required tolerance and its locks."""
    for before, after in pairwise(plan.path):
        healthy = set(after.voters) - set(after.unhealthy)
        floor = min(policy.tolerance, before.tolerance)
        assert after.step is not None
        all_healthy = not assume_caught_up(before).unhealthy
        if back and all_healthy and after.unhealthy == (after.step.address,):
            floor = 0  # while a voter joins without the log, or the leader has been ended
        for dead in combinations(sorted(healthy), max(0, floor)):
            assert 2 * len(healthy - set(dead)) > len(after.voters)
        assert len(after.locked) <= max(desired, len(before.locked))
        changed = set(before.voters) ^ set(after.voters)
        assert len(changed) <= 1
        if changed and plan.cover is LockCover.QUORUM:
            assert_change_keeps_locks(assume_caught_up(before), after, desired)


def assert_change_keeps_locks(before: PathRow, after: PathRow, desired: int) -> None:
    """Before the change as many voters are locked as possible, and after it no more are missing."""
    healthy = set(before.voters) - set(before.unhealthy)
    kept = sum(address.startswith("g") and address in before.locked for address in before.unhealthy)
    assert before.quorum - count_missing_locks(before) >= min(
        before.quorum, len(healthy), desired - kept
    )
    assert count_missing_locks(after) <= count_missing_locks(before)


def count_missing_locks(row: PathRow) -> int:
    """How many locks are missing until a quorum of healthy voters is locked."""
    healthy = set(row.voters) - set(row.unhealthy)
    return max(0, row.quorum - len(healthy & set(row.locked)))


def test_a_refused_step_is_avoided_if_there_is_another_path() -> None:
    """The server refuses to admit b1. With four voters, one can be removed first; with three,
    not."""
    observation = fleet(3, 3, voters="b2 b3 g1 g2", locked="b2 b3 g1", leader="b2")
    refused = frozenset({(StepKind.ADMIT, "b1")})
    plan = plan_handover(observation, BLUES, ETCD, Policy(), refused)
    assert plan.path[1].step is not None
    assert plan.path[1].step.kind is StepKind.REMOVE
    assert plan.path[-1].voters == ("b1", "b2", "b3"), "with other voters it may be admitted"
    three = fleet(3, 3, voters="b2 b3 g1", locked="b2 b3 g1", leader="b2")
    again = plan_handover(three, BLUES, ETCD, Policy(), refused)
    assert again.step is not None
    assert (again.step.kind, again.step.address) == (StepKind.ADMIT, "b1"), "there is no other way"


def test_after_two_refused_admissions_no_third_is_tried() -> None:
    """With only b1 refused, b2 is admitted. With two refusals, a voter is removed instead."""
    observation = fleet(3, 3, voters="b3 g1 g2 g3", locked="b3 g1 g2", leader="b3")
    refused = frozenset({(StepKind.ADMIT, "b1"), (StepKind.ADMIT, "g9")})
    for tried in (refused, refused - {(StepKind.ADMIT, "g9")}):
        plan = plan_handover(observation, BLUES, ETCD, Policy(), tried)
        first = plan.path[1].step
        assert first is not None
        expected = (StepKind.REMOVE, None) if len(tried) > 1 else (StepKind.ADMIT, "b2")
        assert first.kind is expected[0]
        assert expected[1] in (None, first.address)


def test_last_resort_reverse_handover_continues_without_a_lock_that_ecs_refuses() -> None:
    observation = fleet(3, 3, voters="b1 b2 b3 g1", locked="b1", leader="b1")
    refused = frozenset({(StepKind.LOCK, "b2")})
    assert plan_handover(observation, BLUES, ETCD, last_resort_policy(Policy())).step is not None
    plan = plan_handover(observation, BLUES, ETCD, last_resort_policy(Policy()), refused)
    assert plan.step is not None
    assert (plan.step.kind, plan.step.address) == (StepKind.REMOVE, "g1")


def test_handover_finishes_and_reports_a_learner_whose_removal_was_refused() -> None:
    observation = fleet(3, 3, voters="b1 b2 b3", learners="g1", locked="b1 b2", leader="b1")
    plan = plan_handover(observation, BLUES, ETCD, Policy(), frozenset({(StepKind.REMOVE, "g1")}))
    assert plan.decision is PlanDecision.DONE
    assert plan.reason.endswith(
        "Some learners remain (g1) because the server rejected the removal."
    )


def test_unresponsive_green_voter_pauses_a_handover_but_not_a_reverse_handover() -> None:
    """etcd still considers a frozen node connected, so an admission may succeed. A handover to
    green should roll back instead."""
    back = fleet(3, 3, voters="b1 b2 g1 g2", silent="g1", locked="b1 b2 g2", leader="b1")
    deaf = plan_handover(back, BLUES, ETCD, Policy(), frozenset({(StepKind.REMOVE, "g1")}))
    assert deaf.path[1].step is not None
    assert deaf.path[1].step.kind in (StepKind.ADMIT, StepKind.REMOVE)
    ahead = fleet(3, 3, voters="b1 b2 b3 g1", silent="g1", locked="b1 b2 b3", leader="b1")
    assert plan_handover(ahead, GREENS, ETCD, Policy()).step is None


# Baking


class TestBakeBeforeMajority:
    policy = Policy(bake_before_majority=True)

    def planned(self, observation: ClusterObservation, policy: Policy | None = None) -> Plan:
        return plan_handover(observation, GREENS, ETCD, policy or self.policy)

    def test_handover_bakes_just_before_the_quorum_needs_green(self) -> None:
        observation = fleet(3, 3, voters="b1 b2 g1", locked="b1 g1 g2", learners="g2")
        plan = self.planned(observation)
        assert (plan.decision, plan.baking, plan.needs_green) == (PlanDecision.WAIT, True, False)
        assert plan.path[0].quorum_without_green
        assert plan.path[1].point_of_no_return

    def test_handover_does_not_bake_by_default(self) -> None:
        observation = fleet(3, 3, voters="b1 b2 g1", locked="b1 g1 g2", learners="g2")
        plan = self.planned(observation, Policy())
        assert plan.step is not None
        assert (plan.step.kind, plan.step.address) == (StepKind.PROMOTE, "g2")

    def test_waiting_for_a_lagging_learner_does_not_count_as_baking(self) -> None:
        observation = fleet(3, 3, voters="b1 b2 g1", locked="b1 g1 g2", learners="g2", behind="g2")
        assert not self.planned(observation).baking

    def test_handover_does_not_bake_at_the_start_or_once_the_quorum_needs_green(self) -> None:
        assert self.planned(fleet(3, 3)).decision is PlanDecision.STEP
        past = fleet(3, 3, voters="b1 b2 g1 g2", locked="b1 g1 g2")
        assert self.planned(past).decision is PlanDecision.STEP


def test_plan_is_blocked_if_a_task_in_the_goal_no_longer_exists() -> None:
    gone = Goal(frozenset({"g1", "g2", "g9"}))
    plan = plan_handover(fleet(3, 3), gone, ETCD, Policy())
    assert plan.decision is PlanDecision.BLOCKED
    assert (
        plan.sentence
        == "No task is running at g9 any more. Create a new plan for the running tasks."
    )


def test_path_row_computes_the_tolerance_left_after_losing_nodes() -> None:
    row = plan_handover(fleet(3, 3, silent="b3"), GREENS, ETCD, Policy()).path[0]
    assert (row.tolerance, row.unhealthy) == (0, ("b3",))
    assert row.without(frozenset({"b3", "g1"})) == 0  # neither is a healthy voter
    assert row.without(frozenset({"b1"})) == -1  # one short of a quorum


def test_three_node_handover_has_the_expected_step_sequence() -> None:
    """The steps in order, as in the log of a rehearsal."""
    path = plan_handover(fleet(3, 3), GREENS, ETCD, Policy()).path
    steps = [row.step for row in path if row.step]
    assert [sketch.format_step(step) for step in steps] == [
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


def test_server_alarm_blocks_a_handover_but_allows_a_reverse_handover() -> None:
    """An etcd alarm stops writes, but not membership changes. Blue must not stop during one."""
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
def test_plan_is_blocked_for_an_unsupported_cluster(goal: Goal) -> None:
    seen = replace(fleet(3, 3, locked="b1 b2"), unsupported=("Authentication is on.",))
    plan = plan_handover(seen, goal, ETCD, Policy())
    assert (plan.decision, plan.reason) == (PlanDecision.BLOCKED, "Authentication is on.")


def test_plan_waits_and_reports_a_lost_quorum_when_most_voters_lag() -> None:
    plan = plan_handover(fleet(3, 3, behind="b2 b3"), GREENS, ETCD, Policy())
    assert (plan.decision, plan.step, plan.advice) == (PlanDecision.WAIT, None, "")
    # The leader's log has 1,000 entries, as in every fleet().
    assert plan.reason.startswith("The quorum is lost (b2 is 1,000 log entries behind")
    assert plan.reason.endswith("Healthy voters required: 2.")
    assert [row.tolerance for row in plan.path] == [-1]


def test_plan_waits_for_tasks_to_start_unless_the_desired_count_is_zero() -> None:
    for desired, decision in ((0, PlanDecision.BLOCKED), (3, PlanDecision.WAIT)):
        seen = fleet(0, 0, desired=desired, voters="")
        assert (
            plan_handover(seen, goal_for(seen, Colour.GREEN), ETCD, Policy()).decision is decision
        )


def test_read_error_is_reported_in_preference_to_a_missing_leader() -> None:
    seen = replace(fleet(3, 3, leader=""), unknown=("The table cannot be read.",))
    assert plan_handover(seen, GREENS, ETCD, Policy()).reason == "The table cannot be read."


def test_expiring_locks_are_renewed_first_unless_ecs_refuses_locks() -> None:
    seen = fleet(3, 3, locked="b1 b2")
    soon = (replace(n, locked_until=seen.at + 60 if n.locked_until else None) for n in seen.nodes)
    seen = replace(seen, nodes=tuple(soon))
    due = plan_handover(seen, GREENS, ETCD, Policy())
    assert "is about to expire" in due.reason
    admission = frozenset({(StepKind.ADMIT, "g1"), (StepKind.RELEASE, "")})
    assert plan_handover(seen, GREENS, ETCD, Policy(), admission) == due
    locks = plan_handover(seen, GREENS, ETCD, Policy(), frozenset({(StepKind.LOCK, "")}))
    assert "is about to expire" not in locks.reason


# Why a handover cannot continue, and what it does meanwhile.


def test_plan_reason_lists_all_missing_goal_tasks_in_order() -> None:
    goal = Goal(frozenset(f"g{at}" for at in range(1, 10)))
    plan = plan_handover(fleet(3, 2, learners="g2", gone="g2"), goal, ETCD, Policy())
    assert plan.reason == "No task is running at g2, g3, g4, g5, g6, g7, g8, g9 any more."


def test_an_alarm_blocks_a_goal_with_a_single_green_voter() -> None:
    """``ringing b1`` is ``fleet(3, 3)`` with b1 reporting a NOSPACE alarm (see ``sketch.py``)."""
    plan = plan_handover(
        Sketch("ringing b1").seen, Goal(frozenset({"b1", "b2", "g1"})), ETCD, Policy()
    )
    assert plan.advice == "Clear the alarm, then try again."


def test_plan_waits_for_ecs_to_replace_a_stopped_green_task() -> None:
    seen = fleet(3, 3, locked="b1 b2")
    seen = replace(seen, nodes=(*seen.nodes[:-1], replace(seen.nodes[-1], task=None)))
    plan = plan_handover(seen, Goal(frozenset({"g1", "g2"})), ETCD, Policy())
    assert plan.reason == "Waiting for ECS to start the green tasks (2 of 3 so far)."


# What an iteration decides besides the plan. Whole handovers:
# tests/usecases/cluster/test_iterations.py.


def test_superseded_handover_plans_no_steps() -> None:
    look = ClusterState(fleet(3, 3), stopped=False, superseded="d-2 is under way")
    turn = next_iteration(look, Colour.GREEN, None, None, ETCD, Policy())
    assert turn.plan == Plan(PlanDecision.WAIT, None, look.superseded, "", (), needs_green=False)


def test_reconciler_plans_no_lock_while_a_deployment_is_running() -> None:
    look = ClusterState(fleet(3, 0, locked="b1 b2"), stopped=False, busy="d-2")
    turn = next_iteration(look, Colour.BLUE, None, None, ETCD, Policy(), between_deployments=True)
    assert turn.plan.step is None
