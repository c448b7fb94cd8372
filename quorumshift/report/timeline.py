"""The news of an execution as lines, and its state as a page and as JSON."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import UTC, datetime
from typing import Any

from quorumshift.domain.messages.execution import Execution, ExecutionResult, Position, ending
from quorumshift.domain.messages.findings import (
    Document,
    checks,
    failures,
    short,
    stop_request,
    stopped_before,
    table,
    traffic,
    waits_for_approval,
)
from quorumshift.domain.messages.outcome import after_failure
from quorumshift.domain.messages.timeline import TimelineEntry
from quorumshift.domain.text import one_line
from quorumshift.report.terminal import folded
from quorumshift.states import SKIPPED, STATES

HEADS = {
    ExecutionResult.RUNNING: "Under way",
    ExecutionResult.DEPLOYED: "Deployed",
    ExecutionResult.ROLLED_BACK: "Rolled back",
    ExecutionResult.REFUSED: "Refused",
    ExecutionResult.SKIPPED: "Skipped",
    ExecutionResult.FAILED: "Failed",
    ExecutionResult.STOPPED: "Stopped",
    ExecutionResult.TIMED_OUT: "Timed out",
}
"""The words for each ending."""
_REMARKS = {
    ExecutionResult.REFUSED: "nothing was touched",
    ExecutionResult.SKIPPED: "nothing was touched",
    **dict.fromkeys(
        (ExecutionResult.FAILED, ExecutionResult.STOPPED, ExecutionResult.TIMED_OUT),
        "it did not see how its deployment ended: look at the deployment",
    ),
}
_WORDS = {"error": "ERROR"}
_STATUS = {
    "ABORTED": "was stopped by hand",
    "TIMED_OUT": "took too long",
    "FAILED": "failed without a reason",
}


def worth_a_line(told: Iterable[TimelineEntry]) -> list[TimelineEntry]:
    """The news that people want to read. The page itself says how the execution ended."""
    return [
        news
        for news in told
        if news.kind != "end" and not (news.kind == "state" and is_quiet(news.text))
    ]


def is_quiet(state: str) -> bool:
    """Whether reports leave a state out. States of another version are shown."""
    return state in STATES and STATES[state].quiet


def line(news: TimelineEntry) -> str:
    """The news as one line, without its time."""
    return one_line(f"{word(news):<11} {news.text}")


def word(news: TimelineEntry) -> str:
    """The word for its kind."""
    return _WORDS.get(news.kind, news.kind)


def clock(seconds: float) -> str:
    """``2:05`` or ``1:00:00``."""
    minutes, rest = divmod(max(0, round(seconds)), 60)
    hours, minutes = divmod(minutes, 60)
    return f"{hours}:{minutes:02}:{rest:02}" if hours else f"{minutes}:{rest:02}"


def moment(at: float) -> str:
    """``2026-11-23T06:48:40Z``."""
    return datetime.fromtimestamp(int(at), UTC).isoformat().replace("+00:00", "Z")


def title(document: Document, about: str = "") -> str:
    """How an execution ended, in a few words, with the name of its error (docs/troubleshooting.md).
    ``about``: what it deploys."""
    ended = ExecutionResult(document["ending"])
    remark = _REMARKS.get(ended)
    if ended is ExecutionResult.REFUSED and document.get("replaces"):
        remark = f"deployment {document['replaces']} was stopped for it"
    remarks = "; ".join(filter(None, (document.get("error"), remark)))
    return f"{HEADS[ended]}{about and f': {about}'}{remarks and f' ({remarks})'}"


def titled(document: Document) -> str:
    """The same with what it deploys, and for a rollback also with what serves again."""
    revision = table(document, "revision")
    old, new = (short(revision.get(key)) for key in ("from", "to"))
    about = new or what(document["request"])
    if new and old not in ("", new) and document["ending"] == ExecutionResult.ROLLED_BACK:
        about = f"{new}, back to {old}"
    return title(document, about)


def as_text(document: Document) -> str:
    """A :func:`record` as a page."""
    lines = [title(document)]
    rows = {"execution": document["execution"], "cause": document["cause"], **facts(document)}
    lines += [row for name, text in rows.items() for row in folded(f"  {name:<11}", text) if text]
    for check in document["checks"]:
        head = f"  {check['name']:<22} {'yes' if check['passed'] else 'NO':<4}"
        lines += folded(head, str(check["reason"]))
    return "\n".join(lines)


def next_command(document: Document, data: Document) -> str:
    """The command that people need next, and what it does. ``data``: the execution's."""
    ended, name = ExecutionResult(document["ending"]), document["execution"]
    if ended is ExecutionResult.RUNNING:
        if waits_for_approval(data):
            return "quorumshift approve  (or reject: then it is rolled back)"
        if "rollback" in data:
            return "quorumshift status  (it is being rolled back)"
        return f"quorumshift stop {name}  (rolls it back; Ctrl-C only stops watching)"
    if ended is ExecutionResult.DEPLOYED:
        return "quorumshift rollback  (goes back to the revision before)"
    first = after_failure(document["error"], name, tasks_stopped=bool(failures(data)))
    return f"{first.line}  ({first.does})"


