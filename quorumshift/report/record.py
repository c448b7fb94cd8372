"""Builds and formats an execution's *record*, the JSON summary that commands such as ``history``
print.

A ``document`` parameter here is such a record. Its ``ending`` is the ``ExecutionResult``, and
``nodeByNode`` holds a rolling deployment's progress. A deployment that ``restores`` is itself a
return to the good version. This module also formats single timeline entries.
"""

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
_REMARKS = {
    ExecutionResult.REFUSED: "nothing was changed",
    ExecutionResult.SKIPPED: "nothing was changed",
    **dict.fromkeys(
        (ExecutionResult.FAILED, ExecutionResult.STOPPED, ExecutionResult.TIMED_OUT),
        "the deployment's result is unknown, so check its status",
    ),
}
_KIND_LABELS = {"error": "ERROR"}
_STATUS = {
    "ABORTED": "was stopped manually",
    "TIMED_OUT": "timed out",
    "FAILED": "failed without an error message",
}


def worth_a_line(entries: Iterable[TimelineEntry]) -> list[TimelineEntry]:
    """Drop the entries for quiet states, and for the execution's end, which the record shows."""
    return [
        entry
        for entry in entries
        if entry.kind != "end" and not (entry.kind == "state" and is_quiet(entry.text))
    ]


def is_quiet(state: str) -> bool:
    """Whether reports omit this state, as they do waits and branches. Unknown states, from another
    release, are shown."""
    return state in STATES and STATES[state].quiet


def line(entry: TimelineEntry) -> str:
    """Render an entry as one line, without its time."""
    return one_line(f"{word(entry):<11} {entry.text}")


def word(entry: TimelineEntry) -> str:
    return _KIND_LABELS.get(entry.kind, entry.kind)


def clock(seconds: float) -> str:
    """Format a duration like ``2:05`` or ``1:00:00``."""
    minutes, rest = divmod(max(0, round(seconds)), 60)
    hours, minutes = divmod(minutes, 60)
    return f"{hours}:{minutes:02}:{rest:02}" if hours else f"{minutes}:{rest:02}"


def moment(at: float) -> str:
    """Format epoch seconds like ``2026-11-23T06:48:40Z``."""
    return datetime.fromtimestamp(int(at), UTC).isoformat().replace("+00:00", "Z")


def title(document: Document, heading: str = "") -> str:
    """Format the result as a heading, followed in parentheses by the error name and what the result
    means for the service.

    ``heading`` overrides the default. docs/reference/troubleshooting.md lists the error names.
    """
    result = ExecutionResult(document["ending"])
    remark = _REMARKS.get(result)
    never_started = result in (ExecutionResult.REFUSED, ExecutionResult.SKIPPED)
    if never_started and document.get("ranPreDeploy"):
        remark = f"nothing was deployed, but {PRE_DEPLOY_REMAINS}"
    if result is ExecutionResult.REFUSED and document.get("replaces"):
        remark = f"deployment {document['replaces']} had already been preempted"
    if get_mapping(document, "nodeByNode").get("held"):
        remark = "the voters stay locked"
    remarks = "; ".join(filter(None, (document.get("error"), remark)))
    heading = heading or head(document)
    return f"{heading} ({remarks})" if remarks else heading


def head(document: Document) -> str:
    """Describe the result briefly. Only rolling deployments are restored, superseded or held."""
    result = ExecutionResult(document["ending"])
    rolling = get_mapping(document, "nodeByNode")
    if result is ExecutionResult.DEPLOYED and rolling.get("restores"):
        return "Restored"
    if result is ExecutionResult.ROLLED_BACK and rolling.get("superseded"):
        return "Superseded"
    return "Held" if rolling.get("held") else HEADS[result]


def titled(document: Document) -> str:
    """Return the title with what was deployed and, after a rollback, what is running again."""
    target = arn_suffix(get_mapping(document, "revision").get("to")) or what(document["request"])
    return title(document, document.get("summary") or f"{head(document)}: {target}")


def _build_summary(document: Document, state: DeployState) -> str:
    """Build a heading that names the versions, for a restore, a rollback, a hold or several
    services.

    Otherwise return an empty string, and the title shows the new revision.
    """
    heading = head(document)
    rolling = get_mapping(document, "nodeByNode")
    names = view_of(state.data).versions(state)
    result = document["ending"]
    was_replaced = rolling.get("superseded") or REPLACED in (
        document["error"],
        get_mapping(get_mapping(state.data, "observation"), "meaning").get("error"),
    )
    if state.restores:
        is_done = result == ExecutionResult.DEPLOYED and not state.outcome.left_out
        return f"{heading}: {'' if is_done else 'unfinished rollback to '}{names.old}"
    ran_to_completion = (
        result == ExecutionResult.DEPLOYED
        or (state.stop and state.stop.unstoppable)
        or get_mapping(state.data, "stop").get("progress") == "succeeded"
    )
    stopped_without_rollback = (
        state.stop
        and ((state.stop.no_rollback and not state.rollback.undo) or state.stop.nothing_to_undo)
        and result != ExecutionResult.ROLLED_BACK
    )
    if state.stop and not (was_replaced or ran_to_completion or stopped_without_rollback):
        verbs = {ExecutionResult.ROLLED_BACK: heading, ExecutionResult.RUNNING: "Rolling back"}
        return names.rollback_title(verbs.get(result, f"{heading} while rolling back"), state)
    # The default heading shows the first service's revision, which would seem to blame that node.
    needs_image = state.outcome.held or len(state.deployment.services) > 1
    return f"{heading}: {names.new}" if needs_image else ""


