"""Formats the text output of ``status``, ``verify``, ``recover`` and deployment
previews.

Most pages are built from (label, text) rows, and omit rows whose text is empty. ``status`` is that
command's JSON object. A *record* is the JSON summary of one execution, and its ``nodeByNode`` key
holds a rolling deployment's progress.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.health import Decision, Verdict
from quorumshift.domain.cluster.naming import replace_addresses_with_names
from quorumshift.domain.deployment.approval import (
    HANDOVER,
    HANDOVER_APPROVAL_MINUTES,
    TRAFFIC,
    ApprovalPoint,
)
from quorumshift.domain.deployment.metadata import describe_unknown_options
from quorumshift.domain.deployment.progress import TrafficStep
from quorumshift.domain.deployment.strategy import describe_bake_risk
from quorumshift.domain.maintenance.plan import DuePlan
from quorumshift.domain.messages.console import link_to_execution
from quorumshift.domain.messages.notice import describe_voters
from quorumshift.domain.reconciler.gaps import ProtectionGap
from quorumshift.domain.recovery.quorum_recovery import RecoveryPlan
from quorumshift.domain.request.preview import Change, Preview
from quorumshift.domain.serialization import from_json, get_mapping, to_json
from quorumshift.domain.text import quote_argument
from quorumshift.report.backups import SnapshotStatus, format_snapshot_status
from quorumshift.report.execution_data import (
    find_stop_request,
    format_cluster_line,
    format_phase,
    format_wait_with_rule,
)
from quorumshift.report.nodes import NodeRow, describe_unusual_locks, format_node_table
from quorumshift.report.record import describe_request, describe_result, format_elapsed
from quorumshift.report.status_summary import format_summary_rows
from quorumshift.report.wrapping import DEFAULT_WIDTH, wrap_with_prefix

_VERDICT_HEADINGS = {
    Decision.PROCEED: "Healthy",
    Decision.WAIT: "Not stable yet",
    Decision.ABORT: "Not healthy",
}

_MISSING_IMAGE = "MISSING: deleted or archived in ECR, so ECS can't replace a task that stops"


def format_verdict(
    verdict: Verdict,
    deployment_id: str = "",
    *,
    held: bool = False,
    names: Mapping[str, str] | None = None,
    repair: str = "",
) -> str:
    """Format the cluster's health verdict for ``quorumshift verify``.

    ``deployment_id`` identifies any deployment that is in progress or ``held``. Without one, the
    ``repair`` advice is shown. ``names`` maps addresses to node names.
    """
    names = names or {}
    lines = wrap_with_prefix(
        f"{_VERDICT_HEADINGS[verdict.decision]}: ",
        replace_addresses_with_names(verdict.sentence, names),
    )
    lines += wrap_with_prefix(
        "  cluster    ",
        replace_addresses_with_names(format_cluster_line(to_json(verdict.evidence)), names),
    )
    if held:
        lines += wrap_with_prefix(
            "  deployment ", f"{deployment_id} is held. Run `quorumshift status` for next steps"
        )
    elif deployment_id:
        lines += wrap_with_prefix(
            "  deployment ",
            f"{deployment_id} is in progress, so a new deployment would be rejected",
        )
    elif repair:
        lines += wrap_with_prefix("  next       ", repair)
    return "\n".join(lines)


def format_status_page(
    status: Mapping[str, Any], nodes: Sequence[NodeRow] = (), width: int = DEFAULT_WIDTH
) -> str:
    """Format ``quorumshift status``: the quorum summary, the node table, and then the details."""
    names = {row.address: row.stable_name for row in nodes if row.stable_name}
    due = from_json(DuePlan, status["due"]).text if status.get("due") else ""
    hides_last_deployment = status["deployment"] or status["execution"] or status.get("observeOnly")
    snapshots = status.get("snapshots")
    has_several_services = len({row.service for row in nodes} - {""}) > 1
    is_rolling = "hold" in status  # only a guard's status has this key, even if nothing is held
    rows = [
        ("service", "" if has_several_services else status["service"]),
        ("revision", _describe_serving_revision(status["serving"])),
        ("image", _MISSING_IMAGE if status.get("missingImage") else ""),
        *(_build_rolling_rows(status) if is_rolling else _build_blue_green_rows(status)),
        ("approval", _describe_pending_approval(status["deployment"] or {})),
        ("traffic", _format_traffic(status["deployment"])),
        ("execution", _describe_execution(status["execution"])),
        ("console", link_to_execution((status["execution"] or {}).get("executionArn", ""))),
        ("last", "" if hides_last_deployment else _describe_last_deployment(status["last"])),
        ("cluster", replace_addresses_with_names(_describe_cluster_health(status), names)),
        *(
            (
                "unguarded",
                replace_addresses_with_names(from_json(ProtectionGap, gap).sentence, names),
            )
            for gap in status.get("gaps", ())
        ),
        ("due", replace_addresses_with_names(due, names)),
        ("pending", status.get("pendingSettings")),
        ("observed", status.get("observed")),
        ("snapshot", snapshots and format_snapshot_status(from_json(SnapshotStatus, snapshots))),
        *(
            ("warning", _describe_warning(warning, status))
            for warning in status.get("warnings", ())
        ),
        ("alerts", status.get("alerts")),
        ("risk", status.get("risk")),
        ("nodes", status["tasks"]),
        *(("locks", text) for text in describe_unusual_locks(nodes)),
    ]
    summary, details = (
        [
            line
            for name, text in part
            if text
            for line in wrap_with_prefix(f"{name:<11}", str(text), width)
        ]
        for part in ([("env", status.get("environment")), *format_summary_rows(status)], rows)
    )
    table = format_node_table(nodes, width=width) if nodes else []
    parts = (summary, table, details, status.get("taskLogs") or [])
    return "\n\n".join("\n".join(lines) for lines in parts if lines)


def _build_blue_green_rows(status: Mapping[str, Any]) -> list[tuple[str, str]]:
    """Build the status rows that only blue/green has: the traffic routing and the stage."""
    deployment = _describe_deployment(
        status["deployment"], has_execution=status["execution"] is not None
    )
    return [
        ("users", status["serving"]["users"]),
        ("misrouted", get_mapping(status, "misrouted").get("cause", "")),
        ("note", status.get("trafficUnchecked", "")),
        ("deployment", deployment),
    ]


def _build_rolling_rows(status: Mapping[str, Any]) -> list[tuple[str, str]]:
    """Build the status rows for a deployment that is only observed, held, absent or running."""
    deployment = status["deployment"]
    execution = status["execution"]
    hold = status["hold"]
    progress = get_mapping(execution or {}, "nodeByNode")
    if services := status.get("observing"):
        text = f"in progress in {', '.join(services)}; a report is sent when it finishes"
        return [("deployment", text)]
    if hold and not execution:
        text = f"{hold['deployment']} is HELD: {hold['cause']}. The voters stay locked."
        return [("deployment", text)]
    if deployment is None:
        return [("deployment", _describe_deployment(None, has_execution=execution is not None))]
    text = f"{deployment['id']} is in progress"
    if deployment["undoes"]:
        text = f"{deployment['undoes']} is being rolled back"
    elif progress.get("nodes"):
        text += f": {progress['replaced']} of {progress['nodes']} nodes replaced"
    if not (execution or status.get("observeOnly")):
        text += ". The guard has not picked it up yet, and ECS cannot stop the locked tasks"
    return [
        ("deployment", text),
        ("phase", format_phase(progress.get("phase"))),
        ("now", format_wait_with_rule(progress)),
    ]


def _describe_warning(warning: Mapping[str, str], status: Mapping[str, Any]) -> str:
    """Describe a warning, with its fix unless that's already the next step."""
    fix = "" if warning["fix"] == status.get("next") else f" To fix it, {warning['fix']}."
    return f"{warning['cause']}.{fix}"


