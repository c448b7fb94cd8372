"""Builds and formats an execution's *record*, the JSON summary that commands such as ``history``
print.

A ``document`` parameter here is such a record. Its ``ending`` is the ``ExecutionResult``, and
``nodeByNode`` holds a rolling deployment's progress. A deployment whose ``restores`` key is
true is itself a rollback to the good version. This module also formats single timeline entries.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from datetime import UTC, datetime
from typing import Any

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.deployment.poll import REPLACED
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.messages.execution import (
    Execution,
    ExecutionResult,
    Position,
    classify_execution,
)
from quorumshift.domain.messages.failure import (
    PRE_DEPLOY_REMAINS,
    STATUS,
    Command,
    Failure,
    suggest_first_command,
)
from quorumshift.domain.messages.rollback import shows_digest_of, without_repeated_digest
from quorumshift.domain.request.request import AUTOMATIC_OVERRIDES, FOLLOWS
from quorumshift.domain.serialization import from_json, get_mapping, to_json
from quorumshift.domain.text import one_line, pass_or_fail, quote_argument
from quorumshift.report.execution_data import (
    Document,
    find_stop_request,
    format_phase,
    format_wait_with_rule,
    list_check_results,
)
from quorumshift.report.timeline import TimelineEntry
from quorumshift.report.views import choose_view
from quorumshift.report.wrapping import wrap_with_prefix, wrap_with_quoted_log
from quorumshift.states import SKIPPED, STATES

RESULT_HEADINGS = {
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
_STATUS_DESCRIPTIONS = {
    "ABORTED": "was stopped manually",
    "TIMED_OUT": "timed out",
    "FAILED": "failed without an error message",
}


def select_notable_entries(entries: Iterable[TimelineEntry]) -> list[TimelineEntry]:
    """Drop the entries for quiet states, and for the execution's end, which the record shows."""
    return [
        entry
        for entry in entries
        if entry.kind != "end" and not (entry.kind == "state" and is_quiet_state(entry.text))
    ]


def is_quiet_state(state: str) -> bool:
    """Whether reports omit this state, as they do waits and branches. Unknown states, from another
    release, are shown."""
    return state in STATES and STATES[state].is_hidden_in_reports


def format_entry(entry: TimelineEntry) -> str:
    """Render an entry as one line, without its time."""
    return one_line(f"{get_entry_label(entry):<11} {entry.text}")


def get_entry_label(entry: TimelineEntry) -> str:
    return _KIND_LABELS.get(entry.kind, entry.kind)


def format_elapsed(seconds: float) -> str:
    """Format a duration like ``2:05`` or ``1:00:00``."""
    minutes, rest = divmod(max(0, round(seconds)), 60)
    hours, minutes = divmod(minutes, 60)
    return f"{hours}:{minutes:02}:{rest:02}" if hours else f"{minutes}:{rest:02}"


def format_timestamp(at: float) -> str:
    """Format epoch seconds like ``2026-11-23T06:48:40Z``."""
    return datetime.fromtimestamp(int(at), UTC).isoformat().replace("+00:00", "Z")


def format_title(document: Document, heading: str = "") -> str:
    """Format the result as a heading, followed in parentheses by the error name and what the result
    means for the service.

    ``heading`` overrides the default. docs/reference/troubleshooting.md lists the error names.
    """
    heading = heading or describe_result(document)
    remarks = format_remarks(document)
    return f"{heading} ({remarks})" if remarks else heading


def format_remarks(document: Document) -> str:
    """Return the error name and what the result means for the service, if there is either."""
    result = ExecutionResult(document["ending"])
    remark = _REMARKS.get(result) or get_mapping(document, "problem").get("summary")
    never_started = result in (ExecutionResult.REFUSED, ExecutionResult.SKIPPED)
    if never_started and document.get("ranPreDeploy"):
        remark = f"nothing was deployed, but {PRE_DEPLOY_REMAINS}"
    if result is ExecutionResult.REFUSED and document.get("replaces"):
        remark = f"deployment {document['replaces']} had already been preempted"
    if get_mapping(document, "nodeByNode").get("held"):
        remark = "the voters stay locked"
    return "; ".join(filter(None, (document.get("error"), remark)))


def describe_result(document: Document) -> str:
    """Describe the result briefly. "Restored", "Superseded" and "Held" apply only to rolling
    deployments."""
    result = ExecutionResult(document["ending"])
    rolling = get_mapping(document, "nodeByNode")
    if result is ExecutionResult.DEPLOYED and rolling.get("restores"):
        return "Restored"
    if result is ExecutionResult.ROLLED_BACK and rolling.get("superseded"):
        return "Superseded"
    return "Held" if rolling.get("held") else RESULT_HEADINGS[result]


