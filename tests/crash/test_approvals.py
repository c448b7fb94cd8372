"""The votes wait for a person, in whole deployments of both engines."""

from __future__ import annotations

import pytest

from tests.crash.faults import read
from tests.crash.world import FIRST, World

pytestmark = pytest.mark.extended

ENGINES = pytest.mark.parametrize("engine", ["codedeploy", "ecs"])


def waiting(engine: str, faults: str) -> World:
    world = World(read(faults), engine=engine)
    world.request["approval"] = ["before-handover"]
    return world


@ENGINES
def test_the_keeper_and_the_watchdog_leave_the_answer_to_the_person(engine: str) -> None:
    """It comes after the keeper has looked, and later than a try of the hook may last."""
    ran = waiting(engine, "approve@930").run()
    assert (ran.ends[f"deploy/{FIRST}"], ran.wrong) == ("Deployed", ())
    assert ran.lasted > 930


@ENGINES
def test_without_an_answer_it_is_rolled_back_and_no_handover_begins(engine: str) -> None:
    ran = waiting(engine, "").run()
    assert ran.ends[f"deploy/{FIRST}"] == "RolledBack"
    assert not [name for name in ran.ends if name.endswith("-green")]
    assert 900 < ran.lasted < 1800
