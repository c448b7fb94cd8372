"""When a look between deployments starts an execution, and when it alarms people."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from quorumshift.domain.cluster.state import SAME_CAUSE_SECONDS
from quorumshift.usecases.reconciling import Reconciled, Reconciler
from tests.usecases.service import MemoryService
from tests.usecases.test_between_deployments import quiet
from tests.usecases.test_iterations import POLICY, machine
from tests.usecases.test_recovering import Executions


def look(service: MemoryService) -> Reconciled:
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
    ("lost", "started", "alarming"),
    [((), False, False), (("b3",), False, True), (("b2", "b3"), True, False)],
)
def test_too_few_tasks_alarm_if_a_vote_is_lost_and_an_execution_tells_of_a_lost_quorum(
    lost: tuple[str, ...], started: bool, alarming: bool
) -> None:
    service = quiet(3)
    service.lock(["arn:b1", "arn:b2", "arn:b3"], POLICY.lock_minutes)
    service.size = min(2, 3 - len(lost))
    for address in lost:
        service.kill(address)
    found = look(service)
    assert (bool(found.started), found.alarming) == (started, alarming)


def test_a_raft_that_cannot_be_worked_with_is_alarming() -> None:
    service = quiet(3)
    view = replace(service.raft.observe(list(service.tasks)), unsupported=("It is too old.",))
    service.raft.observe = lambda addresses: view
    assert look(service) == Reconciled("", "It is too old.", alarming=True, blocked=True)
