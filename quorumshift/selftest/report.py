"""Renders a self-test's confirmation prompt, its terminal summary and its Markdown report."""

from __future__ import annotations

from collections.abc import Sequence

from quorumshift.domain.text import and_list, counted, markdown, one_line
from quorumshift.probe.questions import LeftoverResource
from quorumshift.report.wrapping import wrap_with_prefix
from quorumshift.selftest.names import RunNames
from quorumshift.selftest.network import Network
from quorumshift.selftest.result import CauseKind, DiagnosticLog, SelftestResult, SelftestVerdict

_LONGEST_LINE, _LONGEST_LOG = 700, 7000
"""In characters. A report has up to seven logs, and a GitHub issue holds 65,536 characters."""
_CAUSES = {
    CauseKind.DENIED: "AWS denied a call. Check your IAM and service control policies",
    CauseKind.CAPACITY: "AWS has no capacity, or a quota is used up. Try later or in other subnets",
    CauseKind.IMAGE: (
        "ECS couldn't pull the image. Check --image, and make sure that the registry is reachable "
        "from --subnet"
    ),
    CauseKind.BUG: "a bug in quorumshift. Please send us the report",
}


def not_tested(names: RunNames) -> tuple[str, ...]:
    """List what a run leaves out."""
    always = ("real servers", "services with several tasks")
    if names.engine:
        return ("the pipeline itself", "alarms", "gradual traffic shifts", *always)
    own = "the guard itself" if names.quick else "the rollback and deletion steps of --quick"
    return (own, *always, "Lambda's access to a VPC", "load balancers", "EC2", "hours-long holds")


def stays(names: RunNames) -> tuple[str, ...]:
    """List what AWS may keep after the cleanup."""
    always = ("service-linked roles", "records of deleted resources", "metrics")
    return (*always, "a disabled KMS key (for 30 days)") if names.has_guard else always


def announcement(names: RunNames, network: Network, image: str, clean: str) -> str:
    """Describe what a run creates and costs. ``clean`` is the command that deletes it."""
    estimate = "45 minutes and less than $0.25"
    if_killed = "The tasks stop automatically within two hours."
    if names.engine:
        created = (
            "a blue/green service with up to two small Fargate tasks, an internal load balancer, a "
            "Lambda function, an alarm, a schedule"
        )
        if_killed = "The load balancer costs about $16 a month until you delete it."
    elif names.quick:
        created = "a service with one small Fargate task, a schedule"
        estimate = "15 minutes and less than $0.05"
    else:
        created = (
            "three services with one small Fargate task each, a guard's stack and S3 bucket, an "
            "SQS queue, three schedules"
        )
    addresses = "public IPs but no port open to the internet" if network.public else "no public IPs"
    rows = {
        "creates": f"the ECS cluster {names.root}, {created}, a security group and IAM roles. The "
        "test deletes them afterwards, and doesn't change your own resources.",
        "runs": f"{image} in {and_list(network.subnets)}, with {addresses}",
        "takes": f"an estimated {estimate}",
        "if killed": f"run `{clean}` to delete what's left. {if_killed}",
    }
    return "\n".join(
        line for head, text in rows.items() for line in wrap_with_prefix(f"{head:<10}", text)
    )


def as_text(result: SelftestResult) -> str:
    """Render a result for the terminal."""
    lines = []
    width = max((len(step.name) for step in result.steps), default=0)
    for step in result.steps:
        head = f"{step.grade.name:<4} {step.name:<{width}} "
        lines += wrap_with_prefix(head, f"{step.observed} {step.follows}".strip())
    lines.append("")
    for sentence in (_conclusion(result), *_causes(result), *_remarks(result)):
        lines += wrap_with_prefix("", sentence)
    if result.left:
        lines.append(left_as_text(result.left))
    return "\n".join(lines).strip()