def _describe_serving_revision(serving: Mapping[str, Any]) -> str:
    if not serving["taskDefinition"]:
        return "unknown (no healthy tasks)"
    tags = [f"tag {tag}" for tag in serving.get("imageTags", ())]
    return ", ".join([arn_suffix(serving["taskDefinition"]), *tags, serving["image"]])


def _describe_deployment(deployment: Mapping[str, Any] | None, *, has_execution: bool) -> str:
    """Describe the running deployment and its stage, or report that there is none.

    An execution can be running while it has no deployment, so ``has_execution`` changes the
    wording.
    """
    if deployment is None:
        return "none right now" if has_execution else "none in progress"
    rollback_note = f", rolling back {deployment['undoes']}" if deployment["undoes"] else ""
    # `unread` lists the deployment's options that this release doesn't recognize.
    unread_note = describe_unknown_options(deployment.get("unread", ()))
    return f"{deployment['id']} at {deployment['stage'] or 'the start'}{rollback_note}{unread_note}"


def _format_traffic(deployment: Mapping[str, Any] | None) -> str:
    traffic = (deployment or {}).get("traffic")
    return f"blue {traffic['blue']:g}%, green {traffic['green']:g}%" if traffic else ""


def _describe_execution(execution: Mapping[str, Any] | None) -> str:
    if execution is None:
        return ""
    initiator = execution["request"].get("initiator")
    attribution = f", started by {initiator}" if initiator else ""
    if stop := find_stop_request(execution):
        attribution += f"; {stop.describe()}"
    return (
        f"{execution['execution']} at {execution['state'] or 'the start'} for "
        f"{format_elapsed(execution['seconds'])}: "
        f"{describe_request(execution['request'])}{attribution}; follow it with "
        f"`quorumshift watch {quote_argument(execution['execution'])}`"
    )


