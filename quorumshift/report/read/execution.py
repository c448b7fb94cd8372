"""Reads the JSON data of a ``deploy`` execution into a ``Progress``.

The mode comes from that data and not from the configuration, because the GitHub action has no
configuration, and the service may have used another engine at the time. Nothing here fails on
unexpected data: another release may have written it, and Step Functions may have truncated it.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.health import Verdict
from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.deployment.approval import BEFORE_HANDOVER, BEFORE_TRAFFIC, find_approval
from quorumshift.domain.deployment.poll import DeploymentAssessment
from quorumshift.domain.deployment.progress import (
    Alarm,
    Deployment,
    StageStatus,
    TaskFailure,
    Traffic,
)
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.serialization import get_mapping, stored_as
from quorumshift.report.model.progress import Progress, StoppedTask, Terms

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


@dataclass(frozen=True, slots=True)
class Poll:
    """The latest poll of the deployment (see ``DeploymentObservation``), or of its rollback. Only a
    rollback's has a ``decision`` and a ``reason``."""

    deployment: Deployment | None = field(default=None, metadata=stored_as("rollout"))
    assessment: DeploymentAssessment | None = field(default=None, metadata=stored_as("meaning"))
    alarms: tuple[Alarm, ...] = ()
    failures: tuple[TaskFailure, ...] = ()
    cluster: ClusterObservation | None = None
    verdict: Verdict | None = None
    decision: str = ""
    reason: str = ""


@dataclass(frozen=True, slots=True)
class FinalCheck:
    """The cluster's health and the reason for the result, once the execution is about to end."""

    verdict: Verdict | None = field(default=None, metadata=stored_as("cluster"))
    cause: str = ""


@dataclass(frozen=True)
class ExecutionData(DeployState):
    """Adds what the screens need to the sections that the Lambda functions read."""

    is_rolling: bool = field(default=False, metadata=stored_as("nodeByNode"))
    poll: Poll = field(default=Poll(), metadata=stored_as("observation"))
    rollback_poll: Poll = field(default=Poll(), metadata=stored_as("rollback"))
    final: FinalCheck = field(default=FinalCheck(), metadata=stored_as("outcome"))
    overrode_freeze: bool | None = None

    @property
    def stop_came_too_late(self) -> bool:
        """Whether the deployment had already succeeded when the execution tried to stop it."""
        return get_mapping(self.data, "stop").get("progress") == "succeeded"


def read_progress(data: ExecutionData) -> Progress:
    """Read what the screens show of the deployment."""
    poll, rollback = data.poll, data.rollback_poll
    checks = data.outcome.checks or data.observation.checks or ()
    approval = find_approval(checks)
    asking_stage = poll.deployment.stage(approval.pause.stage) if poll.deployment else None
    is_pending = approval.is_open and asking_stage is StageStatus.RUNNING and not data.stop
    progress = Progress(
        terms=_BLUE_GREEN_TERMS,
        build=_describe_build(data),
        decision=poll.assessment.decision if poll.assessment else None,
        stages=poll.deployment.stages if poll.deployment else (),
        traffic=_find_traffic(data),
        checks=checks,
        alarms=poll.alarms,
        overrides=_describe_overrides(data),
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
    )
    if not data.is_rolling:
        return progress
    # Imported here, so that a blue/green command doesn't load the guard.
    from quorumshift.report.read.execution_guard import adapt_progress

    return adapt_progress(progress, data)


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
