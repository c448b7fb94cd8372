"""The pages of ``status``, ``verify``, ``history``, ``recover`` and a deployment's preview."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime
from typing import Any

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.health import Decision, Verdict
from quorumshift.domain.cluster.naming import replace_addresses_with_names
from quorumshift.domain.deployment.approval import (
    HANDOVER,
    HANDOVER_MINUTES,
    TRAFFIC,
    ApprovalPoint,
)
from quorumshift.domain.deployment.metadata import unread_text
from quorumshift.domain.deployment.progress import TrafficStep
from quorumshift.domain.deployment.strategy import risk_of_baking
from quorumshift.domain.logged_action import LoggedAction
from quorumshift.domain.maintenance.plan import DUE, DuePlan
from quorumshift.domain.messages.console import execution_page
from quorumshift.domain.messages.execution import ExecutionResult
from quorumshift.domain.messages.notice import voter_lines
from quorumshift.domain.recovery.gaps import ProtectionGap
from quorumshift.domain.recovery.quorum_recovery import RecoveryPlan
from quorumshift.domain.request.preview import Change, Preview
from quorumshift.domain.serialization import from_json, get_mapping, to_json
from quorumshift.domain.text import one_line
from quorumshift.report.backups import SnapshotStatus, status_text
from quorumshift.report.execution_data import cluster_line, phase_text, ruled, stop_request
from quorumshift.report.nodes import NodeRow, lock_remarks, node_table
from quorumshift.report.record import clock, head, what
from quorumshift.report.status_summary import answer_rows
from quorumshift.report.tables import stacked
from quorumshift.report.wrapping import WIDTH, length, wrap_with_prefix

_HEADS = {
    Decision.PROCEED: "Healthy",
    Decision.WAIT: "Not stable yet",
    Decision.ABORT: "Not healthy",
}


def verdict_as_text(
    verdict: Verdict,
    busy: str = "",
    *,
    held: bool = False,
    names: Mapping[str, str] | None = None,
    repair: str = "",
) -> str:
    """The verdict on the Raft cluster. ``busy``: the deployment that is in progress or ``held``, or
    empty. ``names``: of the nodes, by address. ``repair``: what to do next."""
    names = names or {}
    lines = wrap_with_prefix(
        f"{_HEADS[verdict.decision]}: ", replace_addresses_with_names(verdict.sentence, names)
    )
    lines += wrap_with_prefix(
        "  cluster    ",
        replace_addresses_with_names(cluster_line(to_json(verdict.evidence)), names),
    )
    if held:
        lines += wrap_with_prefix(
            "  deployment ", f"{busy} is held. Run `quorumshift status` for next steps"
        )
    elif busy:
        lines += wrap_with_prefix(
            "  deployment ", f"{busy} is in progress, so a new deployment would be rejected"
        )
    elif repair:
        lines += wrap_with_prefix("  next       ", repair)
    return "\n".join(lines)


def status_page(found: Mapping[str, Any], nodes: Sequence[NodeRow] = (), width: int = WIDTH) -> str:
    """The page of ``quorumshift status``: three answers, the nodes, and then the details."""
    names = {row.address: row.stable_name for row in nodes if row.stable_name}
    due = from_json(DuePlan, found["due"]).text if found.get("due") else ""
    hides_last = found["deployment"] or found["execution"] or found.get("observeOnly")
    saved = found.get("snapshots")
    rows = [
        ("service", "" if len({row.service for row in nodes} - {""}) > 1 else found["service"]),
        ("revision", _revision(found["serving"])),
        *(_of_rolling(found) if "hold" in found else _of_blue_green(found)),
        ("approval", _approval(found["deployment"] or {})),
        ("traffic", _traffic(found["deployment"])),
        ("execution", _execution(found["execution"])),
        ("console", execution_page((found["execution"] or {}).get("executionArn", ""))),
        ("last", "" if hides_last else _last(found["last"])),
        ("cluster", replace_addresses_with_names(_cluster(found), names)),
        *(
            (
                "unguarded",
                replace_addresses_with_names(from_json(ProtectionGap, gap).sentence, names),
            )
            for gap in found.get("gaps", ())
        ),
        ("due", replace_addresses_with_names(due, names)),
        ("pending", found.get("pendingSettings")),
        ("observed", found.get("observed")),
        ("snapshot", saved and status_text(from_json(SnapshotStatus, saved))),
        ("risk", found.get("risk")),
        ("nodes", found["tasks"]),
        *(("locks", text) for text in lock_remarks(nodes)),
    ]
    first, details = (
        [
            line
            for name, text in part
            if text
            for line in wrap_with_prefix(f"{name:<11}", str(text), width)
        ]
        for part in (answer_rows(found), rows)
    )
    parts = (first, node_table(nodes, width=width) if nodes else [], details)
    return "\n\n".join("\n".join(lines) for lines in parts if lines)


def _of_blue_green(found: Mapping[str, Any]) -> list[tuple[str, str]]:
    deployment = _deployment(found["deployment"], begun=found["execution"] is not None)
    return [
        ("users", found["serving"]["users"]),
        ("misrouted", get_mapping(found, "misrouted").get("cause", "")),
        ("note", found.get("trafficUnchecked", "")),
        ("deployment", deployment),
    ]


def _of_rolling(found: Mapping[str, Any]) -> list[tuple[str, str]]:
    deployment, execution, hold = found["deployment"], found["execution"], found["hold"]
    progress = get_mapping(execution or {}, "nodeByNode")
    if services := found.get("observing"):
        return [
            (
                "deployment",
                f"in progress in {', '.join(services)}; a report is sent when it finishes",
            )
        ]
    if hold and not execution:
        text = f"{hold['deployment']} is HELD: {hold['cause']}. The voters stay locked."
        return [("deployment", text)]
    if deployment is None:
        return [("deployment", _deployment(None, begun=execution is not None))]
    text = f"{deployment['id']} is in progress"
    if deployment["undoes"]:
        text = f"{deployment['undoes']} is being rolled back"
    elif progress.get("nodes"):
        text += f": {progress['replaced']} of {progress['nodes']} nodes replaced"
    if not (execution or found.get("observeOnly")):
        text += ". The guard has not picked it up yet, and ECS cannot stop the locked tasks"
    return [
        ("deployment", text),
        ("phase", phase_text(progress.get("phase"))),
        ("now", ruled(progress)),
    ]


def _revision(serving: Mapping[str, Any]) -> str:
    if not serving["taskDefinition"]:
        return "unknown (no healthy tasks)"
    tags = [f"tag {tag}" for tag in serving.get("imageTags", ())]
    return ", ".join([arn_suffix(serving["taskDefinition"]), *tags, serving["image"]])


def _deployment(deployment: Mapping[str, Any] | None, *, begun: bool) -> str:
    """Describe the running deployment. ``begun``: an execution runs, even if it has none now."""
    if deployment is None:
        return "none right now" if begun else "none in progress"
    undoes = f", rolling back {deployment['undoes']}" if deployment["undoes"] else ""
    unread = unread_text(deployment.get("unread", ()))
    return f"{deployment['id']} at {deployment['stage'] or 'the start'}{undoes}{unread}"


def _traffic(deployment: Mapping[str, Any] | None) -> str:
    traffic = (deployment or {}).get("traffic")
    return f"blue {traffic['blue']:g}%, green {traffic['green']:g}%" if traffic else ""


def _execution(execution: Mapping[str, Any] | None) -> str:
    if execution is None:
        return ""
    by = execution["request"].get("initiator")
    asked = f", started by {by}" if by else ""
    asked += f"; {stop.text()}" if (stop := stop_request(execution)) else ""
    return (
        f"{execution['execution']} at {execution['state'] or 'the start'} for "
        f"{clock(execution['seconds'])}: {what(execution['request'])}{asked}; follow it with "
        f"`quorumshift watch {execution['execution']}`"
    )


def _last(last: Mapping[str, Any] | None) -> str:
    if last is None:
        return "nothing has been deployed yet"
    how = head(last).lower()
    return f"{last['execution']}, {last['started']}: {how}. {last['cause']}".strip()


def _cluster(found: Mapping[str, Any]) -> str:
    if found["cluster"] is None:
        return f"unknown: {found['trouble']}"
    # A rolling deployment stops a voter on purpose, and nobody should bring that one back.
    waits = get_mapping(found["execution"] or {}, "nodeByNode").get("waitsFor") or found.get("hold")
    if waits and not found["gaps"] and found["cluster"]["decision"] != Decision.PROCEED:
        return ""
    return " ".join(found["cluster"]["reasons"])


def _approval(deployment: Mapping[str, Any]) -> str:
    if not (pause := deployment.get("waits")):
        return ""
    return f"waiting for `quorumshift approve` or `quorumshift reject` ({pause})"


_HEAD = ("started", "outcome", "revision", "took", "started by", "execution")
_LONGEST = 24


def history_page(records: Sequence[Mapping[str, Any]], width: int = 0) -> str:
    """One row for each execution, the newest first, and below it who stopped it and why. If a
    terminal's ``width`` is too small, the last columns go on in further lines."""
    if not records:
        return "Nothing has been deployed yet. Start with: quorumshift deploy"
    width = width or sys.maxsize
    lines, *rows = stacked([_HEAD, *map(_row, records)], width)
    for row, record in zip(rows, records, strict=True):
        lines += row
        lines += [line for text in _remarks(record) for line in wrap_with_prefix("  ", text, width)]
    return "\n".join(lines)


