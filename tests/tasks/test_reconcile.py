"""Between deployments: a task is lost, ECS starts another, and the vote follows."""

from __future__ import annotations

import json
from typing import Any

import pytest

from quorumshift.domain.cluster.observation import Colour, Task
from tasks import act, conclude, observe, plan, reconcile
from tests.adapters.aws.api import refusal
from tests.sample import SETTINGS
from tests.tasks.aws import MemoryAws

BLUE = {"goal": "blue"}
EVENT = {"id": "e-1", "detail-type": "ECS Task State Change"}


@pytest.fixture
def between(aws: MemoryAws) -> MemoryAws:
    """No deployment, and no green."""
    for address in [each for each in aws.service.tasks if each.startswith("g")]:
        del aws.service.tasks[address]
    return aws


def replace_task(aws: MemoryAws, lost: str, started: str) -> None:
    aws.service.kill(lost)
    aws.service.tasks[started] = Task(f"arn:{started}", started, Colour.BLUE, ready=True)


def execution(aws: MemoryAws, most: int = 300) -> dict[str, Any]:
    """The loop of the handover until its answer, like in the state machine."""
    state: dict[str, Any] = dict(BLUE)
    for _ in range(most):
        state["observation"] = observe.handler(state, None)
        state["plan"] = plan.handler(state, None)
        state = json.loads(json.dumps(state))
        if state["plan"]["decision"] in ("done", "blocked"):
            return {**state, "answer": conclude.handler(state, None)}
        if state["plan"]["decision"] == "step":
            state["act"] = act.handler(state, None)
        aws.service.clock.sleep(state["plan"]["settleSeconds"])
    raise AssertionError(f"no end: {state['plan']}")


@pytest.mark.parametrize("lost", ["b1", "b2"], ids=["leader", "follower"])
def test_the_vote_of_a_lost_task_goes_to_its_replacement(between: MemoryAws, lost: str) -> None:
    replace_task(between, lost, "b4")
    name = reconcile.handler(EVENT, None)["started"]
    assert between.executions == {name: "RUNNING"}
    state = execution(between)
    assert between.service.voters() == {"b1", "b2", "b3", "b4"} - {lost}
    assert state["answer"]["handedBack"]
    assert between.service.locked == between.service.voters()
    assert between.messages == []
    again = reconcile.handler(EVENT, None)
    assert again == {"started": "", "reason": "The right tasks vote, and every vote is locked."}


def test_the_same_situation_starts_one_execution(
    between: MemoryAws, monkeypatch: pytest.MonkeyPatch
) -> None:
    replace_task(between, "b2", "b4")
    (name,) = {reconcile.handler(EVENT, None)["started"]}
    # as ListExecutions may tell when two come at once
    none: dict[str, Any] = {"executions": []}
    monkeypatch.setitem(between.apis["stepfunctions"].answers, "list_executions", none)
    assert reconcile.handler(EVENT, None)["started"] == ""
    assert list(between.executions) == [name]


def test_only_one_execution_moves_votes_at_a_time(between: MemoryAws) -> None:
    replace_task(between, "b2", "b4")
    between.executions["d-9-blue-1"] = "RUNNING"
    assert reconcile.handler(EVENT, None)["started"] == ""
    assert list(between.executions) == ["d-9-blue-1"]


def test_during_a_deployment_nothing_else_moves_votes(between: MemoryAws) -> None:
    replace_task(between, "b2", "b4")
    between.description = "somebody's"
    found = reconcile.handler(EVENT, None)
    assert (found["started"], between.executions) == ("", {})
    assert "under way" in found["reason"]


def test_a_deployment_that_begins_meanwhile_ends_it_and_keeps_its_locks(
    between: MemoryAws,
) -> None:
    replace_task(between, "b2", "b4")
    between.description = "somebody's"
    between.service.lock(["arn:b1", "arn:b3"], 60)
    state = execution(between)
    assert "under way" in state["plan"]["reason"]
    assert between.service.voters() == {"b1", "b2", "b3"}
    assert between.service.locked == {"b1", "b3"}


def silence(aws: MemoryAws, address: str, *, up: bool = False) -> None:
    node = aws.service.cluster.at(address)
    assert node is not None
    node.up = up


def test_a_voter_whose_task_runs_keeps_its_vote_however_long_it_is_silent(
    between: MemoryAws,
) -> None:
    silence(between, "b3")
    replace_task(between, "b2", "b4")  # and now the quorum is lost
    state = execution(between, most=2000)
    assert {"b1", "b3"} <= between.service.voters()
    assert state["plan"]["decision"] == "blocked"
    ((subject, message),) = between.messages
    assert subject == "sample: the Raft cluster has lost its quorum"
    assert "b3 does not answer, but its task runs" in message
    assert "b2 is gone" in message


def lose(aws: MemoryAws, *lost: str) -> None:
    """The tasks end at once, and ECS starts others that cannot join."""
    for address in lost:
        replace_task(aws, address, f"new-{address}")


def told_after(aws: MemoryAws, name: str) -> float:
    """Run the execution that ``Reconcile`` has started, to its end; how long it took."""
    began = aws.service.clock.now()
    assert execution(aws, most=2000)["plan"]["decision"] == "blocked"
    aws.executions[name] = "FAILED"
    return aws.service.clock.now() - began


