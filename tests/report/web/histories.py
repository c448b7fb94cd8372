"""Simulates blue/green deployments, and builds the HTML report's data from their histories.

The real handlers run on a simulated clock. ``schedule`` is a fault schedule, such as
``stop:deployment@66`` to stop the deployment at second 66 (see tests/crash/faults.py).
"""

import functools
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.messages.execution import Event, EventType, Execution
from quorumshift.report.web.page import PageModel
from quorumshift.states import DEPLOY, HANDOVER
from tests.crash.faults import read
from tests.crash.recording import Invocation
from tests.crash.world import World
from tests.handlers import list_function_names

HANDOVER_RESULT_KEYS = {"Observe": "observation", "Plan": "plan", "Act": "act"}
"""The key under which each handover state stores its function's result."""


@functools.cache
def simulate_histories(
    schedule: str = "",
) -> tuple[Execution, tuple[Event, ...], tuple[Event, ...]]:
    """Return the execution, and the events of the ``deploy`` and ``handover`` state machines."""
    world = World(read(schedule))
    result = world.run()
    assert not result.wrong
    simulated = world.first
    end = simulated.ended
    assert end is not None
    assert simulated.stopped is not None
    execution = Execution(
        simulated.arn,
        simulated.name,
        simulated.status,
        simulated.started,
        simulated.stopped,
        {},
        end.error,
        end.cause,
    )
    invocations = world.functions.invocations
    last = Event(2 * len(invocations), simulated.stopped, EventType.ENTERED, end.at)
    return (
        execution,
        (*_build_deploy_events(invocations), last),
        tuple(_build_handover_events(invocations)),
    )


def build_report_data(schedule: str = "") -> dict[str, Any]:
    """Return the page's data for a finished deployment."""
    execution, deploy, handover = simulate_histories(schedule)
    model = PageModel(Policy())
    model.add_histories(deploy, handover)
    return model.build_full_data(execution, execution.started + 1000)


def build_reversed_handover_data() -> dict[str, Any]:
    """Return the page's data for a deployment that's stopped as soon as the quorum needs green."""
    data = build_report_data()
    stop_time = next(
        frame["at"] for frame in data["frames"] if frame.get("votes", {}).get("crossed")
    )
    return build_report_data(f"stop:deployment@{stop_time - data['began']:.1f}")


def iter_live_updates(schedule: str = "") -> Iterator[dict[str, Any]]:
    """Yield the live page's update after each event, and a final update when the execution ends."""
    execution, deploy, handover = simulate_histories(schedule)
    running, model = replace(execution, status="RUNNING", stopped=None), PageModel(Policy())
    for event in sorted((*deploy, *handover), key=lambda event: event.at):
        if event in handover:
            model.add_handover_events([event])
        else:
            model.add_event(event)
        yield model.build_update(running, event.at)
    yield model.build_update(execution, execution.started)


def build_long_report_data(event_count: int) -> dict[str, Any]:
    """Return page data that repeats one deployment until the log has ``event_count`` events."""
    data = build_report_data()
    duration, repetitions = data["ended"] - data["began"], -(-event_count // len(data["news"]))

    def repeated(rows: list[dict[str, Any]]) -> list[dict[str, Any]]:
        return [{**row, "at": row["at"] + n * duration} for n in range(repetitions) for row in rows]

    frames, news = repeated(data["frames"]), repeated(data["news"])[:event_count]
    return {**data, "frames": frames, "news": news, "ended": data["began"] + repetitions * duration}


def _build_deploy_events(invocations: list[Invocation]) -> Iterator[Event]:
    document: dict[str, object] = {}
    result_keys = {"PollDeployment": "observation", "CreateDeployment": "deployment"}
    for number, invocation in enumerate(
        candidate for candidate in invocations if candidate.state in list_function_names(DEPLOY)
    ):
        yield Event(2 * number, _get_start_time(invocation), EventType.ENTERED, invocation.state)
        if invocation.error is None and invocation.state in result_keys:
            document = {**document, result_keys[invocation.state]: invocation.value}
            yield Event(
                2 * number + 1, invocation.ended, EventType.LEFT, invocation.state, document
            )


def _build_handover_events(invocations: list[Invocation]) -> Iterator[Event]:
    for number, invocation in enumerate(
        candidate for candidate in invocations if candidate.state in list_function_names(HANDOVER)
    ):
        if invocation.error is None and invocation.state in HANDOVER_RESULT_KEYS:
            document = {HANDOVER_RESULT_KEYS[invocation.state]: invocation.value}
            yield Event(number, invocation.ended, EventType.LEFT, invocation.state, document)


def _get_start_time(invocation: Invocation) -> float:
    return next(
        (action[0].at for action in invocation.deeds if isinstance(action, tuple)), invocation.ended
    )
