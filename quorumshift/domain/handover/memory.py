"""Holds what one iteration of a handover stores for the next: its decision, the refused steps, the
unhealthy members, and the cluster's configuration.

A step is done once an observation shows its effect, whatever the server replied. A step that was
tried but isn't done is a *refusal*.

A reverse handover avoids a refused step, but only until the voters change, because it may then be
the only right step. Refusals aren't recognized by their text, which differs between servers.
"""

from dataclasses import dataclass, field, replace
from enum import StrEnum

from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Node, RaftRole
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis, why_unfit
from quorumshift.domain.handover.locks import (
    RENEW_BELOW_FRACTION,
    list_locked_nodes,
    list_nodes_with_our_lock,
)
from quorumshift.domain.handover.steps import Plan, RefusedSteps, Step, StepKind
from quorumshift.domain.serialization import OPTIONAL, stored_as

_MAX_REASON_CHARS = 300
"""The limit on a refusal's reason, which is stored in the state of every later iteration."""


@dataclass(frozen=True, slots=True)
class Refusal:
    """A step that was tried and is not done. Times are epoch seconds."""

    kind: StepKind
    """What the step was to do."""
    address: str
    """The node that it concerns."""
    since: float
    """When it was first planned."""
    until: float
    """When an observation last showed that it is not done."""
    times: int
    """How often it was tried."""
    why: str
    """The reason for the last refusal."""

    @property
    def duration_seconds(self) -> float:
        return self.until - self.since

    def text(self) -> str:
        """Describe the refusal in a sentence."""
        tries = (
            "once" if self.times == 1 else f"{self.times} times in {self.duration_seconds:.0f} s"
        )
        return f'The step "{self.kind} {self.address}" failed {tries} ({self.why}).'


@dataclass(frozen=True, slots=True)
class UnhealthyMember:
    """A voter that is not healthy, or a learner that is not fit to vote, though its task runs."""

    address: str
    """The member's address."""
    task: str | None
    """The ARN of its task."""
    votes: bool
    """Whether it is a voter."""
    since: float
    """When it first looked unhealthy, in epoch seconds."""


@dataclass(frozen=True, slots=True)
class Learner:
    """A learner, and the task that it was admitted for."""

    address: str
    """The member's address."""
    task: str | None
    """The ARN of the task that was admitted or first seen there, or ``None`` if it had stopped."""


@dataclass(frozen=True, slots=True)
class Memory:
    """What the next iteration must know of the iterations before."""

    at: float = 0.0
    """When the last observation was, in epoch seconds."""
    configuration: tuple[str, ...] = ()
    """The voters, learners, leader and locks at that time, for detecting progress."""
    refusals: tuple[Refusal, ...] = ()
    """The steps that have been refused since the voters last changed."""
    unhealthy: tuple[UnhealthyMember, ...] = ()
    """The members that are not healthy."""
    removed: frozenset[str] = frozenset()
    """The tasks that lost their vote because they were not healthy. A removed member's process
    exits, so they are not admitted again."""
    passed_over: frozenset[str] = frozenset()
    """The tasks of learners that did not become fit to vote. Others are tried before them."""
    learners: tuple[Learner, ...] = ()
    """The learners in the last reliable member list, and any node that we've since tried to
    admit."""

    def find_persistent_refusals(self, policy: Policy) -> RefusedSteps:
        """Return the steps that were refused for so long that the search should avoid them."""
        threshold = policy.stabilisation_seconds
        return frozenset(
            (refusal.kind, refusal.address)
            for refusal in self.refusals
            if refusal.duration_seconds >= threshold
        )

    def find_long_unhealthy_voters(self, policy: Policy) -> frozenset[str]:
        """Return the voters that have been unhealthy for longer than the settle deadline."""
        return frozenset(
            member.address
            for member in self.unhealthy
            if member.votes and self.at - member.since > policy.settle_deadline_seconds
        )

    def list_newly_unhealthy_voters(self, policy: Policy) -> list[str]:
        """Return the voters that have looked unhealthy for less than ``stabilisation_seconds``. No
        step relies on that yet, because a single late response looks the same."""
        threshold = policy.stabilisation_seconds
        return sorted(
            member.address
            for member in self.unhealthy
            if member.votes and self.at - member.since < threshold
        )

    def count_refusals(self, step: Step) -> int:
        return sum(
            refusal.times
            for refusal in self.refusals
            if (refusal.kind, refusal.address) == (step.kind, step.address)
        )

    def describe_refusals(self) -> str:
        return " ".join(refusal.text() for refusal in self.refusals)


