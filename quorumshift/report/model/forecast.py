"""What ``plan`` and a deployment's preview predict."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from itertools import pairwise

from quorumshift.domain.cluster.health import Verdict
from quorumshift.domain.cluster.naming import build_node_names
from quorumshift.domain.cluster.observation import ClusterObservation, Colour, RaftRole
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.handover.steps import Plan, StepKind
from quorumshift.domain.rules import DueNode
from quorumshift.domain.serialization import stored_as
from quorumshift.domain.text import format_count
from quorumshift.report.model.nodes import NodeNames, NodeRow

TASK_MINUTES = 2
"""The assumed time from releasing a task until its replacement is healthy."""


class PredictedOutcome(StrEnum):
    """How a handover would continue, ordered from best to worst.

    ``WAITS``: it waits for ECS to replace a task, or for whatever else is missing. After the settle
    deadline, it reverses if that is safe.
    ``TURNS_BACK``: the votes move back to blue.
    ``STUCK``: no step is safe until the operator acts.
    ``QUORUM_LOST``: the cluster can't accept writes.
    """

    GOES_ON = "goesOn"
    WAITS = "waits"
    TURNS_BACK = "turnsBack"
    STUCK = "stuck"
    QUORUM_LOST = "quorumLost"


@dataclass(frozen=True, slots=True)
class TaskLoss:
    """What would happen if one task stopped at one row of the path."""

    address: str
    """The task's address."""
    role: RaftRole = field(metadata=stored_as("standing"))
    """Its node's role in the cluster at that row."""
    tolerance: int
    """How many more voters could fail afterwards. Negative if the quorum is lost."""
    election: bool
    """Whether the node leads, so that another leader must be elected first."""
    outlook: PredictedOutcome
    """How the handover would continue."""


TaskLosses = tuple[TaskLoss, ...]


@dataclass(frozen=True, slots=True)
class Change:
    """One action of a deployment.

    ``does``: a description of the action.
    ``calls``: the IAM actions, and names such as ``raft:admit`` for calls to the nodes.
    ``only_if``: the condition for the action, or empty if it always happens.
    """

    does: str
    calls: tuple[str, ...]
    only_if: str = ""


@dataclass(frozen=True, slots=True)
class NodeTurn:
    """One node that a rolling deployment replaces."""

    address: str
    """Its address."""
    service: str
    """The ECS service of its task."""
    restarts: bool
    """Whether its task stops while it's still a member, before the replacement becomes a voter."""
    leads: bool
    """Whether it's still the leader when its task stops, which causes an election."""


@dataclass(frozen=True, slots=True)
class PlanPreview:
    """The result of ``quorumshift plan``: the next step, the path, the effect of losing each task,
    and how the handover ends."""

    goal: Colour
    """The colour that should vote."""
    safe: bool
    """Whether there is something safe to do, or nothing left to do."""
    imagined: tuple[str, ...]
    """Addresses of tasks that do not exist yet."""
    plan: Plan
    """The next step and the path. If locks must be renewed first, the path that follows."""
    outlook: PredictedOutcome
    """How a running handover would continue."""
    forecast: tuple[TaskLosses, ...]
    """For each row of the path, the effect of losing each task. Empty for a rolling deployment."""
    ending: Verdict | None
    """Whether the other colour may stop after the last step. ``None`` if no path reaches the
    goal."""
    observation: ClusterObservation
    """The observation that the preview is based on, including the assumed tasks."""
    dialect: Capabilities
    """What the service's Raft can do."""
    policy: Policy
    """The team's policy for the cluster."""
    deployment: str | None = None
    """The deployment that was asked about."""
    stopped: bool = False
    """Whether that deployment has stopped."""
    irreversible: bool = False
    """Whether the deployment cannot be undone once the last old voter has left."""
    bake_minutes: int = 0
    """With ECS: how long blue stays after its votes have moved, unless the deployment is
    irreversible."""
    busy: str = ""
    """The running deployment, if the plan was not requested for one."""
    changes: tuple[Change, ...] = ()
    """What the next deployment will change; empty while one is running, or if none is safe."""
    order: tuple[NodeTurn, ...] = ()
    """The nodes that a rolling deployment replaces, in their order. There, blue tasks are outdated,
    and green ones are current."""
    bake_seconds: int = 0
    """How long the first new node must stay healthy before the next node is replaced."""
    due: tuple[DueNode, ...] = ()
    """Why each node must be replaced, and the rule that currently blocks it."""
    minutes: int = 0
    """The estimated duration of the next rolling deployment, or 0 if there is no estimate."""