def actions_page(actions: Sequence[LoggedAction], width: int = 0) -> str:
    """One row for each action of a guard, the newest first, and below a failed one its error."""
    if not actions:
        return "The guard has not logged any actions yet."
    width = width or sys.maxsize
    head = ("time (UTC)", "action", "node", "by", "why")
    lines, *rows = stacked([head, *map(_action_row, actions)], width)
    for row, action in zip(rows, actions, strict=True):
        lines += row[:-1]
        is_too_wide = length(row[-1]) > width
        lines += (
            wrap_with_prefix("  ", action.why, width) if is_too_wide else filter(None, row[-1:])
        )
        if action.result != "ok":
            lines += wrap_with_prefix("  ", f"FAILED: {action.detail}".rstrip(": "), width)
    return "\n".join(lines)


def _action_row(action: LoggedAction) -> tuple[str, ...]:
    at = f"{datetime.fromtimestamp(action.at, UTC):%Y-%m-%d %H:%M:%S}"
    return (
        at,
        *(one_line(text) or "-" for text in (action.action, action.node, action.by)),
        one_line(action.why),
    )


def _remarks(record: Mapping[str, Any]) -> list[str]:
    due = str(record["execution"]).startswith(f"{DUE}-") and record["request"].get("description")
    stop = stop_request(record)
    return [text for text in (str(due or ""), stop.text() if stop else "") if text]


