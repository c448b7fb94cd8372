"""Before blue may stop, the handover waits for its users, but not for ever."""

from __future__ import annotations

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
from quorumshift.usecases.handover import Handover
from quorumshift.usecases.observer import Observer
from quorumshift.usecases.vote_locks import VoteLocks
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


def with_users(seen: ClusterObservation, **users: int | None) -> ClusterObservation:
    """The observation with these users at these addresses. The other nodes do not tell theirs."""
    nodes = (replace(node, connections=users.get(node.address)) for node in seen.nodes)
    return replace(seen, nodes=tuple(nodes))


def turn(
    seen: ClusterObservation,
    last: Iteration | None = None,
    policy: Policy = POLICY,
    *,
    stopped: bool = False,
) -> Iteration:
    planned = next_iteration(ClusterState(seen, stopped), Colour.GREEN, last, None, ETCD, policy)
    return from_json(Iteration, to_json(planned))


def test_it_waits_for_blues_users_and_counts_its_pauses() -> None:
    seen = with_users(HANDED_OVER, b1=7, b2=5, g1=400)
    planned, handed_out = turn(seen), 0
    while planned.decision is IterationDecision.WAIT:
        assert planned.reason == (
            f"12 users are still connected to blue (limit 10); waited {handed_out / 60:.1f} of "
            "2 min."
        )
        assert planned.stuck_since is None, "to wait for users is no standstill"
        assert 0 < planned.settle_seconds <= DRAIN_PAUSE_SECONDS
        handed_out += planned.settle_seconds
        assert planned.drained_seconds == handed_out
        planned = turn(seen, planned)
    assert handed_out == 120, "by the pauses: to the observation no time has passed"
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.GREEN)
    assert "12 users are still connected to blue (limit 10); waited 2.0 of 2 min." in planned.reason


def test_the_last_pause_is_only_as_long_as_the_time_left() -> None:
    seen = with_users(HANDED_OVER, b1=11)
    nearly = replace(turn(seen), drained_seconds=110)
    assert (turn(seen, nearly).settle_seconds, turn(seen, nearly).drained_seconds) == (10, 120)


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
def test_the_users_that_blue_reports_are_counted(
    users: dict[str, int | None], decision: IterationDecision
) -> None:
    assert turn(with_users(HANDED_OVER, **users)).decision is decision


def test_users_of_an_ended_task_do_not_count() -> None:
    lost = replace(node("b1", RaftRole.VOTER, leader="g1", gone=True), connections=99)
    seen = replace(HANDED_OVER, nodes=(lost, *HANDED_OVER.nodes[1:]))
    assert count_blue_users(seen) is None


def test_without_a_wait_users_are_not_mentioned() -> None:
    silent = with_users(HANDED_OVER)
    assert decide_drain_wait(silent, POLICY, 0, 0) == DrainWait("", 0)
    asked_for_nothing = replace(POLICY, drain_minutes=0)
    assert decide_drain_wait(with_users(HANDED_OVER, b1=99), asked_for_nothing, 0, 0) == DrainWait(
        "", 0
    )


def test_that_time_is_up_is_said_only_if_users_are_left() -> None:
    many, few = with_users(HANDED_OVER, b1=99), with_users(HANDED_OVER, b1=1)
    assert decide_drain_wait(many, POLICY, 60, DRAIN_DEADLINE_SECONDS).text.endswith(
        "Continuing now so that the lifecycle hook does not time out."
    )
    assert decide_drain_wait(many, POLICY, 120, DRAIN_DEADLINE_SECONDS).text.endswith("of 2 min.")
    assert decide_drain_wait(few, POLICY, 60, DRAIN_DEADLINE_SECONDS).text.endswith("of 2 min.")


def test_the_wait_ends_when_few_users_are_left() -> None:
    first = turn(with_users(HANDED_OVER, b1=30))
    done = turn(with_users(HANDED_OVER, b1=9), first)
    assert (first.decision, done.decision) == (IterationDecision.WAIT, IterationDecision.DONE)
    assert "9 users are still connected to blue (limit 10)" in done.reason


def test_without_drain_minutes_there_is_no_wait() -> None:
    planned = turn(with_users(HANDED_OVER, b1=400), policy=replace(POLICY, drain_minutes=0))
    assert planned.decision is IterationDecision.DONE
    assert "user" not in planned.reason


