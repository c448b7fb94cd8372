"""Turns an execution's data into *findings*, the one-line facts that its timeline lists.

The timeline gets an entry whenever the text for a subject changes. Findings with empty text are
dropped, so the functions here may yield them freely.
"""

from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.health import Decision
from quorumshift.domain.cluster.naming import replace_addresses_with_names
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.deployment.alarm_versions import add_version_clause
from quorumshift.domain.deployment.progress import StageStatus
from quorumshift.domain.deployment.step_task import format_stop_command
from quorumshift.domain.serialization import get_mapping, to_json
from quorumshift.domain.text import pass_or_fail
from quorumshift.report.model.phrases import format_cluster_line, format_phase, format_wait
from quorumshift.report.model.progress import Progress
from quorumshift.report.read.execution import ExecutionData
from quorumshift.report.read.rolling import load_rolling_reader

_STARTED_STATUSES = (StageStatus.RUNNING, StageStatus.DONE, StageStatus.FAILED)


@dataclass(frozen=True, slots=True)
class Finding:
    """One fact to report.

    ``kind``: the timeline entry's label, such as ``stage`` or ``alarm``.
    ``subject``: a key that identifies the same fact from one poll to the next.
    ``text``: one line for the operator.
    ``data``: the same fact as JSON values.
    ``quiet_at_first``: whether to skip the initial text and report only changes.
    """

    kind: str
    subject: str
    text: str
    data: dict[str, Any] = field(default_factory=dict)
    quiet_at_first: bool = False


def list_findings(data: ExecutionData, progress: Progress) -> tuple[Finding, ...]:
    """Return one finding for each subject. If a subject has several, the last one wins."""
    findings = (
        *_report_request(data),
        *_report_preparation(data, progress),
        *_report_poll(data, progress),
        *_report_ending(data, progress),
    )
    return tuple({finding.subject: finding for finding in findings if finding.text}.values())


def _copy_section(data: ExecutionData, key: str) -> dict[str, Any]:
    return dict(get_mapping(data.data, key))


def _report_request(data: ExecutionData) -> Iterator[Finding]:
    """Yield the request, and any wait for another execution or for a preempted deployment."""
    request = {key: value for key, value in _copy_section(data, "request").items() if value}
    if data.is_rolling:  # it shifts no traffic
        request.pop("deploymentConfig", None)
    text = "; ".join(map(_format_request_item, request.items()))
    yield Finding("request", "request", text, request)
    if data.claim.waits_for:
        until = datetime.fromtimestamp(data.claim.until, UTC)
        text = (
            f"waiting for the pre-deploy steps of execution {data.claim.waits_for} to end, "
            f"which they will by {until:%H:%M} UTC"
        )
        if data.claim.task:
            text = (
                f"waiting for an earlier pre-deploy task to end, until {until:%H:%M} UTC at the "
                f"latest. To stop it, run `{format_stop_command(data.claim.task)}`"
            )
        yield Finding("deployment", "claim", text, _copy_section(data, "claim"))
    preemption = _copy_section(data, "room")
    if preemption.get("deployment"):
        yield Finding("deployment", "room", str(preemption.get("reason") or ""), preemption)


def _format_request_item(item: tuple[str, Any]) -> str:
    """Format one request option as ``key value``, joining nested values with commas."""
    key, value = item
    if isinstance(value, Mapping):
        value = ", ".join(f"{part} {text}" for part, text in value.items() if text)
    if isinstance(value, list):
        value = ", ".join(map(str, value))
    return f"{key} {value}"


def _report_preparation(data: ExecutionData, progress: Progress) -> Iterator[Finding]:
    """Yield the build, the revision, the health check, the pre-deploy steps, and the creation of
    the deployment."""
    yield Finding("build", "build", progress.build, _copy_section(data, "build"))
    yield Finding("build", "build's log", data.build.log and f"log: {data.build.log}")
    if revision := data.chosen_revision:
        origin = "registered" if revision.registered else "already registered"
        text = f"{arn_suffix(revision.old)} → {arn_suffix(revision.new)} ({origin})"
        yield Finding("revision", "revision", f"{text}, {revision.image}", to_json(revision))
        for text in revision.warnings:
            yield Finding("revision", f"warning {text}", f"CAUTION: {text}")
    if verdict := data.first_verdict:
        text, leader = verdict.sentence, verdict.evidence.leader
        if data.is_rolling and leader:  # no poll has named the nodes yet
            text = text.replace(f"(leader {leader},", "(one leader,")
            text = replace_addresses_with_names(text, {leader: "one leader"})
        yield Finding("raft", "verification", text, {"decision": verdict.decision.value})
    for name, reason in (data.pre_deploy_results or {}).items():
        text = f"pre-deploy step {name}: {pass_or_fail(passed=True)}. {reason}"
        yield Finding("check", f"pre-deploy {name}", text, {"name": name, "passed": True})
    if (step := data.command_step) and step.task:
        task = arn_suffix(step.task)
        text = f"pre-deploy step {step.name}: started task {task} (timeout: {step.seconds} s)"
        yield Finding("deployment", f"task of {step.name}", text, to_json(step))
    if data.deployment.id:
        deployment = _copy_section(data, "deployment")
        # `adopted`: a retry found the deployment, and didn't create another.
        origin = "created by an earlier attempt" if deployment.get("adopted") else "created"
        if get_mapping(data.data, "request").get("follow"):
            origin = "tracks an ECS deployment"
        services = ", ".join(data.deployment.services)
        text = f"{data.deployment.id} {origin}" + (f" in {services}" if services else "")
        yield Finding("deployment", "deployment", text, deployment)


