"""Tests the handover that gives a lost task's vote to its replacement between deployments.

``world`` simulates AWS and a cluster with three blue voters, ``world.answer`` stubs an AWS call,
and ``world.messages`` lists the notifications (see ``conftest.py``). Replacement tasks are named
``GREEN_1`` and ``GREEN_2``.
"""

import pytest

from tests.crash.scripted import (
    ACCESS_DENIED,
    BLUE,
    BLUE_1,
    BLUE_2,
    BLUE_3,
    GREEN_1,
    GREEN_2,
    SERVER_ERROR,
)
from tests.sample import SETTINGS


def start_reconciliation(world):
    """Send ``Reconcile`` an ECS event. Return the name of the handover that it starts, if any."""
    return world.call("Reconcile", {"source": "aws.ecs"})["started"]


def replace_tasks(world, *lost):
    """Kill these tasks, and wait for ECS to start their replacements."""
    world.lose(*lost)
    world.sleep(20)


def time_handover(world):
    """Run the latest handover, and return its final decision and how many seconds it took."""
    began = world.now
    return world.run_handover().ended.state["plan"]["decision"], world.now - began


@pytest.mark.parametrize("lost", [BLUE_1, BLUE_2], ids=["leader", "follower"])
def test_the_vote_of_a_lost_task_goes_to_its_replacement(world, lost):
    replace_tasks(world, lost)
    assert [start_reconciliation(world)] == [*world.handovers]
    assert world.run_handover().ended.at == "VotesInPlace"
    assert world.locked == world.voters == {*BLUE, GREEN_1} - {lost}
    assert world.messages == []
    assert start_reconciliation(world) == ""


def test_concluding_a_handover_locks_a_voter_that_has_lost_its_lock(world):
    replace_tasks(world, BLUE_2)
    start_reconciliation(world)
    state = world.run_handover(until="Conclude").data
    world.unlock(BLUE_3)
    world.call("Conclude", state)
    assert world.locked == world.voters


def test_two_events_about_the_same_lost_task_start_one_handover(world):
    replace_tasks(world, BLUE_2)
    world.answer("stepfunctions.list_executions", {"executions": []})  # as if simultaneous
    assert {start_reconciliation(world) for _ in range(2)} == {*world.handovers}
    assert len(world.handovers) == 1


def test_no_reconciliation_starts_during_another_handover_or_a_deployment(world):
    replace_tasks(world, BLUE_2)
    other = world.machines.start("handover", "d-9-blue-1", "{}")
    assert start_reconciliation(world) == ""
    world.machines.stop(other)
    world.deploy(until_hook="BeforeInstall")
    assert start_reconciliation(world) == ""


def test_a_reconciliation_changes_no_votes_or_locks_once_a_deployment_has_started(world):
    replace_tasks(world, BLUE_2)
    start_reconciliation(world)
    world.deploy_with_another_tool()
    world.advance_to_hook("BeforeInstall")
    world.lock(BLUE_1, BLUE_3)
    world.run_handover()
    assert world.voters == {*BLUE}
    assert world.locked == {BLUE_1, BLUE_3}


def test_reconcile_raises_if_it_is_not_allowed_to_start_the_handover(world):
    replace_tasks(world, BLUE_2)
    world.answer("stepfunctions.start_execution", ACCESS_DENIED)
    with pytest.raises(Exception, match="AccessDenied"):
        start_reconciliation(world)


def test_a_permanent_quorum_loss_is_reported_once_without_waiting_for_the_deadline(world):
    replace_tasks(world, BLUE_2)
    start_reconciliation(world)
    replace_tasks(world, BLUE_3)  # a crash, and a lost zone a moment later
    decision, seconds = time_handover(world)
    assert decision == "blocked"
    assert seconds < SETTINGS.policy.settle_deadline_seconds
    assert start_reconciliation(world)
    world.run_handover()
    replace_tasks(world, GREEN_1, GREEN_2)  # they cannot join, and are replaced again and again
    assert start_reconciliation(world) == ""
    (message,) = world.messages
    assert "quorumshift recover" in message


def test_the_quorum_loss_notification_is_retried_if_sns_fails_once(world):
    replace_tasks(world, BLUE_2, BLUE_3)
    start_reconciliation(world)
    world.fail_once("sns.publish", SERVER_ERROR)
    world.run_handover()
    assert len(world.list_calls("publish")) == 2
    assert len(world.messages) == 1


def test_with_one_voter_lost_and_one_unreachable_both_are_reported_and_neither_is_removed(world):
    world.make_unresponsive(BLUE_3)
    replace_tasks(world, BLUE_2)
    start_reconciliation(world)
    assert time_handover(world)[0] == "blocked"
    assert world.voters == {*BLUE}
    (message,) = world.messages
    assert BLUE_2 in message
    assert BLUE_3 in message


def test_an_unreachable_voter_is_reported_once_at_the_settle_deadline_and_keeps_its_vote(world):
    world.make_unresponsive(BLUE_3)
    start_reconciliation(world)
    decision, seconds = time_handover(world)
    assert decision == "blocked"
    assert 0 <= seconds - SETTINGS.policy.settle_deadline_seconds < 15
    (message,) = world.messages
    assert BLUE_3 in message
    assert start_reconciliation(world) == ""
    assert world.voters == {*BLUE}


@pytest.mark.parametrize(
    "unresponsive", [(BLUE_3,), (BLUE_2, BLUE_3)], ids=["one voter", "two voters"]
)
def test_a_brief_voter_outage_is_not_reported_and_a_later_one_is_reconciled_again(
    world, unresponsive
):
    """The containers restart within their tasks after 8 seconds, and keep their disks."""
    world.make_unresponsive(*unresponsive)
    assert start_reconciliation(world)
    world.after_seconds(8, lambda: world.make_responsive(*unresponsive))
    world.run_handover(until="Act")
    assert time_handover(world)[0] == "done"
    assert world.messages == []
    assert world.voters == {*BLUE}
    world.make_unresponsive(*unresponsive)
    assert start_reconciliation(world)


def test_a_voter_whose_task_is_not_listed_for_a_moment_keeps_its_vote(world):
    start_reconciliation(world)
    stale = {"taskArns": [f"arn:{BLUE_1}", f"arn:{BLUE_2}"]}
    restore = world.answer("ecs.list_tasks", stale)
    world.after_seconds(5, restore)
    world.run_handover()
    assert world.voters == {*BLUE}


def test_too_few_tasks_to_replace_a_voter_are_reported(world):
    world.service.scale(2)
    assert start_reconciliation(world) == ""
    assert len(world.messages) == 1