def format_full_title(document: Document) -> str:
    """Return the title with what was deployed and, after a rollback, what is running again."""
    target = arn_suffix(get_mapping(document, "revision").get("to")) or describe_request(
        document["request"]
    )
    return format_title(
        document, document.get("summary") or f"{describe_result(document)}: {target}"
    )


def _build_summary(document: Document, state: DeployState) -> str:
    """Build a heading that names the versions, for a rollback (even one that is an execution of its
    own), a hold or several services.

    Otherwise return an empty string, and the title shows the new revision.
    """
    heading = describe_result(document)
    rolling = get_mapping(document, "nodeByNode")
    names = choose_view(state.data).get_version_names(state)
    result = document["ending"]
    was_replaced = rolling.get("superseded") or REPLACED in (
        document["error"],
        get_mapping(get_mapping(state.data, "observation"), "meaning").get("error"),
    )
    if state.reverts:
        # `left_out` lists the services that the deployment hasn't reached.
        is_done = result == ExecutionResult.DEPLOYED and not state.outcome.left_out
        return f"{heading}: {'' if is_done else 'unfinished rollback to '}{names.old}"
    ran_to_completion = (
        result == ExecutionResult.DEPLOYED
        or (state.stop and state.stop.unstoppable)
        or get_mapping(state.data, "stop").get("progress") == "succeeded"
    )
    # Either the blue/green engine started no rollback (`undo` is a rollback's ID), or a rolling
    # deployment failed in the version that ran before, which leaves nothing to undo.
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


def format_cause(document: Document, cause: str) -> str:
    """Return the cause to print below the title. After a rollback, omit a repeated digest."""
    is_rolled_back = describe_result(document) == RESULT_HEADINGS[ExecutionResult.ROLLED_BACK]
    return without_repeated_digest(cause) if is_rolled_back else cause


def format_record(document: Document) -> str:
    """Render a record for the terminal."""
    lines = (
        wrap_with_prefix("", format_full_title(document))
        if document.get("summary")
        else [format_title(document)]
    )
    cause = format_cause(document, document["cause"])
    rows = {
        "env": document.get("environment"),
        "execution": document["execution"],
        "cause": cause,
        **describe_record_fields(document),
    }
    for name, text in rows.items():
        if text:
            lines += wrap_with_quoted_log(f"  {name:<11}", str(text))
    for check in document["checks"]:
        label = f"  {check['name']:<22} {pass_or_fail(check['passed']):<5}"
        lines += wrap_with_prefix(label, str(check["reason"]))
    return "\n".join(lines)


def get_failure(execution: Execution, position: Position) -> Failure:
    """Return the failure that the execution stored. If it stored none (an earlier release ran it,
    or it was ended from outside), build one from what Step Functions reports."""
    with contextlib.suppress(ValueError):
        stored = from_json(Failure, get_mapping(position.document, "outcome").get("failure"))
        if stored.text() == execution.cause:  # otherwise it was redriven, or failed again later
            return stored
    cause = execution.cause
    if not cause and execution.status in _STATUS_DESCRIPTIONS:
        cause = f"the execution {_STATUS_DESCRIPTIONS[execution.status]}"
    if position.state == SKIPPED:
        cause = str(position.document.get("skipped") or "another deployment was in progress")
    command = suggest_first_command(
        execution.error, execution.name, DeployState.read(position.document)
    )
    return Failure(execution.error, cause, command=command)


def suggest_next_command(execution: Execution, position: Position) -> Command:
    """Choose the command that the operator most likely needs next."""
    result = classify_execution(execution.status, position)
    state = DeployState.read(position.document)
    view = choose_view(position.document)
    if result is ExecutionResult.RUNNING:
        if view.find_pending_approval():
            rejection_result = "held" if state.deployment.held_if_bad else "rolled back"
            return Command(
                "quorumshift approve", f"if rejected, the deployment is {rejection_result}"
            )
        if "rollback" in position.document or state.reverts:
            return Command("quorumshift status", "check the rollback's progress")
        stop = f"quorumshift stop {quote_argument(execution.name)}"
        return Command(stop, "roll back; Ctrl-C only stops watching")
    if result is ExecutionResult.DEPLOYED:
        problem = state.outcome.problem
        return Command(problem.command, "finish the repair") if problem else STATUS
    return get_failure(execution, position).command