def shown_cause(document: Document, cause: str) -> str:
    """Return the cause to print below the title. After a rollback, omit a repeated digest."""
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


def failure_of(execution: Execution, position: Position) -> Failure:
    """Return the failure that the execution stored. If it stored none (an earlier release ran it,
    or it was ended from outside), build one from what Step Functions reports."""
    with contextlib.suppress(ValueError):
        stored = from_json(Failure, get_mapping(position.document, "outcome").get("failure"))
        if stored.text() == execution.cause:  # otherwise it was redriven, or failed again later
            return stored
    cause = execution.cause
    if not cause and execution.status in _STATUS:
        cause = f"the execution {_STATUS[execution.status]}"
    if position.state == SKIPPED:
        cause = str(position.document.get("skipped") or "another deployment was in progress")
    command = first_command(execution.error, execution.name, DeployState.read(position.document))
    return Failure(execution.error, cause, command=command)


def next_command(execution: Execution, position: Position) -> Command:
    """Choose the command that the operator most likely needs next."""
    result = ending(execution.status, position)
    state = DeployState.read(position.document)
    view = view_of(position.document)
    if result is ExecutionResult.RUNNING:
        if view.waits_for_approval():
            rejection_result = "held" if state.deployment.held_if_bad else "rolled back"
            return Command(
                "quorumshift approve", f"if rejected, the deployment is {rejection_result}"
            )
        if "rollback" in position.document or state.restores:
            return Command("quorumshift status", "check the rollback's progress")
        stop = f"quorumshift stop {execution.name}"
        return Command(stop, "roll back; Ctrl-C only stops watching")
    if result is ExecutionResult.DEPLOYED:
        return STATUS
    return failure_of(execution, position).command


def facts(document: Document) -> dict[str, str]:
    """Map a label to the display text of each detail in a record, omitting empty ones."""
    request = document["request"]
    revision = get_mapping(document, "revision")
    rolling = get_mapping(document, "nodeByNode")
    override_reason = request.get("overrideFreeze")
    stop = stop_request(document)
    # Up to 0.6.0, executions didn't record whether there was a freeze. Keep an operator's reason.
    overrode_freeze = document.get("overrodeFreeze", override_reason not in AUTOMATIC_OVERRIDES)
    image = str(revision.get("image") or "")
    is_digest_in_title = shows_digest_of(document.get("summary", ""), image)
    hides_image = is_digest_in_title and (document["cause"] or rolling.get("restores"))
    is_running = document["ending"] == ExecutionResult.RUNNING
    ignored = ", ".join(document.get("ignoredAlarms") or ())
    rows = {
        "request": what(request),
        "started by": request.get("initiator"),
        "comment": request.get("description"),
        "stopped by": stop and stop.by,
        "reason": stop and stop.reason,
        "freeze": f"overridden: {override_reason}" if overrode_freeze and override_reason else "",
        "alarms": f"ignored: {ignored}" if ignored else "",
        "replaces": document.get("replaces"),
        "from": arn_suffix(revision.get("from")),
        "to": arn_suffix(revision.get("to")),
        "image": "" if hides_image else image,
        "traffic": view_of(document).request().get("deploymentConfig"),
        "deployment": document["deployment"],
        "rollback": document["rollback"],
        "state": document["state"] if is_running else "",
        "phase": phase_text(rolling.get("phase")) if is_running else "",
        "waits": ruled(rolling),
        "started": document["started"],
        "took": clock(document["seconds"]),
        "next": document.get("next") if document["cause"] else "",
    }
    return {name: str(text) for name, text in rows.items() if text}


def record(execution: Execution, position: Position, now: float) -> dict[str, Any]:
    """Summarize what an execution deploys and how far it got, as JSON values.

    ``now``, in epoch seconds, is used for the duration of an execution that's still running.
    """
    document = position.document
    view = view_of(position.document)
    state = DeployState.read(document)
    end = now if execution.stopped is None else execution.stopped
    fields = {
        "execution": execution.name,
        "executionArn": execution.id,
        "ending": ending(execution.status, position).value,
        "status": execution.status,
        "state": position.state,
        "error": execution.error,
        "cause": failure_of(execution, position).text(),
        "request": dict(get_mapping(document, "request") or execution.request),
        "revision": dict(get_mapping(document, "revision")) or None,
        "replaces": state.preempted or None,
        "deployment": get_mapping(document, "deployment").get("id"),
        "rollback": get_mapping(document, "rollback").get("undo"),
        "traffic": (dict(view.traffic()) or None) if execution.running else None,
        "checks": [dict(check) for check in checks(document)],
        "started": moment(execution.started),
        "seconds": round(end - execution.started, 1),
        "next": next_command(execution, position).line,
        **({"ignoredAlarms": list(state.ignored_alarms)} if state.ignored_alarms else {}),
        **({"ranPreDeploy": True} if state.may_have_run_pre_deploy else {}),
        **({"overrodeFreeze": document["overrodeFreeze"]} if "overrodeFreeze" in document else {}),
        **view.progress(execution, position),
    }
    summary = _build_summary(fields, state)
    return fields | {"summary": summary} if summary else fields


def what(request: Document) -> str:
    """Describe briefly what a request deploys. Accepts the raw input or the validated request."""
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
