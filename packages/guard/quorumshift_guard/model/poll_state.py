"""What one poll passes to the next. Times are epoch seconds."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import ClassVar

from quorumshift.domain.cluster.replica_consistency import Comparison
from quorumshift.domain.deployment.poll import (
    REPLACED,
    DeploymentAssessment,
    DeploymentDecision,
    DeploymentObservation,
    describe_progress,
    describe_requested_stop,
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
from quorumshift_guard.model.cache import Cache
from quorumshift_guard.model.services import EcsDeploymentRef

MAX_HISTORY_ITEMS = 100
"""How many steps and failed tasks an execution keeps."""
WAIT = DeploymentAssessment(DeploymentDecision.WAIT)


@dataclass(frozen=True, slots=True)
class DoneStep:
    """A step that Raft or ECS accepted. ``node`` is the node's name at the time, and ``rescues``
    means that the step released a broken node during an outage."""

    at: float
    kind: StepKind
    address: str
    reason: str
    node: str = ""
    rescues: bool = False


@dataclass(frozen=True, slots=True)
class Label:
    """How a node is displayed. ``task`` is the start of its task ID, ``revision`` has the form
    ``family:number``, and ``new`` means that it runs the version under evaluation."""

    name: str
    task: str = ""
    revision: str = ""
    new: bool = False

    @property
    def node(self) -> str:
        """The name without the ``/task`` suffix that distinguishes two tasks of one service."""
        return self.name.partition("/")[0]


@dataclass(frozen=True, slots=True)
class Bake:
    """The bake of the first new voter. ``term`` is the term in which that voter was the leader,
    ``setbacks`` counts the bake's restarts, and ``done`` means that it has passed."""

    task: str
    since: float
    term: int | None = None
    setbacks: int = 0
    done: bool = False


@dataclass(frozen=True, slots=True)
class UnhealthyPeriod:
    """How many ``seconds`` a new voter has been unhealthy since joining, most recently ``at``.
    ``observations`` counts the polls in which the cause wasn't another node's election."""

    seconds: float = 0.0
    observations: int = 0
    at: float = 0.0


@dataclass(frozen=True, slots=True)
class Loading:
    """Records that the new node at ``address`` was still loading its data ``at`` this time."""

    address: str
    at: float


@dataclass(frozen=True, slots=True)
class SteadyVoters:
    """The tasks of the healthy voters, and ``since`` when they had been the same."""

    voters: tuple[str, ...]
    since: float


@dataclass(frozen=True, slots=True)
class ComparisonHistory:
    """The latest comparison of the members' data.

    ``at``: when it ended, or last allowed a step.
    ``tasks``: the tasks of the voters that were compared.
    ``odd``: the Raft IDs of the members whose data differed from the majority's.
    ``odd_before``: the same for earlier comparisons. A static member may return with its old
    damage.
    """

    result: Comparison
    at: float
    tasks: frozenset[str]
    odd: frozenset[str] = frozenset()
    odd_before: frozenset[str] = frozenset()

    @classmethod
    def from_result(
        cls,
        previous: ComparisonHistory | None,
        result: Comparison,
        analysis: ClusterAnalysis,
        at: float,
    ) -> ComparisonHistory:
        """Record a new comparison of the healthy voters, remembering which members' data differed
        in the previous ones."""
        healthy = analysis.health.healthy
        divergent_ids = frozenset(
            str(node.raft_id) for node in healthy if result.outvotes(node.address)
        )
        return cls(
            result,
            at,
            tasks=list_comparable_tasks(analysis),
            odd=divergent_ids,
            odd_before=previous.odd | previous.odd_before if previous else frozenset(),
        )


def list_comparable_tasks(analysis: ClusterAnalysis) -> frozenset[str]:
    """Return the healthy voters' tasks, which a data comparison would cover now. A voter without a
    task is identified by its address."""
    return frozenset(node.task or node.address for node in analysis.health.healthy)


