"""Reads an execution's history into a timeline of states and events.

The history is the only store. ``watch``, reports and later queries all read the same events.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.messages.execution import Event, EventType, Execution, Position
from quorumshift.report.model.logs import LoggedTask
from quorumshift.report.model.scene import Scene
from quorumshift.report.model.timeline import TimelineEntry, Visit
from quorumshift.report.read.execution import ExecutionData
from quorumshift.report.read.findings import list_findings
from quorumshift.report.read.progress import read_progress
from quorumshift.report.read.record import read_record, suggest_next_command
from quorumshift.states import DEPLOYMENT, STATES, WAITS


class Timeline:
    """Builds the timeline from an execution's events, which are added oldest first.

    ``visits``: the states that it went through, in order.
    ``entries``: all entries so far.
    ``data``, ``progress``: the execution's latest data, and what the screens show of it.
    ``tasks``: every task that a poll has seen, by ID.
    ``step_tasks``: the tasks of the pre-deploy steps so far, by ID.
    """

    def __init__(self) -> None:
        self.tasks: dict[str, LoggedTask] = {}
        self.step_tasks: dict[str, LoggedTask] = {}
        self.visits: list[Visit] = []
        self.entries: list[TimelineEntry] = []
        self.data = ExecutionData()
        self.progress = read_progress(self.data)
        self._base_chapter = ""
        self._stage = ""
        self._text_by_subject: dict[str, str] = {}

    @property
    def state(self) -> str:
        """The last state that was entered."""
        return self.visits[-1].state if self.visits else ""

    @property
    def position(self) -> Position:
        """The execution's current state and a copy of its data."""
        return Position(self.state, dict(self.data.data))

    @property
    def chapter(self) -> str:
        """The heading under which new entries are grouped, such as ``Deployment: Install``."""
        has_stage = self._base_chapter == DEPLOYMENT and self._stage
        return f"{DEPLOYMENT}: {self._stage}" if has_stage else self._base_chapter

    def read_scene(self, execution: Execution, now: float) -> Scene:
        """Return an immutable copy of all that is known at ``now`` (epoch seconds)."""
        return Scene(
            at=now,
            execution=execution,
            record=read_record(execution, self.position, now),
            progress=self.progress,
            visits=tuple(self.visits),
            entries=tuple(entry for entry in self.entries if entry.is_notable),
            next=suggest_next_command(execution, self.position, self.data, self.progress),
        )

    def set_data(self, document: Mapping[str, Any]) -> None:
        self.data = ExecutionData.read(document)
        self.progress = read_progress(self.data)
        for task in self.progress.tasks:
            earlier = self.tasks.setdefault(task.id, task)
            self.tasks[task.id] = replace(earlier, is_new=earlier.is_new or task.is_new)
        if (step := self.data.command_step) and step.task:
            task_id, revision = arn_suffix(step.task), arn_suffix(self.data.revision.new)
            self.step_tasks[task_id] = LoggedTask(task_id, revision, service=step.name)

    def add_event(self, event: Event) -> list[TimelineEntry]:
        """Add one event, and return the new entries."""
        if event.type is EventType.FAILED and self.state in WAITS:
            return []  # the wait timed out or could not begin: the next poll follows anyway
        self._update_visits(event)
        new_entries = [
            TimelineEntry(event.at, kind, " ".join(text.split()), data, self.chapter)
            for kind, text, data in self._process_event(event)
        ]
        # Steps have their own timestamps, from a clock that may differ from the history's. Clamp
        # each one between the previous entry and this event.
        previous_at = self.entries[-1].at if self.entries else event.at
        new_entries = [
            replace(entry, at=min(max(entry.data["at"], previous_at), entry.at))
            if entry.kind == "step"
            else entry
            for entry in new_entries
        ]
        self.entries += new_entries
        return new_entries

    def _update_visits(self, event: Event) -> None:
        """Record that a state was entered, left or failed, and update the chapter."""
        # An unknown state, from another release, stays in the previous state's chapter.
        if event.type in (EventType.ENTERED, EventType.LEFT) and event.state in STATES:
            self._base_chapter = STATES[event.state].chapter
        last_visit = self.visits[-1] if self.visits else None
        is_current_visit = (
            last_visit is not None and last_visit.state == event.state and last_visit.left is None
        )
        if event.type is EventType.FAILED and last_visit is not None:
            self.visits[-1] = replace(last_visit, failures=last_visit.failures + 1)
        # A redriven execution continues in the state where it had ended, whether it enters it again
        # or not (Step Functions Developer Guide, "Redriving executions").
        if event.type in (EventType.ENTERED, EventType.LEFT) and not is_current_visit:
            self.visits.append(Visit(event.state, event.at))
        if event.type is EventType.LEFT:
            self.visits[-1] = replace(self.visits[-1], left=event.at)

    def _process_event(self, event: Event) -> Iterator[tuple[str, str, dict[str, Any]]]:
        """Yield (kind, text, data) for each entry from the event, and store any state output."""
        if event.type is EventType.ENTERED:
            yield "state", event.state, {"state": event.state}
        if event.type is EventType.FAILED:
            text = ": ".join(part for part in (event.error, event.cause) if part)
            yield "error", f"{self.state} failed: {text}", {"error": event.error}
        if event.type is EventType.REDRIVEN:
            text = f"redrive {event.count}: the execution resumed from where it stopped"
            yield "redrive", text, {"count": event.count}
        if event.type is EventType.ENDED:
            yield "end", event.error, {"error": event.error, "cause": event.cause}
        if event.type is EventType.LEFT and event.document and event.document != self.data.data:
            self.set_data(event.document)
            yield from self._collect_changed_findings()

    def _collect_changed_findings(self) -> Iterator[tuple[str, str, dict[str, Any]]]:
        """Yield (kind, text, data) for each fact in the execution's data that is new or changed.

        Also remember the latest stage, which becomes part of the chapter's name.
        """
        for finding in list_findings(self.data, self.progress):
            previous_text = self._text_by_subject.get(finding.subject)
            self._text_by_subject[finding.subject] = finding.text
            if previous_text == finding.text or (previous_text is None and finding.quiet_at_first):
                continue
            if finding.kind == "stage":
                self._stage = str(finding.data["name"])
            yield finding.kind, finding.text, finding.data
