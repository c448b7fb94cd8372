"""Tests that events wake a waiting ``deploy`` execution early, and that it works without them.

Events are delivered only if the schedule has ``events@0``. ``outage:all@20+120`` takes AWS down at
second 20, for 120 seconds (see ``faults.py``). ``world.first`` is the ``deploy`` execution, which
polls every 30 seconds.
"""

import pytest

from tests.crash.faults import read
from tests.crash.world import World

pytestmark = pytest.mark.extended


def run_schedule(faults: str, engine: str = "codedeploy") -> World:
    """Run a deployment, assert that it violates no invariant, and return the simulation."""
    world = World(read(faults), engine=engine, strict=True)
    assert world.run().wrong == ()
    return world


@pytest.mark.parametrize("engine", ["codedeploy", "ecs"])
def test_execution_polls_within_a_second_of_each_hook_result_and_the_deployments_end(
    engine: str,
) -> None:
    """The simulated engine calls ``tell`` at each of those events. ``deeds[0]`` is an invocation's
    first action, which for an API call is ``(call, arguments)``."""
    world, events = World(read("events@0"), engine=engine, strict=True), []
    wake = world.engine.tell
    world.engine.tell = lambda: (events.append(world.hub.now), wake())[1]
    assert world.run().ends["deploy/one"] == "Deployed"
    polls = [
        invocation
        for invocation in world.functions.invocations
        if invocation.state == "PollDeployment"
    ]
    poll_times = [
        first_action[0].at
        for invocation in polls
        if isinstance(first_action := invocation.deeds[0], tuple)
    ]
    assert len(events) >= 6
    assert [at for at in events if not any(0 <= poll - at < 1 for poll in poll_times)] == []


def test_wait_that_an_event_cuts_short_counts_only_its_actual_duration() -> None:
    """``early`` counts the polls that an event brought forward, and ``waited`` is the total
    wait."""
    execution = run_schedule("events@0").first
    last_poll = execution.data["observation"]
    assert last_poll["early"] >= 6
    assert (
        0.8 * (last_poll["at"] - execution.started)
        < last_poll["waited"]
        < last_poll["at"] - execution.started
    )


def test_a_rollback_ends_sooner_with_events() -> None:
    woken, polled = (
        run_schedule(f"{events} stop:deployment@66").first for events in ("events@0", "")
    )
    assert woken.state == polled.state == "RolledBack"
    assert (woken.stopped or 0) + 15 < (polled.stopped or 0)


def test_execution_falls_back_to_full_length_pauses_while_sqs_is_down() -> None:
    execution = run_schedule("events@0 outage:all@20+120").first
    assert execution.state == "Deployed"
    assert 1 <= execution.states.count("PauseForDeployment") <= 120 / 30


def test_reverse_handover_starts_within_seconds_of_a_stop() -> None:
    handed_over = next(
        execution
        for execution in run_schedule("events@0").machines.all.values()
        if execution.state == "HandedOver"
    )
    stopped = (handed_over.stopped or 0) + 2
    world = run_schedule(f"events@0 stop:deployment@{stopped - World.began:.1f}")
    reverse_started = min(
        execution.started
        for execution in world.machines.all.values()
        if execution.started > stopped
    )
    assert reverse_started - stopped < 3
    assert world.first.data["rollback"]["waited"] < (world.first.stopped or 0) - stopped