def _report_poll(data: ExecutionData, progress: Progress) -> Iterator[Finding]:
    """Yield what the latest poll found."""
    rolling = load_rolling_reader() if data.is_rolling else None
    for text, step in rolling.describe_steps(data) if rolling else ():
        yield Finding("step", f"step {step['at']} {text}", text, step)
    for stage in progress.stages:
        if stage.status in _STARTED_STATUSES:
            text = f"{stage.name} {stage.status}" + (stage.message and f": {stage.message}")
            yield Finding("stage", f"stage {stage.name}", text, to_json(stage))
    if traffic := progress.traffic:
        text = f"blue {traffic.blue:g}%, green {traffic.green:g}%"
        yield Finding("traffic", "traffic", text, to_json(traffic))
    for check in progress.checks:
        text = f"{check.name}: {pass_or_fail(check.passed)}. {check.reason}"
        yield Finding(progress.terms.check, f"hook {check.name}", text, to_json(check))
    yield Finding("metrics", "analysis", data.poll.analysis.waits)
    yield from _report_alarms(progress)
    for task in progress.stopped_tasks:
        failure = task.failure
        exit_code = "" if failure.exit_code is None else f", exit code {failure.exit_code}"
        text = f"{task.subject} stopped: {failure.reason}{exit_code}"
        yield Finding("task", f"task {failure.task}", text, to_json(failure))
    yield from _report_cluster(data, progress)
    if rolling and "outcome" not in data.data and (phase := rolling.read_phase(data)):
        yield Finding("phase", "phase", format_phase(phase), {"phase": phase.value})
    yield Finding("waits", "waits", format_wait(progress.forward_wait, progress.rule))
    if data.poll.aws_error:
        yield Finding("error", "unseen", f"Could not query AWS: {data.poll.aws_error}")
    if (found := data.poll.assessment) and found.error:
        advice = found.advice and f". {found.advice}"
        text = f"{found.error}: {found.cause.removesuffix('.')}{advice}"
        yield Finding("error", "meaning", text, to_json(found))


def _report_alarms(progress: Progress) -> Iterator[Finding]:
    for alarm in progress.alarms:
        # A quiet alarm's text omits the version, so that learning it doesn't count as a change.
        state = "disabled in the deployment group" if alarm.off else "not in ALARM state"
        text = f"{alarm.name} is {state}"
        if alarm.firing:
            name = add_version_clause(alarm.name, alarm.measures)
            override = progress.overrides.get(alarm.name, "")
            text = f"{name} is in ALARM state{override}: {alarm.reason}"
        is_normal = not (alarm.firing or alarm.off)
        yield Finding("alarm", f"alarm {alarm.name}", text, to_json(alarm), is_normal)


def _report_cluster(data: ExecutionData, progress: Progress) -> Iterator[Finding]:
    """Yield the number of voters of each colour, and a summary of the cluster's health."""
    verdict = data.poll.verdict
    voters = progress.cluster.voters if progress.cluster else ()
    counts = Counter(sorted(voter.colour.value for voter in voters))
    text = ", ".join(f"{n} {progress.terms.colours[colour]}" for colour, n in counts.items())
    is_declared = verdict and verdict.evidence.membership is MemberListSource.DECLARED
    yield Finding("nodes" if is_declared else "votes", "votes", text, dict(counts))
    if verdict:
        text = format_cluster_line(verdict.evidence)
        if verdict.decision is not Decision.PROCEED and not progress.expects_unhealthy:
            text += f". {verdict.sentence}"
        text = replace_addresses_with_names(text, progress.node_names)
        figures = {"decision": verdict.decision.value, **to_json(verdict.evidence)}
        yield Finding("raft", "cluster", text, figures)


def _report_ending(data: ExecutionData, progress: Progress) -> Iterator[Finding]:
    """Yield the attempt to stop the deployment, its rollback, and the execution's result."""
    if data.stop:
        if data.stop_came_too_late:
            result = "had already succeeded"
        elif data.stop.unstoppable:
            result = "could no longer be stopped"
        else:
            result = "was stopped" if data.stop.was_running else "had already ended"
        yield Finding("stop", "stop", f"the deployment {result}", _copy_section(data, "stop"))
    if undo := progress.rollback_id:
        yield Finding("rollback", "undo", f"rolling back with deployment {undo}", {"undo": undo})
    rollback = get_mapping(data.data, "rollback")
    figures = {key: rollback.get(key) for key in ("decision", "reason", "undo")}
    yield Finding("rollback", "rollback", progress.rollback_reason, figures)
    if verdict := data.final.verdict:
        text = replace_addresses_with_names(verdict.sentence, progress.node_names)
        yield Finding("raft", "cluster after", text, to_json(verdict))
    yield Finding("outcome", "outcome", data.final.cause)
