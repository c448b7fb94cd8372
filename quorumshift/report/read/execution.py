"""Parses the JSON data of a ``deploy`` execution.

The mode comes from that data and not from the configuration, because the GitHub action has no
configuration, and the service may have used another engine at the time. Nothing here fails on
unexpected data: another release may have written it, and Step Functions may have truncated it.
"""

from dataclasses import dataclass, field

from quorumshift.domain.cluster.health import Verdict
from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.deployment.poll import DeploymentAssessment
from quorumshift.domain.deployment.progress import (
    Alarm,
    Deployment,
    TaskFailure,
)
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.serialization import get_mapping, stored_as
from quorumshift.report.model.execution import Revision


@dataclass(frozen=True, slots=True)
class MetricsWait:
    """What the metric checks are waiting for (see ``Analysis``)."""

    waits: str = ""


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
    aws_error: str = field(default="", metadata=stored_as("unseen"))
    analysis: MetricsWait = MetricsWait()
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
    chosen_revision: Revision | None = field(default=None, metadata=stored_as("revision"))
    first_verdict: Verdict | None = field(default=None, metadata=stored_as("verification"))
    poll: Poll = field(default=Poll(), metadata=stored_as("observation"))
    rollback_poll: Poll = field(default=Poll(), metadata=stored_as("rollback"))
    final: FinalCheck = field(default=FinalCheck(), metadata=stored_as("outcome"))
    overrode_freeze: bool | None = None

    @property
    def stop_came_too_late(self) -> bool:
        """Whether the deployment had already succeeded when the execution tried to stop it."""
        return get_mapping(self.data, "stop").get("progress") == "succeeded"
