"""Tests that nothing sends the traffic back to old tasks that can't start, and that an ordinary
rollback for an alarm still starts at once."""

import pytest

from quorumshift.domain.errors import Transient
from tests.crash import engine, service
from tests.crash.aws import ALARM
from tests.crash.scripted import BLUE, IMAGE, Scripted, Stepped

pytestmark = pytest.mark.extended

FIX = IMAGE[:-64] + "4" * 64


@pytest.fixture(params=["codedeploy", "ecs", "ecs:early,deaf"])
def world(request, monkeypatch):
    """A service at Fargate's pace, whose engine waits for five minutes after the handover."""
    monkeypatch.setattr(engine, "TERMINATION_SECONDS", 300.0)
    monkeypatch.setattr(service, "STARTS_SECONDS", 45.0)
    world = Scripted(engine=request.param)
    world.configure(bake_minutes=5)
    with world._wired():
        world.begin("first", {"image": IMAGE})
        yield world
        world.hub.close()


def break_old_version(world):
    """Stop every old task, and make each replacement exit."""
    old, start = world.service.primary, world.service._runs
    world.service._runs = lambda task: (
        world.service.end(task, "Essential container exited") if task.set is old else start(task)
    )
    world.lose(*(task.address for task in old.tasks))


def fire_alarm(world):
    world.aws.alarms.add(ALARM)
    world.service.touch()


def run_to_end(world, execution):
    world.run_until(lambda: world.execution(execution).status != "RUNNING", 1500)
    return world.execution(execution).state


@pytest.mark.parametrize("blue_voters", [1, 0], ids=["during the handover", "after the handover"])
def test_an_alarm_leaves_the_traffic_on_green_if_blue_cannot_start_and_a_fix_then_deploys(
    world, blue_voters
):
    world.run_until(lambda: len(world.voters & {*BLUE}) == blue_voters, 1800)
    served = set()
    world.hub.looks = lambda: served.add(bool(world.service.serving()))
    break_old_version(world)
    fire_alarm(world)
    world.run_for(120)
    world.aws.alarms.clear()

    world.begin("fix", {"image": FIX, "whenBusy": "replace"})

    assert run_to_end(world, "fix") == "Deployed"
    assert (world.serving_image, served) == (FIX, {True})


@pytest.mark.parametrize(
    "is_due",
    [
        lambda world: world.service.production.get("green"),
        lambda world: world.voters.isdisjoint(BLUE),
    ],
    ids=["during the traffic shift", "after the handover"],
)
def test_an_alarm_moves_the_traffic_back_to_healthy_old_tasks_within_seconds(world, is_due):
    world.run_until(lambda: is_due(world), 1800)
    world.run_for(7)

    fire_alarm(world)
    world.run_for(4)  # the simulated engines take two seconds to start a rollback

    assert world.service.production == {"blue": 100, "green": 0}
    assert run_to_end(world, "first") == "RolledBack"
    assert ALARM in world.execution("first").ended.cause


def test_codedeploys_last_hook_moves_no_vote_during_an_alarm_that_the_poll_has_missed():
    world = Stepped()
    with world.patched():
        world.deploy_until_last_hook()
        world.aws.alarms.add(ALARM)

        with pytest.raises(Transient, match="an alarm is firing"):
            world.invoke_hook()

    assert world.handovers == {}
