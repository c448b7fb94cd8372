"""Looks that come before their time, because an event has ended the wait."""

from __future__ import annotations

from typing import Any
from unittest import mock

import pytest

from quorumshift.domain.rollout.event_budget import MOST_EARLY, woken_after
from quorumshift.domain.rollout.poll import RolloutObservation
from quorumshift.domain.rollout.rollout import Progress, Rollout
from quorumshift.usecases.watching import Pace
from tests.crash.faults import read
from tests.crash.world import World

BEGINNING = RolloutObservation(0, 0, 600, Rollout("d", Progress.RUNNING))


def pace(woken: dict[str, Any]) -> Pace:
    return Pace.of({"timing": {"pollSeconds": 30, "deadlineSeconds": 600}, "woken": woken})


@pytest.mark.parametrize(
    ("after", "waited", "early"),
    [
        (7.4, 7, 1),
        (-2, 0, 1),
        (31, 30, 0),
        (None, 30, 0),
    ],
)
def test_a_wait_counts_as_long_as_it_lasted(after: float | None, waited: int, early: int) -> None:
    woken = {"Error": "States.Timeout", "Cause": None} if after is None else woken_after(after)
    counted = pace(woken).counted(BEGINNING, 0)
    assert (counted.waited, counted.early) == (waited, early)
    assert pace(woken).counted(BEGINNING, 2).waited == waited + 60, "after two failed looks"


def test_a_flood_of_events_reaches_the_deadline() -> None:
    seen = BEGINNING
    for _ in range(MOST_EARLY + 20):
        seen = pace(woken_after(0)).counted(seen, 0)
    assert (seen.waited, seen.early) == (seen.deadline, 60)


@pytest.mark.parametrize(("late", "error"), [(4.5, "CheckFailed"), (6, "RolloutFailed")])
def test_the_look_waits_a_little_for_the_reason_of_a_no(late: float, error: str) -> None:
    """CloudWatch Logs shows a line some seconds after it took it."""
    world = World(read("events@0"))
    logs = world.aws.operations["logs"]
    put = logs["put_log_events"]
    logs["put_log_events"] = lambda **given: world.hub.after(late, lambda: put(**given)) or {}
    check = "quorumshift.usecases.checks.hook_checks.HookChecks.before_install"
    with mock.patch(check, side_effect=ValueError("no")):
        world.run()
    assert world.first.data["observation"]["meaning"]["error"] == error