def _describe_last_deployment(record: Mapping[str, Any] | None) -> str:
    if record is None:
        return "nothing has been deployed yet"
    result = describe_result(record).lower()
    return f"{record['execution']}, {record['started']}: {result}. {record['cause']}".strip()


def _describe_cluster_health(status: Mapping[str, Any]) -> str:
    """Return the reasons for the health verdict, or why the cluster couldn't be read.

    An unhealthy verdict is hidden while a rolling deployment waits or is held, unless there are
    protection gaps. It would advise bringing back a voter that was stopped on purpose.
    """
    if status["cluster"] is None:
        return f"unknown: {status['trouble']}"
    progress = get_mapping(status["execution"] or {}, "nodeByNode")
    is_waiting = progress.get("waitsFor") or status.get("hold")
    if is_waiting and not status["gaps"] and status["cluster"]["decision"] != Decision.PROCEED:
        return ""
    return " ".join(status["cluster"]["reasons"])


def _describe_pending_approval(deployment: Mapping[str, Any]) -> str:
    """Describe the approval point that the deployment ``waits`` at, or return an empty string."""
    if not (point := deployment.get("waits")):
        return ""
    return f"waiting for `quorumshift approve` or `quorumshift reject` ({point})"


_LABEL_WIDTH = 11
_IRREVERSIBLE_WARNING = (
    "this deployment is irreversible. Once the last old voter is removed, it cannot be rolled "
    "back by an alarm, `quorumshift stop` or `quorumshift rollback`"
)


_PREEMPTION_NOTE = "will be stopped and rolled back first, if that is still possible"