def update_handover_memory(
    analysis: ClusterAnalysis,
    last: Memory | None,
    step: Step | None,
    refusal_reason: str,
    *,
    between_deployments: bool = False,
) -> Memory:
    """Return the memory, updated with this observation and the outcome of the last step.

    ``step`` is what was tried since the last observation, and ``refusal_reason`` is empty if it was
    accepted. If ``between_deployments`` is set, a voter without a task is tracked as unhealthy
    instead of assumed dead, because ECS's task list may be slightly stale.
    """
    previous = last or Memory()
    cluster = analysis.observation
    configuration = _summarize_configuration(analysis)
    # With ``problems``, the member list can't be trusted to show a change.
    voters_changed = not analysis.problems and (
        _list_voter_entries(previous.configuration) != _list_voter_entries(configuration)
    )
    refusals = () if voters_changed else previous.refusals
    if step is not None:
        refusals = _update_refusals(refusals, step, refusal_reason, analysis, previous)
    unhealthy = previous.unhealthy
    # Health can only be evaluated with a trusted member list and a leader.
    if analysis.is_plannable:
        unhealthy = tuple(
            _list_unhealthy_members(analysis, previous, include_missing_tasks=between_deployments)
        )
    memory = replace(
        previous, at=cluster.at, configuration=configuration, refusals=refusals, unhealthy=unhealthy
    )
    return replace(
        memory,
        removed=previous.removed | _find_removed_unhealthy_task(cluster, previous, step),
        passed_over=previous.passed_over | _find_overdue_learners(memory, analysis.policy),
        learners=_update_learners(cluster, previous.learners, step),
    )


def plan_stale_learner_removal(cluster: ClusterObservation, memory: Memory) -> Step | None:
    """Return a step that removes an unreachable learner whose address now belongs to another task,
    if there is one. The new task has an empty disk, and must be admitted as a new member."""
    for learner in memory.learners:
        node = cluster.node(learner.address)
        if node and node.task and node.task != learner.task and node.report is None:
            text = "The learner's task has stopped, and another task now uses its address."
            return Step(StepKind.REMOVE, node.address, node.raft_id, task=None, reason=text)
    return None


def find_excluded_nodes(
    cluster: ClusterObservation, memory: Memory, colour: Colour
) -> frozenset[str]:
    """Return the addresses of this colour that should not become voters.

    Nodes that were removed for being unreachable are excluded until they respond again. For blue,
    so are learners that failed to catch up, as long as another ready task can take their place.
    """
    of_colour = [node for node in cluster.nodes if node.colour is colour]
    non_voters = [node for node in of_colour if node.role is not RaftRole.VOTER]
    removed = {
        node.address
        for node in non_voters
        if node.task in memory.removed and not _is_responsive(node)
    }
    if colour is Colour.GREEN:  # a rollback is better than a choice among green nodes
        return frozenset(removed)
    slow = {node.address for node in non_voters if node.task in memory.passed_over}
    alternatives = [
        node for node in non_voters if node.ready and node.address not in removed | slow
    ]
    return frozenset(removed | slow if alternatives else removed)


def is_step_done(step: Step, analysis: ClusterAnalysis) -> bool | None:
    """Whether the observation shows the step's effect, or ``None`` if it's inconclusive."""
    cluster = analysis.observation
    if step.kind is StepKind.RELEASE:
        return {node.task for node in list_nodes_with_our_lock(cluster)}.isdisjoint(step.tasks)
    if step.kind is StepKind.LOCK:
        return _are_locked(step.tasks, cluster, analysis.policy)
    if step.kind is StepKind.END:  # stops the leader's task
        return all(node.task != step.task for node in cluster.nodes)
    if analysis.problems:  # the member list can't be trusted
        return None
    node = cluster.node(step.address)
    role = node.role if node else RaftRole.NON_MEMBER
    # If the node has disappeared, there's nothing left to retry.
    if step.kind is StepKind.ADMIT:
        return node is None or role is not RaftRole.NON_MEMBER
    if step.kind is StepKind.PROMOTE:
        return node is None or role is RaftRole.VOTER
    if step.kind is StepKind.REMOVE:
        return node is None or role is RaftRole.NON_MEMBER or node.raft_id != step.raft_id
    leader = analysis.health.leader  # the only remaining kind is a leadership transfer
    return None if leader is None else leader.address == step.address


