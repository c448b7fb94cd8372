"""Reads an execution's data into a ``Progress``."""

from collections.abc import Iterator

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.deployment.alarm_versions import list_triggered_alarms
from quorumshift.domain.deployment.approval import BEFORE_HANDOVER, BEFORE_TRAFFIC, find_approval
from quorumshift.domain.deployment.progress import (
    MeasuredVersion,
    StageStatus,
    Traffic,
)
from quorumshift.domain.serialization import get_mapping
from quorumshift.report.model.logs import LoggedTask
from quorumshift.report.model.progress import Progress, StoppedTask, Terms
from quorumshift.report.read.execution import ExecutionData
from quorumshift.report.read.rolling import load_rolling_reader

_BLUE_GREEN_TERMS = Terms(
    check="hook",
    stages="stages",
    new_task="green task",
    colours={"blue": "blue", "green": "green", "none": "none"},
    rollback="Stop this deployment and move the traffic and the votes back to blue.",
    approve={
        BEFORE_TRAFFIC: "Shift traffic to the new version. The Raft cluster is checked first.",
        BEFORE_HANDOVER: "Move the Raft votes to the new tasks. The old tasks then stop.",
    },
    reject={
        BEFORE_TRAFFIC: "Roll this deployment back. The new version gets no production traffic.",
        BEFORE_HANDOVER: "Roll this deployment back. Traffic returns to blue.",
    },
)


def read_progress(data: ExecutionData) -> Progress:
    """Read what the screens show of the deployment."""
    poll, rollback = data.poll, data.rollback_poll
    checks = data.outcome.checks or data.observation.checks or ()
    approval = find_approval(checks)
    asking_stage = poll.deployment.stage(approval.pause.stage) if poll.deployment else None
    is_pending = approval.is_open and asking_stage is StageStatus.RUNNING and not data.stop
    triggered = list_triggered_alarms(poll.alarms, poll.deployment) if poll.deployment else ()
    versions = {alarm.measures for alarm in triggered}
    progress = Progress(
        terms=_BLUE_GREEN_TERMS,
        build=_describe_build(data),
        decision=poll.assessment.decision if poll.assessment else None,
        stages=poll.deployment.stages if poll.deployment else (),
        traffic=_find_traffic(data),
        checks=checks,
        alarms=poll.alarms,
        overrides=_describe_overrides(data),
        alarm_version=versions.pop() if len(versions) == 1 else MeasuredVersion.UNKNOWN,
        stopped_tasks=tuple(
            StoppedTask(failure, f"green task {arn_suffix(failure.task)}", data.revision.new)
            for failure in poll.failures
        ),
        cluster=rollback.cluster or poll.cluster,
        verdict=data.final.verdict or (None if "rollback" in data.data else poll.verdict),
        approval=approval if is_pending else None,
        is_stopping=data.stop is not None,
        rollback_reason=rollback.reason,
        rollback_id=data.rollback.undo,
        handover_id=data.deployment.id,
        tasks=tuple(_list_tasks(data)),
    )
    return load_rolling_reader().adapt_progress(progress, data) if data.is_rolling else progress


def _list_tasks(data: ExecutionData) -> Iterator[LoggedTask]:
    """Yield the tasks of the deployment's latest poll, labelled as in a blue/green deployment."""
    old, new = arn_suffix(data.revision.old), arn_suffix(data.revision.new)
    for node in data.poll.cluster.nodes if data.poll.cluster else ():
        if node.task:
            is_new = node.colour is Colour.GREEN
            yield LoggedTask(
                arn_suffix(node.task), new if is_new else old, node.address, "", is_new
            )
    for failure in data.poll.failures:
        yield LoggedTask(arn_suffix(failure.task), new, is_new=True)


def _describe_build(data: ExecutionData) -> str:
    build = get_mapping(data.data, "build")
    phase = f", phase {build['phase']}" if build.get("phase") else ""
    return f"{data.build.id} {build.get('status') or 'running'}{phase}" if data.build.id else ""


def _find_traffic(data: ExecutionData) -> Traffic | None:
    """Return the last measured split. After a finished rollback, blue has all the traffic."""
    if data.rollback_poll.decision == "done":
        return Traffic(blue=100.0, green=0.0)
    deployments = (data.rollback_poll.deployment, data.poll.deployment)
    return next((one.traffic for one in deployments if one and one.traffic), None)


def _describe_overrides(data: ExecutionData) -> dict[str, str]:
    if data.poll.deployment and data.poll.deployment.ignores_alarms:
        return {alarm.name: " (all alarms are ignored)" for alarm in data.poll.alarms}
    return dict.fromkeys(
        data.verification.ignored_alarms if data.verification else (), " (ignored)"
    )
