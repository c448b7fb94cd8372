"""What the end of a task would do: compared with every failure, with the handover's own turns, and
in examples."""

from __future__ import annotations

from dataclasses import replace
from itertools import combinations

import pytest
from hypothesis import given, settings

from quorumshift import registry
from quorumshift.domain.cluster.health import Decision
from quorumshift.domain.cluster.observation import ClusterObservation, Colour, RaftRole
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.cluster.state import ClusterState, parse_cluster_state
from quorumshift.domain.handover.cluster_analysis import analyse_cluster
from quorumshift.domain.handover.goal import goal_for
from quorumshift.domain.handover.iteration import next_iteration
from quorumshift.domain.handover.memory import Iteration, IterationDecision
from quorumshift.domain.handover.path import PlannerInput, build_current_row
from quorumshift.domain.handover.planner import plan_handover
from quorumshift.domain.handover.steps import LockCover, PathRow, PlanDecision, Step, StepKind
from quorumshift.domain.recovery.repair import simulate_node_replacement
from quorumshift.domain.serialization import from_json
from quorumshift.function_specs import STOP_LEADER
from quorumshift.registry import server_kind
from quorumshift.report.forecast import (
    Objective,
    PlanPreview,
    PredictedOutcome,
    TaskLoss,
    assume_caught_up,
    list_deployment_changes,
    predict_task_losses,
    preview_handover,
    simulate_observation,
)
from tests.crash.faults import read
from tests.crash.recording import reads
from tests.crash.world import World
from tests.domain import cases
from tests.domain.handover.sketch import Sketch
from tests.domain.strategies import (
    ETCD,
    NEITHER,
    TERM,
    dialects,
    fleet,
    node,
    observations,
    policies,
    under_way,
)


def case(name: str) -> PlanPreview:
    """The prospect in one of the planner's cases."""
    asked = cases.question("handover", name)
    dialect, policy = from_json(Capabilities, asked["dialect"]), from_json(Policy, asked["policy"])
    return preview_handover(
        cases.observation("handover", name), Colour(asked["goal"]), dialect, policy
    )


def ahead(seen: ClusterObservation, goal: Colour = Colour.GREEN) -> PlanPreview:
    """The prospect with etcd and the default policy."""
    return preview_handover(seen, goal, ETCD, Policy())


def spare(row: PathRow, dead: str) -> int:
    """By trying all: how many more voters may fail, whichever they are; -1: the quorum is lost."""
    alive = set(row.voters) - set(row.unhealthy) - {dead}
    for count in range(len(alive) + 1):
        for lost in combinations(sorted(alive), count):
            if 2 * len(alive - set(lost)) <= len(row.voters):
                return count - 1
    raise AssertionError("without voters there is no majority")


def test_healthy_voters_stay_healthy_under_a_leader_with_a_longer_log() -> None:
    """A follower may have entries that the leader has not, and win the next election."""
    seen = fleet(3, 0)
    logs = {"b1": 750, "b2": 1000, "b3": 749}
    nodes = tuple(
        replace(node, report=replace(node.report, last_index=log, applied_index=log))
        for node, log in zip(seen.nodes, logs.values(), strict=True)
        if node.report is not None
    )
    found = ahead(replace(seen, nodes=nodes), Colour.BLUE)
    (leader,) = (death for death in found.forecast[0] if death.address == seen.nodes[0].address)
    assert leader.election
    assert leader.outlook is not PredictedOutcome.QUORUM_LOST


@pytest.mark.slow
@settings(max_examples=200, deadline=None)
@given(observations() | under_way(), dialects(), policies())
def test_every_observation_has_a_forecast(
    seen: ClusterObservation, dialect: Capabilities, policy: Policy
) -> None:
    for goal in (Colour.GREEN, Colour.BLUE):
        found = preview_handover(seen, goal, dialect, policy)
        assert len(found.forecast) == len(found.plan.path)
        assert found.safe or found.plan.decision in (PlanDecision.WAIT, PlanDecision.BLOCKED)
        for row, deaths in zip(found.plan.path, found.forecast, strict=True):
            tasks = {node.address for node in found.observation.nodes if node.task}
            assert {death.address for death in deaths} == tasks
            for death in deaths:
                counted = spare(row, death.address)
                assert max(-1, death.tolerance) == counted
                assert death.tolerance == row.without(frozenset({death.address}))
                assert (death.outlook is PredictedOutcome.QUORUM_LOST) is (counted < 0)
                assert death.election is (death.address == row.leader)


