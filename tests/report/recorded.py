"""Replays Step Functions executions that were recorded in rehearsals.

The recordings are AWS CLI output, without the Lambda functions' inputs and without polls that found
nothing new. ``deployed`` succeeds, ``rolled-back`` has green tasks that exit, and ``stopped`` is
stopped by a user during the handover.
"""

import json
import os
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from quorumshift.adapters.aws.stepfunctions.history import read_event, read_execution
from quorumshift.domain.messages.execution import Execution, ExecutionResult, classify_execution
from quorumshift.report.model.execution import ExecutionRecord
from quorumshift.report.read.record import read_record
from quorumshift.report.read.timeline import Timeline
from quorumshift.report.render.github import format_job_summary
from quorumshift.report.render.record import (
    format_entry,
    format_record,
)

RECORDED = Path(__file__).parents[1] / "testdata" / "executions"
RECORDING_NAMES = tuple(sorted(path.stem for path in RECORDED.glob("*.json")))

Events = Iterable[Mapping[str, Any]]


@dataclass(frozen=True)
class Replay:
    """An execution and the timeline that was built from its events."""

    execution: Execution
    timeline: Timeline

    @property
    def ending(self) -> ExecutionResult:
        return classify_execution(self.execution.status, self.timeline.position)

    @property
    def lines(self) -> list[str]:
        """The progress lines that the CLI prints."""
        return [
            format_entry(entry)
            for entry in [entry for entry in self.timeline.entries if entry.is_notable]
        ]

    @property
    def record(self) -> ExecutionRecord:
        return read_record(self.execution, self.timeline.position, self.execution.started + 60)

    @property
    def page(self) -> str:
        """The final summary that the CLI prints."""
        return format_record(self.record)

    def markdown(self, console: str = "", footer: str = "") -> str:
        """Return the GitHub Actions job summary."""
        scene = self.timeline.read_scene(self.execution, self.execution.started + 60)
        return format_job_summary(scene, console, footer)


def load_recording(name: str) -> dict[str, Any]:
    """Return a recording's ``described`` (the DescribeExecution response) and its ``events``."""
    return dict(json.loads((RECORDED / f"{name}.json").read_text(encoding="utf-8")))


def replay_events(described: Mapping[str, Any], events: Events) -> Replay:
    timeline = Timeline()
    for event in events:
        if parsed := read_event(event):
            timeline.add_event(parsed)
    return Replay(read_execution(described), timeline)


def find_state_entries(events: list[dict[str, Any]], state: str) -> list[int]:
    """Return the indexes of the events that enter ``state``."""
    return [
        index
        for index, event in enumerate(events)
        if event.get("stateEnteredEventDetails", {}).get("name") == state
    ]


def replay_recording(name: str, until: str = "", *, times: int = 1, **described: Any) -> Replay:
    """Replay a recording, optionally only until the state ``until`` is entered ``times`` times.

    Other keyword arguments override fields of the DescribeExecution response.
    """
    recorded = load_recording(name)
    events = recorded["events"]
    if until:
        events = events[: find_state_entries(events, until)[times - 1] + 1]
        described = {"status": "RUNNING", "stopDate": None, "error": "", "cause": "", **described}
    return replay_events({**recorded["described"], **described}, events)


def assert_matches_golden_file(name: str | Path, page: str) -> None:
    """Compare ``page`` with the file ``name``. Set ``QUORUMSHIFT_REGENERATE=1`` to update it."""
    if os.environ.get("QUORUMSHIFT_REGENERATE"):
        (RECORDED / name).write_text(page)
    assert page == (RECORDED / name).read_text()
