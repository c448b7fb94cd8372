"""Tests two risks that the guard accepts so that a hotfix isn't delayed or rolled back.

The guard replaces a hung node without waiting for the bake. And if a fix interrupts a rollback, the
guard ignores an alarm that is already firing when it starts to track the fix.

``world.py`` explains the notation. In ``update@33.8 alarm@36.5+900``, the fix is deployed at second
33.8, and an alarm fires from second 36.5 for 900 seconds. A result's ``wrong`` lists the invariant
violations, ``kinds`` their names, and ``forced`` is the known exception that the run needed.

``static`` has one service per node, and ``double`` one shared service at 100/200. With ``outside``
another tool deploys, and with ``tagged`` all revisions share an image tag. ``nospace`` fills a
voter's disk.
"""

import pytest

from guard_tests.crash.invariants import INHERITED_ALARM
from guard_tests.crash.setup_names import describe_setup
from guard_tests.crash.world import KINDS, ROLLING_ENGINES, RollingWorld
from quorumshift_guard.aws.fleet import NamedAlarms
from quorumshift_guard.decisions import baking
from tests.crash.campaign import tally_of_seeds
from tests.crash.faults import read

pytestmark = pytest.mark.extended

TWO_HANGS = "hang@60#1 hang@300#1"
"""Both remaining old nodes hang while the hotfix's first node bakes."""
LAYOUTS = ("static", "static,outside", "double,outside")
FIRST_VERSION_FAILS = "nospace@31.7+400#5"


def simulate(engine, faults):
    world = RollingWorld(read(faults, KINDS), engine=f"rolling:{engine}")
    return world, world.run()


@pytest.mark.parametrize("engine", LAYOUTS, ids=describe_setup)
def test_a_hotfix_keeps_the_quorum_while_two_old_nodes_hang_four_minutes_apart(engine):
    """``deeds.struck`` has the times at which voters hung, and ``is_lost`` refers to the quorum.
    ``first.ended.at`` is the first execution's final state."""
    world, result = simulate(engine, TWO_HANGS)
    assert [at - world.began for at in world.deeds.struck] == [60, 300]
    assert (result.wrong, world.watcher.is_lost) == ((), False)
    assert world.first.ended.at == "Deployed"


@pytest.mark.parametrize("engine", LAYOUTS, ids=describe_setup)
def test_the_quorum_is_lost_if_a_hung_node_waits_for_the_bake(engine, monkeypatch):
    monkeypatch.setattr(baking, "find_broken_tasks", lambda *_: set())
    assert simulate(engine, TWO_HANGS)[1].kinds == ("quorum",)


def test_a_fix_may_ignore_an_alarm_that_fires_before_the_guard_tracks_it():
    """Seed 972059 generates this scenario."""
    tally = tally_of_seeds([972059], ROLLING_ENGINES)
    assert (tally.wrong, dict(tally.forced)) == ([], {972059: INHERITED_ALARM})


@pytest.mark.parametrize(
    "faults",
    [
        f"{FIRST_VERSION_FAILS} update@33.8 alarm@36.5+900",
        f"{FIRST_VERSION_FAILS} update@33.8 alarm@34+0.5 alarm@100+900",
        f"{FIRST_VERSION_FAILS} update@900 alarm@900.9+900",
        "update@33.8 alarm@34.7+900",
    ],
    ids=[
        "it fires a second after tracking starts",
        "it had cleared when tracking started",
        "the rollback had finished",
        "the previous version had not failed",
    ],
)
def test_ignoring_an_alarm_that_the_fix_did_not_inherit_violates_an_invariant(faults, monkeypatch):
    """The real guard passes. With the alarms hidden from it, it keeps releasing nodes, which is the
    ``bad`` violation."""
    _, result = simulate("double,outside,tagged", faults)
    assert (result.wrong, result.forced) == ((), "")

    monkeypatch.setattr(NamedAlarms, "describe", lambda self: ())
    assert "bad" in simulate("double,outside,tagged", faults)[1].kinds
