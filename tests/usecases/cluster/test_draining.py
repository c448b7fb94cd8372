"""Tests the drain: after a handover, the hook waits a limited time for users to leave blue.

An iteration's ``settle_seconds`` is the pause that follows it, and ``drained_seconds`` is the sum
of the drain's pauses. Its ``goal`` becomes blue when the handover is reversed. The tasks b1 to b3
are blue, and g1 to g3 are green.

The last two arguments of ``decide_drain_wait`` are the seconds drained so far, and the seconds
since the handover began.
"""

from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumshift.domain.cluster.observation import ClusterObservation, Colour, RaftRole
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.handover.iteration import (
    DRAIN_DEADLINE_SECONDS,
    DRAIN_PAUSE_SECONDS,
    DrainWait,
    count_blue_users,
    decide_drain_wait,
    next_iteration,
)
from quorumshift.domain.handover.memory import Iteration, IterationDecision, StepResult
from quorumshift.domain.handover.steps import LONGEST_SECONDS, StepKind
from quorumshift.domain.serialization import from_json, to_json
from quorumshift.usecases.cluster.handover import Handover
from quorumshift.usecases.cluster.observer import Observer
from quorumshift.usecases.cluster.vote_locks import VoteLocks
from tests.domain.strategies import ETCD, dialects, fleet, node, observations, policies
from tests.usecases.service import DEPLOYMENT, MemoryService

POLICY = Policy(
    stabilisation_seconds=2,
    settle_deadline_seconds=20,
    lock_minutes=120,
    drain_connections=10,
    drain_minutes=2,
)
HANDED_OVER = fleet(3, 3, voters="g1 g2 g3", leader="g1", locked="g1 g2 g3")


def with_users(observation: ClusterObservation, **users: int | None) -> ClusterObservation:
    """Set the number of connected users by address. The other nodes report no number."""
    nodes = (replace(node, connections=users.get(node.address)) for node in observation.nodes)
    return replace(observation, nodes=tuple(nodes))


def plan_iteration(
    observation: ClusterObservation,
    last: Iteration | None = None,
    policy: Policy = POLICY,
    *,
    stopped: bool = False,
) -> Iteration:
    """Plan the iteration after ``last``, and pass it through JSON as the state machine does."""
    iteration = next_iteration(
        ClusterState(observation, stopped), Colour.GREEN, last, None, ETCD, policy
    )
    return from_json(Iteration, to_json(iteration))


def test_drain_waits_for_blues_users_until_its_pauses_add_up_to_drain_minutes() -> None:
    seen = with_users(HANDED_OVER, b1=7, b2=5, g1=400)
    planned, handed_out = plan_iteration(seen), 0
    while planned.decision is IterationDecision.WAIT:
        assert planned.reason == (
            f"12 users are still connected to blue (limit 10); waited {handed_out / 60:.1f} of "
            "2 min."
        )
        assert planned.stuck_since is None, "to wait for users is no standstill"
        assert 0 < planned.settle_seconds <= DRAIN_PAUSE_SECONDS
        handed_out += planned.settle_seconds
        assert planned.drained_seconds == handed_out
        planned = plan_iteration(seen, planned)
    assert handed_out == 120, "by the pauses: to the observation no time has passed"
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.GREEN)
    assert "12 users are still connected to blue (limit 10); waited 2.0 of 2 min." in planned.reason


def test_the_last_pause_is_only_as_long_as_the_time_left() -> None:
    seen = with_users(HANDED_OVER, b1=11)
    nearly = replace(plan_iteration(seen), drained_seconds=110)
    assert (
        plan_iteration(seen, nearly).settle_seconds,
        plan_iteration(seen, nearly).drained_seconds,
    ) == (10, 120)


@pytest.mark.parametrize(
    ("users", "decision"),
    [
        ({"b1": 10}, IterationDecision.DONE),
        ({"b1": 11}, IterationDecision.WAIT),
        ({"b1": 4, "b2": 4, "b3": 4}, IterationDecision.WAIT),
        ({"b1": 4, "b2": 4, "b3": None}, IterationDecision.DONE),
        ({"b1": None, "b2": None}, IterationDecision.DONE),
        ({"g1": 400, "g2": 400}, IterationDecision.DONE),
        ({}, IterationDecision.DONE),
    ],
)
def test_drain_waits_only_if_blues_total_connections_exceed_the_limit(
    users: dict[str, int | None], decision: IterationDecision
) -> None:
    assert plan_iteration(with_users(HANDED_OVER, **users)).decision is decision


