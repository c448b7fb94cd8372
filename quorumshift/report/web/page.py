"""Builds a deployment's web page as a single, self-contained HTML file.

In the page's data, ``news`` holds the timeline entries, and ``frames`` holds the changes to the
deployment's state over time, which the page replays.
"""

from __future__ import annotations

import base64
import hashlib
import re
from collections.abc import Callable, Iterable
from importlib.resources import files
from typing import TYPE_CHECKING, Any

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.messages.console import execution_page
from quorumshift.domain.messages.execution import Event, Execution, ExecutionResult
from quorumshift.domain.serialization import get_mapping
from quorumshift.domain.text import as_json
from quorumshift.report.execution_data import failures
from quorumshift.report.record import (
    facts,
    failure_of,
    record,
    shown_cause,
    titled,
    word,
    worth_a_line,
)
from quorumshift.report.timeline import Timeline, TimelineEntry
from quorumshift.report.views import view_of
from quorumshift.report.web.snapshots import SnapshotSeries

if TYPE_CHECKING:
    from quorumshift.adapters.aws.stepfunctions.executions import (
        HandoverHistories,
        StepFunctionsExecutions,
    )
    from quorumshift.domain.cluster.policy import Policy


_ASSETS = files("quorumshift.report.web") / "assets"


def as_html(document: dict[str, Any], live: str = "") -> str:
    """Render the page. ``live`` is the URL of its update stream, or empty for a saved report.

    The security policy allows only the embedded style and script, and requests to the page's own
    server. Untrusted text is embedded as JSON, which the script only ever displays as text.
    """
    style, script = (_read_asset(name) for name in ("page.css", "page.js"))
    embedded_json = as_json({**document, "live": live}, indent=None).replace("<", "\\u003c")
    return (
        _read_asset("page.html")
        .replace("{{policy}}", policy(style, script))
        .replace("{{style}}", style)
        .replace("{{script}}", script)
        .replace("{{data}}", embedded_json)
    )


def without_advice_to_report(document: dict[str, Any]) -> dict[str, Any]:
    """Remove the advice to run ``quorumshift report`` from a page that this very command writes.

    The live page and the GitHub action's page keep the advice, because they include no logs.
    """
    command = "quorumshift report"

    def remove_advice(text: str) -> str:
        text = text.replace(f" with `{command}`", "")  # the wording up to 0.5.0
        return text.replace(f"Run `{command}` to see", "Check")

    overrides: dict[str, Any] = {
        "cause": remove_advice(document["cause"]),
        "news": [{**entry, "text": remove_advice(entry["text"])} for entry in document["news"]],
    }
    if document["next"].startswith(command):
        overrides["next"] = ""
        overrides["facts"] = {**document["facts"], "next": ""}
    return document | overrides


def policy(style: str, script: str) -> str:
    return (
        f"default-src 'none'; style-src {_format_csp_hash(style)}; "
        f"script-src {_format_csp_hash(script)}; "
        "connect-src 'self'; base-uri 'none'; form-action 'none'"
    )


def _read_asset(name: str) -> str:
    return (_ASSETS / name).read_text(encoding="utf-8")


def _format_csp_hash(text: str) -> str:
    digest = base64.b64encode(hashlib.sha256(text.encode()).digest()).decode()
    return f"'sha256-{digest}'"


_INCONCLUSIVE_RESULTS = (ExecutionResult.FAILED, ExecutionResult.STOPPED, ExecutionResult.TIMED_OUT)
_LAST_KNOWN_STATE_NOTE = (
    "The execution ended without recording the deployment's result, so this page shows the last "
    "known state. Run `quorumshift status` to see what is running now."
)


