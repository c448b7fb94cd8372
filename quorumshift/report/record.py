"""Renders an execution as a JSON record and as text, and its timeline entries as lines."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from datetime import UTC, datetime
from typing import Any

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.deployment.poll import REPLACED
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.messages.execution import Execution, ExecutionResult, Position, ending
from quorumshift.domain.messages.failure import (
    PRE_DEPLOY_REMAINS,
    STATUS,
    Command,
    Failure,
    first_command,
)
from quorumshift.domain.messages.rollback import shows_digest_of, without_repeated_digest
from quorumshift.domain.request.request import AUTOMATIC_OVERRIDES, FOLLOWS
from quorumshift.domain.serialization import from_json, get_mapping
from quorumshift.domain.text import one_line, pass_or_fail
from quorumshift.report.execution_data import Document, checks, phase_text, ruled, stop_request
from quorumshift.report.timeline import TimelineEntry
from quorumshift.report.views import view_of
from quorumshift.report.wrapping import fold_with_log, wrap_with_prefix
from quorumshift.states import SKIPPED, STATES

HEADS = {
    ExecutionResult.RUNNING: "In progress",
    ExecutionResult.DEPLOYED: "Deployed",
    ExecutionResult.ROLLED_BACK: "Rolled back",
    ExecutionResult.REFUSED: "Refused",
    ExecutionResult.SKIPPED: "Skipped",
    ExecutionResult.FAILED: "Failed",
    ExecutionResult.STOPPED: "Stopped",
    ExecutionResult.TIMED_OUT: "Timed out",
}
"""The heading for each result."""
_REMARKS = {
    ExecutionResult.REFUSED: "nothing was changed",
    ExecutionResult.SKIPPED: "nothing was changed",
    **dict.fromkeys(
        (ExecutionResult.FAILED, ExecutionResult.STOPPED, ExecutionResult.TIMED_OUT),
        "the deployment's result is unknown, so check its status",
    ),
}
_WORDS = {"error": "ERROR"}
_STATUS = {
    "ABORTED": "was stopped manually",
    "TIMED_OUT": "timed out",
    "FAILED": "failed without an error message",
}


def worth_a_line(told: Iterable[TimelineEntry]) -> list[TimelineEntry]:
    """Select the entries that the operator wants to read. The record itself shows the result."""
    return [
        entry
        for entry in told
        if entry.kind != "end" and not (entry.kind == "state" and is_quiet(entry.text))
    ]


def is_quiet(state: str) -> bool:
    """Whether reports leave a state out. States of another version are shown."""
    return state in STATES and STATES[state].quiet


def line(entry: TimelineEntry) -> str:
    """Render an entry as one line, without its time."""
    return one_line(f"{word(entry):<11} {entry.text}")


def word(entry: TimelineEntry) -> str:
    """Return the label of an entry's kind."""
    return _WORDS.get(entry.kind, entry.kind)


def clock(seconds: float) -> str:
    """Format a duration like ``2:05`` or ``1:00:00``."""
    minutes, rest = divmod(max(0, round(seconds)), 60)
    hours, minutes = divmod(minutes, 60)
    return f"{hours}:{minutes:02}:{rest:02}" if hours else f"{minutes}:{rest:02}"


def moment(at: float) -> str:
    """Format epoch seconds like ``2026-11-23T06:48:40Z``."""
    return datetime.fromtimestamp(int(at), UTC).isoformat().replace("+00:00", "Z")


def title(document: Document, heading: str = "") -> str:
    """How an execution ended, in a few words, with the name of its error
    (docs/reference/troubleshooting.md).
    ``heading``: replaces the default first words."""
    ended = ExecutionResult(document["ending"])
    remark = _REMARKS.get(ended)
    if ended in (ExecutionResult.REFUSED, ExecutionResult.SKIPPED) and document.get("ranPreDeploy"):
        remark = f"nothing was deployed, but {PRE_DEPLOY_REMAINS}"
    if ended is ExecutionResult.REFUSED and document.get("replaces"):
        remark = f"deployment {document['replaces']} had already been preempted"
    if get_mapping(document, "nodeByNode").get("held"):
        remark = "the voters stay locked"
    remarks = "; ".join(filter(None, (document.get("error"), remark)))
    return f"{heading or head(document)}{remarks and f' ({remarks})'}"