def _are_locked(tasks: tuple[str, ...], cluster: ClusterObservation, policy: Policy) -> bool:
    """Whether all of these tasks that still exist have a lock that need not be renewed yet."""
    expiry_by_task = {node.task: node.locked_until or 0.0 for node in list_locked_nodes(cluster)}
    existing_tasks = {node.task for node in cluster.nodes}
    renewal_cutoff = cluster.at + policy.lock_minutes * 60 * RENEW_BELOW_FRACTION
    return all(
        expiry_by_task.get(task, 0.0) > renewal_cutoff for task in tasks if task in existing_tasks
    )


def _update_refusals(
    refusals: tuple[Refusal, ...],
    step: Step,
    refusal_reason: str,
    analysis: ClusterAnalysis,
    previous: Memory,
) -> tuple[Refusal, ...]:
    """Record a refusal of ``step`` if it isn't done, or else forget its earlier refusals.

    If the observation is inconclusive, the step counts as done unless it was explicitly rejected.
    """
    earlier = [
        refusal
        for refusal in refusals
        if (refusal.kind, refusal.address) == (step.kind, step.address)
    ]
    others = tuple(refusal for refusal in refusals if refusal not in earlier)
    done = is_step_done(step, analysis)
    if done or (done is None and not refusal_reason):
        return others
    why = refusal_reason or "the request was accepted, but the change has not taken effect"
    refusal = Refusal(
        kind=step.kind,
        address=step.address,
        since=earlier[0].since if earlier else previous.at,
        until=analysis.observation.at,
        times=earlier[0].times + 1 if earlier else 1,
        why=why[:_MAX_REASON_CHARS],
    )
    return (*others, refusal)


def _list_unhealthy_members(
    analysis: ClusterAnalysis, previous: Memory, *, include_missing_tasks: bool
) -> list[UnhealthyMember]:
    """List the unhealthy voters and learners that have a task, and when each problem began.

    ``include_missing_tasks`` adds voters without a task, unless AWS is known to be stopping them.
    """
    since = {(member.address, member.votes): member.since for member in previous.unhealthy}
    cluster = analysis.observation
    members = []
    for node in cluster.nodes:
        is_voter = node.role is RaftRole.VOTER
        if is_voter:
            unhealthy = node.address in analysis.health.complaints or node.task is None
            is_tracked = node.task is not None or (include_missing_tasks and not node.stopping)
        else:
            is_learner = node.role is RaftRole.LEARNER
            unhealthy = is_learner and bool(why_unfit(node, analysis.leader, analysis.policy))
            is_tracked = node.task is not None
        if unhealthy and is_tracked:
            began = since.get((node.address, is_voter), cluster.at)
            members.append(UnhealthyMember(node.address, node.task, is_voter, began))
    return members


def _find_removed_unhealthy_task(
    cluster: ClusterObservation, previous: Memory, step: Step | None
) -> set[str]:
    """Return a set with the step's task if the step removed an unhealthy voter, or an empty set."""
    if step is None or step.kind is not StepKind.REMOVE or step.task is None:
        return set()
    node = cluster.node(step.address)
    if node is None or node.role is not RaftRole.NON_MEMBER:
        return set()
    return {step.task} & {member.task for member in previous.unhealthy if member.votes}


def _update_learners(
    cluster: ClusterObservation, previous: tuple[Learner, ...], step: Step | None
) -> tuple[Learner, ...]:
    """Pair each learner with its original task, so that a reused address can be detected later."""
    task_by_address = {learner.address: learner.task for learner in previous}
    if step and step.kind is StepKind.ADMIT:
        task_by_address[step.address] = step.task
    if not cluster.membership_unknown:
        learners = (node for node in cluster.nodes if node.role is RaftRole.LEARNER)
        task_by_address = {
            node.address: task_by_address.get(node.address, node.task) for node in learners
        }
    return tuple(Learner(address, task) for address, task in task_by_address.items())


