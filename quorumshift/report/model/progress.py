"""What the screens show of a deployment at one moment, in the same form for both modes."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from quorumshift.domain.cluster.health import Verdict
from quorumshift.domain.cluster.observation import ClusterObservation, Node, RaftRole
from quorumshift.domain.deployment.approval import HANDOVER, TRAFFIC, Approval, find_approval
from quorumshift.domain.deployment.poll import DeploymentDecision
from quorumshift.domain.deployment.progress import (
    Alarm,
    DeploymentStage,
    HookResult,
    MeasuredVersion,
    StageStatus,
    TaskFailure,
    Traffic,
)
from quorumshift.domain.deployment.strategy import STAGES
from quorumshift.domain.rules import Rule
from quorumshift.report.model.logs import LoggedTask

APPROVAL_WAIT_POINTS = {"approval": TRAFFIC, "handover-approval": HANDOVER}
WAIT_POINTS = (*STAGES, *APPROVAL_WAIT_POINTS)
"""What ``--wait-until`` accepts: the start of a stage, or a pending approval."""


@dataclass(frozen=True, slots=True)
class Terms:
    """The words that differ between the modes.

    ``check``: a test that can fail the deployment.
    ``stages``: the list of a deployment's parts.
    ``new_task``: a task of the new version.
    ``colours``: the label for the tasks of each colour.
    ``rollback``, ``approve``, ``reject``: what the live page's buttons do. The last two have a
    sentence for each approval point.
    """

    check: str
    stages: str
    new_task: str
    colours: Mapping[str, str]
    rollback: str
    approve: Mapping[str, str]
    reject: Mapping[str, str]


@dataclass(frozen=True, slots=True)
class StoppedTask:
    """A new task that failed. ``subject`` names it in a sentence. ``node`` is empty unless the
    nodes have names."""

    failure: TaskFailure
    subject: str
    revision: str
    node: str = ""


@dataclass(frozen=True, slots=True)
class Progress:
    """A deployment as its latest poll, or that of its rollback, saw it.

    ``build``: the image build's status, or empty if there is no build.
    ``decision``: whether the deployment continues, or ``None`` before the first poll.
    ``overrides``: a clause for each firing alarm that the request has overridden, by name.
    ``alarm_version``: the version that all the triggered alarms measure, if there is one.
    ``cluster``: the nodes, with the old version's tasks in blue.
    ``verdict``: the cluster's health. A rollback has none until it ends.
    ``expects_unhealthy``: whether voters are stopped on purpose, so that a verdict's advice to
    bring them back doesn't apply.
    ``node_names``: by address. It's empty if the screens show addresses.
    ``approval``: the one that the deployment is waiting for.
    ``rollback_id``: the deployment that rolls back, if the operator can look it up.
    ``handover_id``: the ID that handover executions are named after, or empty if there are none.
    ``waits_for``, ``rule``: why a rolling deployment or its rollback can't take the next step.
    ``outage``: whether the cluster is down or rejects writes.
    ``tasks``: the nodes' tasks, and the new tasks that have stopped.
    """

    terms: Terms
    build: str
    decision: DeploymentDecision | None
    stages: tuple[DeploymentStage, ...]
    traffic: Traffic | None
    checks: tuple[HookResult, ...]
    alarms: tuple[Alarm, ...]
    overrides: Mapping[str, str]
    alarm_version: MeasuredVersion
    stopped_tasks: tuple[StoppedTask, ...]
    cluster: ClusterObservation | None
    verdict: Verdict | None
    approval: Approval | None
    is_stopping: bool
    rollback_reason: str
    rollback_id: str
    handover_id: str
    expects_unhealthy: bool = False
    node_names: Mapping[str, str] = field(default_factory=dict)
    waits_for: str = ""
    rule: Rule | None = None
    outage: bool = False
    tasks: tuple[LoggedTask, ...] = ()

    @property
    def forward_wait(self) -> str:
        """What the deployment is waiting for, or empty if it has ended or is being stopped."""
        continues = self.decision is DeploymentDecision.WAIT and not self.is_stopping
        return self.waits_for if continues else ""

    @property
    def members(self) -> list[Node]:
        """The voters and the learners."""
        nodes = self.cluster.nodes if self.cluster else ()
        return [node for node in nodes if node.role is not RaftRole.NON_MEMBER]

    def list_stages(self, *statuses: StageStatus) -> list[str]:
        """Return the names of the stages that have one of these statuses."""
        return [stage.name for stage in self.stages if stage.status in statuses]

    def has_reached(self, point: str) -> bool:
        """Whether the deployment has reached or passed ``point``, a value of ``--wait-until``.

        A deployment that has failed or is being stopped never counts, however far it got. Nor does
        an approval that was rejected.
        """
        is_healthy = self.decision in (DeploymentDecision.WAIT, DeploymentDecision.SUCCEEDED)
        if self.is_stopping or not is_healthy:
            return False
        if point not in APPROVAL_WAIT_POINTS:
            started = self.list_stages(StageStatus.RUNNING, StageStatus.DONE)
            return any(stage in started for stage in STAGES[STAGES.index(point) :])
        approval = find_approval(self.checks, APPROVAL_WAIT_POINTS[point])
        if approval.answer:
            return approval.answer.passed
        # Without an answer, the approval is either pending, or the stage that asks for it is over.
        return approval.is_open or approval.pause.stage in self.list_stages(StageStatus.DONE)