def head(document: Document) -> str:
    """How an execution ended, in a word or two. A rolling deployment has three more ends."""
    ended, rolling = ExecutionResult(document["ending"]), get_mapping(document, "nodeByNode")
    if ended is ExecutionResult.DEPLOYED and rolling.get("restores"):
        return "Restored"
    if ended is ExecutionResult.ROLLED_BACK and rolling.get("superseded"):
        return "Superseded"
    return "Held" if rolling.get("held") else HEADS[ended]


def titled(document: Document) -> str:
    """Return the title with what was deployed and, after a rollback, what is running again."""
    about = arn_suffix(get_mapping(document, "revision").get("to")) or what(document["request"])
    return title(document, document.get("summary") or f"{head(document)}: {about}")


def _summary(document: Document, state: DeployState) -> str:
    """Return a record's heading, or nothing if its new revision describes it well enough."""
    heading, rolling = head(document), get_mapping(document, "nodeByNode")
    names, ended = view_of(state.data).versions(state), document["ending"]
    was_replaced = rolling.get("superseded") or REPLACED in (
        document["error"],
        get_mapping(get_mapping(state.data, "observation"), "meaning").get("error"),
    )
    if state.restores:
        is_done = ended == ExecutionResult.DEPLOYED and not state.outcome.left_out
        return f"{heading}: {'' if is_done else 'unfinished rollback to '}{names.old}"
    went_on = ended == ExecutionResult.DEPLOYED or (state.stop and state.stop.unstoppable)
    went_on = went_on or get_mapping(state.data, "stop").get("progress") == "succeeded"
    no_rollback = state.stop and state.stop.no_rollback and not state.rollback.undo
    only_stops = no_rollback or (state.stop and state.stop.nothing_to_undo)
    only_stops = only_stops and ended != ExecutionResult.ROLLED_BACK
    if state.stop and not (was_replaced or went_on or only_stops):
        verbs = {ExecutionResult.ROLLED_BACK: heading, ExecutionResult.RUNNING: "Rolling back"}
        return names.rollback_title(verbs.get(ended, f"{heading} while rolling back"), state)
    # The first service's revision would seem to blame that node.
    needs_image = state.outcome.held or len(state.deployment.services) > 1
    return f"{heading}: {names.new}" if needs_image else ""


def shown_cause(document: Document, cause: str) -> str:
    """Return the cause to print below a record's title."""
    is_rolled_back = head(document) == HEADS[ExecutionResult.ROLLED_BACK]
    return without_repeated_digest(cause) if is_rolled_back else cause


def as_text(document: Document) -> str:
    """Render a record for the terminal."""
    lines = wrap_with_prefix("", titled(document)) if document.get("summary") else [title(document)]
    cause = shown_cause(document, document["cause"])
    rows = {"execution": document["execution"], "cause": cause, **facts(document)}
    for name, text in rows.items():
        if text:
            lines += fold_with_log(f"  {name:<11}", str(text))
    for check in document["checks"]:
        label = f"  {check['name']:<22} {pass_or_fail(check['passed']):<5}"
        lines += wrap_with_prefix(label, str(check["reason"]))
    return "\n".join(lines)


def failure_of(execution: Execution, place: Position) -> Failure:
    """Return the failure that the execution stored. If it stored none (an earlier release ran it,
    or it was ended from outside), build one from what Step Functions reports."""
    with contextlib.suppress(ValueError):
        stored = from_json(Failure, get_mapping(place.document, "outcome").get("failure"))
        if stored.text() == execution.cause:  # otherwise it was redriven, or failed again later
            return stored
    cause = execution.cause
    if not cause and execution.status in _STATUS:
        cause = f"the execution {_STATUS[execution.status]}"
    if place.state == SKIPPED:
        cause = str(place.document.get("skipped") or "another deployment was in progress")
    command = first_command(execution.error, execution.name, DeployState.read(place.document))
    return Failure(execution.error, cause, command=command)


