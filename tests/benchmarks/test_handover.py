"""Tests how the handover benchmark orders its runs and summarizes its measurements."""

import json
from datetime import UTC, datetime, timedelta
from typing import Any

from benchmarks.handover.arms import (
    Arm,
    schedule_repetitions,
    sum_seconds_by_state,
    sum_seconds_by_step,
)
from benchmarks.handover.executions import FinishedExecution, parse_visits
from benchmarks.handover.traffic import Window, summarize_window
from quorumshift.domain.cluster.observation import Colour
from quorumshift_rehearsal.load import Second

NOON = datetime(2026, 1, 1, 12, tzinfo=UTC)


def test_load_window_covers_every_whole_second_that_the_interval_overlaps() -> None:
    """A ``Window`` holds the total requests, the failed requests and the slowest write in ms. The
    interval from 1.5 to 3.9 overlaps seconds 1, 2 and 3."""
    # Each has its time, total requests, failed requests, versions and slowest write.
    seconds = [Second(at, 10 + at, at % 2, {}, 5.0 * at) for at in range(6)]
    assert summarize_window(seconds, 1.5, 3.9) == Window(11 + 12 + 13, 2, 15.0)
    assert summarize_window(seconds, 9.0, 12.0) == Window(0, 0, 0.0)


def test_benchmark_variants_are_interleaved_and_end_with_blue_voting() -> None:
    """An ``Arm`` is a variant of the benchmark. ``PRODUCT`` and ``BARE`` hand the votes to green
    and back, so their counts are rounded up to even numbers. The other two move no votes."""
    order = schedule_repetitions({Arm.PRODUCT: 5, Arm.BARE: 3, Arm.QUIET: 2, Arm.KILL: 2})
    count = {arm: sum(one is arm for one, _ in order) for arm in Arm}
    assert count == {Arm.PRODUCT: 6, Arm.BARE: 4, Arm.QUIET: 2, Arm.KILL: 2}
    voting = Colour.BLUE
    for arm, goal in order:
        assert (goal is voting) is (arm in (Arm.QUIET, Arm.KILL))
        voting = goal
    assert voting is Colour.BLUE
    assert {arm for arm, _ in order[:6]} > {Arm.PRODUCT}


def build_history(*states: tuple[str, float, dict[str, Any]]) -> list[dict[str, Any]]:
    """Build Step Functions events for consecutive states, each given as (name, seconds, output)."""
    now, events = NOON, []
    for name, seconds, output in states:
        events.append({"timestamp": now, "stateEnteredEventDetails": {"name": name}})
        events.append({"timestamp": now, "lambdaFunctionScheduledEventDetails": {}})
        now += timedelta(seconds=seconds)
        details = {"name": name, "output": json.dumps(output)}
        events.append({"timestamp": now, "stateExitedEventDetails": details})
    return events


def build_act_output(kind: str, refused: str = "") -> dict[str, Any]:
    """Build the output of the ``Act`` state, which performs one handover step."""
    return {
        "plan": {"plan": {"step": {"kind": kind, "address": "10.0.0.1"}}},
        "act": {"refused": refused},
    }


def test_time_in_each_state_is_attributed_to_the_next_successful_step() -> None:
    stays = parse_visits(
        build_history(
            ("Observe", 0.5, {}),
            ("Act", 0.25, build_act_output("admit", refused="not yet")),
            ("Settle", 2.0, {}),
            ("Act", 0.25, build_act_output("admit")),
            ("Observe", 0.5, {}),
            ("Act", 1.0, build_act_output("remove")),
            ("AnswerSucceeded", 0.5, {}),
        )
    )
    done = FinishedExecution(0.0, 5.5, "", stays)  # runs from second 0 to 5.5
    assert done.changes == (("admit", "10.0.0.1"), ("remove", "10.0.0.1"))
    assert sum_seconds_by_step(done) == {"admit": 3.0, "remove": 1.5, "answer": 0.5}
    assert sum_seconds_by_state(done) == {
        "Observe": 1.0,
        "Act": 1.5,
        "Settle": 2.0,
        "AnswerSucceeded": 0.5,
        "between": 0.5,  # the time outside any state
    }
