"""Whole handovers, iteration by iteration, over a cluster that follows the real rules."""

from __future__ import annotations

import itertools
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from quorumshift.domain.cluster.observation import Colour, Task, quorum
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.deployment.budgets import (
    MAX_EARLY_POLLS,
    MAX_UNPAUSED_ITERATIONS,
    get_min_pause_seconds,
)
from quorumshift.domain.deployment.poll import DeploymentObservation
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus
from quorumshift.domain.handover.iteration import next_iteration
from quorumshift.domain.handover.memory import Iteration, IterationDecision, StepResult
from quorumshift.domain.handover.steps import LONGEST_SECONDS, Step, StepKind
from quorumshift.domain.recovery.rollback import RollbackDecision
from quorumshift.domain.serialization import from_json, to_json
from quorumshift.usecases.observer import Observer
from quorumshift.usecases.vote_locks import VoteLocks
from quorumshift.usecases.watching import PollIntervals, RollbackStatus
from tests.domain.strategies import NO_LEARNERS, NO_TRANSFER
from tests.usecases.handover_runs import POLICY, machine
from tests.usecases.service import DEPLOYMENT, MemoryService

Meddle = Callable[[int], None]


def run(
    service: MemoryService,
    goal: Colour = Colour.GREEN,
    meddle: Meddle = lambda turn: None,
    policy: Policy = POLICY,
) -> Iteration:
    """The state machine's loop until it is done or blocked, with the state through JSON."""
    handover = machine(service, policy)
    planned: Iteration | None = None
    act: StepResult | None = None
    for turn in range(1000):
        meddle(turn)
        look = handover.observe(DEPLOYMENT)
        planned = next_iteration(look, goal, planned, act, service.raft.dialect, policy)
        planned = from_json(Iteration, to_json(planned))
        if planned.decision in (IterationDecision.DONE, IterationDecision.BLOCKED):
            return planned
        if planned.decision is IterationDecision.STEP:
            act = handover.act(planned, look, DEPLOYMENT)
            check_locks(service, policy)
        service.clock.sleep(planned.settle_seconds)
    raise AssertionError(f"no end: {planned}")


def check_locks(service: MemoryService, policy: Policy) -> None:
    """Once votes are locked, a quorum must be left if every unlocked task of one colour ends. While
    a voter is dead this is not always possible; the model check knows when."""
    voters = service.voters()
    if not all(node.up for node in service.cluster.voters()):
        return
    if len(service.locked & voters) < quorum(len(voters)) and not policy.allow_unlocked:
        assert not any(address.startswith("g") for address in voters)


@pytest.mark.parametrize("size", [3, 5])
def test_the_votes_move_from_blue_to_green_and_blue_may_end(size: int) -> None:
    service = MemoryService(size)
    planned = run(service)
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.GREEN)
    assert service.voters() == {f"g{number}" for number in range(1, size + 1)}
    assert machine(service).final_check(DEPLOYMENT).result.passed


@pytest.mark.parametrize("turn", range(0, 30, 3))
def test_a_stop_at_any_turn_brings_the_votes_back(turn: int) -> None:
    service = MemoryService()

    def stop(now: int) -> None:
        if now == turn:
            service.stop(DEPLOYMENT)

    planned = run(service, meddle=stop)
    if planned.goal is Colour.GREEN:  # it was done before the stop
        service.stop(DEPLOYMENT)
        planned = run(service, Colour.BLUE)
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.BLUE)
    assert service.voters() == {"b1", "b2", "b3"}
    assert not any(address.startswith("g") for address in service.locked)


NODES = ("b1", "b2", "b3", "g1", "g2", "g3")


@pytest.mark.parametrize("stopped", [False, True])
@pytest.mark.parametrize(
    "theirs", [set(some) for many in (1, 2) for some in itertools.combinations(NODES, many)]
)
def test_a_task_that_others_protect_takes_a_place_and_stays_protected(
    theirs: set[str], stopped: bool
) -> None:
    """A blue one takes the place that a green voter needs, and so do two green ones that of
    blue's quorum."""
    service = MemoryService()
    until = {address: service.clock.now() + 50_000 for address in theirs}
    for address in theirs:
        service.protect(address, until[address])

    def meddle(turn: int) -> None:
        assert {a: service.tasks[a].locked_until for a in theirs} == until
        if stopped and turn == 9:
            service.stop(DEPLOYMENT)

    planned = run(service, meddle=meddle)
    assert planned.decision is IterationDecision.DONE
    room = len(theirs) == 1 and min(theirs).startswith("g")
    assert (planned.goal is Colour.GREEN) is (room and not stopped)
    if not room:
        assert (
            f"protection on {', '.join(sorted(theirs))} was set outside" in planned.rollback_reason
        )
    policy = replace(POLICY, reconcile=False)
    observer = Observer(service, service.raft, service.clock, policy)
    VoteLocks(observer, service, policy).keep_only_needed_locks(observer.observe(None))
    assert service.locked == theirs


