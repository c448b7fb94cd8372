"""Events end the waits of ``deploy``; nothing depends on them."""

from __future__ import annotations

import pytest

from tests.crash.faults import read
from tests.crash.world import World

pytestmark = pytest.mark.extended


def ran(faults: str, engine: str = "codedeploy") -> World:
    world = World(read(faults), engine=engine, strict=True)
    assert world.run().wrong == ()
    return world


@pytest.mark.parametrize("engine", ["codedeploy", "ecs"])
def test_each_answer_and_the_end_are_looked_at_within_a_second(engine: str) -> None:
    world, events = World(read("events@0"), engine=engine, strict=True), []
    wake = world.engine.tell
    world.engine.tell = lambda: (events.append(world.hub.now), wake())[1]
    assert world.run().ends["deploy/one"] == "Deployed"
    polls = [one for one in world.functions.invocations if one.state == "PollDeployment"]
    began = [deed[0].at for one in polls if isinstance(deed := one.deeds[0], tuple)]
    assert len(events) >= 6
    assert [at for at in events if not any(0 <= poll - at < 1 for poll in began)] == []


def test_a_wait_that_was_ended_counts_as_long_as_it_lasted() -> None:
    one = ran("events@0").first
    seen = one.data["observation"]
    assert seen["early"] >= 6
    assert 0.8 * (seen["at"] - one.started) < seen["waited"] < seen["at"] - one.started


def test_a_rollback_ends_sooner_with_events() -> None:
    woken, polled = (ran(f"{events} stop:deployment@66").first for events in ("events@0", ""))
    assert woken.state == polled.state == "RolledBack"
    assert (woken.stopped or 0) + 15 < (polled.stopped or 0)


def test_without_the_queue_the_execution_pauses_as_long() -> None:
    one = ran("events@0 outage:all@20+120").first
    assert one.state == "Deployed"
    assert 1 <= one.states.count("PauseForDeployment") <= 120 / 30


def test_after_a_stop_the_votes_are_called_home_without_a_wait() -> None:
    handed_over = next(
        one for one in ran("events@0").machines.all.values() if one.state == "HandedOver"
    )
    stopped = (handed_over.stopped or 0) + 2
    world = ran(f"events@0 stop:deployment@{stopped - World.began:.1f}")
    back = min(one.started for one in world.machines.all.values() if one.started > stopped)
    assert back - stopped < 3
    assert world.first.data["rollback"]["waited"] < (world.first.stopped or 0) - stopped
