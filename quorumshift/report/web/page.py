"""The page of a deployment: one file that needs nothing else."""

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
    """Render the page. ``live``: the URL of its update stream; empty for a saved report.

    Its security policy allows the style and the script below, and calls of its own server. What
    others wrote is data, which the script only ever shows as text.
    """
    style, script = (_read(name) for name in ("page.css", "page.js"))
    told = as_json({**document, "live": live}, indent=None).replace("<", "\\u003c")
    return (
        _read("page.html")
        .replace("{{policy}}", policy(style, script))
        .replace("{{style}}", style)
        .replace("{{script}}", script)
        .replace("{{data}}", told)
    )


def without_advice_to_report(document: dict[str, Any]) -> dict[str, Any]:
    """Remove the advice to run ``report`` from the page that it writes. The live page and the
    action's keep that advice, because they have no logs."""
    command = "quorumshift report"

    def cleaned(text: str) -> str:
        text = text.replace(f" with `{command}`", "")  # the wording up to 0.5.0
        return text.replace(f"Run `{command}` to see", "Check")

    changed: dict[str, Any] = {
        "cause": cleaned(document["cause"]),
        "news": [{**entry, "text": cleaned(entry["text"])} for entry in document["news"]],
    }
    if document["next"].startswith(command):
        changed["next"] = ""
        changed["facts"] = {**document["facts"], "next": ""}
    return document | changed


def policy(style: str, script: str) -> str:
    """The Content-Security-Policy."""
    return (
        f"default-src 'none'; style-src {_hash(style)}; script-src {_hash(script)}; "
        "connect-src 'self'; base-uri 'none'; form-action 'none'"
    )


def _read(name: str) -> str:
    return (_ASSETS / name).read_text(encoding="utf-8")


def _hash(text: str) -> str:
    digest = base64.b64encode(hashlib.sha256(text.encode()).digest()).decode()
    return f"'sha256-{digest}'"


_NOT_SEEN = (ExecutionResult.FAILED, ExecutionResult.STOPPED, ExecutionResult.TIMED_OUT)
_LAST_SEEN = (
    "The execution ended without recording the deployment's result, so this page shows the last "
    "known state. Run `quorumshift status` to see what is running now."
)


class PageModel(Timeline):
    """The data of the page: the deployment's timeline, and its state at each moment.
    ``cluster``: the name of the ECS cluster, if the caller knows it."""

    def __init__(self, policy: Policy, cluster: str = "") -> None:
        super().__init__()
        self._cluster = cluster
        self._snapshots = SnapshotSeries(policy)
        self._pending: list[tuple[Event, Callable[[Event], None]]] = []
        """The events that the snapshots do not include yet, each with the method that adds it."""
        self._frames = self._entries = 0

    def take(self, event: Event) -> list[TimelineEntry]:
        """Add one event of ``deploy``, and return the new timeline entries."""
        self._pending.append((event, self._snapshots.take))
        return super().take(event)

    def take_all(self, events: Iterable[Event], of_handovers: Iterable[Event]) -> None:
        """Add the complete histories of ``deploy`` and its handovers."""
        for event in events:
            self.take(event)
        self.take_handovers(of_handovers)

    def take_handovers(self, events: Iterable[Event]) -> None:
        """Add events of ``handover``."""
        self._pending += [(event, self._snapshots.take_handover) for event in events]

    def whole(self, execution: Execution, now: float) -> dict[str, Any]:
        """Everything so far, as JSON values. ``now``: epoch seconds."""
        self._frames = self._entries = 0
        return self.more(execution, now)

    def more(self, execution: Execution, now: float) -> dict[str, Any]:
        """Like ``whole``, but with only those ``frames`` and ``news`` that were not returned
        before."""
        found = record(execution, self.place, now)
        self._take_pending()
        frames, entries = self._snapshots.frames, self.entries
        is_held = get_mapping(found, "nodeByNode").get("held")
        shown = {
            **view_of(found).page(),
            "title": titled(found),
            "note": _LAST_SEEN if found["ending"] in _NOT_SEEN and not is_held else "",
            "ending": found["ending"],
            "cause": shown_cause(found, failure_of(execution, self.place).text("\n")),
            "execution": execution.name,
            **_name_and_region(execution),
            "cluster": self._cluster,
            "console": execution_page(execution.id),
            "began": execution.started,
            "ended": execution.stopped,
            "now": round(now if execution.stopped is None else execution.stopped, 2),
            "facts": facts(found),
            "checks": found["checks"],
            "tasks": [
                {"task": arn_suffix(one["task"]), "reason": one["reason"]}
                | view_of(self.document).failed_task(str(one["task"]))
                for one in failures(self.document)
            ],
            "next": found["next"],
            "frames": frames[self._frames :],
            "news": list(map(_shown, worth_a_line(entries[self._entries :]))),
        }
        self._frames, self._entries = len(frames), len(entries)
        return shown

    def _take_pending(self) -> None:
        """Add the pending events to the snapshots in the order of time. A viewer who joins late
        reads both histories completely, one after the other."""
        for event, take in sorted(self._pending, key=lambda one: one[0].at):
            take(event)
        self._pending.clear()


def _name_and_region(execution: Execution) -> dict[str, str]:
    """Read ``service.name`` and the region from the ARN of an execution of ``<name>-deploy``."""
    match = re.search(r":states:(?P<region>[^:]+):\d+:execution:(?P<name>.+)-deploy:", execution.id)
    return match.groupdict() if match else {}


def _shown(entry: TimelineEntry) -> dict[str, Any]:
    bad = entry.is_failure or entry.kind == "task"
    shown = {"at": round(entry.at, 2), "kind": word(entry), "text": entry.text}
    return {**shown, "bad": True} if bad else shown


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