@dataclass(frozen=True, slots=True)
class PollHistory:
    """What earlier observations have shown."""

    began: float
    targets: Mapping[str, EcsDeploymentRef] = field(default_factory=dict)
    """Service → its deployment, once that was seen as the primary one."""
    voters: tuple[str, ...] = ()
    """The tasks of the healthy voters."""
    steady_since: float = 0.0
    """When ``voters`` last changed, or an unexpected election last happened."""
    interrupted: SteadyVoters | None = None
    """The earlier ``voters`` and ``steady_since``, if a voter has only missed the last poll."""
    outdated_count: int = field(default=-1, metadata=stored_as("left"))
    """How many tasks are outdated, or -1 if they haven't been counted yet."""
    progress_at: float = 0.0
    """When that number last changed, or a bake, an approval or a freeze was last awaited."""
    checked: tuple[str, ...] = ()
    """The new voters' tasks that have been checked."""
    fault: DeploymentAssessment | None = None
    """Why the version is bad. This is kept, so a cleared alarm doesn't unblock the deployment."""
    fault_at: float = 0.0
    notified: tuple[str, ...] = ()
    """The keys of the one-time messages that this execution has sent."""
    sole_copies: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """Raft ID → the data that only this member had when it last responded."""
    data_places: Mapping[str, tuple[int, ...]] = field(default_factory=dict, kw_only=True)
    """Service → the ``MemberStatus.data_places`` that its new node must have."""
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
    """Keyed by task."""
    missed: tuple[str, ...] = ()
    """The new voters that were not healthy in the last observation."""
    silent_since: Mapping[str, float] | None = None
    """Task → when it stopped responding. ``None`` before the first observation."""
    old_missed_at: float | None = None
    """When an old voter last missed a reply, if that was lately."""
    down_since: float | None = None
    """When an outage began in which the rules allow no node to be released."""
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
    """When the deployment began waiting for a node of its new version; see ``waits``."""
    unawaited_since: float | None = None
    """When that wait was interrupted."""
    hung: tuple[str, ...] = ()
    """The suspect tasks that have stopped answering, and have not come back."""
    leader: str = ""
    """The leader's task."""
    term: int = 0
    elections: tuple[float, ...] = ()
    """The times of the elections that neither a step nor a lost leader explains."""
    earlier_alarms: tuple[str, ...] | None = None
    """The cluster's own alarms from before the new version had a member."""
    unsupported_since: float | None = None
    renewal_overdue_since: float | None = field(default=None, metadata=stored_as("shortSince"))
    """When the renewal of an outdated task's lock became overdue."""
    copies: ComparisonHistory | None = None
    outdated_snapshot: float | None = None
    """The timestamp of the snapshot that has become too old to use; see ``snapshots``."""
    rolled_back_at: float = 0.0
    """When the rollback was last extended to more services."""

    @property
    def baking_task(self) -> str:
        """The task whose bake is in progress, or an empty string."""
        return self.bake.task if self.bake and not self.bake.done else ""


@dataclass(frozen=True, slots=True)
class NodeByNodeObservation(DeploymentObservation):
    """A poll of a rolling deployment. Its messages don't mention blue, green or target groups."""

    new_tasks: ClassVar[str] = "new"
    suggests_degraded: ClassVar[bool] = False
    about_alarms: ClassVar[str] = ""

    def find_special_failure(self) -> DeploymentAssessment | None:
        """Return the assessment of a deployment that was superseded or that an operator stopped, or
        ``None`` if the rules that all engines share should assess it."""
        if self.deployment.replaced_by:
            cause = f"a later deployment superseded this one ({describe_progress(self)})"
            advice = "Run `quorumshift status` to see the newer deployment's progress."
            return DeploymentAssessment(DeploymentDecision.FAILED, REPLACED, cause, advice)
        # ECS shows the rollback of `quorumshift stop` before the table shows who asked for it.
        if self.deployment.ended_by is EndedBy.ENGINE and find_stop(self.checks):
            return describe_requested_stop(self)
        return None


@dataclass(frozen=True, slots=True)
class PollState(NodeByNodeObservation):
    """The stored state of an execution, which every view prints."""

    history: PollHistory = field(
        default_factory=lambda: PollHistory(0.0), metadata=stored_as("memory")
    )
    steps: tuple[DoneStep, ...] = ()
    phase: Phase = Phase.REPLACING
    waits_for: str = ""
    """What must happen before the next step, as a sentence."""
    rule: Rule | None = None
    """The rule that blocks the next node's replacement."""
    due: tuple[DueNode, ...] = ()
    """The nodes to replace, in order."""
    health: str = ""
    """How many voters are healthy, and which are down, as sentences."""
    healthy: tuple[str, ...] | None = None
    """The tasks of the healthy voters."""
    advice: str = ""
    """What the operator must do first, as a clause."""
    if_held: str = ""
    """The advice to give if the version turns out to be bad and is held now."""
    outage: bool = False
    """Whether the cluster is down or rejects writes. ``wait`` doesn't queue then."""
    unblock: str = ""
    """How to end the current wait, if the cluster rejects writes meanwhile."""
    labels: Mapping[str, Label] = field(default_factory=dict)
    """Each node's label by address, and each failed task's label by ARN."""
    blamed: tuple[str, ...] = ()
    """The nodes whose new tasks showed that the version is bad."""
    cache: Cache | None = None

    @classmethod
    def create_initial(cls, deployment: str, now: float, deadline: int, phase: Phase) -> PollState:
        """Create the state before the first poll of the deployment with this ID. ``deadline`` is
        its timeout in seconds."""
        running = Deployment(deployment, DeploymentStatus.RUNNING)
        return cls(
            at=now,
            waited=0,
            deadline=deadline,
            deployment=running,
            history=PollHistory(now, steady_since=now, progress_at=now),
            phase=phase,
        )

    @classmethod
    def without_execution(cls, now: float) -> PollState:
        """Create a blank poll state for a reconciler, which has no deployment or deadline."""
        return cls.create_initial(deployment="", now=now, deadline=0, phase=Phase.ENDED)

    def with_more_time(self, seconds: float) -> PollState:
        """Return a copy with the progress timeout extended by ``seconds``, so that a period in
        which the guard couldn't act doesn't count against a node."""
        history = self.history
        return replace(self, history=replace(history, progress_at=history.progress_at + seconds))


@dataclass(frozen=True, slots=True)
class RepairLoopState:
    """The state of the repair loop. ``pause`` is the number of seconds until its next poll."""

    poll: PollState
    polls: int = 0
    pause: int = 0
    done: bool = False
