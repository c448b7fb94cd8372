"""What one poll passes to the next. Times are epoch seconds."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import ClassVar

from quorumshift.domain.cluster.replica_consistency import Comparison
from quorumshift.domain.deployment.poll import (
    REPLACED,
    DeploymentAssessment,
    DeploymentDecision,
    DeploymentObservation,
    stopped_by_request,
    where_it_is,
)
from quorumshift.domain.deployment.progress import (
    Deployment,
    DeploymentStatus,
    EndedBy,
)
from quorumshift.domain.deployment.stop_records import find_stop
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.rules import DueNode, Phase, Rule
from quorumshift.domain.serialization import stored_as
from quorumshift.guard.model.cache import Cache
from quorumshift.guard.model.services import EcsDeploymentRef

MOST_ITEMS = 100
"""How many steps and failed tasks an execution keeps."""
WAIT = DeploymentAssessment(DeploymentDecision.WAIT)


@dataclass(frozen=True, slots=True)
class DoneStep:
    """A step that Raft or ECS accepted. ``node``: its node's name then. ``rescues``: it has
    released a broken node during an outage."""

    at: float
    kind: StepKind
    address: str
    reason: str
    node: str = ""
    rescues: bool = False


@dataclass(frozen=True, slots=True)
class Label:
    """A node for the views. ``task``: the start of its id. ``revision``: ``family:number``.
    ``new``: it has the version that is being judged."""

    name: str
    task: str = ""
    revision: str = ""
    new: bool = False

    @property
    def node(self) -> str:
        """The name without the task that tells two of one service apart."""
        return self.name.partition("/")[0]


@dataclass(frozen=True, slots=True)
class Bake:
    """The first new voter. ``term``: in which it has led. ``setbacks``: how often it had to begin
    again. ``done``: it has proven its version."""

    task: str
    since: float
    term: int | None = None
    setbacks: int = 0
    done: bool = False


@dataclass(frozen=True, slots=True)
class UnhealthyPeriod:
    """For how many ``seconds`` a new voter was seen unhealthy again, the last time ``at``.
    ``observations``: those in which the trouble was its own, and not another node's election."""

    seconds: float = 0.0
    observations: int = 0
    at: float = 0.0


@dataclass(frozen=True, slots=True)
class Loading:
    """The new node at ``address`` was still on its way ``at`` this time."""

    address: str
    at: float


@dataclass(frozen=True, slots=True)
class Steady:
    """The tasks of the healthy voters, and ``since`` when they had been the same."""

    voters: tuple[str, ...]
    since: float


@dataclass(frozen=True, slots=True)
class Compared:
    """The last comparison. ``at``: when it ended, or last allowed a step. ``tasks``: those of the
    voters in it. ``odd``: the Raft ids that it found odd. ``odd_before``: those that earlier ones
    did; a static member may come back with its old damage."""

    result: Comparison
    at: float
    tasks: frozenset[str]
    odd: frozenset[str] = frozenset()
    odd_before: frozenset[str] = frozenset()

    @classmethod
    def after(
        cls, last: Compared | None, result: Comparison, facts: ClusterAnalysis, at: float
    ) -> Compared:
        """Return the memory of a comparison of the healthy voters."""
        healthy = facts.health.healthy
        odd = frozenset(str(node.raft_id) for node in healthy if result.outvotes(node.address))
        return cls(
            result,
            at,
            compared_tasks(facts),
            odd,
            last.odd | last.odd_before if last else frozenset(),
        )


def compared_tasks(facts: ClusterAnalysis) -> frozenset[str]:
    """Return the tasks whose copies a comparison would cover now."""
    return frozenset(node.task or node.address for node in facts.health.healthy)