def describe_record_fields(document: Document) -> dict[str, str]:
    """Map a label to the display text of each detail in a record, omitting empty ones.

    The fields appear below the title (``summary``) and the ``cause``, which is set only if the
    execution didn't succeed. The ``next`` command is shown only with a cause or a warning.
    """
    request = document["request"]
    revision = get_mapping(document, "revision")
    rolling = get_mapping(document, "nodeByNode")
    override_reason = request.get("overrideFreeze")
    stop = find_stop_request(document)
    # A request can carry an override even if no freeze applied, and executions up to 0.6.0 didn't
    # record whether one did. For those, show a reason that an operator typed, but not one that
    # quorumshift adds automatically (`AUTOMATIC_OVERRIDES`), as it does for a rollback.
    overrode_freeze = document.get("overrodeFreeze", override_reason not in AUTOMATIC_OVERRIDES)
    image = str(revision.get("image") or "")
    is_digest_in_title = shows_digest_of(document.get("summary", ""), image)
    # After a failure or a rollback, don't repeat an image whose digest is already in the title.
    hides_image = is_digest_in_title and (document["cause"] or rolling.get("restores"))
    is_running = document["ending"] == ExecutionResult.RUNNING
    ignored = ", ".join(document.get("ignoredAlarms") or ())
    # After a rollback, the cause already includes the remaining problem.
    warning = "" if document["cause"] else get_mapping(document, "problem").get("text")
    # A rolling deployment's view omits the traffic-shifting strategy.
    strategy = choose_view(document).get_request_options().get("deploymentConfig")
    rows = {
        "warning": warning,
        "request": describe_request(request),
        "started by": request.get("initiator"),
        "comment": request.get("description"),
        "stopped by": stop and stop.by,
        "reason": stop and stop.reason,
        "freeze": f"overridden: {override_reason}" if overrode_freeze and override_reason else "",
        "alarms": f"ignored: {ignored}" if ignored else "",
        "replaces": document.get("replaces"),  # the deployment that was stopped for this one
        "from": arn_suffix(revision.get("from")),
        "to": arn_suffix(revision.get("to")),
        "image": "" if hides_image else image,
        "traffic": "all at once" if document.get("startedEmpty") else strategy,
        "deployment": document["deployment"],
        "rollback": document["rollback"],
        "state": document["state"] if is_running else "",
        "phase": format_phase(rolling.get("phase")) if is_running else "",
        "waits": format_wait_with_rule(rolling),
        "started": document["started"],
        "took": format_elapsed(document["seconds"]),
        "next": document.get("next") if document["cause"] or warning else "",
    }
    return {name: str(text) for name, text in rows.items() if text}


def build_execution_record(execution: Execution, position: Position, now: float) -> dict[str, Any]:
    """Summarize what an execution deploys and how far it got, as JSON values.

    ``now``, in epoch seconds, is used for the duration of an execution that's still running.
    """
    document = position.document
    view = choose_view(position.document)
    state = DeployState.read(document)
    end = now if execution.stopped is None else execution.stopped
    environment = get_mapping(document, "safeguards").get("environment")
    fields = {
        "execution": execution.name,
        "executionArn": execution.id,
        "ending": classify_execution(execution.status, position).value,
        "status": execution.status,
        "state": position.state,
        "error": execution.error,
        "cause": get_failure(execution, position).text(),
        "request": dict(get_mapping(document, "request") or execution.request),
        "revision": dict(get_mapping(document, "revision")) or None,
        "replaces": state.preempted or None,
        "deployment": get_mapping(document, "deployment").get("id"),
        "rollback": get_mapping(document, "rollback").get("undo"),
        "traffic": (dict(view.get_traffic()) or None) if execution.running else None,
        "checks": [dict(check) for check in list_check_results(document)],
        "started": format_timestamp(execution.started),
        "seconds": round(end - execution.started, 1),
        "next": suggest_next_command(execution, position).line,
        **({"environment": environment} if environment else {}),
        **({"ignoredAlarms": list(state.ignored_alarms)} if state.ignored_alarms else {}),
        **({"problem": to_json(state.outcome.problem)} if state.outcome.problem else {}),
        **({"startedEmpty": True} if state.starts_empty else {}),
        **({"ranPreDeploy": True} if state.may_have_run_pre_deploy else {}),
        **({"overrodeFreeze": document["overrodeFreeze"]} if "overrodeFreeze" in document else {}),
        **view.build_record_extras(execution, position),
    }
    summary = _build_summary(fields, state)
    return fields | {"summary": summary} if summary else fields


def describe_request(request: Document) -> str:
    """Describe briefly what a request deploys. Accepts the raw input or the validated request."""
    if request.get("follow"):  # tracks a deployment that ECS is already running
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
