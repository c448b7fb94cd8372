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
from quorumshift.report.execution_data import Document, approval, stages
from quorumshift.report.findings import findings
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
    """One stay in a state.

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
        self._part = ""
        self._stage = ""
        self._told: dict[str, str] = {}

    @property
    def state(self) -> str:
        """The last state that was entered."""
        return self.visits[-1].state if self.visits else ""

    @property
    def place(self) -> Position:
        """Where the execution is."""
        return Position(self.state, dict(self.document))

    @property
    def chapter(self) -> str:
        """The chapter of the current state."""
        staged = self._part == DEPLOYMENT and self._stage
        return f"{DEPLOYMENT}: {self._stage}" if staged else self._part

    def take(self, event: Event) -> list[TimelineEntry]:
        """Add one event, and return the new entries."""
        if event.type is EventType.FAILED and self.state in WAITS:
            return []  # the wait timed out or could not begin: the next poll follows anyway
        self._visit(event)
        found = [
            TimelineEntry(event.at, kind, " ".join(text.split()), data, self.chapter)
            for kind, text, data in self._read(event)
        ]
        # A poll reports the steps that it has done. Its clock may differ from the history's.
        since = self.entries[-1].at if self.entries else event.at
        found = [
            replace(one, at=min(max(one.data["at"], since), one.at)) if one.kind == "step" else one
            for one in found
        ]
        self.entries += found
        return found

    def _visit(self, event: Event) -> None:
        # Another version may have had other states; they belong to the chapter before.
        if event.type in (EventType.ENTERED, EventType.LEFT) and event.state in STATES:
            self._part = STATES[event.state].chapter
        here = self.visits[-1] if self.visits else None
        known = here is not None and here.state == event.state and here.left is None
        if event.type is EventType.FAILED and here is not None:
            self.visits[-1] = replace(here, failures=here.failures + 1)
        # A redriven execution continues in the state where it had ended, whether it enters it again
        # or not (Step Functions Developer Guide, "Redriving executions").
        if event.type in (EventType.ENTERED, EventType.LEFT) and not known:
            self.visits.append(Visit(event.state, event.at))
        if event.type is EventType.LEFT:
            self.visits[-1] = replace(self.visits[-1], left=event.at)

    def _read(self, event: Event) -> Iterator[tuple[str, str, dict[str, Any]]]:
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
            yield from self._changes()

    def _changes(self) -> Iterator[tuple[str, str, dict[str, Any]]]:
        for finding in findings(self.document):
            before = self._told.get(finding.about)
            self._told[finding.about] = finding.text
            if before == finding.text or (before is None and finding.quiet_at_first):
                continue
            if finding.kind == "stage":
                self._stage = str(finding.data["name"])
            yield finding.kind, finding.text, finding.data


ASKS = {"approval": TRAFFIC, "handover-approval": HANDOVER}
POINTS = (*STAGES, *ASKS)
"""What ``--wait-until`` accepts: the start of a stage, or a pending approval."""
_GOES_ON = (DeploymentDecision.WAIT, DeploymentDecision.SUCCEEDED)
_BEGUN = (StageStatus.RUNNING, StageStatus.DONE)


def has_reached(document: Document, point: str) -> bool:
    """Whether the deployment of an execution with this data has reached ``point`` or has passed it,
    and continues. One that is being stopped has reached nothing, however far it came."""
    meaning = get_mapping(get_mapping(document, "observation"), "meaning")
    if "stop" in document or meaning.get("decision") not in _GOES_ON:
        return False
    begun = {stage["name"] for stage in stages(document) if stage["status"] in _BEGUN}
    if point not in ASKS:
        return not begun.isdisjoint(STAGES[STAGES.index(point) :])
    known = approval(document, ASKS[point])
    done = [stage["name"] for stage in stages(document) if stage["status"] == StageStatus.DONE]
    return known.answer.passed if known.answer else known.is_open or known.pause.stage in done