@dataclass(frozen=True, slots=True)
class DurationEstimate:
    """How long a rolling deployment is expected to take.

    ``minutes``: the duration if the new version is healthy.
    ``timeout_minutes``: a pipeline timeout that allows for a tool that updates one service at a
    time, and for a rollback at the last node.
    ``needs_approval``: whether the deployment also waits for an approval.
    """

    minutes: int
    timeout_minutes: int
    needs_approval: bool

    @property
    def text(self) -> str:
        """The estimate and the timeout advice, worded to follow the label "takes"."""
        approval = ", plus the time needed for approval" if self.needs_approval else ""
        return (
            f"about {self.minutes} minutes, assuming {TASK_MINUTES} minutes per task replacement. "
            f"To leave time for a rollback, set your pipeline's timeout to {self.timeout_minutes} "
            f"minutes{approval}. See `quorumshift manual pipelines`"
        )


@dataclass(frozen=True, slots=True)
class DeploymentForecast:
    """What would happen to the cluster if a deployment started now.

    ``summary``: how the votes would move.
    ``refusals``: why the deployment would be refused.
    ``waits``: notes for the preview, mostly on what the deployment would wait for.
    ``busy``: the ID of another deployment that has just started. The other fields are then empty.
    ``may_start_empty``: no member responds, so the deployment starts only if no task has data.
    ``empty_start_shift``: the traffic shift that then replaces the requested one.
    """

    summary: str = ""
    refusals: Sequence[str] = ()
    waits: Sequence[str] = ()
    busy: str = ""
    warnings: Sequence[str] = ()
    may_start_empty: bool = False
    empty_start_shift: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class PlanQuery:
    """What ``plan`` was asked for.

    ``deployment``: its ID, or ``None`` for the one in progress.
    ``goal``: the colour that should vote, or ``None`` for the deployment's own goal.
    ``observation_file``: a file to read in place of the cluster, or ``-`` for standard input.
    ``accepts_unguarded``: whether an ``UnguardedPlan`` will do. It has no JSON form.
    ``why_no_guard``: explains that the guard isn't installed, or returns an empty string.
    """

    deployment: str | None
    goal: Colour | None
    observation_file: str | None
    accepts_unguarded: bool
    why_no_guard: Callable[[], str]


@dataclass(frozen=True, slots=True)
class HandoverPlan:
    """The steps of a blue/green handover, with the details that only the text shows.

    ``tasks``: how many tasks there are, and how many vote, in a sentence.
    """

    preview: PlanPreview
    nodes: Sequence[NodeRow]
    tasks: str


@dataclass(frozen=True, slots=True)
class RollingPlan:
    """The steps of a rolling deployment, with the details that only the text shows.

    ``duration``: how long the deployment should take, in words, or empty.
    """

    preview: PlanPreview
    nodes: Sequence[NodeRow]
    is_held: bool
    duration: str


@dataclass(frozen=True, slots=True)
class UnguardedPlan:
    """How the next deployment would run with and without a guard, before one is installed.

    ``fixes``: the service settings to correct first.
    """

    unguarded: str
    guarded: str
    fixes: Sequence[str]
    duration: str


def summarize_handover(preview: PlanPreview) -> str:
    """Describe the handover's goal and, if it has steps, their number, the lowest tolerance and the
    leader changes."""
    rows = preview.plan.path
    text = f"move the votes to {preview.goal}"
    if len(rows) < 2:
        return text
    observation = preview.observation
    goal_addresses = {node.address for node in observation.nodes if node.colour is preview.goal}
    if retained_voters := set(rows[-1].voters) - goal_addresses:
        names = NodeNames(observation).format_group(retained_voters, {})
        text += f" (keeping {names}, which no other node can remove)"
    leader_changes = sum(before.leader != after.leader for before, after in pairwise(rows))
    min_tolerance = min(row.tolerance for row in rows)
    wordings = {0: "no leader change", 1: "leadership moves once"}
    leader_note = wordings.get(leader_changes, f"leadership moves {leader_changes} times")
    for index, row in enumerate(rows):
        if row.step and row.step.kind is StepKind.END:
            leader_note = (
                f"leadership cannot be transferred, so step {index} stops the leader's task and "
                "writes pause for one election"
            )
    step_count = format_count(len(rows) - 1, "step")
    return f"{text} in {step_count}; minimum fault tolerance {min_tolerance}; {leader_note}"


def summarize_replacement_order(preview: PlanPreview) -> str:
    """Describe the replacement order and its risks. Empty for a blocked or empty plan."""
    if not preview.safe or not preview.order:
        return ""
    services = [turn.service for turn in preview.order]
    has_service_per_node = len({*services}) == len(services) > 1
    task_names = build_node_names(
        {node.address: node.task for node in preview.observation.nodes}, services={}
    )
    names = [
        turn.service if has_service_per_node else task_names[turn.address] for turn in preview.order
    ]
    if preview.observation.declared:
        return f"{', then '.join(names)}; each node restarts only when all the others are ready"
    min_tolerance = min(row.tolerance for row in preview.plan.path)
    text = f"{', then '.join(names)}; minimum fault tolerance {min_tolerance}"
    if min_tolerance < 1:
        text += ", so one more failure at that point would lose the quorum"
    if any(turn.leads for turn in preview.order):
        text += "; leadership cannot be transferred, so writes pause for an election"
    return text