def facts(document: Document) -> dict[str, str]:
    """What a record says about its deployment: name → text."""
    request, revision = document["request"], table(document, "revision")
    override, stop = request.get("overrideFreeze"), stop_request(document)
    rows = {
        "asked for": what(request),
        "asked by": request.get("initiator"),
        "about": request.get("description"),
        "stopped by": stop and stop.by,
        "because": stop and stop.reason,
        "freeze": override and f"overridden: {override}",
        "replaces": document.get("replaces"),
        "from": short(revision.get("from")),
        "to": short(revision.get("to")),
        "image": revision.get("image"),
        "traffic": request.get("deploymentConfig"),
        "deployment": document["deployment"],
        "rollback": document["rollback"],
        "stands at": document["state"] if document["ending"] == ExecutionResult.RUNNING else "",
        "started": document["started"],
        "took": clock(document["seconds"]),
        "next": document["cause"] and document.get("next"),
    }
    return {name: str(text) for name, text in rows.items() if text}


def record(execution: Execution, place: Position, now: float) -> dict[str, Any]:
    """An execution as JSON values: what it deploys, and how far it got. ``now``: epoch seconds."""
    document = place.document
    end = now if execution.stopped is None else execution.stopped
    cause = execution.cause
    if not cause and execution.status in _STATUS:
        cause = f"the execution {_STATUS[execution.status]}"
    if place.state == SKIPPED:
        cause = str(document.get("skipped") or "another deployment was under way")
    told = {
        "execution": execution.name,
        "executionArn": execution.id,
        "ending": ending(execution.status, place).value,
        "status": execution.status,
        "state": place.state,
        "error": execution.error,
        "cause": cause,
        "request": dict(table(document, "request") or execution.request),
        "revision": dict(table(document, "revision")) or None,
        "replaces": stopped_before(document) or None,
        "deployment": table(document, "deployment").get("id"),
        "rollback": table(document, "rollback").get("undo"),
        "traffic": (dict(traffic(document)) or None) if execution.running else None,
        "checks": [dict(check) for check in checks(document)],
        "started": moment(execution.started),
        "seconds": round(end - execution.started, 1),
    }
    return {**told, "next": next_command(told, document).partition("  ")[0]}


def what(request: Document) -> str:
    """What a request asks for, in a few words. It may be the raw input or the checked request."""
    if source := table(request, "source"):
        return f"commit {source.get('commit')} of {source.get('repository')}"
    if request.get("image"):
        return f"image {request['image']}"
    name = str(request.get("taskDefinition") or "current")
    return f"task definition {short(name) or name}"