def last_rollback(records: Iterable[Mapping[str, Any]], image: str) -> str:
    """Return a warning if the latest deployment of this image was rolled back; else empty."""
    last = next((one for one in records if (one["revision"] or {}).get("image") == image), None)
    if last is None or last["ending"] != ExecutionResult.ROLLED_BACK:
        return ""
    if get_mapping(last, "nodeByNode").get("superseded"):
        return ""
    why = f" ({last['error']})" if last["error"] else ""
    return (
        f"this image was rolled back when it was deployed on {_minute(last)} UTC{why}; "
        f"`quorumshift report {last['execution']}` shows what happened"
    )


def _minute(record: Mapping[str, Any]) -> str:
    return str(record["started"]).replace("T", " ")[:16]


def _row(record: Mapping[str, Any]) -> tuple[str, ...]:
    revision = record["revision"] or {}
    to = arn_suffix(revision.get("to")) or _cut(what(record["request"]))
    return (
        str(record["started"]).replace("T", " ").removesuffix("Z"),
        head(record),
        to,
        clock(float(record["seconds"])),
        str(record["request"].get("initiator") or "-"),
        str(record["execution"]),
    )


def _cut(text: str) -> str:
    return text if len(text) <= _LONGEST else f"{text[: _LONGEST - 1]}…"