def test_a_quorum_that_cannot_come_back_is_told_within_a_minute_and_once(
    between: MemoryAws,
) -> None:
    lose(between, "b2", "b3")
    took = told_after(between, reconcile.handler(EVENT, None)["started"])
    assert took < SETTINGS.policy.settle_deadline_seconds
    ((subject, message),) = between.messages
    assert "lost its quorum" in subject
    assert "1 of 3 voters answers, and 2 must agree" in message
    assert "Do not stop or restart a task" in message
    lose(between, "new-b2", "new-b3")  # they are replaced again and again
    assert reconcile.handler(EVENT, None)["started"] == ""
    assert len(between.messages) == 1


def test_a_loss_during_the_move_of_an_earlier_vote_is_told_once(between: MemoryAws) -> None:
    """A crash, and a lost zone a moment later."""
    lose(between, "b2")
    earlier = reconcile.handler(EVENT, None)["started"]
    lose(between, "b3")
    told_after(between, earlier)
    told_after(between, reconcile.handler(EVENT, None)["started"])
    assert len(between.messages) == 1
    assert [name.rpartition("-")[0] for name in between.streams] == ["told-lost-quorum"]


def test_a_message_that_could_not_be_sent_is_sent_by_the_next_try(
    between: MemoryAws, monkeypatch: pytest.MonkeyPatch
) -> None:
    lose(between, "b2", "b3")
    topic = between.apis["sns"].answers
    with monkeypatch.context() as patch:
        patch.setitem(topic, "publish", refusal("Throttling"))
        with pytest.raises(Exception, match="Throttling"):
            execution(between, most=2000)
    execution(between, most=2000)
    assert len(between.messages) == 1


def test_a_quorum_that_comes_back_is_not_called_lost(between: MemoryAws) -> None:
    """The containers restart in their tasks, with their disks."""
    for address in ("b2", "b3"):
        silence(between, address)
    assert reconcile.handler(EVENT, None)["started"]
    state = {**BLUE, "observation": observe.handler(dict(BLUE), None)}
    state["plan"] = plan.handler(state, None)
    assert state["plan"]["plan"]["step"]["kind"] == "lock"  # what is left must not end as well
    state["act"] = act.handler(state, None)
    assert between.service.locked == {"b1"}
    state["observation"] = observe.handler(state, None)
    assert plan.handler(state, None)["decision"] == "wait"
    for address in ("b2", "b3"):
        silence(between, address, up=True)
    assert execution(between)["plan"]["decision"] == "done"
    assert between.messages == []


def test_a_silent_voter_is_told_within_the_settle_deadline_and_once(between: MemoryAws) -> None:
    silence(between, "b3")
    name = reconcile.handler(EVENT, None)["started"]
    assert name
    began = between.service.clock.now()
    state = execution(between)
    took = between.service.clock.now() - began
    assert state["plan"]["decision"] == "blocked"
    deadline = SETTINGS.policy.settle_deadline_seconds
    assert deadline <= took < deadline + 15
    ((_, message),) = between.messages
    assert "1 of 3 voters does not answer (b3): tolerance is 0" in message
    between.executions[name] = "FAILED"
    assert reconcile.handler(EVENT, None)["started"] == ""
    assert between.service.voters() == {"b1", "b2", "b3"}


def test_a_voter_that_was_silent_for_a_moment_is_not_told_and_may_be_told_later(
    between: MemoryAws,
) -> None:
    silence(between, "b3")
    name = reconcile.handler(EVENT, None)["started"]
    silence(between, "b3", up=True)
    assert execution(between)["plan"]["decision"] == "done"
    between.executions[name] = "SUCCEEDED"
    assert between.messages == []
    silence(between, "b3")
    assert reconcile.handler(EVENT, None)["started"] == f"{name}-2"


def test_a_voter_whose_task_is_not_listed_for_a_moment_keeps_its_vote(
    between: MemoryAws,
) -> None:
    task = between.service.tasks.pop("b3")  # ECS's list is a moment old
    state: dict[str, Any] = dict(BLUE)
    for _ in range(3):
        state["observation"] = observe.handler(state, None)
        state["plan"] = plan.handler(state, None)
        if state["plan"]["decision"] == "step":
            assert state["plan"]["plan"]["step"]["kind"] in ("lock", "release")
            state["act"] = act.handler(state, None)
    between.service.tasks["b3"] = task
    execution(between)
    assert between.service.voters() == {"b1", "b2", "b3"}


def test_people_are_told_of_what_cannot_be_put_in_order(between: MemoryAws) -> None:
    between.service.kill("b3")
    between.service.size = 2  # and nobody starts another
    assert reconcile.handler(EVENT, None)["started"] == ""
    ((subject, message),) = between.messages
    assert subject == "sample: the Raft cluster is not healthy"
    assert "requires at least 3" in message
    assert "Run more tasks" in message


def test_a_handover_that_cannot_be_started_raises_an_error(
    between: MemoryAws, monkeypatch: pytest.MonkeyPatch
) -> None:
    replace_task(between, "b2", "b4")
    api = between.apis["stepfunctions"]
    monkeypatch.setitem(api.answers, "start_execution", lambda **_: refusal("AccessDenied"))
    with pytest.raises(Exception, match="AccessDenied"):
        reconcile.handler(EVENT, None)
