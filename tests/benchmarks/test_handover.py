"""The benchmark of the handover: what it makes of histories and seconds."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta
from typing import Any

from benchmarks.handover.arms import Arm, by_state, spent, turns
from benchmarks.handover.executions import Executed, visits
from benchmarks.handover.traffic import Window, window
from quorumshift.domain.cluster.observation import Colour
from quorumshift_rehearsal.load import Second

NOON = datetime(2026, 1, 1, 12, tzinfo=UTC)


def test_a_window_is_of_the_seconds_it_touches() -> None:
    seconds = [Second(at, 10 + at, at % 2, {}, 5.0 * at) for at in range(6)]
    assert window(seconds, 1.5, 3.9) == Window(11 + 12 + 13, 2, 15.0)
    assert window(seconds, 9.0, 12.0) == Window(0, 0, 0.0)


def test_arms_take_turns_and_votes_always_come_back() -> None:
    order = turns({Arm.PRODUCT: 5, Arm.BARE: 3, Arm.QUIET: 2, Arm.KILL: 2})
    count = {arm: sum(one is arm for one, _ in order) for arm in Arm}
    assert count == {Arm.PRODUCT: 6, Arm.BARE: 4, Arm.QUIET: 2, Arm.KILL: 2}
    voting = Colour.BLUE
    for arm, goal in order:
        assert (goal is voting) is (arm in (Arm.QUIET, Arm.KILL))
        voting = goal
    assert voting is Colour.BLUE
    assert {arm for arm, _ in order[:6]} > {Arm.PRODUCT}


def history(*stays: tuple[str, float, dict[str, Any]]) -> list[dict[str, Any]]:
    """Events of states, one after another, each so many seconds long."""
    now, events = NOON, []
    for name, seconds, output in stays:
        events.append({"timestamp": now, "stateEnteredEventDetails": {"name": name}})
        events.append({"timestamp": now, "lambdaFunctionScheduledEventDetails": {}})
        now += timedelta(seconds=seconds)
        details = {"name": name, "output": json.dumps(output)}
        events.append({"timestamp": now, "stateExitedEventDetails": details})
    return events


def act(kind: str, refused: str = "") -> dict[str, Any]:
    """What ``Act`` leaves."""
    return {
        "plan": {"plan": {"step": {"kind": kind, "address": "10.0.0.1"}}},
        "act": {"refused": refused},
    }


def test_time_is_spent_on_the_step_that_it_leads_to() -> None:
    stays = visits(
        history(
            ("Observe", 0.5, {}),
            ("Act", 0.25, act("admit", refused="not yet")),
            ("Settle", 2.0, {}),
            ("Act", 0.25, act("admit")),
            ("Observe", 0.5, {}),
            ("Act", 1.0, act("remove")),
            ("AnswerSucceeded", 0.5, {}),
        )
    )
    done = Executed(0.0, 5.5, "", stays)
    assert done.changes == (("admit", "10.0.0.1"), ("remove", "10.0.0.1"))
    assert spent(done) == {"admit": 3.0, "remove": 1.5, "answer": 0.5}
    assert by_state(done) == {
        "Observe": 1.0,
        "Act": 1.5,
        "Settle": 2.0,
        "AnswerSucceeded": 0.5,
        "between": 0.5,
    }
