"""Tests the forecast in ``quorumshift plan``: what happens if a task is lost during a handover.

A plan's ``path`` has a row for the cluster's current state, and a row for its state after each
step. For each row, ``forecast`` has a ``TaskLoss`` per task, with its address, its role, the
remaining tolerance, whether an election follows, and the predicted outcome (``outlook``). The
handover then continues (``GOES_ON``), waits, reverses (``TURNS_BACK``), is stuck, or loses the
quorum.

``fleet(3, 2, silent="b3")`` observes blue tasks b1 to b3 and green tasks g1 and g2. Blue votes, b1
leads, and b3 doesn't respond. ``Sketch("stale b3; leader b2").seen`` builds such an observation
from text (see tests/domain/handover/sketch.py). ``NEITHER`` is a server with neither learners nor
leadership transfer. In a case's name, "first contract" means that the blue nodes can only admit and
promote members.

In a sketch, a ``stale`` node is in an old term, a ``behind`` node lags, a ``leaderless`` node knows
no leader, and a ``misinformed`` node reports the wrong voters. A ``gone`` member has no task, and a
``limited`` one can only admit and promote.
"""

from dataclasses import replace
from itertools import combinations
from types import SimpleNamespace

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
from quorumshift.domain.reconciler.repair import simulate_node_replacement
from quorumshift.domain.serialization import from_json
from quorumshift.function_specs import STOP_LEADER
from quorumshift.registry import server_kind
from quorumshift.report.model.forecast import PlanPreview, PredictedOutcome, TaskLoss
from quorumshift.report.read.deployment_calls import list_deployment_changes
from quorumshift.report.read.handover_simulation import (
    Objective,
    assume_caught_up,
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
    mid_handover_observations,
    node,
    observations,
    policies,
)

PLAIN = SimpleNamespace(
    build_project="", raft=SimpleNamespace(snapshot_days=0), has_command_steps=False, checks=()
)
"""A configuration without a build, snapshots or checks."""
WITH_BUILD = SimpleNamespace(**vars(PLAIN) | {"build_project": "build"})


def preview_named_case(name: str) -> PlanPreview:
    """Preview the handover for one of the planner's test cases (see tests/domain/cases.py)."""
    inputs = cases.load_inputs("handover", name)
    dialect, policy = (
        from_json(Capabilities, inputs["dialect"]),
        from_json(Policy, inputs["policy"]),
    )
    return preview_handover(
        cases.load_observation("handover", name), Colour(inputs["goal"]), dialect, policy
    )


def preview_with_defaults(
    observation: ClusterObservation, goal: Colour = Colour.GREEN
) -> PlanPreview:
    """Preview a handover with etcd and the default policy."""
    return preview_handover(observation, goal, ETCD, Policy())


def brute_force_tolerance(row: PathRow, dead: str) -> int:
    """Return how many more voters can fail after ``dead``, or -1 if the quorum is already lost."""
    alive = set(row.voters) - set(row.unhealthy) - {dead}
    for count in range(len(alive) + 1):
        for lost in combinations(sorted(alive), count):
            if 2 * len(alive - set(lost)) <= len(row.voters):
                return count - 1
    raise AssertionError("without voters there is no majority")


def test_leader_loss_keeps_the_quorum_when_a_follower_has_a_longer_log() -> None:
    """b2 has entries that the leader lacks, and may win the election. b3 must stay healthy."""
    seen = fleet(3, 0)
    logs = {"b1": 750, "b2": 1000, "b3": 749}
    nodes = tuple(
        replace(node, report=replace(node.report, last_index=log, applied_index=log))
        for node, log in zip(seen.nodes, logs.values(), strict=True)
        if node.report is not None
    )
    preview = preview_with_defaults(replace(seen, nodes=nodes), Colour.BLUE)
    (leader,) = (loss for loss in preview.forecast[0] if loss.address == seen.nodes[0].address)
    assert leader.election
    assert leader.outlook is not PredictedOutcome.QUORUM_LOST


