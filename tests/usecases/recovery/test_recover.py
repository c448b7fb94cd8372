"""Tests ``quorumshift recover`` against a simulated Raft cluster that has lost its quorum.

``recover(key, 900)`` carries out the plan that the operator confirmed, with 900 s left. The key is
a snapshot's location or a Raft ID (``"2"`` for b2), and the Lambda function receives it as ``way``.
``tasks.asked`` lists the tasks that got a restart or restore request, and ``deaf`` tasks ignore it
(see recovery.py).
"""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from quorumshift.adapters.control_port import RecoveryPort
from quorumshift.adapters.http import JsonResponse
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.errors import (
    Transient,
)
from quorumshift.domain.handover.memory import IterationDecision
from quorumshift.domain.recovery.quorum_recovery import RecoveryDecision
from quorumshift.ports.tasks import Roster
from quorumshift.usecases.cluster.observer import Observer
from quorumshift.usecases.recovery.recover import QuorumRecovery
from quorumshift.usecases.repairs.reconcile import Reconciler
from tasks import recover
from tests.usecases.handover_runs import (
    POLICY,
    FakeHandoverExecutions,
    build_handover,
    build_idle_service,
    has_quorum,
    run_reconciliation,
)
from tests.usecases.memory_recovery import MemoryRestart, MemorySnapshots
from tests.usecases.service import MemoryService

CONTEXT = SimpleNamespace(get_remaining_time_in_millis=lambda: 900_000)


@pytest.fixture
def lost() -> MemoryService:
    """A service that lost three of five voters at once, and whose three new tasks can't join.

    b1 and b2 survive, and b1 is missing the last log entry.
    """
    service = build_idle_service(5)
    run_reconciliation(service)
    lagging_node = service.cluster.at("b1")
    assert lagging_node is not None
    for address in ("b3", "b4", "b5"):
        service.kill(address)
        service.add(f"new-{address}")
    lagging_node.applied -= 1
    service.clock.sleep(3)
    assert not has_quorum(service)
    return service


def build_recovery(
    service: MemoryService,
    restart: MemoryRestart | None,
    executions: FakeHandoverExecutions | None = None,
    snapshots: MemorySnapshots | None = None,
) -> QuorumRecovery:
    policy = POLICY
    handover = build_handover(service, policy)
    reconciler = Reconciler(
        handover, executions or FakeHandoverExecutions(), service.raft.dialect, policy
    )
    observer = Observer(service, service.raft, service.clock, policy)
    return QuorumRecovery(observer, restart, snapshots, reconciler, service.clock, policy)


def test_recovery_restarts_one_voter_and_all_other_tasks_rejoin(lost: MemoryService) -> None:
    tasks, executions = MemoryRestart(lost), FakeHandoverExecutions()
    way = build_recovery(lost, tasks, executions)
    plan = way.plan()
    assert (plan.decision, plan.address) == (RecoveryDecision.RESTART, "b2")
    assert tasks.asked == [], "a plan changes nothing"
    found = way.recover(plan.raft_id, 900)
    assert found.done
    assert tasks.asked == ["b2"]
    assert len(executions.started) == 1
    assert run_reconciliation(lost).decision is IterationDecision.DONE
    assert lost.voters() == lost.locked == {"b1", "b2", "new-b3", "new-b4", "new-b5"}
    assert has_quorum(lost)
    assert way.plan().decision is RecoveryDecision.NOTHING


def test_recovery_is_cancelled_if_the_quorum_returns_before_the_restart(
    lost: MemoryService,
) -> None:
    tasks = MemoryRestart(lost)
    way = build_recovery(lost, tasks)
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
    plan = build_recovery(lost, tasks).plan()
    assert plan.decision is RecoveryDecision.RESTART
    assert 5 <= lost.clock.now() - began < 10


def test_plan_is_to_wait_if_a_task_has_not_responded_by_the_deadline(lost: MemoryService) -> None:
    """That task might belong to a quorum."""
    tasks = MemoryRestart(lost, starts={"new-b3": 1e9})
    deadline = lost.clock.now() + POLICY.settle_deadline_seconds
    assert build_recovery(lost, tasks).plan().decision is RecoveryDecision.WAIT
    assert lost.clock.now() == pytest.approx(deadline)


def test_nothing_is_restarted_if_the_confirmed_member_differs_from_the_plan(
    lost: MemoryService,
) -> None:
    tasks = MemoryRestart(lost)
    began = lost.clock.now()
    found = build_recovery(lost, tasks).recover("1", 900)  # the plan chooses b2
    assert (found.done, tasks.asked, lost.clock.now()) == (False, [], began)


def test_a_member_that_does_not_lead_in_time_is_reported(lost: MemoryService) -> None:
    way = build_recovery(lost, MemoryRestart(lost, deaf=True))
    with pytest.raises(Transient, match="b2 is restarting as a single-node cluster"):
        way.recover(way.plan().raft_id, 900)


def test_recovery_is_manual_without_a_recovery_port(lost: MemoryService) -> None:
    way = build_recovery(lost, None)
    assert way.plan().decision is RecoveryDecision.BY_HAND
    assert not way.recover("2", 900).done
    assert not way.recover("", 900).done


