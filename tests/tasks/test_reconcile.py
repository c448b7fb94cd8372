"""Between deployments: a task is lost, ECS starts another, and the vote follows."""

from __future__ import annotations

import pytest

from tests.crash.scripted import (
    B1,
    B2,
    B3,
    BLUE,
    DENIED,
    DOWN,
    G1,
    G2,
)
from tests.sample import DEFINITION, SETTINGS


def reconcile(world):
    """The name of the handover that an event of ECS starts; empty: none."""
    return world.call("Reconcile", {"source": "aws.ecs"})["started"]


def replace_tasks(world, *lost):
    world.lose(*lost)
    world.sleep(20)


def timed(world):
    """How the newest handover ends, and after how many seconds."""
    began = world.hub.now
    return world.hand_over().ended.state["plan"]["decision"], world.hub.now - began


@pytest.mark.parametrize("lost", [B1, B2], ids=["leader", "follower"])
def test_the_vote_of_a_lost_task_goes_to_its_replacement(world, lost):
    replace_tasks(world, lost)
    assert [reconcile(world)] == [*world.handovers]
    assert world.hand_over().ended.at == "VotesInPlace"
    assert world.locked == world.voters == {*BLUE, G1} - {lost}
    assert world.messages == []
    assert reconcile(world) == ""


def test_the_end_of_the_handover_leaves_every_vote_locked(world):
    replace_tasks(world, B2)
    reconcile(world)
    state = world.hand_over(until="Conclude").data
    world.service.lock(world.task(B3), None)
    world.call("Conclude", state)
    assert world.locked == world.voters


def test_the_same_situation_starts_one_handover(world):
    replace_tasks(world, B2)
    world.answer("stepfunctions.list_executions", {"executions": []})  # when two come at once
    assert {reconcile(world) for _ in range(2)} == {*world.handovers}
    assert len(world.handovers) == 1


def test_nothing_starts_beside_another_handover_or_a_deployment(world):
    replace_tasks(world, B2)
    other = world.machines.start("handover", "d-9-blue-1", "{}")
    assert reconcile(world) == ""
    world.machines.stop(other)
    world.deploy("BeforeInstall")
    assert reconcile(world) == ""


def test_a_deployment_that_begins_meanwhile_ends_it_and_keeps_its_locks(world):
    replace_tasks(world, B2)
    reconcile(world)
    world.engine.create("by hand", f"{DEFINITION}11", ignores_alarms=False)
    world.reach("BeforeInstall")
    world.lock(B1, B3)
    world.hand_over()
    assert world.voters == {*BLUE}
    assert world.locked == {B1, B3}


def test_a_handover_that_cannot_be_started_raises(world):
    replace_tasks(world, B2)
    world.answer("stepfunctions.start_execution", DENIED)
    with pytest.raises(Exception, match="AccessDenied"):
        reconcile(world)


def test_a_quorum_that_cannot_come_back_is_reported_quickly_and_once(world):
    replace_tasks(world, B2)
    reconcile(world)
    replace_tasks(world, B3)  # a crash, and a lost zone a moment later
    decision, took = timed(world)
    assert decision == "blocked"
    assert took < SETTINGS.policy.settle_deadline_seconds
    assert reconcile(world)
    world.hand_over()
    replace_tasks(world, G1, G2)  # they cannot join, and are replaced again and again
    assert reconcile(world) == ""
    (message,) = world.messages
    assert "quorumshift recover" in message


def test_a_message_that_could_not_be_sent_is_sent_by_the_next_try(world):
    replace_tasks(world, B2, B3)
    reconcile(world)
    mend = world.answer("sns.publish", lambda **_: mend() or DOWN)
    world.hand_over()
    assert len(world.asked("publish")) == 2
    assert len(world.messages) == 1


def test_an_unreachable_voter_whose_task_runs_keeps_its_vote_without_a_quorum(world):
    world.silence(B3)
    replace_tasks(world, B2)
    reconcile(world)
    assert timed(world)[0] == "blocked"
    assert world.voters == {*BLUE}
    (message,) = world.messages
    assert B2 in message
    assert B3 in message


def test_an_unreachable_voter_is_reported_within_the_settle_deadline_and_once(world):
    world.silence(B3)
    reconcile(world)
    decision, took = timed(world)
    assert decision == "blocked"
    assert 0 <= took - SETTINGS.policy.settle_deadline_seconds < 15
    (message,) = world.messages
    assert B3 in message
    assert reconcile(world) == ""
    assert world.voters == {*BLUE}


@pytest.mark.parametrize("silent", [(B3,), (B2, B3)])
def test_voters_that_come_back_are_not_reported_and_may_be_later(world, silent):
    """The containers restart in their tasks, with their disks."""
    world.silence(*silent)
    assert reconcile(world)
    world.hub.after(8, lambda: world.silence(*silent, up=True))
    world.hand_over(until="Act")
    assert timed(world)[0] == "done"
    assert world.messages == []
    assert world.voters == {*BLUE}
    world.silence(*silent)
    assert reconcile(world)


def test_a_voter_whose_task_is_not_listed_for_a_moment_keeps_its_vote(world):
    reconcile(world)
    stale = {"taskArns": [f"arn:{B1}", f"arn:{B2}"]}
    world.hub.after(5, world.answer("ecs.list_tasks", stale))
    world.hand_over()
    assert world.voters == {*BLUE}


def test_too_few_tasks_to_replace_a_voter_are_reported(world):
    world.service.scale(2)
    assert reconcile(world) == ""
    assert len(world.messages) == 1