class PageModel(Timeline):
    """Collects the page's data from the events of the ``deploy`` and ``handover`` state machines.

    ``cluster`` is the name of the ECS cluster, if the caller knows it.
    """

    def __init__(self, policy: Policy, cluster: str = "") -> None:
        super().__init__()
        self._cluster = cluster
        self._snapshots = SnapshotSeries(policy)
        self._pending: list[tuple[Event, Callable[[Event], None]]] = []
        """The events that the snapshots do not include yet, each with the method that adds it."""
        self._frames_sent = self._entries_sent = 0

    def take(self, event: Event) -> list[TimelineEntry]:
        """Add one event of ``deploy``, and return the new timeline entries."""
        self._pending.append((event, self._snapshots.take))
        return super().take(event)

    def take_all(self, events: Iterable[Event], handover_events: Iterable[Event]) -> None:
        """Add the complete histories of ``deploy`` and its handovers."""
        for event in events:
            self.take(event)
        self.take_handovers(handover_events)

    def take_handovers(self, events: Iterable[Event]) -> None:
        """Queue events of ``handover`` executions. They affect the frames, but not the timeline."""
        self._pending += [(event, self._snapshots.take_handover) for event in events]

    def whole(self, execution: Execution, now: float) -> dict[str, Any]:
        """Build the page's JSON data with all frames and entries. ``now`` is in epoch seconds."""
        self._frames_sent = self._entries_sent = 0
        return self.more(execution, now)

    def more(self, execution: Execution, now: float) -> dict[str, Any]:
        """Build the page's JSON data with only the ``frames`` and ``news`` not yet returned."""
        execution_record = record(execution, self.place, now)
        self._take_pending()
        frames = self._snapshots.frames
        entries = self.entries
        is_held = get_mapping(execution_record, "nodeByNode").get("held")
        is_inconclusive = execution_record["ending"] in _INCONCLUSIVE_RESULTS and not is_held
        page_data = {
            **view_of(execution_record).page(),
            "title": titled(execution_record),
            "note": _LAST_KNOWN_STATE_NOTE if is_inconclusive else "",
            "ending": execution_record["ending"],
            "cause": shown_cause(execution_record, failure_of(execution, self.place).text("\n")),
            "execution": execution.name,
            **_parse_name_and_region(execution),
            "cluster": self._cluster,
            "console": execution_page(execution.id),
            "began": execution.started,
            "ended": execution.stopped,
            "now": round(now if execution.stopped is None else execution.stopped, 2),
            "facts": facts(execution_record),
            "checks": execution_record["checks"],
            "tasks": [
                {"task": arn_suffix(failure["task"]), "reason": failure["reason"]}
                | view_of(self.document).failed_task(str(failure["task"]))
                for failure in failures(self.document)
            ],
            "next": execution_record["next"],
            "frames": frames[self._frames_sent :],
            "news": list(map(_serialize_entry, worth_a_line(entries[self._entries_sent :]))),
        }
        self._frames_sent = len(frames)
        self._entries_sent = len(entries)
        return page_data

    def _take_pending(self) -> None:
        """Add the queued events to the snapshots in chronological order.

        They need sorting because a viewer who joins late reads one whole history and then the
        other.
        """
        for event, add_event in sorted(self._pending, key=lambda pending: pending[0].at):
            add_event(event)
        self._pending.clear()


def _parse_name_and_region(execution: Execution) -> dict[str, str]:
    """Read ``service.name`` and the region from the ARN of an execution of ``<name>-deploy``."""
    match = re.search(r":states:(?P<region>[^:]+):\d+:execution:(?P<name>.+)-deploy:", execution.id)
    return match.groupdict() if match else {}


def _serialize_entry(entry: TimelineEntry) -> dict[str, Any]:
    """Convert a timeline entry to JSON, flagging failures and failed tasks as ``bad``."""
    is_bad = entry.is_failure or entry.kind == "task"
    fields = {"at": round(entry.at, 2), "kind": word(entry), "text": entry.text}
    return {**fields, "bad": True} if is_bad else fields


def read_page_model(
    executions: StepFunctionsExecutions,
    handovers: HandoverHistories,
    arn: str,
    policy: Policy,
    cluster: str,
) -> PageModel:
    """Read the histories of the execution ``arn`` and of its handovers."""
    model = PageModel(policy, cluster)
    for event in executions.history(arn):
        model.take(event)
    add_handovers(model, handovers)
    return model


def add_handovers(model: PageModel, handovers: HandoverHistories) -> None:
    """Add the events of the deployment's handovers since the last call."""
    if deployment := view_of(model.document).handovers_of():
        model.take_handovers(handovers.news(deployment))