_LABEL_WIDTH = 11
_NO_WAY_BACK = (
    "this deployment is irreversible. Once the last old voter is removed, it cannot be rolled "
    "back by an alarm, `quorumshift stop` or `quorumshift rollback`"
)


_FIRST = "will be stopped and rolled back first, if that is still possible"


def preview_page(preview: Preview, course: Sequence[tuple[str, str]] = ()) -> str:
    """What changes, how traffic and votes move, and why it would be refused now. ``course``: the
    labels and texts that say how it goes, if it shifts no traffic."""
    bake = 0 if preview.irreversible else preview.bake_minutes
    rows = [
        ("account", preview.account and f"{preview.account} in {preview.region}"),
        ("request", preview.asked),
        ("stops", f"{preview.replaces}: {_FIRST}" if preview.replaces else ""),
        ("from", arn_suffix(preview.before)),
        ("to", arn_suffix(preview.after) or "a new revision"),
        *_changed(preview),
        *(course or _shifts(preview, bake)),
        ("CAUTION", _NO_WAY_BACK if preview.irreversible else ""),
        ("CAUTION", risk_of_baking(bake) if bake else ""),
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


def _shifts(preview: Preview, bake: int) -> list[tuple[str, str]]:
    return [
        ("approval", _asks(preview, TRAFFIC, "an hour")),
        ("traffic", f"{_traffic_steps(preview.steps)} ({preview.config})"),
        ("blue", f"stops {preview.termination_minutes + bake} min after the last step"),
        ("approval", _asks(preview, HANDOVER, f"{HANDOVER_MINUTES} minutes")),
        ("votes", preview.handover),
    ]


def _changed(preview: Preview) -> list[tuple[str, str]]:
    if preview.changes is None:
        return [("changes", "only the image, which has not been built yet")]
    if not preview.changes and preview.others:
        return [("changes", "none in the first service's revision")]
    if not preview.changes:
        return [("changes", "none: the same revision is deployed again")]
    rows: list[tuple[str, str]] = []
    for change in preview.changes:
        rows += [("changes" if not rows else " ", f"{change.what}: {_sides(change)}")]
    return rows


def _sides(change: Change) -> str:
    if change.before is None:
        return f"added ({change.after})"
    if change.after is None:
        return f"removed ({change.before})"
    if change.before == change.after:
        return "changed"
    return f"{change.before} → {change.after}"


def _traffic_steps(steps: Sequence[TrafficStep]) -> str:
    first, last = steps[0], steps[-1]
    if len(steps) == 1:
        return "all to green at once"
    if len(steps) == 2:
        return f"green {first.green}% immediately, {last.green}% after {last.minute} min"
    more = steps[1].minute - first.minute
    return (
        f"green {first.green}% immediately, {first.green}% more every {more} min, {last.green}% "
        f"after {last.minute} min"
    )


def _asks(preview: Preview, pause: ApprovalPoint, within: str) -> str:
    if pause.name not in preview.approve:
        return ""
    return f"run `quorumshift approve` within {within}, before {pause.then}"


def recovery_page(plan: RecoveryPlan) -> str:
    """Render the plan of ``quorumshift recover``: what is left, what to do, and what may be
    lost."""
    lines = []
    if plan.lost:
        lost = plan.lost
        lines += [
            f"The quorum is lost: {len(lost.answering)} of {lost.voters} voters responded "
            f"({lost.quorum} required).",
            *(f"  {line}" for line in voter_lines(lost)),
            "",
        ]
    lines += wrap_with_prefix("", plan.reason)
    if plan.costs:
        lines += ["", "What may be lost:"]
        lines += [line for cost in plan.costs for line in wrap_with_prefix("  - ", cost)]
    return "\n".join(lines)
