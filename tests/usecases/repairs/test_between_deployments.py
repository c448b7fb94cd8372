"""Tests reconciliation, which keeps the voters in line with the tasks between deployments.

``build_idle_service(3)`` has the voters b1 to b3 (Raft IDs 1 to 3, and b1 leads) and no running
deployment. Its ``size`` is the desired count (see service.py). ``meddle`` runs before each
observation and step. A ``BLOCKED`` reconciliation needs an operator.

``add_external_member`` adds e1 (Raft ID 9), which runs outside the ECS service.
"""

from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumshift.domain.cluster.observation import Colour, RaftRole, Task, quorum
from quorumshift.domain.cluster.state import SAME_CAUSE_SECONDS, ClusterState
from quorumshift.domain.deployment.progress import DeploymentStatus
from quorumshift.domain.handover.iteration import next_iteration
from quorumshift.domain.handover.memory import IterationDecision
from quorumshift.domain.handover.steps import StepKind
from quorumshift.usecases.cluster.observer import Observer
from quorumshift.usecases.cluster.vote_locks import VoteLocks
from quorumshift.usecases.repairs.reconcile import Reconciler, ReconcileResult
from tests.usecases.handover_runs import (
    POLICY,
    FakeHandoverExecutions,
    add_external_member,
    build_handover,
    build_idle_service,
    has_quorum,
    run_reconciliation,
)
from tests.usecases.service import MemoryService


