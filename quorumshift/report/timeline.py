"""Reads an execution's history into a timeline of states and events.

The history is the only store. ``watch``, reports and later queries all read the same events.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from quorumshift.domain.deployment.approval import HANDOVER, TRAFFIC
from quorumshift.domain.deployment.poll import DeploymentDecision
from quorumshift.domain.deployment.progress import StageStatus
from quorumshift.domain.deployment.strategy import STAGES
from quorumshift.domain.messages.execution import Event, EventType, Position
from quorumshift.domain.serialization import get_mapping
from quorumshift.report.execution_data import Document, get_approval, list_stages
from quorumshift.report.findings import list_findings
from quorumshift.states import DEPLOYMENT, STATES, WAITS


@dataclass(frozen=True, slots=True)
class TimelineEntry:
    """One line of an execution's timeline.

    ``at``: epoch seconds.
    ``kind``: ``state``, ``request``, ``build``, ``revision``, ``raft``, ``deployment``, ``stage``,
    ``traffic``, ``hook``, ``alarm``, ``task``, ``votes``, ``error``, ``stop``, ``rollback``,
    ``metrics``, ``outcome``, ``redrive`` or ``end``; in a rolling deployment also ``step``,
    ``check``, ``phase`` and ``waits``.
    ``text``: one line.
    ``data``: the same as JSON values.
    ``chapter``: the part of the deployment that it belongs to, such as ``Deployment: Install``.
    """

    at: float
    kind: str
    text: str
    data: dict[str, Any] = field(default_factory=dict)
    chapter: str = ""

    @property
    def is_failure(self) -> bool:
        """Whether it reports an error, or a failed hook or check."""
        failed = self.kind in ("hook", "check") and not self.data.get("passed")
        return self.kind == "error" or failed


@dataclass(frozen=True, slots=True)
class Visit:
    """One period that the execution spent in a state.

    ``state``: its name.
    ``entered``: epoch seconds.
    ``left``: epoch seconds, or ``None`` if the execution is still there.
    ``failures``: how many attempts have failed.
    """

    state: str
    entered: float
    left: float | None = None
    failures: int = 0


class Timeline:
    """Builds the timeline from an execution's events, which are added oldest first.

    ``visits``: the states that it went through, in order.
    ``entries``: all entries so far.
    ``document``: the execution's data, as far as it is known.
    """

    def __init__(self) -> None:
        self.visits: list[Visit] = []
        self.entries: list[TimelineEntry] = []
        self.document: Mapping[str, Any] = {}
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
        return Position(self.state, dict(self.document))

    @property
    def chapter(self) -> str:
        """The heading under which new entries are grouped, such as ``Deployment: Install``."""
        has_stage = self._base_chapter == DEPLOYMENT and self._stage
        return f"{DEPLOYMENT}: {self._stage}" if has_stage else self._base_chapter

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
        if event.type is EventType.LEFT and event.document:
            self.document = event.document
            yield from self._collect_changed_findings()

    def _collect_changed_findings(self) -> Iterator[tuple[str, str, dict[str, Any]]]:
        """Yield (kind, text, data) for each fact in the execution's data that is new or changed.

        Also remember the latest stage, which becomes part of the chapter's name.
        """
        for finding in list_findings(self.document):
            previous_text = self._text_by_subject.get(finding.subject)
            self._text_by_subject[finding.subject] = finding.text
            if previous_text == finding.text or (previous_text is None and finding.quiet_at_first):
                continue
            if finding.kind == "stage":
                self._stage = str(finding.data["name"])
            yield finding.kind, finding.text, finding.data


APPROVAL_WAIT_POINTS = {"approval": TRAFFIC, "handover-approval": HANDOVER}
WAIT_POINTS = (*STAGES, *APPROVAL_WAIT_POINTS)
"""What ``--wait-until`` accepts: the start of a stage, or a pending approval."""
_HEALTHY_DECISIONS = (DeploymentDecision.WAIT, DeploymentDecision.SUCCEEDED)
_STARTED_STATUSES = (StageStatus.RUNNING, StageStatus.DONE)


def has_reached(document: Document, point: str) -> bool:
    """Whether the deployment has reached or passed ``point``, a value of ``--wait-until``.

    A deployment that has failed or is being stopped never counts, however far it got. Nor does an
    approval that was rejected.
    """
    # `meaning` holds the latest poll's decision on whether the deployment continues.
    assessment = get_mapping(get_mapping(document, "observation"), "meaning")
    if "stop" in document or assessment.get("decision") not in _HEALTHY_DECISIONS:
        return False
    started_stages = {
        stage["name"] for stage in list_stages(document) if stage["status"] in _STARTED_STATUSES
    }
    if point not in APPROVAL_WAIT_POINTS:
        return not started_stages.isdisjoint(STAGES[STAGES.index(point) :])
    approval_state = get_approval(document, APPROVAL_WAIT_POINTS[point])
    finished_stages = [
        stage["name"] for stage in list_stages(document) if stage["status"] == StageStatus.DONE
    ]
    if approval_state.answer:
        return approval_state.answer.passed
    # Without an answer, the approval is either pending, or the stage that asks for it is over.
    return approval_state.is_open or approval_state.pause.stage in finished_stages
