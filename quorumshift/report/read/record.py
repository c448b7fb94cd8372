"""Reads an execution into its record."""

import contextlib
import time
from dataclasses import replace
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from quorumshift.domain.deployment.poll import REPLACED
from quorumshift.domain.messages.execution import (
    Execution,
    ExecutionResult,
    Position,
    classify_execution,
)
from quorumshift.domain.messages.failure import STATUS, Command, Failure, suggest_first_command
from quorumshift.domain.messages.rollback import VersionNames, name_versions_by_revision
from quorumshift.domain.serialization import from_json, get_mapping
from quorumshift.domain.text import quote_argument
from quorumshift.report.model.execution import ExecutionRecord
from quorumshift.report.model.progress import Progress
from quorumshift.report.read.execution import ExecutionData
from quorumshift.report.read.progress import read_progress
from quorumshift.report.read.rolling import load_rolling_reader
from quorumshift.states import SKIPPED

if TYPE_CHECKING:
    from quorumshift.adapters.aws.stepfunctions.executions import StepFunctionsExecutions

_STATUS_DESCRIPTIONS = {
    "ABORTED": "was stopped manually",
    "TIMED_OUT": "timed out",
    "FAILED": "failed without an error message",
}


def fetch_record(executions: StepFunctionsExecutions, execution: Execution) -> ExecutionRecord:
    """Read an execution's record from the end of its history."""
    return read_record(execution, executions.read_position(execution.id), time.time())


def read_record(execution: Execution, position: Position, now: float) -> ExecutionRecord:
    """Summarize what an execution deploys and how far it got.

    ``now``, in epoch seconds, is used for the duration of an execution that's still running.
    """
    data = ExecutionData.read(position.document)
    progress = read_progress(data)
    result = classify_execution(execution.status, position)
    started = datetime.fromtimestamp(int(execution.started), UTC)
    end = now if execution.stopped is None else execution.stopped
    record = ExecutionRecord(
        execution=execution.name,
        execution_arn=execution.id,
        ending=result,
        status=execution.status,
        state=position.state,
        error=execution.error,
        cause=read_failure(execution, position.state, data).text(),
        request=get_mapping(data.data, "request") or execution.request,
        revision=data.chosen_revision,
        replaces=data.preempted or None,
        deployment=data.deployment.id or None,
        rollback=data.rollback.undo if "undo" in get_mapping(data.data, "rollback") else None,
        traffic=progress.traffic if execution.running else None,
        checks=progress.checks,
        started=f"{started:%Y-%m-%dT%H:%M:%SZ}",
        seconds=round(end - execution.started, 1),
        next=suggest_next_command(execution, position, data, progress).line,
        environment=str(get_mapping(data.data, "safeguards").get("environment") or ""),
        ignored_alarms=data.ignored_alarms,
        problem=data.outcome.problem,
        started_empty=data.starts_empty,
        ran_pre_deploy=data.may_have_run_pre_deploy,
        overrode_freeze=data.overrode_freeze,
    )
    names = name_versions_by_revision(data)
    if data.is_rolling:
        reader = load_rolling_reader()
        record = replace(record, rolling=reader.read_node_progress(data, progress, result))
        names = reader.name_versions(data)
    return replace(record, summary=_build_summary(record, data, names))


def _build_summary(record: ExecutionRecord, data: ExecutionData, names: VersionNames) -> str:
    """Build a heading that names the versions, for a rollback (even one that is an execution of its
    own), a hold or several services.

    Otherwise return an empty string, and the title shows the new revision.
    """
    heading, result, stop = record.result_name, record.ending, data.stop
    if data.reverts:
        # `left_out` lists the services that the deployment hasn't reached.
        is_done = result is ExecutionResult.DEPLOYED and not data.outcome.left_out
        return f"{heading}: {'' if is_done else 'unfinished rollback to '}{names.old}"
    poll_error = data.poll.assessment.error if data.poll.assessment else ""
    was_replaced = record.is_superseded or REPLACED in (record.error, poll_error)
    if stop and not was_replaced:
        ran_to_completion = (
            result is ExecutionResult.DEPLOYED or stop.unstoppable or data.stop_came_too_late
        )
        # Either the blue/green engine started no rollback, or a rolling deployment failed in the
        # version that ran before, which leaves nothing to undo.
        has_no_rollback = result is not ExecutionResult.ROLLED_BACK and (
            (stop.no_rollback and not record.rollback) or stop.nothing_to_undo
        )
        if not (ran_to_completion or has_no_rollback):
            verbs = {ExecutionResult.ROLLED_BACK: heading, ExecutionResult.RUNNING: "Rolling back"}
            return names.rollback_title(verbs.get(result, f"{heading} while rolling back"), data)
    # The default heading shows the first service's revision, which would seem to blame that node.
    needs_image = data.outcome.held or len(data.deployment.services) > 1
    return f"{heading}: {names.new}" if needs_image else ""


def read_failure(execution: Execution, state: str, data: ExecutionData) -> Failure:
    """Return the failure that the execution stored. If it stored none (an earlier release ran it,
    or it was ended from outside), build one from what Step Functions reports."""
    with contextlib.suppress(ValueError):
        stored = from_json(Failure, get_mapping(data.data, "outcome").get("failure"))
        if stored.text() == execution.cause:  # otherwise it was redriven, or failed again later
            return stored
    cause = execution.cause
    if not cause and execution.status in _STATUS_DESCRIPTIONS:
        cause = f"the execution {_STATUS_DESCRIPTIONS[execution.status]}"
    if state == SKIPPED:
        reason = data.data.get("skipped") or get_mapping(data.data, "verification").get("skipped")
        cause = str(reason or "another deployment was in progress")
    command = suggest_first_command(execution.error, execution.name, data)
    return Failure(execution.error, cause, command=command)


def suggest_next_command(
    execution: Execution, position: Position, data: ExecutionData, progress: Progress
) -> Command:
    """Choose the command that the operator most likely needs next."""
    if classify_execution(execution.status, position) is ExecutionResult.DEPLOYED:
        problem = data.outcome.problem
        return Command(problem.command, "finish the repair") if problem else STATUS
    if not execution.running:
        return read_failure(execution, position.state, data).command
    if progress.approval:
        result = "held" if data.deployment.held_if_bad else "rolled back"
        return Command("quorumshift approve", f"if rejected, the deployment is {result}")
    if "rollback" in data.data or data.reverts:
        return Command("quorumshift status", "check the rollback's progress")
    stop = f"quorumshift stop {quote_argument(execution.name)}"
    return Command(stop, "roll back; Ctrl-C only stops watching")