def format_preview_page(preview: Preview, rollout_rows: Sequence[tuple[str, str]] = ()) -> str:
    """Format a deployment's preview: what changes, how it rolls out, and any warnings or refusals.

    A rolling deployment passes ``rollout_rows`` to replace the rows about traffic and the handover.
    """
    # This is ECS's own bake time after the handover, which an irreversible deployment skips.
    bake_minutes = 0 if preview.irreversible else preview.bake_minutes
    rows = [
        ("env", preview.environment),
        ("account", f"{preview.account} in {preview.region}" if preview.account else ""),
        ("request", preview.asked),
        ("stops", f"{preview.replaces}: {_PREEMPTION_NOTE}" if preview.replaces else ""),
        ("from", arn_suffix(preview.before)),
        ("to", arn_suffix(preview.after) or "a new revision"),
        *_build_change_rows(preview),
        *(rollout_rows or _build_traffic_and_handover_rows(preview, bake_minutes)),
        ("CAUTION", _IRREVERSIBLE_WARNING if preview.irreversible else ""),
        ("CAUTION", describe_bake_risk(bake_minutes) if bake_minutes else ""),
        *(("CAUTION", text) for text in preview.warnings),
        *(("note", text) for text in preview.notes),
        *(("REFUSED", text) for text in preview.refusals),
    ]
    return "\n".join(
        line
        for name, text in rows
        if text
        for line in wrap_with_prefix(f"{name:<{_LABEL_WIDTH}}", text)
    )


def _build_traffic_and_handover_rows(preview: Preview, bake_minutes: int) -> list[tuple[str, str]]:
    return [
        ("approval", _describe_required_approval(preview, TRAFFIC, "an hour")),
        ("traffic", f"{_describe_traffic_steps(preview.steps)} ({preview.config})"),
        ("blue", f"stops {preview.termination_minutes + bake_minutes} min after the last step"),
        (
            "approval",
            _describe_required_approval(preview, HANDOVER, f"{HANDOVER_APPROVAL_MINUTES} minutes"),
        ),
        ("votes", preview.handover),
    ]


def _build_change_rows(preview: Preview) -> list[tuple[str, str]]:
    """Build a row for each difference between the revisions, labelling only the first."""
    if preview.changes is None:
        return [("changes", "only the image, which has not been built yet")]
    if not preview.changes and preview.others:  # `others`: the effect on the other ECS services
        return [("changes", "none in the first service's revision")]
    if not preview.changes:
        return [("changes", "none: the same revision is deployed again")]
    rows: list[tuple[str, str]] = []
    for change in preview.changes:
        rows += [("changes" if not rows else " ", f"{change.what}: {_describe_change(change)}")]
    return rows


def _describe_change(change: Change) -> str:
    """Describe how a setting changes. If both values display the same, just report "changed"."""
    if change.before is None:
        return f"added ({change.after})"
    if change.after is None:
        return f"removed ({change.before})"
    if change.before == change.after:
        return "changed"
    return f"{change.before} → {change.after}"


def _describe_traffic_steps(steps: Sequence[TrafficStep]) -> str:
    """Describe an all-at-once (one step), canary (two steps) or linear traffic shift."""
    first, last = steps[0], steps[-1]
    if len(steps) == 1:
        return "all to green at once"
    if len(steps) == 2:
        return f"green {first.green}% immediately, {last.green}% after {last.minute} min"
    interval_minutes = steps[1].minute - first.minute
    return (
        f"green {first.green}% immediately, {first.green}% more every {interval_minutes} min, "
        f"{last.green}% after {last.minute} min"
    )


def _describe_required_approval(preview: Preview, point: ApprovalPoint, time_limit: str) -> str:
    if point.name not in preview.approve:
        return ""
    return f"run `quorumshift approve` within {time_limit}, before {point.effect}"


def format_recovery_page(plan: RecoveryPlan) -> str:
    """Format the plan of ``quorumshift recover``: the surviving voters, what to do, and what may be
    lost."""
    lines = []
    if plan.lost:
        lost = plan.lost
        lines += [
            f"The quorum is lost: {len(lost.answering)} of {lost.voters} voters responded "
            f"({lost.quorum} required).",
            *(f"  {line}" for line in describe_voters(lost)),
            "",
        ]
    lines += wrap_with_prefix("", plan.reason)
    if plan.costs:
        lines += ["", "What may be lost:"]
        lines += [line for cost in plan.costs for line in wrap_with_prefix("  - ", cost)]
    return "\n".join(lines)
