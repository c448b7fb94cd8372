"""Formats the text output of ``status`` and ``verify``."""

from collections.abc import Mapping

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.health import Decision
from quorumshift.domain.cluster.naming import replace_addresses_with_names
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.cluster.warnings import ClusterWarning
from quorumshift.domain.deployment.metadata import describe_unknown_options
from quorumshift.domain.messages.console import link_to_execution
from quorumshift.domain.observe_only_text import NOT_GUARDED
from quorumshift.domain.snapshots.retention import DAY_SECONDS
from quorumshift.domain.text import format_count, nodes_are, quote_argument
from quorumshift.report.model.execution import ExecutionRecord
from quorumshift.report.model.phrases import format_cluster_line, format_phase, format_wait
from quorumshift.report.model.status import (
    ClusterHealth,
    Serving,
    SnapshotStatus,
    Status,
    Verification,
)
from quorumshift.report.render.nodes import describe_unusual_locks, format_node_table
from quorumshift.report.render.record import format_elapsed
from quorumshift.report.render.rows import format_labelled_rows
from quorumshift.report.render.snapshots import describe_last_test_restore
from quorumshift.report.wrapping import DEFAULT_WIDTH, wrap_with_prefix

_VERDICT_HEADINGS = {
    Decision.PROCEED: "Healthy",
    Decision.WAIT: "Not stable yet",
    Decision.ABORT: "Not healthy",
}
_MISSING_IMAGE = "MISSING: deleted or archived in ECR, so ECS can't replace a task that stops"
_LOGS = "`quorumshift logs` shows the last lines of the running and the stopped tasks"
_APPROVAL = "waiting for `quorumshift approve` or `quorumshift reject`"


def format_verification(
    verification: Verification,
    names: Mapping[str, str],
    *,
    held: bool = False,
    repair: str = "",
    is_halted: bool = False,
) -> str:
    """Format ``quorumshift verify``. ``names`` maps addresses to node names, and the ``repair``
    advice is shown unless a deployment is in progress or ``held``."""
    verdict, deployment = verification.verdict, verification.busy
    sentence = replace_addresses_with_names(verdict.sentence, names)
    cluster = replace_addresses_with_names(format_cluster_line(verdict.evidence), names)
    heading = _VERDICT_HEADINGS[verdict.decision]
    if is_halted and verdict.decision is Decision.PROCEED:
        heading = "Halted, but you can deploy a fix"
    lines = wrap_with_prefix(f"{heading}: ", sentence)
    lines += wrap_with_prefix("  cluster    ", cluster)
    if held:
        text = f"{deployment} is held. Run `quorumshift status` for next steps"
        lines += wrap_with_prefix("  deployment ", text)
    elif deployment:
        text = f"{deployment} is in progress, so a new deployment would be rejected"
        lines += wrap_with_prefix("  deployment ", text)
    else:
        lines += wrap_with_prefix("  next       ", repair)
    return "\n".join(lines)


def format_status_page(status: Status, width: int = DEFAULT_WIDTH) -> str:
    """Format ``quorumshift status``: the quorum summary, the node table, and then the details."""
    nodes = status.health.nodes
    parts = (
        format_labelled_rows(_build_summary_rows(status), width),
        "\n".join(format_node_table(nodes, width=width)) if nodes else "",
        format_labelled_rows(_build_detail_rows(status), width),
        "\n".join(status.task_logs),
    )
    return "\n\n".join(filter(None, parts))


def _build_summary_rows(status: Status) -> list[tuple[str, str]]:
    """Answer whether there is a quorum, how many more nodes can fail, and what to do next, below
    any notice that the guard is unlocked, paused or only observing."""
    guard = status.guard
    quorum, tolerance = _describe_quorum(status.health)
    return [
        ("env", status.environment),
        ("unlocked", guard.unlock.text if guard and guard.unlock else ""),
        ("paused", f"{guard.paused} has paused the deployment." if guard and guard.paused else ""),
        ("guard", NOT_GUARDED if status.observer else ""),
        ("quorum", quorum),
        ("tolerance", tolerance),
        *(("alarm", f"{alarm.name} is FIRING: {alarm.reason}") for alarm in status.firing_alarms),
        ("next", status.advice.text),
    ]