def next_command(execution: Execution, place: Position) -> Command:
    """Choose the command that the operator most likely needs next."""
    result, state = ending(execution.status, place), DeployState.read(place.document)
    view = view_of(place.document)
    if result is ExecutionResult.RUNNING:
        if view.waits_for_approval():
            then = "held" if state.deployment.held_if_bad else "rolled back"
            return Command("quorumshift approve", f"if rejected, the deployment is {then}")
        if "rollback" in place.document or state.restores:
            return Command("quorumshift status", "check the rollback's progress")
        stop = f"quorumshift stop {execution.name}"
        return Command(stop, "roll back; Ctrl-C only stops watching")
    if result is ExecutionResult.DEPLOYED:
        return STATUS
    return failure_of(execution, place).command


def facts(document: Document) -> dict[str, str]:
    """What a record says about its deployment: name → text."""
    request, revision = document["request"], get_mapping(document, "revision")
    rolling = get_mapping(document, "nodeByNode")
    override, stop = request.get("overrideFreeze"), stop_request(document)
    # Up to 0.6.0, executions didn't record whether there was a freeze. Keep an operator's reason.
    overrode = document.get("overrodeFreeze", override not in AUTOMATIC_OVERRIDES)
    image = str(revision.get("image") or "")
    is_in_title = shows_digest_of(document.get("summary", ""), image)
    ignored = ", ".join(document.get("ignoredAlarms") or ())
    rows = {
        "request": what(request),
        "started by": request.get("initiator"),
        "comment": request.get("description"),
        "stopped by": stop and stop.by,
        "reason": stop and stop.reason,
        "freeze": overrode and override and f"overridden: {override}",
        "alarms": ignored and f"ignored: {ignored}",
        "replaces": document.get("replaces"),
        "from": arn_suffix(revision.get("from")),
        "to": arn_suffix(revision.get("to")),
        "image": "" if is_in_title and (document["cause"] or rolling.get("restores")) else image,
        "traffic": view_of(document).request().get("deploymentConfig"),
        "deployment": document["deployment"],
        "rollback": document["rollback"],
        "state": document["state"] if document["ending"] == ExecutionResult.RUNNING else "",
        "phase": document["ending"] == ExecutionResult.RUNNING and phase_text(rolling.get("phase")),
        "waits": ruled(rolling),
        "started": document["started"],
        "took": clock(document["seconds"]),
        "next": document["cause"] and document.get("next"),
    }
    return {name: str(text) for name, text in rows.items() if text}


def record(execution: Execution, place: Position, now: float) -> dict[str, Any]:
    """An execution as JSON values: what it deploys, and how far it got. ``now``: epoch seconds."""
    document, view = place.document, view_of(place.document)
    state = DeployState.read(document)
    end = now if execution.stopped is None else execution.stopped
    found = {
        "execution": execution.name,
        "executionArn": execution.id,
        "ending": ending(execution.status, place).value,
        "status": execution.status,
        "state": place.state,
        "error": execution.error,
        "cause": failure_of(execution, place).text(),
        "request": dict(get_mapping(document, "request") or execution.request),
        "revision": dict(get_mapping(document, "revision")) or None,
        "replaces": state.preempted or None,
        "deployment": get_mapping(document, "deployment").get("id"),
        "rollback": get_mapping(document, "rollback").get("undo"),
        "traffic": (dict(view.traffic()) or None) if execution.running else None,
        "checks": [dict(check) for check in checks(document)],
        "started": moment(execution.started),
        "seconds": round(end - execution.started, 1),
        "next": next_command(execution, place).line,
        **({"ignoredAlarms": list(state.ignored_alarms)} if state.ignored_alarms else {}),
        **({"ranPreDeploy": True} if state.may_have_run_pre_deploy else {}),
        **({"overrodeFreeze": document["overrodeFreeze"]} if "overrodeFreeze" in document else {}),
        **view.progress(execution, place),
    }
    summary = _summary(found, state)
    return found | {"summary": summary} if summary else found


def what(request: Document) -> str:
    """What a request asks for, in a few words. It may be the raw input or the checked request."""
    if request.get("follow"):
        return FOLLOWS
    if request.get("restart"):
        return f"a new task for {request['restart']}"
    if source := get_mapping(request, "source"):
        return f"commit {source.get('commit')} of {source.get('repository')}"
    if request.get("image"):
        return f"image {request['image']}"
    if request.get("applySettings"):
        return "the pending settings"
    name = str(request.get("taskDefinition") or "current")
    return f"task definition {arn_suffix(name) or name}"
