"""Builds a deployment's web page as a single, self-contained HTML file.

In the page's data, ``news`` holds the timeline entries, and ``frames`` holds the changes to the
deployment's state over time, which the page replays.
"""

import base64
import hashlib
import re
from collections.abc import Callable, Iterable
from importlib.resources import files
from typing import TYPE_CHECKING, Any

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.messages.console import link_to_execution
from quorumshift.domain.messages.execution import Event, Execution
from quorumshift.domain.serialization import to_json
from quorumshift.domain.text import as_json
from quorumshift.report.model.timeline import TimelineEntry
from quorumshift.report.read.frames import FrameSeries
from quorumshift.report.read.record import read_failure, read_record
from quorumshift.report.read.timeline import Timeline
from quorumshift.report.render.record import (
    INCONCLUSIVE_RESULTS,
    describe_record_fields,
    format_cause,
    format_full_title,
    format_remarks,
)
from quorumshift.report.web.heading import format_heading, remove_repeated_cause

if TYPE_CHECKING:
    from quorumshift.adapters.aws.stepfunctions.executions import (
        HandoverHistories,
        StepFunctionsExecutions,
    )


_ASSETS = files("quorumshift.report.web") / "assets"


def render_html(document: dict[str, Any], live: str = "") -> str:
    """Render the page. ``live`` is the URL of its update stream, or empty for a saved report.

    The security policy allows only the embedded style and script, and requests to the page's own
    server. Untrusted text is embedded as JSON, which the script only ever displays as text.
    """
    style, script = (_read_asset(name) for name in ("page.css", "page.js"))
    embedded_json = as_json({**document, "live": live}, indent=None).replace("<", "\\u003c")
    return (
        _read_asset("page.html")
        .replace("{{policy}}", build_content_security_policy(style, script))
        .replace("{{style}}", style)
        .replace("{{script}}", script)
        .replace("{{data}}", embedded_json)
    )


def remove_report_advice(document: dict[str, Any]) -> dict[str, Any]:
    """Remove the advice to run ``quorumshift report`` from a page that this very command writes.
    Executions up to 0.11.0 have that advice."""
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


def build_content_security_policy(style: str, script: str) -> str:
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
        self.installed_environment = ""
        """The environment to show if the execution didn't record one."""
        self._series = FrameSeries(policy)
        self._pending: list[tuple[Event, Callable[[Event], None]]] = []
        """The events that the frames do not include yet, each with the method that adds it."""
        self._frames_sent = self._entries_sent = 0

    def add_event(self, event: Event) -> list[TimelineEntry]:
        """Add one event of ``deploy``, and return the new timeline entries."""
        self._pending.append((event, self._series.add_event))
        return super().add_event(event)

    def add_histories(self, events: Iterable[Event], handover_events: Iterable[Event]) -> None:
        """Add the complete histories of ``deploy`` and its handovers."""
        for event in events:
            self.add_event(event)
        self.add_handover_events(handover_events)

    def add_handover_events(self, events: Iterable[Event]) -> None:
        """Queue events of ``handover`` executions. They affect the frames, but not the timeline."""
        self._pending += [(event, self._series.add_handover_event) for event in events]

    def build_full_data(self, execution: Execution, now: float) -> dict[str, Any]:
        """Build the page's JSON data with all frames and entries. ``now`` is in epoch seconds."""
        self._frames_sent = self._entries_sent = 0
        return self.build_update(execution, now)

    def build_update(self, execution: Execution, now: float) -> dict[str, Any]:
        """Build the page's JSON data with only the ``frames`` and ``news`` not yet returned."""
        record = read_record(execution, self.position, now)
        self._apply_pending_events()
        frames = self._series.frames[self._frames_sent :]
        entries = self.entries[self._entries_sent :]
        self._frames_sent += len(frames)
        self._entries_sent += len(entries)
        # A held rolling deployment also fails its execution, but its result is known.
        is_inconclusive = record.ending in INCONCLUSIVE_RESULTS and not record.is_held
        title, heading = format_full_title(record), format_heading(record, self.progress)
        cause = format_cause(record, read_failure(execution, self.state, self.data).text("\n"))
        is_shortened = heading != title
        return {
            **({"nodeByNode": True} if record.rolling else {}),
            "title": title,
            "heading": heading,
            "remarks": format_remarks(record) if is_shortened else "",
            "note": _LAST_KNOWN_STATE_NOTE if is_inconclusive else "",
            "ending": record.ending.value,
            "cause": remove_repeated_cause(record.error, cause),
            "execution": execution.name,
            **_parse_name_and_region(execution),
            "cluster": self._cluster,
            "environment": record.environment or self.installed_environment,
            "console": link_to_execution(execution.id),
            "began": execution.started,
            "ended": execution.stopped,
            "now": round(now if execution.stopped is None else execution.stopped, 2),
            "facts": ({"summary": title} if is_shortened else {}) | describe_record_fields(record),
            "checks": to_json(record.checks),
            "tasks": [
                {
                    "task": arn_suffix(task.failure.task),
                    "reason": task.failure.reason,
                    "revision": task.revision,
                    **({"node": task.node} if task.node else {}),
                }
                for task in self.progress.stopped_tasks
            ],
            "next": record.next,
            "frames": frames,
            "news": [_serialize_entry(entry) for entry in entries if entry.is_notable],
        }

    def _apply_pending_events(self) -> None:
        """Add the queued events to the frames in chronological order.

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
    fields = {"at": round(entry.at, 2), "kind": entry.label, "text": entry.text}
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
        model.add_event(event)
    add_handovers(model, handovers)
    return model


def add_handovers(model: PageModel, handovers: HandoverHistories) -> None:
    """Add the events of the deployment's handovers since the last call."""
    if deployment := model.progress.handover_id:
        model.add_handover_events(handovers.read_new_events(deployment))