@pytest.mark.slow
@settings(max_examples=200, deadline=None)
@given(observations() | under_way(), dialects(), policies())
def test_a_row_read_back_as_an_observation_is_that_row(
    seen: ClusterObservation, dialect: Capabilities, policy: Policy
) -> None:
    check_rows(preview_handover(seen, Colour.GREEN, dialect, policy))


def test_a_path_after_a_renewal_begins_with_the_present_locks() -> None:
    seen = fleet(1, 2, desired=2, voters="b1 g1 g2", locked="g2", silent="g2")
    soon = replace(seen.nodes[-1], locked_until=seen.at + 60)
    seen = replace(seen, nodes=(*seen.nodes[:-1], soon))
    found = preview_handover(seen, Colour.GREEN, ETCD, Policy(tolerance=0, minimum_voters=1))
    assert "is about to expire" in found.plan.reason
    assert found.plan.path[0].locked == ("g2",)


@pytest.mark.slow
@pytest.mark.parametrize("name", cases.names("handover"))
def test_a_row_of_a_case_read_back_is_that_row(name: str) -> None:
    check_rows(case(name))


def test_silent_and_slow_voters_stay_so_in_later_rows() -> None:
    for seen in (fleet(3, 3, silent="b3"), fleet(5, 5, behind="b5", silent="b4")):
        found = ahead(seen)
        assert any(row.step and row.unhealthy for row in found.plan.path)
        check_rows(found)


def check_rows(found: PlanPreview) -> None:
    """From the observation of each row the planner finds the rest of the path."""
    course = Objective(found.goal, found.dialect, found.policy)
    for row in found.plan.path:
        then = simulate_observation(found.observation, row, course)
        scene = PlannerInput(
            analyse_cluster(then, found.dialect, found.policy),
            course.choose_goal(then),
            found.dialect,
            found.policy,
        )
        assert build_current_row(scene) == replace(row, step=None, point_of_no_return=False)


def test_from_each_row_the_rest_of_the_path_is_planned() -> None:
    for size in (3, 4, 5):
        seen = fleet(size, size)
        course = Objective(Colour.GREEN, ETCD, Policy())
        path = course.plan(seen).path
        for at, row in enumerate(path):
            onward = course.plan(simulate_observation(seen, row, course))
            assert kinds(onward.path[1:]) == kinds(path[at + 1 :])


def kinds(rows: tuple[PathRow, ...]) -> list[StepKind]:
    """What the steps do. Which of two equal nodes they take does not matter."""
    return [row.step.kind for row in rows if row.step]


# The turns themselves


def later(found: PlanPreview, row: PathRow, death: TaskLoss) -> tuple[Iteration, Iteration]:
    """What the handover decides after this loss: at once, and after the deadline."""
    course = Objective(found.goal, found.dialect, found.policy)
    seen = simulate_observation(found.observation, row, course)
    nodes = [
        replace(n, colour=Colour.NONE, task=None, ready=False, locked_until=None, report=None)
        if n.address == death.address
        else n
        for n in seen.nodes
        if n.address != death.address or n.role is not RaftRole.NON_MEMBER
    ]
    dead = replace(seen, nodes=tuple(nodes))
    first = next_iteration(
        ClusterState(dead, False), found.goal, None, None, found.dialect, found.policy
    )
    late = replace(dead, at=seen.at + found.policy.settle_deadline_seconds + 1)
    second = next_iteration(
        ClusterState(late, False), found.goal, first, None, found.dialect, found.policy
    )
    return first, second