def _describe_quorum(health: ClusterHealth) -> tuple[str, str]:
    """Return the texts of the ``quorum`` and ``tolerance`` rows."""
    if health.verdict is None:
        return "unknown: cannot read the cluster's state", "unknown"
    evidence = health.verdict.evidence
    healthy, voters = len(evidence.healthy), len(evidence.voters)
    if evidence.membership is MemberListSource.DECLARED:
        restart = "one node can be restarted" if health.is_healthy else "do NOT stop another node"
        return f"unknown for this server type: {nodes_are(healthy)} ready", f"unknown; {restart}"
    if health.quorum is None:
        cause = "the membership is changing" if evidence.is_changing else "no leader is confirmed"
        return f"unknown: {cause}", "unknown"
    if not health.quorum:
        return "LOST: the cluster cannot accept writes", "none"
    count = health.tolerance or 0
    spare = {0: "NO more nodes", 1: "1 more node"}.get(count, f"{count} more nodes")
    return (
        f"OK: {healthy} of {voters} voters healthy ({evidence.quorum} required)",
        f"{spare} can fail without losing quorum",
    )


def _build_detail_rows(status: Status) -> list[tuple[str, str]]:
    health, deployment, execution = status.health, status.deployment, status.execution
    nodes, names = health.nodes or (), health.node_names
    has_several_services = len({row.service for row in nodes} - {""}) > 1
    traffic = deployment.details.traffic if deployment else None
    snapshots = status.backups.snapshots if status.backups else None
    # A deployment makes the cluster unhealthy on purpose, but never costs the quorum.
    needs_logs = health.quorum is False or not (health.is_healthy or execution)
    hides_last = deployment or execution or status.observer
    return [
        ("service", "" if has_several_services else status.service),
        ("address", status.address),
        ("revision", _describe_serving_revision(status.serving)),
        ("image", _MISSING_IMAGE if status.missing_image else ""),
        *(_build_progress_rows(status) if status.guard else _build_routing_rows(status)),
        (
            "approval",
            f"{_APPROVAL} ({deployment.waits})" if deployment and deployment.waits else "",
        ),
        ("traffic", f"blue {traffic.blue:g}%, green {traffic.green:g}%" if traffic else ""),
        ("execution", _describe_execution(execution) if execution else ""),
        ("console", link_to_execution(execution.execution_arn) if execution else ""),
        ("last", "" if hides_last else _describe_last_execution(status.last)),
        ("cluster", replace_addresses_with_names(_describe_cluster_health(status), names)),
        *(("unguarded", replace_addresses_with_names(gap.sentence, names)) for gap in health.gaps),
        ("logs", _LOGS if needs_logs else ""),
        ("alarms", _describe_quiet_alarms(status)),
        ("due", replace_addresses_with_names(status.due.text, names) if status.due else ""),
        ("pending", status.pending_settings),
        ("observed", status.observer.observed if status.observer else ""),
        ("snapshot", _format_snapshot_status(snapshots) if snapshots else ""),
        *(("warning", _describe_warning(warning, status)) for warning in health.warnings),
        ("alerts", status.alerts),
        ("risk", status.guard.risk if status.guard else ""),
        ("nodes", health.tasks),
        *(("locks", text) for text in describe_unusual_locks(nodes)),
    ]


def _build_routing_rows(status: Status) -> list[tuple[str, str]]:
    """Build the rows for the traffic's routing, and the stage of the deployment that shifts it."""
    health, text = status.health, _describe_no_deployment(status)
    if status.deployment:
        details = status.deployment.details
        text = f"{details.id} at {status.deployment.stage or 'the start'}"
        text += f", rolling back {details.undoes}" if details.undoes else ""
        text += describe_unknown_options(details.unread)
    return [
        ("users", status.serving.users),
        ("misrouted", health.misrouted.cause if health.misrouted else ""),
        ("note", health.traffic_unchecked),
        ("deployment", text),
    ]


