"""Tests whole handovers, iteration by iteration, against a simulated Raft cluster.

``MemoryService()`` has the blue voters b1 to b3 (Raft IDs 1 to 3, and b1 leads), the green tasks g1
to g3, which aren't members yet, and the running deployment d-1 (see service.py). ``protect`` sets
task protection outside quorumshift (*foreign* protection). An iteration's ``goal`` becomes blue
when the handover is reversed, ``settle_seconds`` is the pause after it, and ``last_resort`` means
that a stuck reverse handover has relaxed its lock and tolerance rules.

``POLICY`` has a stabilisation time of 2 s and a settle deadline of 20 s. Like etcd, the cluster
refuses an admission ("too young") until its voters have been connected for 5 s.
"""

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
from quorumshift.domain.deployment.rollback import RollbackDecision
from quorumshift.domain.handover.iteration import next_iteration
from quorumshift.domain.handover.memory import Iteration, IterationDecision, StepResult
from quorumshift.domain.handover.steps import LONGEST_SECONDS, Step, StepKind
from quorumshift.domain.serialization import from_json, to_json
from quorumshift.usecases.cluster.observer import Observer
from quorumshift.usecases.cluster.vote_locks import VoteLocks
from quorumshift.usecases.deployment.poll_deployment import PollIntervals, RollbackStatus
from tests.domain.strategies import NO_LEARNERS, NO_TRANSFER
from tests.usecases.handover_runs import POLICY, build_handover
from tests.usecases.service import DEPLOYMENT, MemoryService

BeforeIteration = Callable[[int], None]


def run_handover(
    service: MemoryService,
    goal: Colour = Colour.GREEN,
    meddle: BeforeIteration = lambda number: None,
    policy: Policy = POLICY,
) -> Iteration:
    """Run the state machine's loop until it's done or blocked, and return the last iteration.

    ``meddle`` is called with each iteration's number before it runs. The state passes through JSON.
    """
    handover = build_handover(service, policy)
    iteration: Iteration | None = None
    step_result: StepResult | None = None
    for number in range(1000):
        meddle(number)
        state = handover.observe(DEPLOYMENT)
        iteration = next_iteration(
            state, goal, iteration, step_result, service.raft.dialect, policy
        )
        iteration = from_json(Iteration, to_json(iteration))
        if iteration.decision in (IterationDecision.DONE, IterationDecision.BLOCKED):
            return iteration
        if iteration.decision is IterationDecision.STEP:
            step_result = handover.act(iteration, state, DEPLOYMENT)
            check_locks(service, policy)
        service.clock.sleep(iteration.settle_seconds)
    raise AssertionError(f"no end: {iteration}")


def check_locks(service: MemoryService, policy: Policy) -> None:
    """Check that green votes only while a quorum is locked.

    That isn't always possible while a voter is down, so the model check covers those cases.
    """
    voters = service.voters()
    if not all(node.up for node in service.cluster.voters()):
        return
    if len(service.locked & voters) < quorum(len(voters)) and not policy.allow_unlocked:
        assert not any(address.startswith("g") for address in voters)


@pytest.mark.parametrize("size", [3, 5])
def test_handover_moves_all_votes_to_green_and_passes_the_final_check(size: int) -> None:
    service = MemoryService(size)
    planned = run_handover(service)
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.GREEN)
    assert service.voters() == {f"g{number}" for number in range(1, size + 1)}
    assert build_handover(service).final_check(DEPLOYMENT).result.passed


@pytest.mark.parametrize("turn", range(0, 30, 3))
def test_a_stop_at_any_iteration_returns_the_votes_to_blue(turn: int) -> None:
    service = MemoryService()

    def stop(now: int) -> None:
        if now == turn:
            service.stop(DEPLOYMENT)

    planned = run_handover(service, meddle=stop)
    if planned.goal is Colour.GREEN:  # it was done before the stop
        service.stop(DEPLOYMENT)
        planned = run_handover(service, Colour.BLUE)
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.BLUE)
    assert service.voters() == {"b1", "b2", "b3"}
    assert not any(address.startswith("g") for address in service.locked)