def test_a_single_look_at_a_foreign_lock_does_not_turn_it_back() -> None:
    """ECS may tell the record of a lock later than the lock."""
    service = MemoryService()
    dialect = service.raft.dialect
    look = machine(service).observe(DEPLOYMENT)
    later = look.cluster.at + 50_000
    nodes = tuple(
        replace(node, locked_until=later, foreign_until=later)
        if node.address in ("b1", "b2")
        else node
        for node in look.cluster.nodes
    )
    late = replace(look, cluster=replace(look.cluster, nodes=nodes))
    first = next_iteration(late, Colour.GREEN, None, None, dialect, POLICY)
    assert (first.decision, first.goal) == (IterationDecision.WAIT, Colour.GREEN)
    assert "protection on b1, b2 was set outside quorumshift" in first.reason
    assert (
        next_iteration(look, Colour.GREEN, first, None, dialect, POLICY).decision
        is IterationDecision.STEP
    )


@pytest.mark.parametrize("goal", [Colour.GREEN, Colour.BLUE])
def test_a_short_protection_is_waited_for_or_restored(
    goal: Colour,
) -> None:
    """CodeDeploy waits for the end of every protection: of theirs, but not of ours."""
    service = MemoryService()
    leaving = "b1" if goal is Colour.GREEN else "g1"
    if goal is Colour.BLUE:
        run(service)
        service.stop(DEPLOYMENT)
    service.protect(leaving, theirs := service.clock.now() + 900)
    planned = run(service, goal)
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, goal)
    # A blue task's slot is needed, so the handover has waited for it.
    assert (service.clock.now() > theirs) is (goal is Colour.GREEN)
    assert service.tasks[leaving].locked_until == theirs
    assert leaving not in service.voters()


def test_without_locks_a_handover_needs_no_places_for_them() -> None:
    service = MemoryService()
    for address in ("b1", "b2", "b3"):
        service.protect(address, service.clock.now() + 50_000)
    planned = run(service, policy=replace(POLICY, allow_unlocked=True))
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.GREEN)
    assert service.locked == {"b1", "b2", "b3"}


def test_a_green_task_that_vanishes_before_the_point_of_no_return_turns_it_back() -> None:
    service = MemoryService()

    def kill(turn: int) -> None:
        if service.cluster.at("g1") is not None and "g2" in service.tasks:
            service.kill("g2")  # and nobody starts another one

    planned = run(service, meddle=kill)
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.BLUE)
    assert planned.rollback_reason
    assert service.voters() == {"b1", "b2", "b3"}


def test_votes_go_back_only_after_the_deployment_has_stopped() -> None:
    """CodeDeploy may be ending blue already. Then the deployment succeeds, and the votes stay."""
    service = MemoryService()
    run(service)
    before, handover = service.voters(), machine(service)
    planned: Iteration | None = None
    for turn in range(60):
        look = handover.observe(DEPLOYMENT)
        planned = next_iteration(
            look, Colour.BLUE, planned, None, service.raft.dialect, POLICY, rolling_back=True
        )
        if turn < 20:
            assert service.voters() == before
        if turn == 20:
            assert planned.decision is IterationDecision.WAIT
            assert "Waiting for the deployment to stop" in planned.reason
            service.stop(DEPLOYMENT)
        if planned.decision is IterationDecision.STEP:
            handover.act(planned, look, DEPLOYMENT)
        service.clock.sleep(planned.settle_seconds)
    assert service.voters() == {"b1", "b2", "b3"}


def test_locks_are_renewed_during_the_wait_for_the_stop() -> None:
    service = MemoryService()
    run(service)
    for address, task in service.tasks.items():
        if task.locked_until:
            service.tasks[address] = replace(task, locked_until=service.clock.now() + 60)
    look = machine(service).observe(DEPLOYMENT)
    dialect = service.raft.dialect
    found = next_iteration(look, Colour.BLUE, None, None, dialect, POLICY, rolling_back=True)
    assert found.decision is IterationDecision.STEP
    assert found.plan.step is not None
    assert found.plan.step.kind is StepKind.LOCK


def test_a_step_that_is_refused_for_too_long_turns_it_back() -> None:
    service = MemoryService()
    service.cluster.nodes["3"].since = 1e9  # never connected for long enough: etcd refuses
    planned = run(service)
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.BLUE)
    assert "too young" in planned.rollback_reason