def test_latest_snapshot_is_restored_if_every_voter_is_lost(lost: MemoryService) -> None:
    """The two that were left end, too, and ECS starts others."""
    for address in ("b1", "b2"):
        lost.kill(address)
        lost.add(f"new-{address}")
    tasks, executions = MemoryRestart(lost), FakeHandoverExecutions()
    snapshots = MemorySnapshots({"s3://kept/old.db": b"old", "s3://kept/new.db": b"newer"})
    way = build_recovery(lost, tasks, executions, snapshots)
    plan = way.plan()
    assert (plan.decision, plan.confirmation_key) == (RecoveryDecision.RESTORE, "s3://kept/new.db")
    assert not way.recover("s3://kept/old.db", 900).done, "a person has seen another one"
    assert tasks.asked == []
    assert way.recover(plan.confirmation_key, 900).done
    assert tasks.asked == [plan.address]
    assert len(executions.started) == 1
    assert run_reconciliation(lost).decision is IterationDecision.DONE
    assert lost.voters() == lost.locked == {f"new-b{number}" for number in range(1, 6)}
    assert has_quorum(lost)


@pytest.mark.parametrize(
    ("membership", "members"),
    [(MemberListSource.LOCAL, {"b2"}), (MemberListSource.CONFIRMED, {"b1", "b2"})],
)
def test_recovery_times_out_unless_the_member_becomes_both_leader_and_sole_member(
    lost: MemoryService, membership: MemberListSource, members: set[str]
) -> None:
    tasks, before = MemoryRestart(lost, deaf=True), lost.raft.observe(list(lost.tasks))
    listed = tuple(one for one in before.members if one.address in members)
    after = replace(before, membership=membership, members=listed)
    lost.raft.observe = lambda addresses: after if tasks.asked else before
    deadline = lost.clock.now() + POLICY.stabilisation_seconds + POLICY.settle_deadline_seconds
    with pytest.raises(Transient, match="has not become the leader yet"):
        build_recovery(lost, tasks).recover("2", 900)
    assert lost.clock.now() == pytest.approx(deadline)


def test_a_stopping_task_is_also_asked_whether_it_has_data(lost: MemoryService) -> None:
    lost.interrupt("b1")
    tasks, asked = MemoryRestart(lost), set[str]()
    tasks.have_data = lambda addresses: (
        asked.update(addresses) or MemoryRestart(lost).have_data(addresses)
    )
    build_recovery(lost, tasks).plan()
    assert asked == {*lost.tasks, "b1"}


@pytest.mark.parametrize("bucket", [False, True])
def test_plan_offers_to_save_the_remaining_data_only_if_there_is_a_bucket(
    lost: MemoryService, bucket: bool
) -> None:
    way = build_recovery(lost, MemoryRestart(lost), snapshots=MemorySnapshots() if bucket else None)
    assert way.plan().can_be_saved is bucket


@pytest.mark.parametrize(("event", "asked"), [({}, []), ({"way": "2"}, ["b2"])])
def test_lambda_function_only_plans_unless_the_event_has_a_confirmation_key(
    lost: MemoryService, event: dict[str, str], asked: list[str]
) -> None:
    tasks = MemoryRestart(lost)
    told = recover.run_recovery(build_recovery(lost, tasks), event, CONTEXT)
    assert (told["plan"]["address"], told["done"], tasks.asked) == ("b2", bool(asked), asked)


@pytest.mark.parametrize("answered", [0, 1, 2])
def test_reconciliation_starts_despite_a_transient_aws_error_after_the_restart(
    lost: MemoryService, monkeypatch: pytest.MonkeyPatch, answered: int
) -> None:
    """``answered`` is the number of polls that succeed after the restart, before one fails."""
    tasks, executions = MemoryRestart(lost), FakeHandoverExecutions()
    roster, fails = lost.roster, [False] * answered + [True]

    def throttled(deployment: str | None) -> Roster:
        if tasks.asked and fails and fails.pop(0):
            raise Transient("AWS could not serve list_tasks")
        return roster(deployment)

    monkeypatch.setattr(lost, "roster", throttled)
    found = build_recovery(lost, tasks, executions).recover("2", 900)
    assert found.done
    assert found.next, "a person reads what happens now"
    assert (fails, len(executions.started)) == ([], 1)


def test_a_persistent_aws_error_after_the_restart_is_raised_at_the_deadline(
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
        build_recovery(lost, tasks).recover("2", 900)
    assert lost.clock.now() == pytest.approx(deadline)


def test_restore_timeout_is_the_lambda_functions_remaining_time_minus_a_reserve(
    lost: MemoryService, monkeypatch: pytest.MonkeyPatch
) -> None:
    for address in ("b1", "b2"):
        lost.kill(address)
        lost.add(f"new-{address}")
    tasks, given = MemoryRestart(lost), list[float]()

    def post(address, _port, _path, body, seconds, _security):
        given.append(seconds)
        MemoryRestart(lost).restore(address, body.size, body.pieces, seconds)
        return JsonResponse(202, {})

    monkeypatch.setattr("quorumshift.adapters.control_port.post", post)
    monkeypatch.setattr(tasks, "restore", RecoveryPort(2381).restore)
    way = build_recovery(lost, tasks, snapshots=MemorySnapshots({"s3://kept/one.db": b"data"}))
    assert recover.run_recovery(way, {"way": "s3://kept/one.db"}, CONTEXT)["done"]
    # The last 30 s are reserved for checking that the member leads, and for the others to join.
    assert given == [pytest.approx(900 - POLICY.stabilisation_seconds - 30)]