@pytest.mark.slow
@settings(max_examples=200, deadline=None)
@given(observations() | mid_handover_observations(), dialects(), policies())
def test_forecast_covers_every_task_and_matches_the_brute_force_tolerance(
    seen: ClusterObservation, dialect: Capabilities, policy: Policy
) -> None:
    for goal in (Colour.GREEN, Colour.BLUE):
        preview = preview_handover(seen, goal, dialect, policy)
        assert len(preview.forecast) == len(preview.plan.path)
        assert preview.safe or preview.plan.decision in (PlanDecision.WAIT, PlanDecision.BLOCKED)
        for row, losses in zip(preview.plan.path, preview.forecast, strict=True):
            tasks = {node.address for node in preview.observation.nodes if node.task}
            assert {loss.address for loss in losses} == tasks
            for loss in losses:
                counted = brute_force_tolerance(row, loss.address)
                assert max(-1, loss.tolerance) == counted
                assert loss.tolerance == row.without(frozenset({loss.address}))
                assert (loss.outlook is PredictedOutcome.QUORUM_LOST) is (counted < 0)
                assert loss.election is (loss.address == row.leader)


@pytest.mark.slow
@settings(max_examples=200, deadline=None)
@given(observations() | mid_handover_observations(), dialects(), policies())
def test_rows_of_random_plans_round_trip_through_simulated_observations(
    seen: ClusterObservation, dialect: Capabilities, policy: Policy
) -> None:
    assert_rows_round_trip(preview_handover(seen, Colour.GREEN, dialect, policy))


def test_path_starts_with_the_current_locks_when_a_lock_needs_renewal() -> None:
    seen = fleet(1, 2, desired=2, voters="b1 g1 g2", locked="g2", silent="g2")
    soon = replace(seen.nodes[-1], locked_until=seen.at + 60)
    seen = replace(seen, nodes=(*seen.nodes[:-1], soon))
    preview = preview_handover(seen, Colour.GREEN, ETCD, Policy(tolerance=0, minimum_voters=1))
    assert "is about to expire" in preview.plan.reason
    assert preview.plan.path[0].locked == ("g2",)


@pytest.mark.slow
@pytest.mark.parametrize("name", cases.list_cases("handover"))
def test_rows_of_planner_cases_round_trip_through_simulated_observations(name: str) -> None:
    assert_rows_round_trip(preview_named_case(name))


def test_unresponsive_and_lagging_voters_stay_unhealthy_in_later_rows() -> None:
    for seen in (fleet(3, 3, silent="b3"), fleet(5, 5, behind="b5", silent="b4")):
        preview = preview_with_defaults(seen)
        assert any(row.step and row.unhealthy for row in preview.plan.path)
        assert_rows_round_trip(preview)


def assert_rows_round_trip(preview: PlanPreview) -> None:
    """Assert that the planner derives each row again from an observation simulated for that row."""
    objective = Objective(preview.goal, preview.dialect, preview.policy)
    for row in preview.plan.path:
        simulated = simulate_observation(preview.observation, row, objective)
        planner_input = PlannerInput(
            analyse_cluster(simulated, preview.dialect, preview.policy),
            objective.choose_goal(simulated),
            preview.dialect,
            preview.policy,
        )
        assert build_current_row(planner_input) == replace(row, step=None, point_of_no_return=False)


def test_replanning_from_any_row_gives_the_remaining_steps() -> None:
    for size in (3, 4, 5):
        seen = fleet(size, size)
        objective = Objective(Colour.GREEN, ETCD, Policy())
        path = objective.plan(seen).path
        for at, row in enumerate(path):
            onward = objective.plan(simulate_observation(seen, row, objective))
            assert list_step_kinds(onward.path[1:]) == list_step_kinds(path[at + 1 :])


