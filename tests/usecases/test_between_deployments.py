"""The turns of an execution without a deployment, over a cluster that follows the real rules."""

from __future__ import annotations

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
from quorumshift.usecases.observer import Observer
from quorumshift.usecases.reconciling import Reconciler, ReconcileResult
from quorumshift.usecases.vote_locks import VoteLocks
from tests.usecases.handover_runs import (
    POLICY,
    Executions,
    add_elsewhere,
    has_quorum,
    machine,
    quiet,
    reconcile,
)
from tests.usecases.service import MemoryService


@settings(max_examples=25, deadline=None)
@given(
    size=st.sampled_from([3, 5]),
    losses=st.lists(st.lists(st.integers(0, 4), min_size=1, max_size=2), min_size=1, max_size=4),
)
def test_losses_that_the_cluster_tolerates_never_add_up(size: int, losses: list[list[int]]) -> None:
    """Again and again a minority of the voters is lost at once. The votes follow the tasks, so the
    tolerance is the same as before. Else the second loss would be the last."""
    service = MemoryService(size, green=False)
    service.rollout = replace(service.rollout, progress=DeploymentStatus.SUCCEEDED)
    for started, some in enumerate(losses):
        here = sorted(service.voters())
        for which in {each % size for each in some[: (size - 1) // 2]}:
            service.kill(here[which])
            address = f"n{started}-{which}"
            service.tasks[address] = Task(f"arn:{address}", address, Colour.BLUE, ready=True)
        service.clock.sleep(POLICY.stabilisation_seconds)
        assert reconcile(service).decision is IterationDecision.DONE
        voters = service.cluster.voters()
        assert {node.address for node in voters} == set(service.tasks)
        assert sum(node.up for node in voters) - quorum(size) == (size - 1) // 2


def test_the_other_votes_are_locked_before_people_are_told_of_a_silent_one() -> None:
    """Otherwise ECS may end one of them, and the quorum with it."""
    service = MemoryService(green=False)
    service.rollout = replace(service.rollout, progress=DeploymentStatus.SUCCEEDED)
    node = service.cluster.at("b3")
    assert node is not None
    node.up = False
    planned = reconcile(service)
    assert planned.decision == IterationDecision.BLOCKED
    assert "b3" in planned.reason
    assert service.locked == {"b1", "b2"}


def test_there_is_no_last_resort() -> None:
    service = MemoryService(green=False)
    service.kill("b3")
    node = service.cluster.at("b2")
    assert node is not None
    node.up = False
    handover, planned = machine(service), None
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
def test_fewer_tasks_are_wanted_and_ecs_ends_none_that_votes(before: int, wanted: int) -> None:
    service = quiet(before)
    assert reconcile(service).decision is IterationDecision.DONE
    assert service.locked == service.voters() == set(service.tasks)
    service.size = wanted

    def scale_in() -> None:
        service.scale_in()
        assert has_quorum(service)
        assert service.voters() <= service.locked

    planned = reconcile(service, meddle=scale_in)
    scale_in()
    assert planned.decision is IterationDecision.DONE
    assert len(service.tasks) == wanted
    assert service.locked == service.voters() == set(service.tasks)


def test_a_read_replica_outside_the_service_stays() -> None:
    service = quiet(3)
    add_elsewhere(service, RaftRole.LEARNER)
    service.kill("b3")
    service.add("b4")
    service.raft.learners = 2
    planned = reconcile(service)
    assert planned.decision is IterationDecision.DONE, planned
    assert service.voters() == {"b1", "b2", "b4"}
    assert service.cluster.config()["9"] is RaftRole.LEARNER


def test_a_read_replica_in_the_place_of_the_next_voter_is_told_before_a_vote_is_lost() -> None:
    service = quiet(3)
    add_elsewhere(service, RaftRole.LEARNER)
    service.raft.dialect = replace(service.raft.dialect, learners_in_all=1)
    planned = reconcile(service)
    assert planned.decision is IterationDecision.BLOCKED
    assert (
        "no new task can join to replace a failed voter. Remove it from the member list"
        in planned.reason
    )
    assert service.cluster.config()["9"] is RaftRole.LEARNER


def test_a_voter_outside_the_service_stays_and_people_are_told() -> None:
    service = quiet(3)
    add_elsewhere(service, RaftRole.VOTER)
    planned = reconcile(service)
    assert planned.decision is IterationDecision.BLOCKED
    assert "e1 is an active voter but is not one of this service's tasks" in planned.reason
    assert service.voters() == {"b1", "b2", "b3", "e1"}


def test_a_leader_that_keeps_its_task_keeps_the_lead() -> None:
    service = quiet(5)
    service.cluster.leader = "4"
    service.size = 3
    assert reconcile(service).decision is IterationDecision.DONE
    assert service.cluster.leader == "4"


def test_more_tasks_are_locked_before_they_vote() -> None:
    service = quiet(3)
    service.size = 5
    service.add("b4")
    service.add("b5")

    def locked() -> None:
        assert service.voters() - {"b1", "b2", "b3"} <= service.locked

    assert reconcile(service, meddle=locked).decision is IterationDecision.DONE
    assert service.locked == service.voters() == set(service.tasks)


@pytest.mark.parametrize(("rule", "voters"), [("odd", 5), ("3", 3), ("all", 6), ("9", 6)])
def test_not_every_task_has_to_vote(rule: str, voters: int) -> None:
    service = quiet(3)
    service.size = 6
    for number in range(4, 7):
        service.add(f"b{number}")
    assert reconcile(service, replace(POLICY, voters=rule)).decision is IterationDecision.DONE
    assert len(service.voters()) == voters
    assert service.locked == service.voters()


@pytest.mark.parametrize("leads", [True, False])
def test_who_is_told_to_stop_takes_part_in_its_own_departure(leads: bool) -> None:
    """As at a Spot interruption. It hands leadership over, and is removed while it still runs."""
    service = quiet(3)
    reconcile(service)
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

    assert reconcile(service, meddle=watch).decision is IterationDecision.DONE
    assert removed[0] < 10
    assert service.locked == service.voters() == {"b2", "b3", "b4"}


def test_voters_are_spread_over_the_zones() -> None:
    """Two of three voters were in one zone, whose loss would cost the quorum."""
    service = quiet(3)
    for address, zone in (("b1", "a"), ("b2", "a"), ("b3", "b")):
        service.tasks[address] = replace(service.tasks[address], zone=zone)
    service.size = 5
    service.add("b4", "b")
    service.add("b5", "c")
    assert reconcile(service, replace(POLICY, voters="3")).decision is IterationDecision.DONE
    assert {service.tasks[address].zone for address in service.voters()} == {"a", "b", "c"}


def test_without_reconcile_nothing_stays_locked() -> None:
    service = quiet(3)
    policy = replace(POLICY, reconcile=False)
    observer = Observer(service, service.raft, service.clock, policy)
    locks = VoteLocks(observer, service, policy)
    service.lock(["arn:b1", "arn:b2"], 60)
    locks.keep_only_needed_locks(observer.observe(None))
    assert not service.locked


# When a look between deployments starts an execution, and when it alarms people.


def look(service: MemoryService) -> ReconcileResult:
    executions: Any = Executions()
    return Reconciler(machine(service), executions, service.raft.dialect, POLICY).reconcile()


@pytest.mark.parametrize("silent", [False, True])
def test_trouble_keeps_the_name_of_its_execution_longer_than_other_work(silent: bool) -> None:
    """Each new execution would tell people again."""
    service = quiet(3)
    service.cluster.nodes["3"].up = not silent
    first = look(service).started
    service.cluster.now += SAME_CAUSE_SECONDS
    assert first
    assert (look(service).started == first) is silent


@pytest.mark.parametrize(
    ("lost", "started", "needs_alert"),
    [((), False, False), (("b3",), False, True), (("b2", "b3"), True, False)],
)
def test_too_few_tasks_alarm_if_a_vote_is_lost_and_an_execution_tells_of_a_lost_quorum(
    lost: tuple[str, ...], started: bool, needs_alert: bool
) -> None:
    service = quiet(3)
    service.lock(["arn:b1", "arn:b2", "arn:b3"], POLICY.lock_minutes)
    service.size = min(2, 3 - len(lost))
    for address in lost:
        service.kill(address)
    found = look(service)
    assert (bool(found.started), found.needs_alert) == (started, needs_alert)


def test_a_raft_that_cannot_be_worked_with_is_alarming() -> None:
    service = quiet(3)
    view = replace(service.raft.observe(list(service.tasks)), unsupported=("It is too old.",))
    service.raft.observe = lambda addresses: view
    assert look(service) == ReconcileResult("", "It is too old.", needs_alert=True, blocked=True)
