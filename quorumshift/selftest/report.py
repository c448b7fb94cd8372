"""Renders a self-test's confirmation prompt, its terminal summary and its Markdown report.

``result.left`` lists the resources that cleanup couldn't delete, and ``step.follows`` holds a
step's consequences and advice.
"""

from collections.abc import Sequence

from quorumshift.domain.text import and_list, escape_markdown, format_count, one_line
from quorumshift.probe.questions import LeftoverResource
from quorumshift.report.wrapping import wrap_with_prefix
from quorumshift.selftest.names import RunNames
from quorumshift.selftest.network import Network
from quorumshift.selftest.result import CauseKind, DiagnosticLog, SelftestResult, SelftestVerdict

_MAX_LINE_CHARS = 700
_MAX_LOG_CHARS = 7000
"""A report has up to seven logs, and a GitHub issue holds 65,536 characters."""
_CAUSES = {
    CauseKind.DENIED: "AWS denied a call. Check your IAM and service control policies",
    CauseKind.CAPACITY: "AWS has no capacity, or a quota is used up. Try later or in other subnets",
    CauseKind.IMAGE: (
        "ECS couldn't pull the image. Check --image, and make sure that the registry is reachable "
        "from --subnet"
    ),
    CauseKind.BUG: "a bug in quorumshift. Please send us the report",
}


def list_untested(names: RunNames) -> tuple[str, ...]:
    """List what this kind of run (blue/green, quick or full) doesn't test."""
    common = ("real servers", "services with several tasks")
    if names.engine:
        return ("the pipeline itself", "alarms", "gradual traffic shifts", *common)
    skipped_by_mode = (
        "the guard itself" if names.quick else "the rollback and deletion steps of --quick"
    )
    return (
        skipped_by_mode,
        *common,
        "Lambda's access to a VPC",
        "load balancers",
        "EC2",
        "hours-long holds",
    )


def list_retained(names: RunNames) -> tuple[str, ...]:
    """List what AWS may keep after the cleanup."""
    common = ("service-linked roles", "records of deleted resources", "metrics")
    return (*common, "a disabled KMS key (for 30 days)") if names.has_guard else common


def describe_planned_run(names: RunNames, network: Network, image: str, clean_command: str) -> str:
    """Describe what a run will create and cost, for the confirmation prompt."""
    estimate = "45 minutes and less than $0.25"
    if_killed = "The tasks stop automatically within two hours."
    if names.engine:
        resources = (
            "a blue/green service with up to two small Fargate tasks, an internal load balancer, a "
            "Lambda function, an alarm, a schedule"
        )
        estimate = "an hour and less than $0.25"
        if_killed = "The load balancer costs about $16 a month until you delete it."
    elif names.quick:
        resources = "a service with one small Fargate task, a schedule"
        estimate = "15 minutes and less than $0.05"
    else:
        resources = (
            "three services with one small Fargate task each, a guard's stack and S3 bucket, an "
            "SQS queue, three schedules"
        )
    addresses = "public IPs but no port open to the internet" if network.public else "no public IPs"
    rows = {
        "creates": f"the ECS cluster {names.root}, {resources}, a security group and IAM roles. "
        "The test deletes them afterwards, and doesn't change your own resources.",
        "runs": f"{image} in {and_list(network.subnets)}, with {addresses}",
        "takes": f"an estimated {estimate}",
        "if killed": f"run `{clean_command}` to delete what's left. {if_killed}",
    }
    return "\n".join(
        line for label, text in rows.items() for line in wrap_with_prefix(f"{label:<10}", text)
    )


def format_text(result: SelftestResult) -> str:
    """Render a result for the terminal."""
    lines = []
    width = max((len(step.name) for step in result.steps), default=0)
    for step in result.steps:
        label = f"{step.grade.name:<4} {step.name:<{width}} "
        lines += wrap_with_prefix(label, f"{step.observed} {step.follows}".strip())
    lines.append("")
    for sentence in (_describe_verdict(result), *_describe_causes(result), *_list_remarks(result)):
        lines += wrap_with_prefix("", sentence)
    if result.left:
        lines.append(format_leftovers(result.left))
    return "\n".join(lines).strip()


def format_leftovers(leftovers: Sequence[LeftoverResource]) -> str:
    """List the resources that couldn't be removed, and the command that retries."""
    lines = ["These resources could not be removed:"]
    for resource in leftovers:
        lines += wrap_with_prefix("  ", f"{resource.what}: {resource.why}")
    for command in dict.fromkeys(resource.command for resource in leftovers):
        lines += wrap_with_prefix("", f"Fix the cause, then run `{command}`.")
    return "\n".join(lines)