NODES = ("b1", "b2", "b3", "g1", "g2", "g3")


@pytest.mark.parametrize("stopped", [False, True])
@pytest.mark.parametrize(
    "theirs", [set(some) for many in (1, 2) for some in itertools.combinations(NODES, many)]
)
def test_foreign_protection_is_kept_and_reverses_the_handover_if_lock_slots_run_out(
    theirs: set[str], stopped: bool
) -> None:
    """ECS protects at most three tasks here. One protected blue task takes a slot that a green
    voter needs, and two protected green tasks take a slot that blue's quorum needs."""
    service = MemoryService()
    until = {address: service.clock.now() + 50_000 for address in theirs}
    for address in theirs:
        service.protect(address, until[address])

    def meddle(turn: int) -> None:
        assert {a: service.tasks[a].locked_until for a in theirs} == until
        if stopped and turn == 9:
            service.stop(DEPLOYMENT)

    planned = run_handover(service, meddle=meddle)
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


def test_foreign_protection_seen_in_only_one_poll_does_not_reverse_the_handover() -> None:
    """ECS may return a lock before it returns the record that marks the lock as quorumshift's."""
    service = MemoryService()
    dialect = service.raft.dialect
    look = build_handover(service).observe(DEPLOYMENT)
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
def test_short_foreign_protection_is_waited_out_on_blue_and_preserved_on_green(
    goal: Colour,
) -> None:
    """CodeDeploy waits for all protection to expire, so only the foreign protection may remain."""
    service = MemoryService()
    leaving = "b1" if goal is Colour.GREEN else "g1"
    if goal is Colour.BLUE:
        run_handover(service)
        service.stop(DEPLOYMENT)
    service.protect(leaving, theirs := service.clock.now() + 900)
    planned = run_handover(service, goal)
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, goal)
    # A blue task's slot is needed, so the handover has waited for it.
    assert (service.clock.now() > theirs) is (goal is Colour.GREEN)
    assert service.tasks[leaving].locked_until == theirs
    assert leaving not in service.voters()


def test_allow_unlocked_lets_a_handover_finish_without_free_lock_slots() -> None:
    service = MemoryService()
    for address in ("b1", "b2", "b3"):
        service.protect(address, service.clock.now() + 50_000)
    planned = run_handover(service, policy=replace(POLICY, allow_unlocked=True))
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.GREEN)
    assert service.locked == {"b1", "b2", "b3"}


def test_losing_a_green_task_before_the_quorum_needs_green_reverses_the_handover() -> None:
    service = MemoryService()

    def kill(turn: int) -> None:
        if service.cluster.at("g1") is not None and "g2" in service.tasks:
            service.kill("g2")  # and nobody starts another one

    planned = run_handover(service, meddle=kill)
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.BLUE)
    assert planned.rollback_reason
    assert service.voters() == {"b1", "b2", "b3"}


def test_reverse_handover_waits_until_the_deployment_has_stopped() -> None:
    """CodeDeploy may be ending blue already. Then the deployment succeeds, and the votes stay."""
    service = MemoryService()
    run_handover(service)
    before, handover = service.voters(), build_handover(service)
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


def test_locks_are_renewed_while_a_reverse_handover_waits_for_the_stop() -> None:
    service = MemoryService()
    run_handover(service)
    for address, task in service.tasks.items():
        if task.locked_until:
            service.tasks[address] = replace(task, locked_until=service.clock.now() + 60)
    look = build_handover(service).observe(DEPLOYMENT)
    dialect = service.raft.dialect
    found = next_iteration(look, Colour.BLUE, None, None, dialect, POLICY, rolling_back=True)
    assert found.decision is IterationDecision.STEP
    assert found.plan.step is not None
    assert found.plan.step.kind is StepKind.LOCK


def test_a_step_that_is_refused_for_too_long_reverses_the_handover() -> None:
    service = MemoryService()
    service.cluster.nodes["3"].since = 1e9  # never connected for long enough: etcd refuses
    planned = run_handover(service)
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.BLUE)
    assert "too young" in planned.rollback_reason