def test_a_way_back_that_is_blocked_waits_before_its_last_resort() -> None:
    service = MemoryService()
    while "g1" not in service.voters():
        look = machine(service).observe(DEPLOYMENT)
        planned = next_iteration(look, Colour.GREEN, None, None, service.raft.dialect, POLICY)
        machine(service).act(planned, look, DEPLOYMENT)
    seen = machine(service).observe(DEPLOYMENT)
    unable = replace(service.raft.dialect, removal=False)
    first = next_iteration(seen, Colour.BLUE, None, None, unable, POLICY)
    assert (first.decision, first.last_resort) == (IterationDecision.WAIT, False)
    assert "does not support member removal" in first.reason
    later = ClusterState(replace(seen.cluster, at=seen.cluster.at + 21), stopped=False)
    last = next_iteration(later, Colour.BLUE, first, None, unable, POLICY)
    assert (last.decision, last.last_resort) == (IterationDecision.BLOCKED, True)


def test_an_early_step_waits_and_costs_no_turn() -> None:
    service = MemoryService()
    handover = machine(service)
    while True:
        look = handover.observe(DEPLOYMENT)
        planned = next_iteration(look, Colour.GREEN, None, None, service.raft.dialect, POLICY)
        if planned.plan.step is not None and planned.plan.step.kind is StepKind.ADMIT:
            break
        handover.act(planned, look, DEPLOYMENT)
    service.cluster.nodes["3"].since = began = service.clock.now()  # it has just reconnected
    assert handover.act(planned, look, DEPLOYMENT) == StepResult("")
    assert 4 < service.clock.now() - began < 10
    assert planned.settle_seconds == 0


def test_no_pause_follows_a_step_that_was_waited_for_unless_it_is_refused() -> None:
    """After a learner that needed a minute, ten seconds were lost."""
    service = MemoryService()
    look, dialect = machine(service).observe(DEPLOYMENT), service.raft.dialect
    first = next_iteration(look, Colour.GREEN, None, None, dialect, POLICY)
    waited = replace(first, decision=IterationDecision.WAIT, stuck_since=look.cluster.at - 18)
    step = next_iteration(look, Colour.GREEN, waited, None, dialect, POLICY)
    assert (step.decision, step.settle_seconds) == (IterationDecision.STEP, 0)
    again = next_iteration(look, Colour.GREEN, step, StepResult("no"), dialect, POLICY)
    assert (again.decision, again.settle_seconds) == (IterationDecision.STEP, 3)


def test_a_task_is_ended_by_its_id(monkeypatch: pytest.MonkeyPatch) -> None:
    service, ended = MemoryService(), []
    monkeypatch.setattr(service, "end_task", lambda task, _: ended.append(task))
    look = machine(service).observe(DEPLOYMENT)
    planned = next_iteration(look, Colour.GREEN, None, None, service.raft.dialect, POLICY)
    end = Step(StepKind.END, "b1", "1", "arn:task/cluster/0a1b", "")
    machine(service).act(replace(planned, plan=replace(planned.plan, step=end)), look, DEPLOYMENT)
    assert ended == ["0a1b"]


def test_it_rests_if_the_policy_requires_it_and_then_goes_on() -> None:
    service = MemoryService()
    policy = replace(POLICY, bake_before_majority=True, stabilisation_seconds=4)
    planned = run(service, policy=policy)
    assert planned.goal is Colour.GREEN
    assert planned.baked


def test_a_cluster_that_never_settles_is_given_up_in_time() -> None:
    service = MemoryService()
    service.cluster.leader = None
    service.cluster._election_at = 1e9
    look = machine(service).observe(DEPLOYMENT)
    first = next_iteration(look, Colour.GREEN, None, None, service.raft.dialect, POLICY)
    assert first.decision is IterationDecision.WAIT
    later = ClusterState(replace(look.cluster, at=look.cluster.at + LONGEST_SECONDS + 1), False)
    last = next_iteration(later, Colour.GREEN, first, None, service.raft.dialect, POLICY)
    assert last.decision is IterationDecision.BLOCKED
    assert "timed out after 40 min" in last.reason


def test_after_many_turns_it_slows_down_to_save_its_history() -> None:
    service = MemoryService()
    look = machine(service).observe(DEPLOYMENT)
    first = next_iteration(look, Colour.GREEN, None, None, service.raft.dialect, POLICY)
    assert (first.number, first.settle_seconds) == (1, 0)
    for turns in (MAX_UNPAUSED_ITERATIONS - 1, MAX_UNPAUSED_ITERATIONS):
        last = replace(first, number=turns)
        planned = next_iteration(look, Colour.GREEN, last, None, service.raft.dialect, POLICY)
        assert planned.number == turns + 1
        assert planned.settle_seconds == get_min_pause_seconds(turns + 1)
    assert planned.settle_seconds > 0


def test_a_handover_that_is_started_again_goes_on_from_what_it_sees() -> None:
    service = MemoryService()

    class Killed(Exception):
        pass

    def kill(turn: int) -> None:
        if turn == 9:
            raise Killed

    with pytest.raises(Killed):
        run(service, meddle=kill)
    assert run(service).decision is IterationDecision.DONE
    assert service.voters() == {"g1", "g2", "g3"}


