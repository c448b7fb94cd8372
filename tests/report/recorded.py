"""Executions as the AWS CLI told them, recorded in rehearsals: without what functions were given,
and without looks that saw nothing new."""

from __future__ import annotations

import json
import os
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from quorumshift.adapters.aws.stepfunctions.history import read_event, read_execution
from quorumshift.domain.messages.execution import Execution, ExecutionResult, classify_execution
from quorumshift.report.github import format_job_summary
from quorumshift.report.record import (
    build_execution_record,
    format_entry,
    format_record,
    select_notable_entries,
)
from quorumshift.report.timeline import Timeline

RECORDED = Path(__file__).parents[1] / "testdata" / "executions"
NAMES = tuple(sorted(path.stem for path in RECORDED.glob("*.json")))

Events = Iterable[Mapping[str, Any]]


@dataclass(frozen=True)
class Told:
    """An execution, and the chronicle that has taken its events."""

    execution: Execution
    timeline: Timeline

    @property
    def ending(self) -> ExecutionResult:
        return classify_execution(self.execution.status, self.timeline.position)

    @property
    def lines(self) -> list[str]:
        return [format_entry(news) for news in select_notable_entries(self.timeline.entries)]

    @property
    def record(self) -> dict[str, Any]:
        return build_execution_record(
            self.execution, self.timeline.position, self.execution.started + 60
        )

    @property
    def page(self) -> str:
        return format_record(self.record)

    def markdown(self, console: str = "", footer: str = "") -> str:
        return format_job_summary(self.record, self.timeline, console, footer)


def recording(name: str) -> dict[str, Any]:
    """``described``, and ``events`` in their order."""
    return dict(json.loads((RECORDED / f"{name}.json").read_text(encoding="utf-8")))


def told(described: Mapping[str, Any], events: Events) -> Told:
    """What these events tell."""
    timeline = Timeline()
    for event in events:
        if read := read_event(event):
            timeline.add_event(read)
    return Told(read_execution(described), timeline)


def entries(events: list[dict[str, Any]], state: str) -> list[int]:
    """Which of the events enter a state."""
    return [
        number
        for number, event in enumerate(events)
        if event.get("stateEnteredEventDetails", {}).get("name") == state
    ]


def replayed(name: str, until: str = "", *, times: int = 1, **described: Any) -> Told:
    """A recording, or its part until the state ``until`` was entered for the n-th time."""
    found = recording(name)
    events = found["events"]
    if until:
        events = events[: entries(events, until)[times - 1] + 1]
        described = {"status": "RUNNING", "stopDate": None, "error": "", "cause": "", **described}
    return told({**found["described"], **described}, events)


def is_as_kept(name: str, page: str) -> None:
    """``page`` is what was kept as ``name``; ``QUORUMSHIFT_REGENERATE=1`` writes that anew."""
    if os.environ.get("QUORUMSHIFT_REGENERATE"):
        (RECORDED / name).write_text(page)
    assert page == (RECORDED / name).read_text()