def _find_overdue_learners(memory: Memory, policy: Policy) -> set[str]:
    """Return the tasks of learners that have been unfit to vote beyond the settle deadline."""
    threshold = policy.settle_deadline_seconds
    return {
        member.task
        for member in memory.unhealthy
        if member.task and not member.votes and memory.at - member.since > threshold
    }


def _is_responsive(node: Node) -> bool:
    """Whether the node responded. A non-member has no report, so check its connection count too."""
    return node.report is not None or node.connections is not None


def _summarize_configuration(analysis: ClusterAnalysis) -> tuple[str, ...]:
    """List the voters, learners, leader and locks as strings, to compare between iterations."""
    cluster = analysis.observation
    leader = analysis.health.leader
    entries = [
        f"{node.role.value} {node.address}"
        for node in cluster.nodes
        if node.role is not RaftRole.NON_MEMBER
    ]
    entries += [f"locked {address}" for address in analysis.locked]
    if leader:
        entries.append(f"leader {leader.address}")
    return tuple(sorted(entries))


def _list_voter_entries(configuration: tuple[str, ...]) -> list[str]:
    return [entry for entry in configuration if entry.startswith(RaftRole.VOTER.value)]


@dataclass(frozen=True, slots=True)
class StepResult:
    """The result of a step.

    ``refused`` is why the step was rejected, or empty if it was accepted. ``copies_differ`` means
    that it was rejected because the members' data differs or may differ, so a handover to green
    must roll back. ``Iteration`` keeps the other fields.
    """

    refused: str
    copies_differ: bool = False
    uncompared: str = field(default="", metadata=OPTIONAL)
    rollback_test: str | None = field(default=None, metadata=OPTIONAL)


class IterationDecision(StrEnum):
    """What the state machine does next.

    ``STEP``: the planned step. ``WAIT``: poll again after a pause. ``DONE``: the goal is reached.
    ``BLOCKED``: give up. ``SUPERSEDED``: end unchanged, because the votes no longer belong to this
    deployment.
    """

    STEP = "step"
    WAIT = "wait"
    DONE = "done"
    BLOCKED = "blocked"
    SUPERSEDED = "overtaken"


@dataclass(frozen=True, slots=True)
class Iteration:
    """One iteration's decision, and what later iterations need of it."""

    decision: IterationDecision
    """What to do next."""
    goal: Colour
    """The colour that should vote in the end, as of now."""
    plan: Plan
    """The planner's answer for this goal."""
    reason: str
    """Why this was decided."""
    began: float
    """When the first iteration observed the cluster, in epoch seconds."""
    rollback_reason: str = field(default="", metadata=stored_as("turned"))
    """Why the requested goal was abandoned, or an empty string."""
    stuck_since: float | None = None
    """When progress stopped, in epoch seconds, or ``None`` if it hasn't."""
    baked: bool = field(default=False, metadata=stored_as("rested"))
    """Whether it has paused before the quorum needs green, as the policy may require."""
    last_resort: bool = False
    """Whether the reverse handover was stuck for so long that it needs no locks any more, and
    replaces voters that stay unreachable."""
    memory: Memory = field(default_factory=Memory)
    """Which steps were refused, and which nodes are not healthy."""
    asked_before: int = 0
    """How often this unavoidable step has been refused, so that a retry asks the next member."""
    settle_seconds: int = 0
    """The pause before the next observation."""
    drained_seconds: int = 0
    """The total of all pauses for blue's users to disconnect."""
    notified: bool = field(default=False, metadata=stored_as("told"))
    """Whether the operator has been notified that the reverse handover is stuck."""
    notify: bool = field(default=False, metadata=stored_as("tell"))
    """Whether to notify the operator now."""
    problem_since: float | None = field(default=None, metadata=stored_as("troubledSince"))
    """Between deployments: since when there has been a problem that no step solves, in epoch
    seconds."""
    number: int = field(default=1, metadata=stored_as("turns"))
    """How many iterations there have been, with this one."""
    bad_copy: str = field(default="", metadata=OPTIONAL)
    """The task of the learner that is next to vote, if it didn't get the leader's data."""
    uncompared: str = field(default="", metadata=OPTIONAL)
    """A sentence for the deployment's result, if green's data wasn't compared with blue's."""
    rollback_test: str | None = field(default=None, metadata=OPTIONAL)
    """A sentence for that result unless an old task has read green's snapshot correctly, or
    ``None`` before that test."""