@pytest.mark.slow
@pytest.mark.parametrize("name", cases.names("handover"))
def test_the_handover_does_what_was_forecast(name: str) -> None:
    found = case(name)
    for row, deaths in zip(found.plan.path, found.forecast, strict=True):
        for death in deaths:
            if death.election or death.outlook is PredictedOutcome.QUORUM_LOST:
                continue  # an election comes first; a lost quorum has nothing to plan
            first, second = later(found, row, death)
            if death.outlook is PredictedOutcome.GOES_ON:
                going = (
                    first.decision in (IterationDecision.STEP, IterationDecision.DONE)
                    or first.plan.baking
                )
                assert first.goal is found.goal
                last_resort = found.goal is Colour.BLUE and second.plan.cover is LockCover.NONE
                assert going or first.memory.unhealthy or (last_resort and second.plan.step)
            elif death.outlook is PredictedOutcome.WAITS:
                assert first.goal is found.goal
                assert first.decision in (IterationDecision.STEP, IterationDecision.WAIT)
            elif death.outlook is PredictedOutcome.TURNS_BACK:
                waiting = (
                    first.decision is IterationDecision.WAIT and "ECS" in first.reason
                )  # and then turns
                assert waiting or Colour.BLUE in (first.goal, second.goal)
            else:
                assert IterationDecision.DONE not in (first.decision, second.decision)


# By example


def test_from_three_to_three_no_single_loss_costs_the_quorum() -> None:
    found = ahead(fleet(3, 3))
    outlooks = {death.outlook for deaths in found.forecast for death in deaths}
    assert outlooks == {PredictedOutcome.GOES_ON, PredictedOutcome.WAITS}
    assert found.ending is not None
    assert found.ending.decision is Decision.PROCEED


def test_a_lost_green_task_is_waited_for_and_a_blue_one_is_not() -> None:
    for deaths in ahead(fleet(3, 3)).forecast:
        for death in deaths:
            waits = death.address.startswith("g")
            assert death.outlook is (PredictedOutcome.WAITS if waits else PredictedOutcome.GOES_ON)


def test_with_a_silent_voter_the_next_loss_costs_the_quorum() -> None:
    now, *_ = ahead(fleet(3, 3, silent="b3")).forecast
    outlooks = {death.address: death.outlook for death in now}
    assert outlooks["b1"] is outlooks["b2"] is PredictedOutcome.QUORUM_LOST
    assert outlooks["b3"] is PredictedOutcome.GOES_ON


def test_too_few_green_nodes_turn_back() -> None:
    found = ahead(fleet(3, 2, desired=2))
    assert found.plan.decision is PlanDecision.BLOCKED
    assert found.outlook is PredictedOutcome.TURNS_BACK
    assert not found.safe


def test_a_raft_that_does_not_tell_its_members_is_stuck() -> None:
    found = case("a-raft-that-does-not-tell-its-members-is-refused")
    assert found.outlook is PredictedOutcome.STUCK
    assert not found.safe


def test_without_a_deployment_new_green_tasks_are_imagined() -> None:
    found = ahead(fleet(3, 0))
    assert found.imagined == ("green-1", "green-2", "green-3")
    assert found.plan.path[-1].voters == found.imagined
    assert ahead(fleet(3, 1)).imagined == ()
    assert ahead(fleet(3, 0), Colour.BLUE).imagined == ()


@pytest.mark.parametrize(
    ("name", "safe"),
    [
        ("done", True),
        ("a-learner-that-lags-is-waited-for", True),
        ("a-missing-green-task-is-waited-for", True),
        ("it-bakes-where-green-may-still-vanish", True),
        ("an-election-is-waited-for", False),
        ("a-lost-quorum-is-waited-for", False),
        ("a-member-list-that-is-not-confirmed-is-waited-for", False),
        ("done-but-one-of-green-is-silent", False),
        ("one-task-cannot-be-locked", False),
    ],
)
def test_a_wait_is_safe_only_if_it_ends_by_itself(name: str, safe: bool) -> None:
    assert case(name).safe is safe


def test_a_renewal_comes_first_and_the_path_is_still_known() -> None:
    found = case("a-lock-about-to-end-is-renewed")
    assert found.plan.step is not None
    assert len(found.plan.path) > 1


def test_a_new_task_does_not_help_if_there_is_no_path() -> None:
    (now,) = case("a-raft-that-cannot-move-leadership-is-refused").forecast
    outlooks = {death.outlook for death in now if death.address.startswith("g")}
    assert outlooks == {PredictedOutcome.TURNS_BACK}