def list_step_kinds(rows: tuple[PathRow, ...]) -> list[StepKind]:
    """Return only the steps' kinds, because the choice between equivalent nodes doesn't matter."""
    return [row.step.kind for row in rows if row.step]


# The forecast, compared with the real handover's decisions


def decide_after_loss(
    preview: PlanPreview, row: PathRow, loss: TaskLoss
) -> tuple[Iteration, Iteration]:
    """Return the real handover's decisions right after a loss, and after the settle deadline."""
    objective = Objective(preview.goal, preview.dialect, preview.policy)
    observation = simulate_observation(preview.observation, row, objective)
    nodes = [
        replace(n, colour=Colour.NONE, task=None, ready=False, locked_until=None, report=None)
        if n.address == loss.address
        else n
        for n in observation.nodes
        if n.address != loss.address or n.role is not RaftRole.NON_MEMBER
    ]
    after_loss = replace(observation, nodes=tuple(nodes))
    first = next_iteration(
        ClusterState(after_loss, False), preview.goal, None, None, preview.dialect, preview.policy
    )
    after_deadline = replace(
        after_loss, at=observation.at + preview.policy.settle_deadline_seconds + 1
    )
    second = next_iteration(
        ClusterState(after_deadline, False),
        preview.goal,
        first,
        None,
        preview.dialect,
        preview.policy,
    )
    return first, second


@pytest.mark.slow
@pytest.mark.parametrize("name", cases.list_cases("handover"))
def test_real_handover_decisions_after_a_task_loss_match_the_forecast(name: str) -> None:
    preview = preview_named_case(name)
    for row, losses in zip(preview.plan.path, preview.forecast, strict=True):
        for loss in losses:
            if loss.election or loss.outlook is PredictedOutcome.QUORUM_LOST:
                continue  # an election comes first; a lost quorum has nothing to plan
            first, second = decide_after_loss(preview, row, loss)
            if loss.outlook is PredictedOutcome.GOES_ON:
                going = (
                    first.decision in (IterationDecision.STEP, IterationDecision.DONE)
                    or first.plan.baking
                )
                assert first.goal is preview.goal
                last_resort = preview.goal is Colour.BLUE and second.plan.cover is LockCover.NONE
                assert going or first.memory.unhealthy or (last_resort and second.plan.step)
            elif loss.outlook is PredictedOutcome.WAITS:
                assert first.goal is preview.goal
                assert first.decision in (IterationDecision.STEP, IterationDecision.WAIT)
            elif loss.outlook is PredictedOutcome.TURNS_BACK:
                waiting = (
                    first.decision is IterationDecision.WAIT and "ECS" in first.reason
                )  # it reverses after the wait
                assert waiting or Colour.BLUE in (first.goal, second.goal)
            else:
                assert IterationDecision.DONE not in (first.decision, second.decision)


# By example


def test_three_node_handover_survives_any_single_task_loss() -> None:
    preview = preview_with_defaults(fleet(3, 3))
    outlooks = {loss.outlook for losses in preview.forecast for loss in losses}
    assert outlooks == {PredictedOutcome.GOES_ON, PredictedOutcome.WAITS}
    assert preview.ending is not None
    assert preview.ending.decision is Decision.PROCEED


def test_handover_waits_after_a_green_task_loss_but_continues_after_a_blue_loss() -> None:
    for losses in preview_with_defaults(fleet(3, 3)).forecast:
        for loss in losses:
            waits = loss.address.startswith("g")
            assert loss.outlook is (PredictedOutcome.WAITS if waits else PredictedOutcome.GOES_ON)


def test_losing_a_healthy_voter_loses_the_quorum_if_another_is_unresponsive() -> None:
    now, *_ = preview_with_defaults(fleet(3, 3, silent="b3")).forecast
    outlooks = {loss.address: loss.outlook for loss in now}
    assert outlooks["b1"] is outlooks["b2"] is PredictedOutcome.QUORUM_LOST
    assert outlooks["b3"] is PredictedOutcome.GOES_ON