@dataclass(frozen=True, slots=True)
class PollHistory:
    """What earlier observations have shown."""

    began: float
    targets: Mapping[str, EcsDeploymentRef] = field(default_factory=dict)
    """Service → its deployment, once that was seen as the primary one."""
    voters: tuple[str, ...] = ()
    """The tasks of the healthy voters."""
    steady_since: float = 0.0
    """Since when these are the same, and no election has surprised us."""
    interrupted: Steady | None = None
    """Both as they were, if a voter has been silent only in the last observation."""
    left: int = -1
    """How many tasks are outdated; -1: they were not counted yet."""
    progress_at: float = 0.0
    """When that number last changed, or a bake, an approval or a freeze was last awaited."""
    checked: tuple[str, ...] = ()
    """The new voters' tasks that have been checked."""
    fault: DeploymentAssessment | None = None
    """Why the version is bad. It stays, so an alarm that clears does not open the gate."""
    fault_at: float = 0.0
    notified: tuple[str, ...] = ()
    sole_copies: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """Raft id → what only this member had when it last answered."""
    data_places: Mapping[str, tuple[int, ...]] = field(default_factory=dict, kw_only=True)
    """Service → the ``Report.data_places`` that its new node must have."""
    voted: Mapping[str, float] = field(default_factory=dict)
    """Task → when it was first seen as a healthy voter."""
    bake: Bake | None = None
    baked: tuple[str, ...] = ()
    """What the finished bakes have proven; see ``baking``."""
    failed_before: tuple[str, ...] | None = None
    """The tasks that had failed when the rollback began."""
    unhealthy_periods: Mapping[str, UnhealthyPeriod] = field(
        default_factory=dict, metadata=stored_as("troubles")
    )
    """By task."""
    missed: tuple[str, ...] = ()
    """The new voters that were not healthy in the last observation."""
    silent_since: Mapping[str, float] | None = None
    """Task → since when it has not answered. ``None``: nothing was observed yet."""
    old_missed_at: float | None = None
    """When an old voter last missed a reply, if that was lately."""
    down_since: float | None = None
    """Since when so many nodes are down that the rules release none."""
    none_ready_since: float | None = None
    """Since when no declared node has been ready, although only one of them is away."""
    outage_is_unrelated: bool = field(default=False, metadata=stored_as("blameless"))
    """There is an outage of static nodes, and the new version has not caused it."""
    inherited: tuple[str, ...] | None = None
    """The tasks that ran at the first poll."""
    applied: Mapping[str, int] = field(default_factory=dict)
    """Task → how far its log was applied, while a new node catches up."""
    loading: Loading | None = None
    awaited_since: float | None = None
    """Since when it waits for its own version; see ``waits``."""
    unawaited_since: float | None = None
    """Since when that wait is interrupted."""
    hung: tuple[str, ...] = ()
    """The suspect tasks that have stopped answering, and have not come back."""
    leader: str = ""
    """The leader's task."""
    term: int = 0
    elections: tuple[float, ...] = ()
    """When those were seen that neither a step nor a lost leader explains."""
    earlier_alarms: tuple[str, ...] | None = None
    """The cluster's own alarms from before the new version had a member."""
    unsupported_since: float | None = None
    short_since: float | None = None
    """Since when the lock of an outdated task is overdue."""
    copies: Compared | None = None
    outdated_snapshot: float | None = None
    """When the snapshot was saved that is too old by now; see ``snapshots``."""
    rolled_back_at: float = 0.0
    """When the rollback last took in further services."""

    @property
    def baking_task(self) -> str:
        """The task whose bake is in progress, or an empty string."""
        return self.bake.task if self.bake and not self.bake.done else ""


@dataclass(frozen=True, slots=True)
class NodeByNodeObservation(DeploymentObservation):
    """A poll of a rolling deployment, whose causes name no colour and no target group."""

    new_tasks: ClassVar[str] = "new"
    about_alarms: ClassVar[str] = ""

    def special_ending(self) -> DeploymentAssessment | None:
        if self.deployment.replaced_by:
            cause = f"a later deployment superseded this one ({where_it_is(self)})"
            advice = "Run `quorumshift status` to see the newer deployment's progress."
            return DeploymentAssessment(DeploymentDecision.FAILED, REPLACED, cause, advice)
        # ECS shows the rollback of `quorumshift stop` before the table shows who asked for it.
        if self.deployment.ended_by is EndedBy.ENGINE and find_stop(self.checks):
            return stopped_by_request(self)
        return None


@dataclass(frozen=True, slots=True)
class PollState(NodeByNodeObservation):
    """The stored state of an execution, which every view prints."""

    memory: PollHistory = field(default_factory=lambda: PollHistory(0.0))
    steps: tuple[DoneStep, ...] = ()
    phase: Phase = Phase.REPLACING
    waits_for: str = ""
    """What must happen before the next step, as a sentence."""
    rule: Rule | None = None
    """The rule that holds the next node."""
    due: tuple[DueNode, ...] = ()
    """In the order of their turns."""
    health: str = ""
    """How many voters are healthy, and which are down, as sentences."""
    healthy: tuple[str, ...] | None = None
    """The tasks of the healthy voters."""
    advice: str = ""
    """What the operator must do before all else, as a clause."""
    if_held: str = ""
    """The same if a bad version is held now."""
    outage: bool = False
    """Whether the cluster is down or rejects writes. ``wait`` doesn't queue then."""
    unblock: str = ""
    """How to end the current wait, if the cluster rejects writes meanwhile."""
    labels: Mapping[str, Label] = field(default_factory=dict)
    """Of each node by its address, and of each failed task by its ARN."""
    blamed: tuple[str, ...] = ()
    """The nodes whose new tasks are why the version is bad."""
    cache: Cache | None = None

    @classmethod
    def first(cls, deployment: str, now: float, deadline: int, phase: Phase) -> PollState:
        """Return what the first poll starts from. ``deployment``: its id."""
        running = Deployment(deployment, DeploymentStatus.RUNNING)
        return cls(
            now,
            0,
            deadline,
            running,
            memory=PollHistory(now, steady_since=now, progress_at=now),
            phase=phase,
        )

    @classmethod
    def without_execution(cls, now: float) -> PollState:
        """Return what a reconciler starts from."""
        return cls.first("", now, 0, Phase.ENDED)

    def with_more_time(self, seconds: float) -> PollState:
        """Return it after a time in which we could not act, which counts against no node."""
        memory = self.memory
        return replace(self, memory=replace(memory, progress_at=memory.progress_at + seconds))


@dataclass(frozen=True, slots=True)
class Repairing:
    """The state of the repair loop. ``pause``: seconds until its next poll."""

    poll: PollState
    polls: int = 0
    pause: int = 0
    done: bool = False
