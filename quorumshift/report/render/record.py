"""Formats an execution's record, and single entries of its timeline."""

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.messages.execution import ExecutionResult
from quorumshift.domain.messages.failure import PRE_DEPLOY_REMAINS
from quorumshift.domain.messages.rollback import shows_digest_of, without_repeated_digest
from quorumshift.domain.request.request import AUTOMATIC_OVERRIDES
from quorumshift.domain.text import one_line, pass_or_fail
from quorumshift.report.model.execution import ExecutionRecord, Revision
from quorumshift.report.model.phrases import format_phase, format_wait
from quorumshift.report.model.timeline import TimelineEntry
from quorumshift.report.wrapping import wrap_with_prefix, wrap_with_quoted_log

INCONCLUSIVE_RESULTS = (ExecutionResult.FAILED, ExecutionResult.STOPPED, ExecutionResult.TIMED_OUT)


def format_entry(entry: TimelineEntry) -> str:
    """Render an entry as one line, without its time."""
    return one_line(f"{entry.label:<11} {entry.text}")


def format_elapsed(seconds: float) -> str:
    """Format a duration like ``2:05`` or ``1:00:00``."""
    minutes, rest = divmod(max(0, round(seconds)), 60)
    hours, minutes = divmod(minutes, 60)
    return f"{hours}:{minutes:02}:{rest:02}" if hours else f"{minutes}:{rest:02}"


def format_title(record: ExecutionRecord, heading: str = "") -> str:
    """Format the result, or another ``heading``, followed by the remarks in parentheses."""
    heading = heading or record.result_name
    remarks = format_remarks(record)
    return f"{heading} ({remarks})" if remarks else heading


def format_full_title(record: ExecutionRecord) -> str:
    """Return the title with what was deployed and, after a rollback, what is running again."""
    target = arn_suffix(record.revision.new) if record.revision else record.requested
    return format_title(record, record.summary or f"{record.result_name}: {target}")


def format_remarks(record: ExecutionRecord) -> str:
    """Return the error name and what the result means for the service, if there is either."""
    remark = record.problem.summary if record.problem else ""
    if record.is_held:
        remark = "the voters stay locked"
    elif record.ending in INCONCLUSIVE_RESULTS:
        remark = "the deployment's result is unknown, so check its status"
    elif record.ending is ExecutionResult.REFUSED and record.replaces:
        remark = f"deployment {record.replaces} had already been preempted"
    elif record.ending in (ExecutionResult.REFUSED, ExecutionResult.SKIPPED):
        remark = "nothing was changed"
        if record.ran_pre_deploy:
            remark = f"nothing was deployed, but {PRE_DEPLOY_REMAINS}"
    return "; ".join(filter(None, (record.error, remark)))


def format_cause(record: ExecutionRecord, cause: str = "") -> str:
    """Return ``cause``, or else the record's. After a rollback, omit a repeated digest."""
    cause = cause or record.cause
    is_rolled_back = record.ending is ExecutionResult.ROLLED_BACK and not record.is_superseded
    return without_repeated_digest(cause) if is_rolled_back else cause


def format_record(record: ExecutionRecord) -> str:
    """Render a record for the terminal."""
    lines = (
        wrap_with_prefix("", format_full_title(record))
        if record.summary
        else [format_title(record)]
    )
    rows = {
        "env": record.environment,
        "execution": record.execution,
        "cause": format_cause(record),
        **describe_record_fields(record),
    }
    for name, text in rows.items():
        if text:
            lines += wrap_with_quoted_log(f"  {name:<11}", text)
    for check in record.checks:
        label = f"  {check.name:<22} {pass_or_fail(check.passed):<5}"
        lines += wrap_with_prefix(label, check.reason)
    return "\n".join(lines)


def describe_record_fields(record: ExecutionRecord) -> dict[str, str]:
    """Map a label to the text of each detail below the title and the cause, omitting empty ones."""
    revision = record.revision or Revision("", "", "", registered=False)
    rolling, stop = record.rolling, record.stop
    override_reason = record.request.get("overrideFreeze")
    overrode_freeze = record.overrode_freeze
    # A request can carry an override even if no freeze applied, and executions up to 0.6.0 didn't
    # record whether one did. For those, show only a reason that an operator typed.
    if overrode_freeze is None:
        overrode_freeze = override_reason not in AUTOMATIC_OVERRIDES
    # After a failure or a rollback, don't repeat an image whose digest is already in the title.
    hides_image = (record.cause or record.reverts) and shows_digest_of(
        record.summary, revision.image
    )
    is_running = record.ending is ExecutionResult.RUNNING
    # After a rollback, the cause already includes the remaining problem.
    warning = record.problem.text if record.problem and not record.cause else ""
    strategy = "" if rolling else record.request.get("deploymentConfig")
    rows = {
        "warning": warning,
        "request": record.requested,
        "started by": record.initiator,
        "comment": record.description,
        "stopped by": stop and stop.by,
        "reason": stop and stop.reason,
        "freeze": overrode_freeze and override_reason and f"overridden: {override_reason}",
        "alarms": record.ignored_alarms and f"ignored: {', '.join(record.ignored_alarms)}",
        "replaces": record.replaces,
        "from": arn_suffix(revision.old),
        "to": arn_suffix(revision.new),
        "image": "" if hides_image else revision.image,
        "traffic": "all at once" if record.started_empty else strategy,
        "deployment": record.deployment,
        "rollback": record.rollback,
        "state": is_running and record.state,
        "phase": is_running and rolling and format_phase(rolling.phase),
        "waits": rolling and format_wait(rolling.waits_for, rolling.rule),
        "started": record.started,
        "took": format_elapsed(record.seconds),
        "next": (record.cause or warning) and record.next,
    }
    return {name: str(text) for name, text in rows.items() if text}