def test_users_of_an_ended_task_do_not_count() -> None:
    lost = replace(node("b1", RaftRole.VOTER, leader="g1", gone=True), connections=99)
    seen = replace(HANDED_OVER, nodes=(lost, *HANDED_OVER.nodes[1:]))
    assert count_blue_users(seen) is None


def test_drain_has_no_message_if_it_is_disabled_or_no_node_reports_connections() -> None:
    silent = with_users(HANDED_OVER)
    assert decide_drain_wait(silent, POLICY, 0, 0) == DrainWait("", 0)
    asked_for_nothing = replace(POLICY, drain_minutes=0)
    assert decide_drain_wait(with_users(HANDED_OVER, b1=99), asked_for_nothing, 0, 0) == DrainWait(
        "", 0
    )


def test_hook_timeout_is_mentioned_only_if_it_cuts_the_drain_short() -> None:
    many, few = with_users(HANDED_OVER, b1=99), with_users(HANDED_OVER, b1=1)
    assert decide_drain_wait(many, POLICY, 60, DRAIN_DEADLINE_SECONDS).text.endswith(
        "Continuing now so that the lifecycle hook does not time out."
    )
    assert decide_drain_wait(many, POLICY, 120, DRAIN_DEADLINE_SECONDS).text.endswith("of 2 min.")
    assert decide_drain_wait(few, POLICY, 60, DRAIN_DEADLINE_SECONDS).text.endswith("of 2 min.")


def test_the_wait_ends_when_few_users_are_left() -> None:
    first = plan_iteration(with_users(HANDED_OVER, b1=30))
    done = plan_iteration(with_users(HANDED_OVER, b1=9), first)
    assert (first.decision, done.decision) == (IterationDecision.WAIT, IterationDecision.DONE)
    assert "9 users are still connected to blue (limit 10)" in done.reason


def test_without_drain_minutes_there_is_no_wait() -> None:
    planned = plan_iteration(
        with_users(HANDED_OVER, b1=400), policy=replace(POLICY, drain_minutes=0)
    )
    assert planned.decision is IterationDecision.DONE
    assert "user" not in planned.reason  # a drain would report the connected users


def test_drain_message_uses_the_singular_for_one_user() -> None:
    policy = replace(POLICY, drain_connections=0)
    assert plan_iteration(with_users(HANDED_OVER, b1=1), policy=policy).reason.startswith(
        "1 user is still"
    )


def test_a_long_drain_ends_before_the_lifecycle_hook_times_out() -> None:
    """With slow iterations, counting only the pauses would exceed CodeDeploy's timeout."""
    policy = replace(POLICY, drain_minutes=30)
    planned = plan_iteration(with_users(HANDED_OVER, b1=99), policy=policy)
    passed = 0.0
    while planned.decision is IterationDecision.WAIT:
        passed += planned.settle_seconds + 60
        seen = replace(with_users(HANDED_OVER, b1=99), at=HANDED_OVER.at + passed)
        planned = plan_iteration(seen, planned, policy)
    assert planned.decision is IterationDecision.DONE
    assert (
        DRAIN_DEADLINE_SECONDS
        <= passed
        < DRAIN_DEADLINE_SECONDS + 60 + DRAIN_PAUSE_SECONDS
        < LONGEST_SECONDS
    )
    assert "Continuing now so that the lifecycle hook does not time out" in planned.reason


def test_locks_are_renewed_during_the_wait() -> None:
    seen = with_users(HANDED_OVER, b1=99)
    waiting = plan_iteration(seen)
    assert waiting.decision is IterationDecision.WAIT
    ending = tuple(
        replace(n, locked_until=seen.at + 60 if n.locked_until else None) for n in seen.nodes
    )
    renewing = plan_iteration(replace(seen, nodes=ending), waiting)
    assert renewing.plan.step is not None
    assert (renewing.decision, renewing.plan.step.kind) == (IterationDecision.STEP, StepKind.LOCK)
    assert (renewing.settle_seconds, renewing.drained_seconds) == (0, waiting.drained_seconds)
    again = plan_iteration(seen, renewing)
    assert again.drained_seconds == waiting.drained_seconds + DRAIN_PAUSE_SECONDS


def test_rollback_reason_mentions_the_drain_that_a_stop_interrupted() -> None:
    seen = with_users(HANDED_OVER, b1=99)
    back = plan_iteration(seen, plan_iteration(seen), stopped=True)
    assert (back.decision, back.goal) == (IterationDecision.STEP, Colour.BLUE)
    assert back.rollback_reason.startswith(
        "the rollout was stopped while the handover was waiting: "
        "99 users are still connected to blue"
    )