def _build_progress_rows(status: Status) -> list[tuple[str, str]]:
    """Build the rows for a rolling deployment that is only observed, held, absent or running."""
    hold, progress = status.hold, status.progress
    if status.observer and (services := ", ".join(status.observer.observing)):
        return [("deployment", f"in progress in {services}; a report is sent when it finishes")]
    if hold and not status.execution:
        return [("deployment", f"{hold.deployment} is HELD: {hold.cause}. The voters stay locked.")]
    if status.deployment is None:
        return [("deployment", _describe_no_deployment(status))]
    deployment = status.deployment.details
    text = f"{deployment.id} is in progress"
    if deployment.undoes:
        text = f"{deployment.undoes} is being rolled back"
    elif progress and progress.nodes:
        text += f": {progress.replaced} of {progress.nodes} nodes replaced"
    if not (status.execution or status.observer):
        text += ". The guard has not picked it up yet, and ECS cannot stop the locked tasks"
    return [
        ("deployment", text),
        ("phase", format_phase(progress.phase) if progress else ""),
        ("now", format_wait(progress.waits_for, progress.rule) if progress else ""),
    ]


def _describe_quiet_alarms(status: Status) -> str:
    """Describe the alarms that aren't firing. The summary has a row for each of the others."""
    if status.alarms_unchecked:
        return f"unknown: {status.alarms_unchecked}"
    missing = [f"{alarm.name} is MISSING" for alarm in status.alarms if alarm.missing]
    quiet = len(status.alarms) - len(status.firing_alarms) - len(missing)
    summary = f"{format_count(quiet, 'deployment alarm')} not firing"
    return "; ".join([summary, *missing] if quiet else missing)


def _describe_no_deployment(status: Status) -> str:
    """An execution can be running while it has no deployment."""
    return "none right now" if status.execution else "none in progress"


def _describe_warning(warning: ClusterWarning, status: Status) -> str:
    """Describe a warning, with its fix unless that's already the next step."""
    fix = "" if warning.fix == status.advice.text else f" To fix it, {warning.fix}."
    return f"{warning.cause}.{fix}"


def _describe_serving_revision(serving: Serving) -> str:
    if not serving.task_definition:
        return "unknown (no healthy tasks)"
    tags = [f"tag {tag}" for tag in serving.image_tags]
    return ", ".join([arn_suffix(serving.task_definition), *tags, serving.image])


def _describe_execution(record: ExecutionRecord) -> str:
    attribution = f", started by {record.initiator}" if record.initiator else ""
    if record.stop:
        attribution += f"; {record.stop.describe()}"
    return (
        f"{record.execution} at {record.state or 'the start'} for "
        f"{format_elapsed(record.seconds)}: {record.requested}{attribution}; follow it with "
        f"`quorumshift watch {quote_argument(record.execution)}`"
    )


def _describe_last_execution(record: ExecutionRecord | None) -> str:
    """Leave out the execution's advice, which may contradict the advice for the current state."""
    if record is None:
        return "nothing has been deployed yet"
    cause = record.cause.partition(" Next: ")[0]
    return f"{record.execution}, {record.started}: {record.result_name.lower()}. {cause}".strip()


def _describe_cluster_health(status: Status) -> str:
    """Return the reasons for the health verdict, or why the cluster couldn't be read.

    An unhealthy verdict is hidden while a rolling deployment waits or is held, unless there are
    protection gaps. It would advise bringing back a voter that was stopped on purpose.
    """
    health = status.health
    if health.verdict is None:
        return f"unknown: {health.error}"
    is_waiting = status.hold or (status.progress and status.progress.waits_for)
    return "" if is_waiting and not (health.gaps or health.is_healthy) else health.verdict.sentence


def _format_snapshot_status(status: SnapshotStatus) -> str:
    """Format the ``snapshot`` line of ``quorumshift status``."""
    age = "none yet"
    if status.age_seconds is not None:
        age = f"the latest is {_format_age(status.age_seconds)} old"
    every = f"every {_format_age(status.interval_seconds)} if the data changes"
    when = every if status.daily else "only before deployments"
    text = f"{age} (saved {when})."
    if status.last_test_restore is not None:
        text += f" {describe_last_test_restore(status.last_test_restore)}"
    if status.failure:
        text += f" The scheduled snapshot FAILED: {status.failure.rstrip('. ')}."
    if status.kept:
        text += (
            f" The snapshot from {status.kept[0].saved_at} will not expire, because data may have "
            "been lost since then."
        )
    if status.newest and (status.failure or status.kept):
        text += " Run `quorumshift snapshot` to list the snapshots."
    return text


def _format_age(seconds: int) -> str:
    if seconds >= 2 * DAY_SECONDS:
        return f"{seconds // DAY_SECONDS} days"
    return f"{seconds // 3600} h" if seconds >= 3600 else f"{seconds // 60} min"