def test_a_stopped_rollout_is_seen_by_the_look() -> None:
    service = MemoryService()
    service.rollout = replace(service.rollout, progress=DeploymentStatus.FAILED)
    assert machine(service).observe(DEPLOYMENT).stopped


def test_a_voter_that_is_silent_for_one_look_keeps_its_vote() -> None:
    service = MemoryService()
    node = service.cluster.at("b3")
    assert node is not None
    voters: list[set[str]] = []

    def blink(turn: int) -> None:
        node.up = turn != 3
        voters.append(service.voters())

    assert run(service, meddle=blink).goal is Colour.GREEN
    assert "b3" in voters[9], "it was taken out after one look that got no answer"


def test_a_voter_that_stays_silent_is_removed_after_the_stabilisation_time() -> None:
    service = MemoryService()
    node = service.cluster.at("b3")
    assert node is not None
    gone_with: list[set[str]] = []

    def silence(turn: int) -> None:
        node.up = turn < 3
        if "b3" not in service.voters() and not gone_with:
            gone_with.append(service.voters())

    assert run(service, meddle=silence).goal is Colour.GREEN
    assert gone_with[0] >= {"b1", "b2"}, "the sick voter leaves first"


def test_a_way_back_replaces_a_blue_voter_that_stays_silent() -> None:
    service = MemoryService()
    node = service.cluster.at("b3")
    assert node is not None

    def stop(turn: int) -> None:
        node.up = turn < 8
        if turn == 8:
            service.stop(DEPLOYMENT)
        if "b3" in service.tasks and "b3" not in service.voters():
            del service.tasks["b3"]  # its process has ended, and its task with it
            service.tasks["b4"] = Task("arn:b4", "b4", Colour.BLUE, ready=True)

    planned = run(service, meddle=stop)
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.BLUE)
    assert planned.last_resort
    assert service.voters() == {"b1", "b2", "b4"}


@pytest.mark.parametrize("green", ["4", "5", "6"])
def test_after_the_point_of_no_return_another_node_leads_if_one_refuses(
    green: str,
) -> None:
    """There is no way back, and the same node was asked for forty minutes."""
    service = MemoryService()
    service.raft.refusing.add(f"move leadership to {green}")
    planned = run(service)
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.GREEN)


def test_a_leader_that_cannot_hand_over_is_ended_and_waited_for_past_the_deadline() -> None:
    """ECS may drain a task for minutes before it sends SIGTERM."""
    service = MemoryService(5)
    service.raft.dialect = NO_TRANSFER
    draining: list[float] = []

    def ecs(turn: int) -> None:
        if service.stopping:
            assert service.stopping == {"b1"}
            assert service.voters() == {"b1", "g1", "g2", "g3", "g4", "g5"}
            draining.append(service.clock.now())
            if draining[-1] - draining[0] > 3 * POLICY.settle_deadline_seconds:
                service.kill("b1")

    planned = run(service, meddle=ecs)
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.GREEN)
    assert draining
    assert machine(service).final_check(DEPLOYMENT).result.passed


@pytest.mark.parametrize(
    ("dialect", "kind"), [(NO_TRANSFER, StepKind.END), (NO_LEARNERS, StepKind.ADMIT)]
)
def test_no_tolerance_is_spent_that_a_voter_has_used_up_since_the_look(
    dialect: Capabilities, kind: StepKind
) -> None:
    service = MemoryService(5)
    handover = machine(service)
    for _ in range(100):
        look = handover.observe(DEPLOYMENT)
        planned = next_iteration(look, Colour.GREEN, None, None, dialect, POLICY)
        if planned.plan.step and planned.plan.step.kind is kind:
            break
        handover.act(planned, look, DEPLOYMENT)
        service.clock.sleep(1)
    service.kill(dead := max(service.voters()))
    refused = handover.act(planned, look, DEPLOYMENT).refused
    assert refused == f"{dead} stopped responding"
    assert not service.stopping


# How the waits between two looks are counted.


@pytest.mark.parametrize(
    "look",
    [
        RollbackStatus(RollbackDecision.WAIT, "", 0, None, None, None),
        DeploymentObservation(0.0, 0, 3600, Deployment("d-1", DeploymentStatus.RUNNING)),
    ],
)
def test_only_as_many_waits_count_as_short_as_the_history_has_room_for(look: Any) -> None:
    for _ in range(MAX_EARLY_POLLS + 1):
        look = PollIntervals(
            poll_seconds=30, deadline_seconds=3600, seconds_saved=29
        ).add_elapsed_time(look, 0)
    assert look.waited == MAX_EARLY_POLLS + 30
