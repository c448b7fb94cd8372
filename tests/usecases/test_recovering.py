"""The way back after a lost quorum, over a cluster that follows the real rules."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest

from quorumshift.adapters.control_port import RecoveryPort
from quorumshift.adapters.http import JsonResponse, Upload
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.errors import (
    Transient,
)
from quorumshift.domain.handover.memory import IterationDecision
from quorumshift.domain.recovery.quorum_recovery import RecoveryDecision
from quorumshift.ports.tasks import Roster
from quorumshift.usecases.observer import Observer
from quorumshift.usecases.reconciling import Reconciler
from quorumshift.usecases.recovering import QuorumRecovery
from tasks import recover
from tests.usecases.handover_runs import POLICY, Executions, has_quorum, machine, quiet, reconcile
from tests.usecases.recovery import MemoryRestart, MemorySnapshots
from tests.usecases.service import MemoryService

CONTEXT = SimpleNamespace(get_remaining_time_in_millis=lambda: 900_000)


@pytest.fixture
def lost() -> MemoryService:
    """Three of five voters are lost at once, and ECS starts three tasks that cannot join. One of
    the two that are left had not got the last entry."""
    service = quiet(5)
    reconcile(service)
    late = service.cluster.at("b1")
    assert late is not None
    for address in ("b3", "b4", "b5"):
        service.kill(address)
        service.add(f"new-{address}")
    late.applied -= 1
    service.clock.sleep(3)
    assert not has_quorum(service)
    return service


def recovering(
    service: MemoryService,
    restart: MemoryRestart | None,
    executions: Executions | None = None,
    snapshots: MemorySnapshots | None = None,
) -> QuorumRecovery:
    policy = POLICY
    handover = machine(service, policy)
    moves = Reconciler(handover, executions or Executions(), service.raft.dialect, policy)
    observer = Observer(service, service.raft, service.clock, policy)
    return QuorumRecovery(observer, restart, snapshots, moves, service.clock, policy)


def test_one_voter_starts_again_and_every_task_joins_it(lost: MemoryService) -> None:
    tasks, executions = MemoryRestart(lost), Executions()
    way = recovering(lost, tasks, executions)
    plan = way.plan()
    assert (plan.decision, plan.address) == (RecoveryDecision.RESTART, "b2")
    assert tasks.asked == [], "a plan changes nothing"
    found = way.recover(plan.raft_id, 900)
    assert found.done
    assert tasks.asked == ["b2"]
    assert len(executions.started) == 1
    assert reconcile(lost).decision is IterationDecision.DONE
    assert lost.voters() == lost.locked == {"b1", "b2", "new-b3", "new-b4", "new-b5"}
    assert has_quorum(lost)
    assert way.plan().decision is RecoveryDecision.NOTHING


def test_nothing_is_done_if_the_quorum_comes_back_between_the_two_looks(
    lost: MemoryService,
) -> None:
    tasks = MemoryRestart(lost)
    way = recovering(lost, tasks)
    raft_id = way.plan().raft_id
    sleep = lost.clock.sleep

    def come_back(seconds: float) -> None:
        for node in lost.cluster.nodes.values():
            node.up = True
            lost.add(node.address)
        sleep(seconds)

    lost.clock.sleep = come_back
    found = way.recover(raft_id, 900)
    assert not found.done
    assert found.plan.decision is RecoveryDecision.NOTHING
    assert tasks.asked == []


def test_tasks_that_are_starting_are_waited_for(lost: MemoryService) -> None:
    began = lost.clock.now()
    tasks = MemoryRestart(lost, starts={"new-b3": began + 5})
    plan = recovering(lost, tasks).plan()
    assert plan.decision is RecoveryDecision.RESTART
    assert 5 <= lost.clock.now() - began < 10


def test_a_task_that_never_answers_may_belong_to_a_quorum(lost: MemoryService) -> None:
    tasks = MemoryRestart(lost, starts={"new-b3": 1e9})
    deadline = lost.clock.now() + POLICY.settle_deadline_seconds
    assert recovering(lost, tasks).plan().decision is RecoveryDecision.WAIT
    assert lost.clock.now() == pytest.approx(deadline)


def test_only_the_member_that_a_person_saw_is_started_again(lost: MemoryService) -> None:
    tasks = MemoryRestart(lost)
    began = lost.clock.now()
    found = recovering(lost, tasks).recover("1", 900)
    assert (found.done, tasks.asked, lost.clock.now()) == (False, [], began)


def test_a_member_that_does_not_lead_in_time_is_reported(lost: MemoryService) -> None:
    way = recovering(lost, MemoryRestart(lost, deaf=True))
    with pytest.raises(Transient, match="b2 is restarting as a single-node cluster"):
        way.recover(way.plan().raft_id, 900)


def test_without_the_contract_nothing_is_done(lost: MemoryService) -> None:
    way = recovering(lost, None)
    assert way.plan().decision is RecoveryDecision.BY_HAND
    assert not way.recover("2", 900).done
    assert not way.recover("", 900).done


def test_if_all_is_lost_a_task_starts_from_the_last_snapshot(lost: MemoryService) -> None:
    """The two that were left end, too, and ECS starts others."""
    for address in ("b1", "b2"):
        lost.kill(address)
        lost.add(f"new-{address}")
    tasks, executions = MemoryRestart(lost), Executions()
    snapshots = MemorySnapshots({"s3://kept/old.db": b"old", "s3://kept/new.db": b"newer"})
    way = recovering(lost, tasks, executions, snapshots)
    plan = way.plan()
    assert (plan.decision, plan.confirmation_key) == (RecoveryDecision.RESTORE, "s3://kept/new.db")
    assert not way.recover("s3://kept/old.db", 900).done, "a person has seen another one"
    assert tasks.asked == []
    assert way.recover(plan.confirmation_key, 900).done
    assert tasks.asked == [plan.address]
    assert len(executions.started) == 1
    assert reconcile(lost).decision is IterationDecision.DONE
    assert lost.voters() == lost.locked == {f"new-b{number}" for number in range(1, 6)}
    assert has_quorum(lost)


@pytest.mark.parametrize(
    ("membership", "members"),
    [(MemberListSource.LOCAL, {"b2"}), (MemberListSource.CONFIRMED, {"b1", "b2"})],
)
def test_the_member_must_both_lead_and_be_alone_by_the_deadline(
    lost: MemoryService, membership: MemberListSource, members: set[str]
) -> None:
    tasks, before = MemoryRestart(lost, deaf=True), lost.raft.observe(list(lost.tasks))
    listed = tuple(one for one in before.members if one.address in members)
    after = replace(before, membership=membership, members=listed)
    lost.raft.observe = lambda addresses: after if tasks.asked else before
    deadline = lost.clock.now() + POLICY.stabilisation_seconds + POLICY.settle_deadline_seconds
    with pytest.raises(Transient, match="has not become the leader yet"):
        recovering(lost, tasks).recover("2", 900)
    assert lost.clock.now() == pytest.approx(deadline)


def test_a_task_that_was_told_to_stop_is_asked_for_its_data_too(lost: MemoryService) -> None:
    lost.interrupt("b1")
    tasks, asked = MemoryRestart(lost), set[str]()
    tasks.have_data = lambda addresses: (
        asked.update(addresses) or MemoryRestart(lost).have_data(addresses)
    )
    recovering(lost, tasks).plan()
    assert asked == {*lost.tasks, "b1"}


@pytest.mark.parametrize("bucket", [False, True])
def test_what_is_left_can_be_saved_first_if_there_is_a_bucket(
    lost: MemoryService, bucket: bool
) -> None:
    way = recovering(lost, MemoryRestart(lost), snapshots=MemorySnapshots() if bucket else None)
    assert way.plan().can_be_saved is bucket


@pytest.mark.parametrize(("event", "asked"), [({}, []), ({"way": "2"}, ["b2"])])
def test_the_function_only_plans_unless_it_is_given_a_way(
    lost: MemoryService, monkeypatch: pytest.MonkeyPatch, event: dict[str, str], asked: list[str]
) -> None:
    tasks = MemoryRestart(lost)
    monkeypatch.setattr(
        recover, "wiring", lambda: SimpleNamespace(recovery=recovering(lost, tasks))
    )
    told = recover.handler(event, CONTEXT)
    assert (told["plan"]["address"], told["done"], tasks.asked) == ("b2", bool(asked), asked)


@pytest.mark.parametrize("answered", [0, 1, 2])
def test_the_others_join_although_aws_misses_an_answer_after_the_restart(
    lost: MemoryService, monkeypatch: pytest.MonkeyPatch, answered: int
) -> None:
    """``answered``: so many looks after the restart succeed before one fails."""
    tasks, executions = MemoryRestart(lost), Executions()
    roster, fails = lost.roster, [False] * answered + [True]

    def throttled(deployment: str | None) -> Roster:
        if tasks.asked and fails and fails.pop(0):
            raise Transient("AWS could not serve list_tasks")
        return roster(deployment)

    monkeypatch.setattr(lost, "roster", throttled)
    found = recovering(lost, tasks, executions).recover("2", 900)
    assert found.done
    assert found.next, "a person reads what happens now"
    assert (fails, len(executions.started)) == ([], 1)


def test_aws_is_not_waited_for_beyond_the_deadline(
    lost: MemoryService, monkeypatch: pytest.MonkeyPatch
) -> None:
    tasks, roster = MemoryRestart(lost), lost.roster

    def down(deployment: str | None) -> Roster:
        if tasks.asked:
            raise Transient("AWS could not serve list_tasks")
        return roster(deployment)

    monkeypatch.setattr(lost, "roster", down)
    deadline = lost.clock.now() + POLICY.stabilisation_seconds + POLICY.settle_deadline_seconds
    with pytest.raises(Transient, match="list_tasks"):
        recovering(lost, tasks).recover("2", 900)
    assert lost.clock.now() == pytest.approx(deadline)


def test_a_restore_gets_the_time_that_the_function_has_left(
    lost: MemoryService, monkeypatch: pytest.MonkeyPatch
) -> None:
    for address in ("b1", "b2"):
        lost.kill(address)
        lost.add(f"new-{address}")
    tasks, given = MemoryRestart(lost), list[float]()

    def post(address: str, port: int, path: str, body: Upload, seconds: float) -> JsonResponse:
        given.append(seconds)
        MemoryRestart(lost).restore(address, body.size, body.pieces, seconds)
        return JsonResponse(202, {})

    monkeypatch.setattr("quorumshift.adapters.control_port.post", post)
    monkeypatch.setattr(tasks, "restore", RecoveryPort(2381).restore)
    way = recovering(lost, tasks, snapshots=MemorySnapshots({"s3://kept/one.db": b"data"}))
    monkeypatch.setattr(recover, "wiring", lambda: SimpleNamespace(recovery=way))
    assert recover.handler({"way": "s3://kept/one.db"}, CONTEXT)["done"]
    assert given == [pytest.approx(900 - POLICY.stabilisation_seconds - 30)]