def test_the_loss_of_the_only_node_that_can_remove_others_is_stuck() -> None:
    """Between the first green vote and the second green node, blue can neither admit nor remove."""
    found = case("a-first-contract-cluster-moves-to-green")
    stuck = [
        (row.step.kind, death.address)
        for row, deaths in zip(found.plan.path, found.forecast, strict=True)
        for death in deaths
        if row.step and row.green and death.outlook is PredictedOutcome.STUCK
    ]
    assert stuck == [
        (StepKind(kind), "g1") for kind in ["promote", "transfer", "remove", "release", "lock"]
    ]


def test_green_may_not_end_after_a_way_back_that_leaves_a_green_voter() -> None:
    found = case("back-under-a-first-contract-leader-moves-leadership-first")
    assert found.plan.path[-1].voters == ("b1", "b2", "b3", "g1")
    assert found.ending is not None
    assert found.ending.decision is Decision.ABORT


@pytest.mark.parametrize(
    ("always", "now", "then"),
    [
        ("", "learners g1; behind g1", "voters b1 b2 b3 g1; leader g1; locked b1 g1"),
        ("voters b1 b2", "unready b2 b3 g1", "unready b3"),
        ("limited b2 b3", "", "locked b1"),
        ("blue 9; behind b6; stale b7; leaderless b8; gone b9", "", "locked b1"),
        ("", "", "voters b1 b2"),
        ("behind b3", "", "leader b2"),
        ("", "misinformed b1", ""),
    ],
)
def test_at_a_later_row_all_went_well_but_for_unhealthy_voters(
    always: str, now: str, then: str
) -> None:
    expected = Sketch(f"{always}; {then}").seen
    assert at_row_of(expected, Sketch(f"{always}; {now}").seen) == expected


def at_row_of(then: ClusterObservation, now: ClusterObservation) -> ClusterObservation:
    """What is forecast ``now`` for a row at which the cluster stands as it does ``then``."""
    course = Objective(Colour.GREEN, ETCD, Policy(lock_minutes=120))
    row = build_current_row(
        PlannerInput(
            analyse_cluster(then, ETCD, course.policy),
            course.choose_goal(then),
            ETCD,
            course.policy,
        )
    )
    return simulate_observation(
        now, replace(row, step=Step(StepKind.LOCK, "b1", None, None, "")), course
    )


def test_a_voter_in_an_old_term_does_not_learn_of_a_new_leader() -> None:
    now = Sketch("stale b3").seen
    assert at_row_of(Sketch("stale b3; leader b2").seen, now).node("b3") == now.node("b3")


def test_no_row_is_reached_without_a_leader() -> None:
    with pytest.raises(
        ValueError, match="cannot plan a handover without a leader: There is no leader"
    ):
        at_row_of(fleet(3, 3), fleet(3, 3, leader=""))


def test_an_election_does_not_reach_an_old_leader_that_is_cut_off() -> None:
    seen = fleet(3, 3, voters="b1 b2 g1 g2 g3", locked="b2 g1 g2")
    old = node("g3", RaftRole.VOTER, leader="g3", term=TERM - 1)
    (leader, *_), *_ = ahead(replace(seen, nodes=(*seen.nodes[:-1], old))).forecast
    assert leader == TaskLoss("b1", RaftRole.VOTER, 0, True, PredictedOutcome.TURNS_BACK)


def test_a_lost_voter_is_no_silent_one_for_which_the_tolerance_is_given_up() -> None:
    seen = fleet(3, 1, voters="b1 b2 b3 g1")
    course = Objective(Colour.BLUE, ETCD, Policy(tolerance=2))
    (losses,) = predict_task_losses(seen, ahead(seen).plan.path[:1], course)
    assert losses[-1] == TaskLoss("g1", RaftRole.VOTER, 0, False, PredictedOutcome.STUCK)


def test_a_new_voter_catches_up_and_a_leader_that_was_ended_is_silent() -> None:
    seen, objective = fleet(5, 5), Objective(Colour.GREEN, NEITHER, Policy())
    rows = {row.step.kind: row for row in objective.plan(seen).path if row.step}
    admitted, ended = rows[StepKind.ADMIT], rows[StepKind.END]
    assert (len(admitted.unhealthy), assume_caught_up(admitted).unhealthy) == (1, ())
    assert assume_caught_up(ended).unhealthy == ("b1",)
    then = simulate_observation(seen, ended, objective)
    assert [one.address for one in then.voters if one.report is None] == ["b1"]


