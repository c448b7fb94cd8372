"""The crash matrix for a service that ECS itself deploys, under all that AWS does not document.
``make soak ARGS='--engine ecs'`` runs more."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from quorumshift.engines.ecs.handover_gate import HandoverGate
from tests.crash.by_ecs import BY_ECS
from tests.crash.campaign import again, plain, run, tally_of_seeds
from tests.crash.faults import read
from tests.crash.source import SOURCE
from tests.crash.world import BEGAN, World

pytestmark = pytest.mark.extended

SCHEDULES = 240
PARTS = 6


@pytest.mark.parametrize("size", [3, 5])
def test_without_a_fault_it_deploys_and_leaves_nothing(size: int) -> None:
    assert len(plain(size, "ecs").calls) > 300


@pytest.mark.slow
@pytest.mark.parametrize("part", range(PARTS))
def test_schedules_of_several_end_safely(
    part: int, record_property: Callable[[str, object], None]
) -> None:
    found = tally_of_seeds(
        range(part * SCHEDULES // PARTS, (part + 1) * SCHEDULES // PARTS), BY_ECS
    )
    record_property("crash", ("by ECS", dict(found.ends)))
    assert not found.wrong, "\n".join(found.wrong)


def test_a_yes_before_the_votes_have_moved_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(HandoverGate, "_read_handover_result", lambda self, deployment: True)
    assert run((), engine="ecs").wrong


def _moment(operation: str) -> float:
    return next(one.at for one in plain(engine="ecs").calls if one.operation == operation) - BEGAN


def test_what_begins_later_than_in_the_recording_is_computed_again() -> None:
    """The last hook still runs at the fault, so it is called, and with a cold cache it starts the
    handover one call later. That was repeated all the same: the cluster refused what it had
    granted in the recording, and nobody noticed."""
    last = max(one.at for one in plain(engine="ecs").calls if one.operation == "remove") - BEGAN
    faults = read(f"protect@{last + 2:.1f}+40#1")
    ran, whole = again(faults, 3, "ecs"), run(faults, engine="ecs")
    assert (ran.ends, ran.wrong) == (whole.ends, ())


@pytest.mark.parametrize(
    ("before", "seconds", "end"),
    [("admit", 300, "RolledBack"), ("transfer", 300, "RolledBack"), ("transfer", 20, "Deployed")],
)
def test_the_handover_does_not_outrun_an_alarm_that_ecs_does_not_hear(
    before: str, seconds: int, end: str
) -> None:
    """The poll gives ECS a minute to act on an alarm. A handover is quicker."""
    ran = run(read(f"alarm@{_moment(before) - 5:.1f}+{seconds}"), engine="ecs:deaf")
    assert (ran.ends["deploy/one"], ran.wrong) == (end, ())


@pytest.mark.parametrize("engine", ["codedeploy", "ecs"])
def test_an_alarm_stops_a_deployment_that_cannot_be_undone_before_it_is_too_late(
    engine: str,
) -> None:
    """The engine's own watch is switched off for it. With ECS nobody else watched."""
    world = World(read("events@0 alarm@0+900"), engine=engine)
    world.request = {"source": SOURCE, "irreversible": True}
    ran = world.run()
    assert next(iter(world.engine.all.values())).ignores_alarms
    assert (ran.ends["deploy/one"], ran.wrong) == ("RolledBack", ())


@pytest.mark.parametrize("later", [0.0, 0.02, 0.05, 0.1])
def test_of_two_that_start_in_the_same_moment_one_has_deployed(later: float) -> None:
    """Neither saw the other, and ECS stopped the first for the second. Both followed the second
    deployment, and both told people that they had deployed (seed 18295)."""
    at = plain(engine="ecs").lasted + 10
    ran = run(read(f"second@{at:.2f} skip@{at + later:.2f}"), engine="ecs")
    assert ran.wrong == ()
    assert [ran.ends["deploy/second"], ran.ends["deploy/skip"]].count("Deployed") == 1


@pytest.mark.parametrize(
    ("engine", "size", "faults"),
    [
        ("ecs:again", 3, "protect@365.6+400#1 freeze@368.6+120#4"),
        ("ecs:again", 4, "freeze@374.4+120#1 protect@374.6+400#2 alarm@374.8+400"),
        ("ecs", 4, "stop:deploy@375.4#1 protect@375.6+10#2"),
    ],
)
def test_a_reverse_handover_that_lacks_a_slot_releases_no_green_voter(engine, size, faults) -> None:
    """Somebody's protection takes a slot (seeds 2011097, 2012397 and 2017644)."""
    ran = run(read(faults), size, engine=engine)
    assert (ran.ends["handover/d-000000001-green"], ran.wrong) == ("NotHandedOver", ())
