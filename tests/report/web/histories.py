"""A whole deployment with its handover, as the crash matrix runs it: real handlers in virtual
time."""

from __future__ import annotations

import functools
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.messages.execution import Event, EventType, Execution
from quorumshift.report.web.page import PageModel
from quorumshift.states import DEPLOY, HANDOVER, list_function_names
from tests.crash.faults import read
from tests.crash.recording import Invocation
from tests.crash.world import World

RESULTS = {"Observe": "observation", "Plan": "plan", "Act": "act"}
"""Where the states of the handover put what their functions return."""


@functools.cache
def deployment(schedule: str = "") -> tuple[Execution, tuple[Event, ...], tuple[Event, ...]]:
    """The execution, and the events of ``deploy`` and of ``handover``. ``schedule``: what goes
    wrong."""
    world = World(read(schedule))
    ran = world.run()
    assert not ran.wrong
    one = world.first
    end = one.ended
    assert end is not None
    assert one.stopped is not None
    execution = Execution(
        one.arn, one.name, one.status, one.started, one.stopped, {}, end.error, end.cause
    )
    made = world.functions.invocations
    last = Event(2 * len(made), one.stopped, EventType.ENTERED, end.at)
    return execution, (*_of_deploy(made), last), tuple(_of_handover(made))


def document(schedule: str = "") -> dict[str, Any]:
    """What the page shows when everything has ended."""
    execution, deploy, handover = deployment(schedule)
    story = PageModel(Policy())
    story.add_histories(deploy, handover)
    return story.build_full_data(execution, execution.started + 1000)


def turned_back() -> dict[str, Any]:
    """The same of a deployment that is stopped as soon as the quorum needs green."""
    told = document()
    at = next(frame["at"] for frame in told["frames"] if frame.get("votes", {}).get("crossed"))
    return document(f"stop:deployment@{at - told['began']:.1f}")


def replayed(schedule: str = "") -> Iterator[dict[str, Any]]:
    """What is new on the page after each event; the end last."""
    execution, deploy, handover = deployment(schedule)
    running, story = replace(execution, status="RUNNING", stopped=None), PageModel(Policy())
    for event in sorted((*deploy, *handover), key=lambda event: event.at):
        if event in handover:
            story.add_handover_events([event])
        else:
            story.add_event(event)
        yield story.build_update(running, event.at)
    yield story.build_update(execution, execution.started)


def long_story(events: int) -> dict[str, Any]:
    """The same deployment again and again on one page, until so many events are told."""
    told = document()
    lasted, again = told["ended"] - told["began"], -(-events // len(told["news"]))

    def repeated(rows: list[dict[str, Any]]) -> list[dict[str, Any]]:
        return [{**row, "at": row["at"] + n * lasted} for n in range(again) for row in rows]

    frames, news = repeated(told["frames"]), repeated(told["news"])[:events]
    return {**told, "frames": frames, "news": news, "ended": told["began"] + again * lasted}


def _of_deploy(made: list[Invocation]) -> Iterator[Event]:
    document: dict[str, object] = {}
    names = {"PollDeployment": "observation", "CreateDeployment": "deployment"}
    for number, one in enumerate(
        each for each in made if each.state in list_function_names(DEPLOY)
    ):
        yield Event(2 * number, _began(one), EventType.ENTERED, one.state)
        if one.error is None and one.state in names:
            document = {**document, names[one.state]: one.value}
            yield Event(2 * number + 1, one.ended, EventType.LEFT, one.state, document)


def _of_handover(made: list[Invocation]) -> Iterator[Event]:
    for number, one in enumerate(
        each for each in made if each.state in list_function_names(HANDOVER)
    ):
        if one.error is None and one.state in RESULTS:
            document = {RESULTS[one.state]: one.value}
            yield Event(number, one.ended, EventType.LEFT, one.state, document)


def _began(one: Invocation) -> float:
    return next((deed[0].at for deed in one.deeds if isinstance(deed, tuple)), one.ended)