@pytest.mark.parametrize("dialect", [ETCD, NEITHER], ids=["learners", "none"])
def test_only_without_learners_an_admission_gives_a_vote(dialect: Capabilities) -> None:
    found = Objective(Colour.GREEN, dialect, Policy()).plan(fleet(5, 5))
    admits = next(row.step for row in found.path if row.step and row.step.kind is StepKind.ADMIT)
    assert replace(found, step=admits).admits_voter is (dialect is NEITHER)


# A whole handover, seen from now.


def test_blue_is_not_kept_unless_the_command_says_so() -> None:
    assert preview_handover(fleet(3, 3), Colour.GREEN, ETCD, Policy()).bake_minutes == 0


def test_a_replacement_is_one_ready_task_more_that_takes_the_vote() -> None:
    policy = Policy(voters="odd")
    seen = simulate_node_replacement(fleet(3, 0, locked="b1 b2 b3"), "b2", policy)
    assert (seen.desired, seen.desired_voters) == (4, 3)
    found = preview_handover(seen, Colour.BLUE, ETCD, policy).plan
    assert found.step == found.path[1].step
    assert found.path[-1].voters == ("a new task", "b1", "b3")


def test_the_plan_is_that_of_the_handover_also_if_it_locks_during_a_wait() -> None:
    seen = fleet(3, 3, unready="g1")
    expected = plan_handover(seen, goal_for(seen, Colour.GREEN), ETCD, Policy())
    assert preview_handover(seen, Colour.GREEN, ETCD, Policy()).plan == expected


# What `plan` lists is what the functions call. The same against real processes, where nothing
# is built and nothing scales: tests/rehearsal/test_every_verb.py.


@pytest.mark.parametrize("engine", ["codedeploy", "ecs"])
def test_a_commit_is_deployed_to_a_service_that_scales(engine: str) -> None:
    world = World(read("build@0 events@0"), engine=engine)
    world.run()
    seen = next(one.value for one in world.functions.invocations if one.state == "Observe")
    found = preview_handover(
        parse_cluster_state(seen).cluster,
        Colour.GREEN,
        server_kind("etcd").capabilities(),
        world.settings.policy,
    )
    listed = list_deployment_changes(
        found.plan.path,
        registry.engine(engine),
        has_build=True,
        saves_snapshots=False,
        has_lambda_checks=False,
    )
    by_lambda = set() if engine == "ecs" else {"lambda:invokefunction"}  # the hooks' destination
    assert {call.lower() for one in listed for call in one.calls} == by_lambda | {
        f"{call.api}:{call.operation}".replace("_", "").replace("stepfunctions", "states")
        for call in world.calls.made
        if not reads(call.operation)
    }


def test_what_only_some_services_do() -> None:
    least = list_deployment_changes(
        (), registry.engine("ecs"), has_build=False, saves_snapshots=False, has_lambda_checks=False
    )
    most = list_deployment_changes(
        (),
        registry.engine("ecs"),
        has_build=True,
        saves_snapshots=True,
        has_lambda_checks=True,
        runs_commands=True,
    )
    assert [(one.calls, bool(one.only_if)) for one in most if one not in least] == [
        (("codebuild:StartBuild",), True),
        (("s3:PutObject",), False),
        (("ecs:RegisterTaskDefinition", "ecs:RunTask"), False),
        (("lambda:InvokeFunction",), False),
    ]


def test_a_raft_that_lacks_calls_is_not_asked_for_them() -> None:
    seen, raft = fleet(4, 4), server_kind("http").capabilities(("learners", "transfer"))
    path = plan_handover(seen, goal_for(seen, Colour.GREEN), raft, Policy()).path
    listed = list_deployment_changes(
        path,
        registry.engine("ecs"),
        has_build=False,
        saves_snapshots=False,
        has_lambda_checks=False,
    )
    assert [one.calls for one in listed[-4:-2]] == [
        ("states:StartExecution", "raft:admit", "raft:remove"),
        STOP_LEADER["Act"],
    ]
