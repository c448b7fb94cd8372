"""Runs the crash matrix on ECS's native blue/green engine, with each undocumented ECS behaviour.

``by_ecs.py`` defines the variants, such as ``ecs:again``, and ``faults.py`` the schedules:
``freeze@368+120#1`` makes voter 1 unresponsive at second 368, for 120 seconds. ``plain`` records a
fault-free run. A result's ``ends`` has each execution's final state (``deploy/one`` is the first),
and ``wrong`` lists the invariant violations. ``make soak ARGS='--engine ecs'`` runs more schedules.
"""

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
def test_fault_free_deployment_succeeds_and_cleans_up(size: int) -> None:
    """``plain`` itself asserts that the deployment succeeds and violates no invariant."""
    assert len(plain(size, "ecs").calls) > 300


@pytest.mark.slow
@pytest.mark.parametrize("part", range(PARTS))
def test_random_fault_schedules_break_no_invariant(
    part: int, record_property: Callable[[str, object], None]
) -> None:
    results = tally_of_seeds(
        range(part * SCHEDULES // PARTS, (part + 1) * SCHEDULES // PARTS), BY_ECS
    )
    record_property("crash", ("by ECS", dict(results.ends)))
    assert not results.wrong, "\n".join(results.wrong)


def test_invariant_checks_catch_a_hook_that_succeeds_before_the_handover_ends(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(HandoverGate, "_read_handover_result", lambda self, deployment: True)
    assert run((), engine="ecs").wrong


def _find_first_call_time(operation: str) -> float:
    """Return the second at which a fault-free run first calls this operation."""
    return (
        next(call.at for call in plain(engine="ecs").calls if call.operation == operation) - BEGAN
    )


def test_invocation_that_starts_later_than_recorded_is_run_instead_of_replayed() -> None:
    """``again`` replays a recording up to the fault, and must end like a full run.

    The last hook is still running at the fault, so it isn't replayed, and its cold cache delays the
    handover by one call. Replaying that handover would hide that the cluster now rejects a step.
    """
    last = max(one.at for one in plain(engine="ecs").calls if one.operation == "remove") - BEGAN
    faults = read(f"protect@{last + 2:.1f}+40#1")
    ran, whole = again(faults, 3, "ecs"), run(faults, engine="ecs")
    assert (ran.ends, ran.wrong) == (whole.ends, ())


@pytest.mark.parametrize(
    ("before", "seconds", "end"),
    [("admit", 300, "RolledBack"), ("transfer", 300, "RolledBack"), ("transfer", 20, "Deployed")],
)
def test_lasting_alarm_during_the_handover_rolls_back_even_if_ecs_ignores_it(
    before: str, seconds: int, end: str
) -> None:
    """With ``ecs:deaf``, ECS ignores alarms during the last hook. The poll gives ECS a minute to
    act on an alarm, but a handover takes less than that. An alarm that clears in 20 seconds is
    harmless."""
    ran = run(read(f"alarm@{_find_first_call_time(before) - 5:.1f}+{seconds}"), engine="ecs:deaf")
    assert (ran.ends["deploy/one"], ran.wrong) == (end, ())


@pytest.mark.parametrize("engine", ["codedeploy", "ecs"])
def test_early_alarm_rolls_back_an_irreversible_deployment(
    engine: str,
) -> None:
    """The engine's own alarms are disabled for such a deployment, so quorumshift must watch
    them."""
    world = World(read("events@0 alarm@0+900"), engine=engine)
    world.request = {"source": SOURCE, "irreversible": True}
    ran = world.run()
    assert next(iter(world.engine.all.values())).ignores_alarms
    assert (ran.ends["deploy/one"], ran.wrong) == ("RolledBack", ())


@pytest.mark.parametrize("later", [0.0, 0.02, 0.05, 0.1])
def test_only_one_of_two_simultaneous_executions_reports_success(later: float) -> None:
    """The executions ``second`` and ``skip`` don't see each other, so ECS replaces the earlier
    deployment with the later one. They must not both claim that deployment (seed 18295)."""
    at = plain(engine="ecs").lasted + 10
    ran = run(read(f"second@{at:.2f} skip@{at + later:.2f}"), engine="ecs")
    assert ran.wrong == ()
    assert [ran.ends["deploy/second"], ran.ends["deploy/skip"]].count("Deployed") == 1


@pytest.mark.parametrize(
    ("engine", "size", "faults"),
    [
        pytest.param(
            "ecs:again",
            3,
            "protect@365.6+400#1 freeze@368.6+120#4",
            id="a task is protected and a voter stops responding",
        ),
        pytest.param(
            "ecs:again",
            4,
            "freeze@374.4+120#1 protect@374.6+400#2 alarm@374.8+400",
            id="a voter stops responding, a task is protected and an alarm fires",
        ),
        pytest.param(
            "ecs",
            4,
            "stop:deploy@375.4#1 protect@375.6+10#2",
            id="the execution is aborted and a task is protected",
        ),
    ],
)
def test_reverse_handover_without_a_free_protection_slot_releases_no_green_voter(
    engine, size, faults
) -> None:
    """ECS protects at most ``desiredCount`` tasks, and an operator's protection takes one of those
    slots (seeds 2011097, 2012397 and 2017644). With ``ecs:again``, ECS retries hooks during a
    Lambda outage. ``d-000000001-green`` is the first deployment's forward handover."""
    ran = run(read(faults), size, engine=engine)
    assert (ran.ends["handover/d-000000001-green"], ran.wrong) == ("NotHandedOver", ())
