"""The ``RollingReader``: reads the parts of an execution that only a rolling deployment has.

The guard reuses the colours blue and green for old and new tasks.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.observation import ClusterObservation, Colour
from quorumshift.domain.deployment.approval import PAUSES, find_approval
from quorumshift.domain.deployment.poll import DeploymentDecision
from quorumshift.domain.deployment.progress import StageStatus
from quorumshift.domain.messages.execution import ExecutionResult
from quorumshift.domain.rules import DueNode, Phase, Rule
from quorumshift.domain.serialization import from_partial_json, get_mapping, to_json
from quorumshift.report.model.execution import NodeProgress
from quorumshift.report.model.logs import LoggedTask
from quorumshift.report.model.progress import Progress, StoppedTask, Terms
from quorumshift.report.read.execution import ExecutionData
from quorumshift_guard.model.poll_state import DoneStep, Label
from quorumshift_guard.views.messages import GuardMessages
from quorumshift_guard.views.version_names import version_names

_ROLLING_TERMS = Terms(
    check="check",
    stages="nodes",
    new_task="new task",
    colours={"blue": "old", "green": "new", "none": "missing"},
    rollback="Stop this deployment and roll it back, one node at a time.",
    approve={
        name: f"Continue the deployment: {GuardMessages.after_approval(point)}."
        for name, point in PAUSES.items()
    },
    reject=dict.fromkeys(PAUSES, "Do not deploy this version to any more nodes."),
)


@dataclass(frozen=True, slots=True)
class Memory:
    """See ``PollHistory``."""

    began: float | None = None
    down_since: float | None = None


@dataclass(frozen=True, slots=True)
class GuardPoll:
    """See ``PollState``. Earlier releases didn't store a phase, labels or ``outage``."""

    phase: Phase | None = None
    waits_for: str = ""
    rule: Rule | None = None
    due: tuple[DueNode, ...] = ()
    unblock: str = ""
    outage: bool | None = None
    memory: Memory = Memory()
    steps: tuple[DoneStep, ...] = ()
    labels: Mapping[str, Label] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class GuardPolls:
    """The latest polls of a deployment and of its rollback. ``last`` is the more recent one, and is
    blank if the deployment has stopped and the rollback hasn't been polled yet."""

    forward: GuardPoll
    rollback: GuardPoll | None
    last: GuardPoll

    @classmethod
    def read(cls, data: ExecutionData) -> GuardPolls:
        forward = from_partial_json(GuardPoll, data.data.get("observation"))
        stored = get_mapping(data.data, "rollback").get("poll")
        rollback = from_partial_json(GuardPoll, stored) if stored else None
        return cls(forward, rollback, rollback or (GuardPoll() if data.stop else forward))

    def list_steps(self) -> list[tuple[DoneStep, bool]]:
        """Return the completed steps in order, each with whether it belongs to the rollback."""
        rollback_steps = self.rollback.steps if self.rollback else ()
        return [(step, False) for step in self.forward.steps] + [
            (step, True) for step in rollback_steps
        ]

    @property
    def labels(self) -> dict[str, Label]:
        """Each node's label by address, and each failed task's by ARN."""
        return {**self.forward.labels, **(self.rollback.labels if self.rollback else {})}


def adapt_progress(progress: Progress, data: ExecutionData) -> Progress:
    """Replace the parts of ``progress`` that describe a blue/green deployment."""
    polls = GuardPolls.read(data)
    last, labels = polls.last, polls.labels
    colours, cluster = dict(_ROLLING_TERMS.colours), progress.cluster
    if data.rollback_poll.cluster:
        colours |= {"blue": "restored", "green": "to replace"}
    elif data.deployment.reverts:  # the good version is the one being deployed, so it's green
        colours |= {"blue": "to replace", "green": "restored"}
    elif cluster:
        cluster = _colour_old_tasks_blue(cluster, labels)
    progress = replace(
        progress,
        terms=replace(_ROLLING_TERMS, colours=colours),
        traffic=None,
        stopped_tasks=tuple(
            _name_task(task, labels.get(task.failure.task, Label("")))
            for task in progress.stopped_tasks
        ),
        tasks=tuple(_label_tasks(progress, data, polls.forward.labels)),
        cluster=cluster,
        rollback_id="",
        handover_id="",
        expects_unhealthy=True,
        node_names={key: label.name for key, label in labels.items()},
        waits_for=last.waits_for,
        rule=last.rule,
        outage=bool(last.memory.down_since) if last.outage is None else last.outage,
    )
    # An approval isn't tied to a stage, and only the deployment's own deadline limits it.
    approval = find_approval(progress.checks)
    if not (approval.is_open and progress.forward_wait):
        return replace(progress, approval=None)
    began = polls.forward.memory.began
    until = began and began + data.timing.deadline_seconds
    return replace(progress, approval=replace(approval, until=until))