def format_markdown(result: SelftestResult) -> str:
    """Render a result for a GitHub issue. The caller must redact it first."""
    if result.engine:
        option = f" --engine {result.engine}"
    elif result.quick:
        option = " --quick"
    else:
        option = ""
    paragraphs = [
        f"## quorumshift selftest{option}",
        *map(escape_markdown, (_describe_verdict(result), *_describe_causes(result))),
        escape_markdown(
            f"Release {result.release} in {result.region}. The test took {result.seconds} s."
        ),
    ]
    step_rows = [(step.name, step.grade.name, step.observed, step.follows) for step in result.steps]
    if step_rows:
        paragraphs.append(
            _format_markdown_table(("step", "grade", "observed", "what it means"), step_rows)
        )
    task_rows = [
        (
            task.node,
            task.version,
            task.created,
            task.started,
            task.stopping,
            task.exited,
            task.stop_code,
        )
        for task in result.tasks
    ]
    if task_rows:
        headers = ("node", "version", "created", "started", "stopping", "exited", "stop code")
        paragraphs.append("ECS's task timestamps, in seconds since the first task started:")
        paragraphs.append(_format_markdown_table(headers, task_rows))
    paragraphs += map(escape_markdown, _list_remarks(result))
    paragraphs += (
        escape_markdown(f"Not removed: {leftover.what}: {leftover.why}") for leftover in result.left
    )
    if result.diagnostics:
        paragraphs.append(
            "The logs below were saved before cleanup. Times are relative to the start of the test."
        )
        paragraphs += map(_format_log, result.diagnostics)
    return "\n\n".join(paragraphs) + "\n"


def _describe_verdict(result: SelftestResult) -> str:
    """Return one sentence that says whether the test passed, failed or couldn't finish."""
    if result.verdict is SelftestVerdict.HOLDS:
        claim = "deployments wait for locked tasks" if result.quick else "the guard works"
        if result.engine:
            claim = f"the {result.engine} engine's rollbacks keep voters running"
        return f"Passed: {claim} in this account and region."
    if result.verdict is SelftestVerdict.DOES_NOT_HOLD:
        return f'Failed: the test stopped at the "{result.steps[-1].name}" step.'
    reason = result.error or f'the "{result.steps[-1].name}" step was inconclusive'
    return f"Could not finish: {_truncate_to_line(reason).rstrip('.')}."


def _describe_causes(result: SelftestResult) -> list[str]:
    """Describe each likely cause. Omit evidence that only repeats the test's own error."""
    return [
        f"Likely cause: {_CAUSES[cause.kind]}."
        + (
            ""
            if cause.evidence == result.error
            else f" Evidence: {_truncate_to_line(cause.evidence)}"
        )
        for cause in result.causes
    ]


def _list_remarks(result: SelftestResult) -> list[str]:
    """List the closing notes on a custom endpoint, what wasn't tested, and the cleanup."""
    remarks = [f"Not tested: {and_list(result.not_tested)}."]
    if result.own_endpoint:
        remarks.insert(
            0, "The test used a custom ECS endpoint, so this may be a simulated account."
        )
    if not result.left:
        remarks.append(
            f"Cleanup is complete. AWS may keep {and_list(result.stays)}, free of charge."
        )
    return remarks


def _format_log(log: DiagnosticLog) -> str:
    """Render a log as a code block. A long one loses its middle, not its first or last lines."""
    lines = [
        f"{entry.seconds:>5} s  {_truncate_to_line(entry.text)}"
        + (f" ({entry.count} times)" if entry.count > 1 else "")
        for entry in log.entries
    ]
    size = sum(len(line) + 1 for line in lines)
    cut_index = 0
    while size > _MAX_LOG_CHARS:
        cut_index = len(lines) // 3
        size -= len(lines.pop(cut_index)) + 1
    if omitted := len(log.entries) - len(lines):
        lines.insert(cut_index, f"({format_count(omitted, 'line')} omitted)")
    if log.error:
        lines.append(f"Could not read this log: {_truncate_to_line(log.error)}")
    return "\n".join((f"### {log.source}", "", "```text", *(lines or ["(none)"]), "```"))


def _truncate_to_line(text: str) -> str:
    line = one_line(text)
    return line if len(line) <= _MAX_LINE_CHARS else f"{line[:_MAX_LINE_CHARS]}…"


def _format_markdown_table(headers: Sequence[str], rows: Sequence[Sequence[object]]) -> str:
    cells = [["" if cell is None else escape_markdown(cell) for cell in row] for row in rows]
    return "\n".join(f"| {' | '.join(row)} |" for row in (headers, ["---"] * len(headers), *cells))