def test_a_blocked_reverse_handover_waits_for_the_settle_deadline_before_its_last_resort() -> None:
    service = MemoryService()
    while "g1" not in service.voters():
        look = build_handover(service).observe(DEPLOYMENT)
        planned = next_iteration(look, Colour.GREEN, None, None, service.raft.dialect, POLICY)
        build_handover(service).act(planned, look, DEPLOYMENT)
    seen = build_handover(service).observe(DEPLOYMENT)
    unable = replace(service.raft.dialect, removal=False)
    first = next_iteration(seen, Colour.BLUE, None, None, unable, POLICY)
    assert (first.decision, first.last_resort) == (IterationDecision.WAIT, False)
    assert "does not support member removal" in first.reason
    later = ClusterState(replace(seen.cluster, at=seen.cluster.at + 21), stopped=False)
    last = next_iteration(later, Colour.BLUE, first, None, unable, POLICY)
    assert (last.decision, last.last_resort) == (IterationDecision.BLOCKED, True)


def test_an_admission_just_after_a_reconnect_is_retried_within_the_same_iteration() -> None:
    service = MemoryService()
    handover = build_handover(service)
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


def test_a_step_after_a_long_wait_has_no_pause_unless_it_was_refused() -> None:
    """The backoff from waiting, for example for a slow learner, must not delay the next step."""
    service = MemoryService()
    look, dialect = build_handover(service).observe(DEPLOYMENT), service.raft.dialect
    first = next_iteration(look, Colour.GREEN, None, None, dialect, POLICY)
    waited = replace(first, decision=IterationDecision.WAIT, stuck_since=look.cluster.at - 18)
    step = next_iteration(look, Colour.GREEN, waited, None, dialect, POLICY)
    assert (step.decision, step.settle_seconds) == (IterationDecision.STEP, 0)
    again = next_iteration(look, Colour.GREEN, step, StepResult("no"), dialect, POLICY)
    # The pause is a sixth of the 18 s spent stuck.
    assert (again.decision, again.settle_seconds) == (IterationDecision.STEP, 3)