def _colour_old_tasks_blue(
    cluster: ClusterObservation, labels: Mapping[str, Label]
) -> ClusterObservation:
    """The guard marks a task green unless ECS wants to replace it. That includes the tasks of
    services that a tool hasn't updated yet."""
    old = {address for address, label in labels.items() if not label.new}
    nodes = (
        replace(node, colour=Colour.BLUE)
        if node.colour is Colour.GREEN and node.address in old
        else node
        for node in cluster.nodes
    )
    return replace(cluster, nodes=tuple(nodes))


def _label_tasks(
    progress: Progress, data: ExecutionData, labels: Mapping[str, Label]
) -> Iterator[LoggedTask]:
    """Give each task its own revision and service, because those can differ between the nodes."""
    failed = {arn_suffix(key): label for key, label in labels.items()}
    for task in progress.tasks:
        if label := labels.get(task.address) or failed.get(task.id):
            yield replace(
                task,
                revision=label.revision,
                service="" if label.name == label.task else label.node,
                is_new=task.is_new and (label.new or data.deployment.reverts),
            )
        else:
            yield task


def _name_task(task: StoppedTask, label: Label) -> StoppedTask:
    """Name a new task after its node, or by its ID if the node has no other name."""
    subject = f"a new task for {label.name}"
    if label.name == label.task:
        subject = f"{label.name or arn_suffix(task.failure.task)}, a new task,"
    return StoppedTask(task.failure, subject, label.revision or task.revision, label.name)


def read_node_progress(
    data: ExecutionData, progress: Progress, result: ExecutionResult
) -> NodeProgress:
    """Summarize a rolling deployment for its record. Each stage is one node."""
    polls = GuardPolls.read(data)
    is_running = result is ExecutionResult.RUNNING
    last = polls.last if is_running else GuardPoll()
    deployments = (data.poll.deployment, data.rollback_poll.deployment)
    superseded = any(deployment and deployment.replaced_by for deployment in deployments)
    phases = {
        ExecutionResult.RUNNING: find_running_phase(data, polls),
        ExecutionResult.DEPLOYED: Phase.ROLLED_BACK if data.reverts else Phase.DEPLOYED,
        ExecutionResult.ROLLED_BACK: Phase.SUPERSEDED if superseded else Phase.ROLLED_BACK,
    }
    return NodeProgress(
        services=data.deployment.services,
        nodes=len(progress.stages),
        replaced=len(progress.list_stages(StageStatus.DONE)),
        waits_for=(progress.forward_wait or progress.rollback_reason) if is_running else "",
        restores=data.reverts,
        undoes_hold=data.deployment.undoes_hold,
        adopts_leftovers=data.deployment.adopts_leftovers,
        superseded=superseded,
        held=data.outcome.held,
        phase=Phase.HELD if data.outcome.held else phases.get(result, Phase.ENDED),
        rule=last.rule,
        due=last.due,
        unblock=last.unblock,
    )


def find_running_phase(data: ExecutionData, polls: GuardPolls) -> Phase:
    """Return the phase of a running deployment, inferring it if none is stored."""
    if data.stop or data.deployment.reverts:
        return Phase.ROLLING_BACK
    return polls.forward.phase or (Phase.REPLACING if data.deployment.id else Phase.PREPARING)


def build_frame_fields(data: ExecutionData, progress: Progress) -> dict[str, Any]:
    """Build the fields that only a rolling deployment's frames have."""
    polls = GuardPolls.read(data)
    assessment = data.poll.assessment
    verdict = ""
    if assessment and assessment.decision is not DeploymentDecision.WAIT:
        is_good = assessment.decision is DeploymentDecision.SUCCEEDED
        verdict = "good" if is_good else assessment.error or "bad"
    fields = {
        "sides": {side: progress.terms.colours[side].capitalize() for side in ("blue", "green")},
        "bakes": polls.last.phase is Phase.BAKING,
        "verdict": verdict,
    }
    if not (steps := polls.list_steps()):
        return fields
    cause = data.observation.assessment.cause
    turn = {"done": len(polls.forward.steps), "goal": "blue", "why": cause}
    return fields | {
        "steps": [
            {"step": f"{step.kind} {step.node or step.address}", "why": step.reason}
            for step, _ in steps
        ],
        "votes": {"done": len(steps)},
        "turns": [turn] if polls.rollback else [],
    }


def read_phase(data: ExecutionData) -> Phase | None:
    polls = GuardPolls.read(data)
    return find_running_phase(data, polls) if polls.last.phase else None


def describe_steps(data: ExecutionData) -> Iterator[tuple[str, dict[str, Any]]]:
    for step, is_rollback in GuardPolls.read(data).list_steps():
        text = f"{step.kind} {step.node or step.address}: {step.reason}"
        yield text, to_json(step) | {"back": is_rollback}


def read_labels(data: ExecutionData) -> dict[str, dict[str, Any]]:
    return {address: to_json(label) for address, label in GuardPolls.read(data).labels.items()}


name_versions = version_names
after_approval = GuardMessages.after_approval
