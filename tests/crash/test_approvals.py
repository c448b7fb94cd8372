"""Tests that a blue/green handover waits for manual approval, in whole simulated deployments.

``approve@930`` approves at second 930 (see ``faults.py``). A result's ``ends`` has each execution's
final state, and ``wrong`` lists the invariant violations.
"""

import pytest

from tests.crash.faults import read
from tests.crash.world import FIRST, World

pytestmark = pytest.mark.extended

ENGINES = pytest.mark.parametrize("engine", ["codedeploy", "ecs"])


def build_world_needing_approval(engine: str, faults: str) -> World:
    world = World(read(faults), engine=engine)
    world.request["approval"] = ["before-handover"]
    return world


@ENGINES
def test_reconciler_and_watchdog_let_a_deployment_wait_for_a_late_approval(engine: str) -> None:
    """The approval arrives after the periodic reconciler has run, and later than one invocation of
    the hook can last."""
    ran = build_world_needing_approval(engine, "approve@930").run()
    assert (ran.ends[f"deploy/{FIRST}"], ran.wrong) == ("Deployed", ())
    assert ran.lasted > 930


@ENGINES
def test_unapproved_deployment_rolls_back_without_starting_a_handover(engine: str) -> None:
    """A handover would appear as an execution whose name ends in ``-green``."""
    ran = build_world_needing_approval(engine, "").run()
    assert ran.ends[f"deploy/{FIRST}"] == "RolledBack"
    assert not [name for name in ran.ends if name.endswith("-green")]
    assert 900 < ran.lasted < 1800