def test_too_few_green_nodes_are_predicted_to_reverse_the_handover() -> None:
    preview = preview_with_defaults(fleet(3, 2, desired=2))
    assert preview.plan.decision is PlanDecision.BLOCKED
    assert preview.outlook is PredictedOutcome.TURNS_BACK
    assert not preview.safe


def test_handover_is_predicted_stuck_if_the_server_reports_no_member_list() -> None:
    preview = preview_named_case("a-raft-that-does-not-tell-its-members-is-refused")
    assert preview.outlook is PredictedOutcome.STUCK
    assert not preview.safe


def test_preview_uses_placeholder_green_tasks_when_none_are_running() -> None:
    preview = preview_with_defaults(fleet(3, 0))
    assert preview.imagined == ("green-1", "green-2", "green-3")
    assert preview.plan.path[-1].voters == preview.imagined
    assert preview_with_defaults(fleet(3, 1)).imagined == ()
    assert preview_with_defaults(fleet(3, 0), Colour.BLUE).imagined == ()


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
def test_waiting_plan_is_safe_only_if_the_wait_is_sure_to_end_automatically(
    name: str, safe: bool
) -> None:
    assert preview_named_case(name).safe is safe


def test_preview_includes_the_path_when_a_lock_must_be_renewed_first() -> None:
    preview = preview_named_case("a-lock-about-to-end-is-renewed")
    assert preview.plan.step is not None
    assert len(preview.plan.path) > 1


def test_green_task_loss_predicts_a_reversal_if_the_handover_is_impossible_anyway() -> None:
    """Waiting for a replacement task wouldn't help, because the server can't move leadership."""
    (now,) = preview_named_case("a-raft-that-cannot-move-leadership-is-refused").forecast
    outlooks = {loss.outlook for loss in now if loss.address.startswith("g")}
    assert outlooks == {PredictedOutcome.TURNS_BACK}


def test_losing_the_only_node_that_can_remove_members_leaves_the_handover_stuck() -> None:
    """From g1's promotion until a second green node joins, blue can neither admit nor remove."""
    preview = preview_named_case("a-first-contract-cluster-moves-to-green")
    stuck = [
        (row.step.kind, loss.address)
        for row, losses in zip(preview.plan.path, preview.forecast, strict=True)
        for loss in losses
        if row.step and row.green and loss.outlook is PredictedOutcome.STUCK
    ]
    assert stuck == [
        (StepKind(kind), "g1") for kind in ["promote", "transfer", "remove", "release", "lock"]
    ]


def test_stopping_green_is_refused_if_a_reverse_handover_leaves_a_green_voter() -> None:
    """``ending`` is the verdict on stopping the outgoing tasks after the last step."""
    preview = preview_named_case("back-under-a-first-contract-leader-moves-leadership-first")
    assert preview.plan.path[-1].voters == ("b1", "b2", "b3", "g1")
    assert preview.ending is not None
    assert preview.ending.decision is Decision.ABORT


@pytest.mark.parametrize(
    ("always", "now", "then"),
    [
        pytest.param(
            "",
            "learners g1; behind g1",
            "voters b1 b2 b3 g1; leader g1; locked b1 g1",
            id="a lagging learner becomes the leader",
        ),
        pytest.param(
            "voters b1 b2", "unready b2 b3 g1", "unready b3", id="unready nodes become ready"
        ),
        pytest.param("limited b2 b3", "", "locked b1", id="two nodes stay limited"),
        pytest.param(
            "blue 9; behind b6; stale b7; leaderless b8; gone b9",
            "",
            "locked b1",
            id="four of nine blue nodes stay unhealthy",
        ),
        pytest.param("", "", "voters b1 b2", id="a voter is removed"),
        pytest.param(
            "behind b3", "", "leader b2", id="a voter keeps lagging after a leader change"
        ),
        pytest.param("", "misinformed b1", "", id="a misinformed node is corrected"),
    ],
)
def test_simulated_observation_assumes_steps_succeed_and_unhealthy_voters_stay_unhealthy(
    always: str, now: str, then: str
) -> None:
    """``now`` sketches the current cluster, ``then`` the expected one, and ``always`` both."""
    expected = Sketch(f"{always}; {then}").seen
    assert simulate_future_observation(expected, Sketch(f"{always}; {now}").seen) == expected