def test_end_step_stops_the_task_by_its_id_rather_than_its_arn(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    service, ended = MemoryService(), []
    monkeypatch.setattr(service, "end_task", lambda task, _: ended.append(task))
    look = build_handover(service).observe(DEPLOYMENT)
    planned = next_iteration(look, Colour.GREEN, None, None, service.raft.dialect, POLICY)
    end = Step(StepKind.END, "b1", "1", "arn:task/cluster/0a1b", "")
    build_handover(service).act(
        replace(planned, plan=replace(planned.plan, step=end)), look, DEPLOYMENT
    )
    assert ended == ["0a1b"]


def test_handover_bakes_and_then_continues_with_bake_before_majority() -> None:
    service = MemoryService()
    policy = replace(POLICY, bake_before_majority=True, stabilisation_seconds=4)
    planned = run_handover(service, policy=policy)
    assert planned.goal is Colour.GREEN
    assert planned.baked


def test_handover_times_out_if_the_cluster_never_elects_a_leader() -> None:
    service = MemoryService()
    service.cluster.leader = None
    service.cluster._election_at = 1e9  # the next election never comes
    look = build_handover(service).observe(DEPLOYMENT)
    first = next_iteration(look, Colour.GREEN, None, None, service.raft.dialect, POLICY)
    assert first.decision is IterationDecision.WAIT
    later = ClusterState(replace(look.cluster, at=look.cluster.at + LONGEST_SECONDS + 1), False)
    last = next_iteration(later, Colour.GREEN, first, None, service.raft.dialect, POLICY)
    assert last.decision is IterationDecision.BLOCKED
    assert "timed out after 40 min" in last.reason


def test_handover_adds_pauses_after_many_iterations_to_limit_its_execution_history() -> None:
    service = MemoryService()
    look = build_handover(service).observe(DEPLOYMENT)
    first = next_iteration(look, Colour.GREEN, None, None, service.raft.dialect, POLICY)
    assert (first.number, first.settle_seconds) == (1, 0)
    for turns in (MAX_UNPAUSED_ITERATIONS - 1, MAX_UNPAUSED_ITERATIONS):
        last = replace(first, number=turns)
        planned = next_iteration(look, Colour.GREEN, last, None, service.raft.dialect, POLICY)
        assert planned.number == turns + 1
        assert planned.settle_seconds == get_min_pause_seconds(turns + 1)
    assert planned.settle_seconds > 0


def test_a_killed_handover_completes_when_it_is_started_again() -> None:
    service = MemoryService()

    class Killed(Exception):
        pass

    def kill(turn: int) -> None:
        if turn == 9:
            raise Killed

    with pytest.raises(Killed):
        run_handover(service, meddle=kill)
    assert run_handover(service).decision is IterationDecision.DONE
    assert service.voters() == {"g1", "g2", "g3"}


def test_a_failed_deployment_is_observed_as_stopped() -> None:
    service = MemoryService()
    service.rollout = replace(service.rollout, progress=DeploymentStatus.FAILED)
    assert build_handover(service).observe(DEPLOYMENT).stopped


def test_a_voter_that_misses_one_poll_keeps_its_vote() -> None:
    service = MemoryService()
    node = service.cluster.at("b3")
    assert node is not None
    voters: list[set[str]] = []

    def blink(turn: int) -> None:
        node.up = turn != 3
        voters.append(service.voters())

    assert run_handover(service, meddle=blink).goal is Colour.GREEN
    # b3 missed the poll of iteration 3, and still votes six iterations later.
    assert "b3" in voters[9], "it was taken out after one look that got no answer"


def test_a_voter_that_stays_unresponsive_is_removed_before_the_healthy_blue_voters() -> None:
    service = MemoryService()
    node = service.cluster.at("b3")
    assert node is not None
    gone_with: list[set[str]] = []

    def silence(turn: int) -> None:
        node.up = turn < 3
        if "b3" not in service.voters() and not gone_with:
            gone_with.append(service.voters())

    assert run_handover(service, meddle=silence).goal is Colour.GREEN
    assert gone_with[0] >= {"b1", "b2"}, "the sick voter leaves first"


def test_reverse_handover_replaces_a_blue_voter_that_stays_unresponsive() -> None:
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

    planned = run_handover(service, meddle=stop)
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.BLUE)
    assert planned.last_resort
    assert service.voters() == {"b1", "b2", "b4"}


@pytest.mark.parametrize("green", ["4", "5", "6"])
def test_handover_completes_even_if_one_green_node_refuses_leadership(
    green: str,
) -> None:
    """By then the quorum needs green, so another node must be tried. ``green`` is the refusing
    node's Raft ID."""
    service = MemoryService()
    service.raft.refusing.add(f"move leadership to {green}")
    planned = run_handover(service)
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.GREEN)


def test_without_leadership_transfer_the_leader_is_stopped_and_awaited_past_the_deadline() -> None:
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

    planned = run_handover(service, meddle=ecs)
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.GREEN)
    assert draining
    assert build_handover(service).final_check(DEPLOYMENT).result.passed


@pytest.mark.parametrize(
    ("dialect", "kind"), [(NO_TRANSFER, StepKind.END), (NO_LEARNERS, StepKind.ADMIT)]
)
def test_a_step_that_lowers_tolerance_is_refused_if_a_voter_died_since_planning(
    dialect: Capabilities, kind: StepKind
) -> None:
    service = MemoryService(5)
    handover = build_handover(service)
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


# How the waits between two polls are counted.


@pytest.mark.parametrize(
    "look",
    [
        RollbackStatus(RollbackDecision.WAIT, "", 0, None, None, None),
        DeploymentObservation(0.0, 0, 3600, Deployment("d-1", DeploymentStatus.RUNNING)),
    ],
)
def test_waits_cut_short_by_events_count_in_full_after_the_early_poll_limit(look: Any) -> None:
    """Each 30 s wait ends after 1 s. The limit keeps the execution's history from overflowing."""
    for _ in range(MAX_EARLY_POLLS + 1):
        look = PollIntervals(
            poll_seconds=30, deadline_seconds=3600, seconds_saved=29
        ).add_elapsed_time(look, 0)
    assert look.waited == MAX_EARLY_POLLS + 30  # 1 s for each early poll, and then a full wait