@settings(max_examples=25, deadline=None)
@given(
    size=st.sampled_from([3, 5]),
    losses=st.lists(st.lists(st.integers(0, 4), min_size=1, max_size=2), min_size=1, max_size=4),
)
def test_reconciliation_restores_full_tolerance_after_each_loss_of_a_minority(
    size: int, losses: list[list[int]]
) -> None:
    """Without reconciliation, the second loss would cost the quorum."""
    service = MemoryService(size, green=False)
    service.rollout = replace(service.rollout, progress=DeploymentStatus.SUCCEEDED)
    for started, some in enumerate(losses):
        here = sorted(service.voters())
        for which in {each % size for each in some[: (size - 1) // 2]}:
            service.kill(here[which])
            address = f"n{started}-{which}"
            service.tasks[address] = Task(f"arn:{address}", address, Colour.BLUE, ready=True)
        service.clock.sleep(POLICY.stabilisation_seconds)
        assert run_reconciliation(service).decision is IterationDecision.DONE
        voters = service.cluster.voters()
        assert {node.address for node in voters} == set(service.tasks)
        assert sum(node.up for node in voters) - quorum(size) == (size - 1) // 2


def test_healthy_voters_are_locked_even_if_an_unresponsive_voter_blocks_reconciliation() -> None:
    """Otherwise ECS might stop a healthy voter, which would cost the quorum."""
    service = MemoryService(green=False)
    service.rollout = replace(service.rollout, progress=DeploymentStatus.SUCCEEDED)
    node = service.cluster.at("b3")
    assert node is not None
    node.up = False
    planned = run_reconciliation(service)
    assert planned.decision == IterationDecision.BLOCKED
    assert "b3" in planned.reason
    assert service.locked == {"b1", "b2"}


def test_a_stuck_reconciliation_only_locks_and_never_relaxes_its_safety_rules() -> None:
    """``last_resort`` is the relaxed policy that a stuck reverse handover uses."""
    service = MemoryService(green=False)
    service.kill("b3")
    node = service.cluster.at("b2")
    assert node is not None
    node.up = False
    handover, planned = build_handover(service), None
    for _ in range(100):
        look = ClusterState(handover.observe(None).cluster, stopped=False)
        planned = next_iteration(
            look, Colour.BLUE, planned, None, service.raft.dialect, POLICY, between_deployments=True
        )
        step = planned.plan.step
        assert step is None or step.kind is StepKind.LOCK
        assert not planned.last_resort
        service.clock.sleep(1)
    assert service.voters() == {"b1", "b2", "b3"}


@pytest.mark.parametrize(("before", "wanted"), [(7, 3), (9, 3), (5, 3), (5, 4), (9, 5)])
def test_scale_in_never_stops_a_task_that_still_votes(before: int, wanted: int) -> None:
    service = build_idle_service(before)
    assert run_reconciliation(service).decision is IterationDecision.DONE
    assert service.locked == service.voters() == set(service.tasks)
    service.size = wanted

    def scale_in() -> None:
        service.scale_in()
        assert has_quorum(service)
        assert service.voters() <= service.locked

    planned = run_reconciliation(service, meddle=scale_in)
    scale_in()
    assert planned.decision is IterationDecision.DONE
    assert len(service.tasks) == wanted
    assert service.locked == service.voters() == set(service.tasks)


def test_an_external_read_replica_is_kept_when_a_voter_is_replaced() -> None:
    service = build_idle_service(3)
    add_external_member(service, RaftRole.LEARNER)
    service.kill("b3")
    service.add("b4")
    service.raft.learners = 2  # the server allows a second learner
    planned = run_reconciliation(service)
    assert planned.decision is IterationDecision.DONE, planned
    assert service.voters() == {"b1", "b2", "b4"}
    assert service.cluster.config()["9"] is RaftRole.LEARNER


def test_reconciliation_is_blocked_if_an_external_replica_uses_the_only_learner_slot() -> None:
    service = build_idle_service(3)
    add_external_member(service, RaftRole.LEARNER)
    service.raft.dialect = replace(service.raft.dialect, learners_in_all=1)
    planned = run_reconciliation(service)
    assert planned.decision is IterationDecision.BLOCKED
    assert (
        "no new task can join to replace a failed voter. Remove it from the member list"
        in planned.reason
    )
    assert service.cluster.config()["9"] is RaftRole.LEARNER


def test_an_external_voter_is_kept_and_blocks_reconciliation() -> None:
    service = build_idle_service(3)
    add_external_member(service, RaftRole.VOTER)
    planned = run_reconciliation(service)
    assert planned.decision is IterationDecision.BLOCKED
    assert "e1 is an active voter but is not one of this service's tasks" in planned.reason
    assert service.voters() == {"b1", "b2", "b3", "e1"}


def test_scale_in_does_not_change_the_leader() -> None:
    service = build_idle_service(5)
    service.cluster.leader = "4"
    service.size = 3
    assert run_reconciliation(service).decision is IterationDecision.DONE
    assert service.cluster.leader == "4"


def test_scale_out_locks_new_tasks_before_they_vote() -> None:
    service = build_idle_service(3)
    service.size = 5
    service.add("b4")
    service.add("b5")

    def locked() -> None:
        assert service.voters() - {"b1", "b2", "b3"} <= service.locked

    assert run_reconciliation(service, meddle=locked).decision is IterationDecision.DONE
    assert service.locked == service.voters() == set(service.tasks)


@pytest.mark.parametrize(("rule", "voters"), [("odd", 5), ("3", 3), ("all", 6), ("9", 6)])
def test_voters_setting_determines_how_many_of_six_tasks_vote(rule: str, voters: int) -> None:
    service = build_idle_service(3)
    service.size = 6
    for number in range(4, 7):
        service.add(f"b{number}")
    assert (
        run_reconciliation(service, replace(POLICY, voters=rule)).decision is IterationDecision.DONE
    )
    assert len(service.voters()) == voters
    assert service.locked == service.voters()


@pytest.mark.parametrize("leads", [True, False])
def test_a_stopping_voter_is_removed_while_its_task_still_runs(leads: bool) -> None:
    """This is what happens at a Spot interruption. A leader transfers its leadership first."""
    service = build_idle_service(3)
    run_reconciliation(service)
    service.cluster.leader = "1" if leads else "2"
    began = service.clock.now()
    service.interrupt("b1")
    service.add("b4")
    removed: list[float] = []

    def watch() -> None:
        if "b1" in service.stopping and "b1" not in service.voters():
            removed.append(service.clock.now() - began)
            service.kill("b1")
        assert has_quorum(service)

    assert run_reconciliation(service, meddle=watch).decision is IterationDecision.DONE
    assert removed[0] < 10  # seconds after the interruption
    assert service.locked == service.voters() == {"b2", "b3", "b4"}


def test_voters_are_spread_over_the_zones() -> None:
    """Two of three voters were in one zone, whose loss would cost the quorum."""
    service = build_idle_service(3)
    for address, zone in (("b1", "a"), ("b2", "a"), ("b3", "b")):
        service.tasks[address] = replace(service.tasks[address], zone=zone)
    service.size = 5
    service.add("b4", "b")
    service.add("b5", "c")
    assert (
        run_reconciliation(service, replace(POLICY, voters="3")).decision is IterationDecision.DONE
    )
    assert {service.tasks[address].zone for address in service.voters()} == {"a", "b", "c"}


def test_without_reconcile_nothing_stays_locked() -> None:
    service = build_idle_service(3)
    policy = replace(POLICY, reconcile=False)
    observer = Observer(service, service.raft, service.clock, policy)
    locks = VoteLocks(observer, service, policy)
    service.lock(["arn:b1", "arn:b2"], 60)
    locks.keep_only_needed_locks(observer.observe(None))
    assert not service.locked


# When the reconciler starts an execution, and when it sends an alert.


def poll_reconciler(service: MemoryService) -> ReconcileResult:
    executions: Any = FakeHandoverExecutions()
    return Reconciler(build_handover(service), executions, service.raft.dialect, POLICY).reconcile()


@pytest.mark.parametrize("silent", [False, True])
def test_execution_name_is_reused_for_longer_when_a_voter_is_unresponsive(silent: bool) -> None:
    """A new name would start a new execution, which would repeat the alert."""
    service = build_idle_service(3)
    service.cluster.nodes["3"].up = not silent
    first = poll_reconciler(service).started
    service.cluster.now += SAME_CAUSE_SECONDS
    assert first
    assert (poll_reconciler(service).started == first) is silent


@pytest.mark.parametrize(
    ("lost", "started", "needs_alert"),
    [((), False, False), (("b3",), False, True), (("b2", "b3"), True, False)],
)
def test_below_three_tasks_a_lost_voter_alerts_and_a_lost_quorum_starts_an_execution(
    lost: tuple[str, ...], started: bool, needs_alert: bool
) -> None:
    """The execution then reports the lost quorum itself."""
    service = build_idle_service(3)
    service.lock(["arn:b1", "arn:b2", "arn:b3"], POLICY.lock_minutes)
    service.size = min(2, 3 - len(lost))
    for address in lost:
        service.kill(address)
    found = poll_reconciler(service)
    assert (bool(found.started), found.needs_alert) == (started, needs_alert)


def test_an_unsupported_server_blocks_reconciliation_and_needs_an_alert() -> None:
    service = build_idle_service(3)
    view = replace(service.raft.observe(list(service.tasks)), unsupported=("It is too old.",))
    service.raft.observe = lambda addresses: view
    assert poll_reconciler(service) == ReconcileResult(
        "", "It is too old.", needs_alert=True, blocked=True
    )