def simulate_future_observation(
    then: ClusterObservation, now: ClusterObservation
) -> ClusterObservation:
    """Starting from ``now``, simulate the observation for the row that describes ``then``."""
    objective = Objective(Colour.GREEN, ETCD, Policy(lock_minutes=120))
    row = build_current_row(
        PlannerInput(
            analyse_cluster(then, ETCD, objective.policy),
            objective.choose_goal(then),
            ETCD,
            objective.policy,
        )
    )
    return simulate_observation(
        now, replace(row, step=Step(StepKind.LOCK, "b1", None, None, "")), objective
    )


def test_a_voter_in_an_old_term_does_not_learn_of_a_new_leader() -> None:
    now = Sketch("stale b3").seen
    assert simulate_future_observation(Sketch("stale b3; leader b2").seen, now).node(
        "b3"
    ) == now.node("b3")


def test_simulating_a_later_row_fails_without_a_leader() -> None:
    with pytest.raises(
        ValueError, match="cannot plan a handover without a leader: There is no leader"
    ):
        simulate_future_observation(fleet(3, 3), fleet(3, 3, leader=""))


def test_partitioned_former_leader_stays_unhealthy_after_a_predicted_election() -> None:
    """g3 still claims to lead an old term. Losing b1 leaves three healthy voters out of five."""
    seen = fleet(3, 3, voters="b1 b2 g1 g2 g3", locked="b2 g1 g2")
    old = node("g3", RaftRole.VOTER, leader="g3", term=TERM - 1)
    (leader, *_), *_ = preview_with_defaults(replace(seen, nodes=(*seen.nodes[:-1], old))).forecast
    assert leader == TaskLoss("b1", RaftRole.VOTER, 0, True, PredictedOutcome.TURNS_BACK)


def test_required_tolerance_is_not_waived_for_a_voter_whose_task_is_lost() -> None:
    """The planner can waive the required tolerance for an unresponsive voter. The forecast must not
    treat the lost g1 that way, so the reverse handover is stuck."""
    seen = fleet(3, 1, voters="b1 b2 b3 g1")
    objective = Objective(Colour.BLUE, ETCD, Policy(tolerance=2))
    (losses,) = predict_task_losses(seen, preview_with_defaults(seen).plan.path[:1], objective)
    assert losses[-1] == TaskLoss("g1", RaftRole.VOTER, 0, False, PredictedOutcome.STUCK)


def test_forecast_assumes_a_new_voter_catches_up_and_a_stopped_leader_stays_down() -> None:
    seen, objective = fleet(5, 5), Objective(Colour.GREEN, NEITHER, Policy())
    rows = {row.step.kind: row for row in objective.plan(seen).path if row.step}
    admitted, ended = rows[StepKind.ADMIT], rows[StepKind.END]
    assert (len(admitted.unhealthy), assume_caught_up(admitted).unhealthy) == (1, ())
    assert assume_caught_up(ended).unhealthy == ("b1",)
    then = simulate_observation(seen, ended, objective)
    assert [one.address for one in then.voters if one.report is None] == ["b1"]


@pytest.mark.parametrize("dialect", [ETCD, NEITHER], ids=["learners", "none"])
def test_admit_step_adds_a_voter_only_if_the_server_has_no_learners(dialect: Capabilities) -> None:
    plan = Objective(Colour.GREEN, dialect, Policy()).plan(fleet(5, 5))
    admits = next(row.step for row in plan.path if row.step and row.step.kind is StepKind.ADMIT)
    assert replace(plan, step=admits).admits_voter is (dialect is NEITHER)