@pytest.mark.extended
@settings(deadline=None)  # a busy machine is no defect
@given(
    seen=observations() | st.just(HANDED_OVER),
    users=st.lists(st.integers(0, 99) | st.none(), min_size=7, max_size=7),
    stopped=st.booleans(),
    dialect=dialects(),
    policy=policies(),
    earlier=st.sampled_from([0.0, 30.0, DRAIN_DEADLINE_SECONDS, LONGEST_SECONDS + 1]),
    drained=st.integers(0, 150),
    last_seen=observations(),
)
def test_draining_delays_only_the_completion_of_a_successful_handover(
    seen: ClusterObservation,
    users: list[int | None],
    stopped: bool,
    dialect: Capabilities,
    policy: Policy,
    earlier: float,
    drained: int,
    last_seen: ClusterObservation,
) -> None:
    """Every other iteration (a step, a reversal, a stop or a timeout) is the same with and without
    draining."""
    told = zip(seen.nodes, users, strict=False)
    crowded = replace(seen, nodes=tuple(replace(n, connections=count) for n, count in told))
    before = ClusterState(replace(last_seen, at=seen.at - earlier), stopped=False)
    last = next_iteration(before, Colour.GREEN, None, None, dialect, policy)
    waiting = replace(last, drained_seconds=drained)
    draining = replace(policy, drain_connections=5, drain_minutes=2)
    look = ClusterState(crowded, stopped)
    without = next_iteration(look, Colour.GREEN, last, None, dialect, policy)
    planned = next_iteration(look, Colour.GREEN, waiting, None, dialect, draining)
    held = planned.drained_seconds - drained
    same = replace(planned, drained_seconds=0)
    if without.decision is IterationDecision.DONE and without.goal is Colour.GREEN:
        assert planned.decision is (IterationDecision.WAIT if held else IterationDecision.DONE)
        same = replace(
            same,
            decision=without.decision,
            reason=without.reason,
            settle_seconds=without.settle_seconds,
        )
    else:
        assert held == 0
    assert same == without


def build_handover(service: MemoryService) -> Handover:
    observer = Observer(service, service.raft, service.clock, POLICY)
    locks = VoteLocks(observer, service, POLICY)
    return Handover(
        observer, service.raft, locks, service, service.clock, POLICY, stop_task=service.end_task
    )


def run_handover(
    service: MemoryService, users: int, stop_after: int | None
) -> tuple[Iteration, list[IterationDecision]]:
    """Run a handover with ``users`` connected to b1, and return its last iteration and all
    decisions.

    The deployment is stopped after ``stop_after`` iterations of draining.
    """
    machine = build_handover(service)
    iteration: Iteration | None = None
    step_result: StepResult | None = None
    decisions: list[IterationDecision] = []
    while iteration is None or iteration.decision not in (
        IterationDecision.DONE,
        IterationDecision.BLOCKED,
    ):
        if (
            decisions.count(IterationDecision.WAIT) == stop_after
            and iteration
            and iteration.drained_seconds
        ):
            service.stop(DEPLOYMENT)
        state = machine.observe(DEPLOYMENT)
        state = replace(state, cluster=with_users(state.cluster, b1=users))
        iteration = next_iteration(
            state, Colour.GREEN, iteration, step_result, service.raft.dialect, POLICY
        )
        decisions.append(iteration.decision)
        if iteration.decision is IterationDecision.STEP:
            step_result = machine.act(iteration, state, DEPLOYMENT)
        service.clock.sleep(iteration.settle_seconds)
        assert len(decisions) < 200
    return iteration, decisions


def test_handover_drains_after_green_has_all_the_votes() -> None:
    service = MemoryService()
    planned, turns = run_handover(service, users=50, stop_after=None)
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.GREEN)
    # Two minutes of draining are eight pauses of 15 s.
    assert turns[-9:] == [IterationDecision.WAIT] * 8 + [IterationDecision.DONE]
    assert service.voters() == {"g1", "g2", "g3"}
    assert planned.drained_seconds == 120


@pytest.mark.parametrize("waits", [1, 4])
def test_a_stop_during_the_drain_reverses_the_handover_immediately(waits: int) -> None:
    service = MemoryService()
    planned, turns = run_handover(service, users=50, stop_after=waits)
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.BLUE)
    assert service.voters() == {"b1", "b2", "b3"}
    last_wait = max(at for at, decision in enumerate(turns) if decision is IterationDecision.WAIT)
    assert turns[last_wait + 1] is IterationDecision.STEP