def left_as_text(left: Sequence[LeftoverResource]) -> str:
    """List the resources that couldn't be removed, and the command that retries."""
    lines = ["These resources could not be removed:"]
    for resource in left:
        lines += wrap_with_prefix("  ", f"{resource.what}: {resource.why}")
    for command in dict.fromkeys(resource.command for resource in left):
        lines += wrap_with_prefix("", f"Fix the cause, then run `{command}`.")
    return "\n".join(lines)


def as_markdown(result: SelftestResult) -> str:
    """Render a redacted result for an issue."""
    option = f" --engine {result.engine}" if result.engine else " --quick" if result.quick else ""
    paragraphs = [
        f"## quorumshift selftest{option}",
        *map(markdown, (_conclusion(result), *_causes(result))),
        markdown(f"Release {result.release} in {result.region}. The test took {result.seconds} s."),
    ]
    if steps := [(s.name, s.grade.name, s.observed, s.follows) for s in result.steps]:
        paragraphs.append(_table(("step", "grade", "observed", "what it means"), steps))
    if tasks := [
        (t.node, t.version, t.created, t.started, t.stopping, t.exited, t.stop_code)
        for t in result.tasks
    ]:
        heads = ("node", "version", "created", "started", "stopping", "exited", "stop code")
        paragraphs.append("ECS's task timestamps, in seconds since the first task started:")
        paragraphs.append(_table(heads, tasks))
    paragraphs += map(markdown, _remarks(result))
    paragraphs += (markdown(f"Not removed: {left.what}: {left.why}") for left in result.left)
    if result.diagnostics:
        paragraphs.append(
            "The logs below were saved before cleanup. Times are relative to the start of the test."
        )
        paragraphs += map(_log, result.diagnostics)
    return "\n\n".join(paragraphs) + "\n"


def _conclusion(result: SelftestResult) -> str:
    if result.verdict is SelftestVerdict.HOLDS:
        what = "deployments wait for locked tasks" if result.quick else "the guard works"
        if result.engine:
            what = f"the {result.engine} engine's rollbacks keep voters running"
        return f"Passed: {what} in this account and region."
    if result.verdict is SelftestVerdict.DOES_NOT_HOLD:
        return f'Failed: the test stopped at the "{result.steps[-1].name}" step.'
    why = result.error or f'the "{result.steps[-1].name}" step was inconclusive'
    return f"Could not finish: {_shortened(why).rstrip('.')}."


def _causes(result: SelftestResult) -> list[str]:
    return [
        f"Likely cause: {_CAUSES[cause.kind]}."
        + ("" if cause.evidence == result.error else f" Evidence: {_shortened(cause.evidence)}")
        for cause in result.causes
    ]


def _remarks(result: SelftestResult) -> list[str]:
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


def _log(log: DiagnosticLog) -> str:
    """Render a log as a code block. A long one loses its middle, not its first or last lines."""
    lines = [
        f"{entry.seconds:>5} s  {_shortened(entry.text)}"
        + (f" ({entry.count} times)" if entry.count > 1 else "")
        for entry in log.entries
    ]
    size, gap = sum(len(line) + 1 for line in lines), 0
    while size > _LONGEST_LOG:
        gap = len(lines) // 3
        size -= len(lines.pop(gap)) + 1
    if omitted := len(log.entries) - len(lines):
        lines.insert(gap, f"({counted(omitted, 'line')} omitted)")
    if log.error:
        lines.append(f"Could not read this log: {_shortened(log.error)}")
    return "\n".join((f"### {log.source}", "", "```text", *(lines or ["(none)"]), "```"))


def _shortened(text: str) -> str:
    line = one_line(text)
    return line if len(line) <= _LONGEST_LINE else f"{line[:_LONGEST_LINE]}…"


def _table(heads: Sequence[str], rows: Sequence[Sequence[object]]) -> str:
    cells = [["" if cell is None else markdown(cell) for cell in row] for row in rows]
    return "\n".join(f"| {' | '.join(row)} |" for row in (heads, ["---"] * len(heads), *cells))