# Previews of a whole handover


def test_preview_has_no_bake_time_by_default() -> None:
    assert preview_handover(fleet(3, 3), Colour.GREEN, ETCD, Policy()).bake_minutes == 0


def test_node_replacement_preview_adds_a_task_that_takes_over_the_vote() -> None:
    policy = Policy(voters="odd")
    seen = simulate_node_replacement(fleet(3, 0, locked="b1 b2 b3"), "b2", policy)
    assert (seen.desired, seen.desired_voters) == (4, 3)  # one extra task, but no extra voter
    plan = preview_handover(seen, Colour.BLUE, ETCD, policy).plan
    assert plan.step == plan.path[1].step
    assert plan.path[-1].voters == ("a new task", "b1", "b3")


def test_preview_matches_the_real_plan_while_a_green_task_is_not_ready() -> None:
    seen = fleet(3, 3, unready="g1")
    expected = plan_handover(seen, goal_for(seen, Colour.GREEN), ETCD, Policy())
    assert preview_handover(seen, Colour.GREEN, ETCD, Policy()).plan == expected


# `plan` lists the API calls that the Lambda functions make.
# tests/rehearsal/commands/test_every_verb.py checks this against real processes, but without a
# build or auto scaling.


@pytest.mark.parametrize("engine", ["codedeploy", "ecs"])
def test_plan_lists_exactly_the_write_calls_that_a_simulated_deployment_makes(engine: str) -> None:
    """The simulation builds a commit, and deploys it to a service that has auto scaling."""
    world = World(read("build@0 events@0"), engine=engine)
    world.run()
    seen = next(one.value for one in world.functions.invocations if one.state == "Observe")
    preview = preview_handover(
        parse_cluster_state(seen).cluster,
        Colour.GREEN,
        server_kind("etcd").capabilities(),
        world.settings.policy,
    )
    listed = list_deployment_changes(preview.plan.path, registry.engine(engine), WITH_BUILD)
    by_lambda = set() if engine == "ecs" else {"lambda:invokefunction"}  # the hooks' destination
    assert {call.lower() for one in listed for call in one.calls} == by_lambda | {
        f"{call.api}:{call.operation}".replace("_", "").replace("stepfunctions", "states")
        for call in world.calls.made
        if not reads(call.operation)
    }


def test_builds_snapshots_and_custom_checks_add_their_api_calls_to_the_plan() -> None:
    everything = SimpleNamespace(
        build_project="build",
        raft=SimpleNamespace(snapshot_days=7),
        has_command_steps=True,
        checks=[SimpleNamespace(function="check")],
    )
    least = list_deployment_changes((), registry.engine("ecs"), PLAIN)
    most = list_deployment_changes((), registry.engine("ecs"), everything)
    # The build, snapshot, pre-deploy commands and Lambda checks. Only the build is conditional.
    assert [(one.calls, bool(one.only_if)) for one in most if one not in least] == [
        (("codebuild:StartBuild",), True),
        (("s3:PutObject",), False),
        (("ecs:RegisterTaskDefinition", "ecs:RunTask"), False),
        (("lambda:InvokeFunction",), False),
    ]


def test_plan_omits_promote_and_transfer_calls_if_the_server_lacks_them() -> None:
    """``capabilities`` takes the features that the server lacks. The leader's task is stopped
    instead of transferring leadership."""
    seen, raft = fleet(4, 4), server_kind("http").capabilities(("learners", "transfer"))
    path = plan_handover(seen, goal_for(seen, Colour.GREEN), raft, Policy()).path
    listed = list_deployment_changes(path, registry.engine("ecs"), PLAIN)
    # The entries for moving the votes and for stopping the leader.
    assert [one.calls for one in listed[-4:-2]] == [
        ("states:StartExecution", "raft:admit", "raft:remove"),
        STOP_LEADER["Act"],
    ]