def test_a_single_user_is_singular() -> None:
    policy = replace(POLICY, drain_connections=0)
    assert turn(with_users(HANDED_OVER, b1=1), policy=policy).reason.startswith("1 user is still")


def test_the_answer_is_in_time_even_with_many_drain_minutes() -> None:
    """With slow turns the pauses alone would take longer than CodeDeploy waits."""
    policy = replace(POLICY, drain_minutes=30)
    planned = turn(with_users(HANDED_OVER, b1=99), policy=policy)
    passed = 0.0
    while planned.decision is IterationDecision.WAIT:
        passed += planned.settle_seconds + 60
        seen = replace(with_users(HANDED_OVER, b1=99), at=HANDED_OVER.at + passed)
        planned = turn(seen, planned, policy)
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
    waiting = turn(seen)
    assert waiting.decision is IterationDecision.WAIT
    ending = tuple(
        replace(n, locked_until=seen.at + 60 if n.locked_until else None) for n in seen.nodes
    )
    renewing = turn(replace(seen, nodes=ending), waiting)
    assert renewing.plan.step is not None
    assert (renewing.decision, renewing.plan.step.kind) == (IterationDecision.STEP, StepKind.LOCK)
    assert (renewing.settle_seconds, renewing.drained_seconds) == (0, waiting.drained_seconds)
    again = turn(seen, renewing)
    assert again.drained_seconds == waiting.drained_seconds + DRAIN_PAUSE_SECONDS


def test_after_a_stop_the_reason_names_the_wait() -> None:
    seen = with_users(HANDED_OVER, b1=99)
    back = turn(seen, turn(seen), stopped=True)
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
def test_the_wait_for_users_only_delays_the_answer(
    seen: ClusterObservation,
    users: list[int | None],
    stopped: bool,
    dialect: Capabilities,
    policy: Policy,
    earlier: float,
    drained: int,
    last_seen: ClusterObservation,
) -> None:
    """No step, no way back, no stop and no giving up comes a turn later because of the wait."""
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


def handover(service: MemoryService) -> Handover:
    observer = Observer(service, service.raft, service.clock, POLICY)
    locks = VoteLocks(observer, service, POLICY)
    return Handover(
        observer, service.raft, locks, service, service.clock, POLICY, stop_task=service.end_task
    )


def run(
    service: MemoryService, users: int, stop_after: int | None
) -> tuple[Iteration, list[IterationDecision]]:
    """The state machine's loop. ``stop_after``: stop the deployment after so many turns that waited
    for users."""
    machine = handover(service)
    planned: Iteration | None = None
    act: StepResult | None = None
    turns: list[IterationDecision] = []
    while planned is None or planned.decision not in (
        IterationDecision.DONE,
        IterationDecision.BLOCKED,
    ):
        if (
            turns.count(IterationDecision.WAIT) == stop_after
            and planned
            and planned.drained_seconds
        ):
            service.stop(DEPLOYMENT)
        look = machine.observe(DEPLOYMENT)
        look = replace(look, cluster=with_users(look.cluster, b1=users))
        planned = next_iteration(look, Colour.GREEN, planned, act, service.raft.dialect, POLICY)
        turns.append(planned.decision)
        if planned.decision is IterationDecision.STEP:
            act = machine.act(planned, look, DEPLOYMENT)
        service.clock.sleep(planned.settle_seconds)
        assert len(turns) < 200
    return planned, turns


def test_a_handover_waits_after_the_votes_have_moved() -> None:
    service = MemoryService()
    planned, turns = run(service, users=50, stop_after=None)
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.GREEN)
    assert turns[-9:] == [IterationDecision.WAIT] * 8 + [IterationDecision.DONE]
    assert service.voters() == {"g1", "g2", "g3"}
    assert planned.drained_seconds == 120


@pytest.mark.parametrize("waits", [1, 4])
def test_a_stop_during_the_wait_brings_the_votes_back_at_once(waits: int) -> None:
    service = MemoryService()
    planned, turns = run(service, users=50, stop_after=waits)
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.BLUE)
    assert service.voters() == {"b1", "b2", "b3"}
    last_wait = max(at for at, decision in enumerate(turns) if decision is IterationDecision.WAIT)
    assert turns[last_wait + 1] is IterationDecision.STEP
