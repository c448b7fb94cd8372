"""Tests what blue/green does with an unreachable member at which ECS lists no task."""

from dataclasses import replace

import pytest

from tests.crash.scripted import BLUE, BLUE_2, Scripted

pytestmark = pytest.mark.extended

OUTSIDER = "10.9.0.1"


@pytest.fixture
def known_limit():
    """The limit on learners that quorumshift knows of."""
    return 1


@pytest.fixture(params=["codedeploy", "ecs"])
def world(request, known_limit):
    """An idle service with three voters, whose server allows one learner."""
    world = Scripted(engine=request.param)
    world.raft.dialect = replace(world.raft.dialect, learners_in_all=known_limit)
    with world._wired():
        world.after_seconds(10, world._keep)
        world.run_for(60)
        yield world
        world.hub.close()


def list_messages(world, subject):
    return [text for _, title, text in world.aws.messages if subject in title]


def test_an_outside_learner_is_kept_and_reported_once(world):
    world.raft.admit(OUTSIDER, BLUE)

    world.run_for(1900)

    assert world.cluster.at(OUTSIDER)
    (message,) = list_messages(world, "outside the service is unreachable")
    assert OUTSIDER in message
    assert world.locked == world.voters == {*BLUE}


@pytest.mark.parametrize("known_limit", [1, None])
def test_an_outside_learner_gives_up_the_only_slot_when_a_voter_must_be_replaced(world):
    world.raft.admit(OUTSIDER, BLUE)
    world.run_for(700)

    world.lose(BLUE_2)
    world.run_for(120)

    assert world.voters == {task.address for task in world.service.tasks}
    (message,) = list_messages(world, "removing an unknown member")
    assert OUTSIDER in message


def test_our_own_dead_voter_and_learner_are_removed_without_a_notification(world):
    world.lose(BLUE_2)
    world.run_until(lambda: world.cluster.at("10.1.0.1") is not None, 120)
    world.lose("10.1.0.1")

    world.run_for(700)

    assert len(world.cluster.config()) == len(world.voters) == 3
    assert world.voters == {task.address for task in world.service.tasks}
    assert list_messages(world, "member") == []


def test_a_dead_voter_that_ecs_has_forgotten_is_removed_and_reported(world):
    world.lose(BLUE_2)
    world.service.stopped.clear()

    world.run_for(120)

    assert world.voters == {task.address for task in world.service.tasks}
    (message,) = list_messages(world, "removing an unknown member")
    assert BLUE_2 in message
