"""Holds what one iteration stores for the next: its decision, the refused steps, the unhealthy
members, and whether anything has moved.

A step is done when an observation shows it, whatever the reply was. A step that is not done is a
*refusal*, with the reason if there was one.

A reverse handover leaves out a refused step, but only while the same nodes vote: after one change
it may be the only right step. There is no list of known refusals, because the next server words
them differently.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from enum import StrEnum

from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Node, RaftRole
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis, why_unfit
from quorumshift.domain.handover.locks import RENEW_BELOW, locked, our_locks
from quorumshift.domain.handover.steps import Plan, RefusedSteps, Step, StepKind
from quorumshift.domain.serialization import stored_as

_LONGEST_WHY = 300
"""The most characters of a refusal's reason: it is part of the state of every later iteration."""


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
    def lasted(self) -> float:
        """For how many seconds it has been refused."""
        return self.until - self.since

    def text(self) -> str:
        """Return it as a sentence."""
        tries = "once" if self.times == 1 else f"{self.times} times in {self.lasted:.0f} s"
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
    """Since when it has been so, in epoch seconds."""


@dataclass(frozen=True, slots=True)
class Learner:
    """A learner, and the task that it was admitted for."""

    address: str
    """The member's address."""
    task: str | None
    """The ARN of the task that was admitted, or first seen there; ``None``: it had stopped."""


@dataclass(frozen=True, slots=True)
class Memory:
    """What the next iteration must know of the iterations before."""

    at: float = 0.0
    """When the last observation was, in epoch seconds."""
    configuration: tuple[str, ...] = ()
    """The voters, learners, leader and locks at that time. It changes when something moves."""
    refusals: tuple[Refusal, ...] = ()
    """The steps that were refused while the same nodes voted as now."""
    unhealthy: tuple[UnhealthyMember, ...] = ()
    """The members that are not healthy."""
    removed: frozenset[str] = frozenset()
    """The tasks that lost their vote because they were not healthy. A removed member's process
    exits, so they are not admitted again."""
    passed_over: frozenset[str] = frozenset()
    """The tasks of learners that did not become fit to vote. Others are tried before them."""
    learners: tuple[Learner, ...] = ()
    """The learners, when that was last known, and the one that was to be admitted since."""

    def lasting(self, policy: Policy) -> RefusedSteps:
        """Return the steps that were refused for so long that the search should avoid them."""
        long = policy.stabilisation_seconds
        return frozenset((r.kind, r.address) for r in self.refusals if r.lasted >= long)

    def unreachable(self, policy: Policy) -> frozenset[str]:
        """The voters that have been unhealthy for longer than the settle deadline."""
        return frozenset(
            one.address
            for one in self.unhealthy
            if one.votes and self.at - one.since > policy.settle_deadline_seconds
        )

    def unconfirmed(self, policy: Policy) -> list[str]:
        """The voters that have looked unhealthy only for a moment. No step relies on that yet,
        because one late reply looks the same."""
        long = policy.stabilisation_seconds
        return sorted(
            one.address for one in self.unhealthy if one.votes and self.at - one.since < long
        )

    def tried(self, step: Step) -> int:
        """How often the step was refused."""
        return sum(
            r.times for r in self.refusals if (r.kind, r.address) == (step.kind, step.address)
        )

    def refusals_text(self) -> str:
        """All refusals, a sentence each; empty: there are none."""
        return " ".join(refusal.text() for refusal in self.refusals)


def updated_memory(
    facts: ClusterAnalysis,
    last: Memory | None,
    step: Step | None,
    answer: str,
    *,
    between_deployments: bool = False,
) -> Memory:
    """Return the memory after this observation.

    ``step``: what was tried since the last one. ``answer``: why it was refused; empty: it was
    acknowledged. ``between_deployments``: a voter without a task counts as unhealthy, and not as
    dead, because ECS's list of tasks may be a moment old.
    """
    before = last or Memory()
    seen = facts.observation
    now = _configuration(facts)
    voters_changed = not facts.problems and _voters(before.configuration) != _voters(now)
    refusals = () if voters_changed else before.refusals
    if step is not None:
        refusals = _with_result(refusals, step, answer, facts, before)
    unhealthy = before.unhealthy
    if facts.known:
        unhealthy = tuple(_unhealthy(facts, before, gone_tasks=between_deployments))
    memory = replace(before, at=seen.at, configuration=now, refusals=refusals, unhealthy=unhealthy)
    return replace(
        memory,
        removed=before.removed | _removed(seen, before, step),
        passed_over=before.passed_over | _late_learners(memory, facts.policy),
        learners=_learners(seen, before.learners, step),
    )


def lost_learner_step(seen: ClusterObservation, memory: Memory) -> Step | None:
    """The step that removes an unreachable learner whose address belongs to another task by now;
    ``None``: there is none. That task has an empty disk, and must be admitted anew."""
    for learner in memory.learners:
        node = seen.node(learner.address)
        if node and node.task and node.task != learner.task and node.report is None:
            text = "The learner's task has stopped, and another task now uses its address."
            return Step(StepKind.REMOVE, node.address, node.raft_id, None, text)
    return None


def excluded_nodes(seen: ClusterObservation, memory: Memory, colour: Colour) -> frozenset[str]:
    """Addresses of this colour that should not vote.

    These are nodes that were removed because they were unreachable, until they answer again. In a
    reverse handover they are also the learners that did not become fit to vote, as long as another
    ready task can take their place.
    """
    of_colour = [node for node in seen.nodes if node.colour is colour]
    non_voters = [node for node in of_colour if node.role is not RaftRole.VOTER]
    gone = {n.address for n in non_voters if n.task in memory.removed and not _answers(n)}
    if colour is Colour.GREEN:  # a rollback is better than a choice among green nodes
        return frozenset(gone)
    slow = {n.address for n in non_voters if n.task in memory.passed_over}
    others = [n for n in non_voters if n.ready and n.address not in gone | slow]
    return frozenset(gone | slow if others else gone)


def is_done(step: Step, facts: ClusterAnalysis) -> bool | None:
    """Whether the observation shows that the step is done; ``None``: it is inconclusive."""
    seen = facts.observation
    if step.kind is StepKind.RELEASE:
        return {node.task for node in our_locks(seen)}.isdisjoint(step.tasks)
    if step.kind is StepKind.LOCK:
        return _are_locked(step.tasks, seen, facts.policy)
    if step.kind is StepKind.END:
        return all(node.task != step.task for node in seen.nodes)
    if facts.problems:
        return None
    node = seen.node(step.address)
    role = node.role if node else RaftRole.NON_MEMBER
    if step.kind is StepKind.ADMIT:
        return node is None or role is not RaftRole.NON_MEMBER
    if step.kind is StepKind.PROMOTE:
        return node is None or role is RaftRole.VOTER
    if step.kind is StepKind.REMOVE:
        return node is None or role is RaftRole.NON_MEMBER or node.raft_id != step.raft_id
    leader = facts.health.leader
    return None if leader is None else leader.address == step.address


def _are_locked(tasks: tuple[str, ...], seen: ClusterObservation, policy: Policy) -> bool:
    """Whether all of these tasks that still exist have a lock that need not be renewed yet."""
    held = {node.task: node.locked_until or 0.0 for node in locked(seen)}
    here = {node.task for node in seen.nodes}
    renewed_until = seen.at + policy.lock_minutes * 60 * RENEW_BELOW
    return all(held.get(task, 0.0) > renewed_until for task in tasks if task in here)


def _with_result(
    refusals: tuple[Refusal, ...], step: Step, answer: str, facts: ClusterAnalysis, before: Memory
) -> tuple[Refusal, ...]:
    """The refusals, with this step among them if it is not done, and without it if it is."""
    same = [r for r in refusals if (r.kind, r.address) == (step.kind, step.address)]
    others = tuple(r for r in refusals if r not in same)
    done = is_done(step, facts)
    if done or (done is None and not answer):
        return others
    why = answer or "the request was accepted, but the change has not taken effect"
    refusal = Refusal(
        kind=step.kind,
        address=step.address,
        since=same[0].since if same else before.at,
        until=facts.observation.at,
        times=same[0].times + 1 if same else 1,
        why=why[:_LONGEST_WHY],
    )
    return (*others, refusal)


def _unhealthy(
    facts: ClusterAnalysis, before: Memory, *, gone_tasks: bool
) -> list[UnhealthyMember]:
    """The unhealthy members. ``gone_tasks``: also voters without a task, unless AWS
    is known to be stopping it."""
    since = {(one.address, one.votes): one.since for one in before.unhealthy}
    seen, found = facts.observation, []
    for node in seen.nodes:
        votes = node.role is RaftRole.VOTER
        if votes:
            unhealthy = node.address in facts.health.complaints or node.task is None
            counts = node.task is not None or (gone_tasks and not node.stopping)
        else:
            learns = node.role is RaftRole.LEARNER
            unhealthy = learns and bool(why_unfit(node, facts.leader, facts.policy))
            counts = node.task is not None
        if unhealthy and counts:
            began = since.get((node.address, votes), seen.at)
            found.append(UnhealthyMember(node.address, node.task, votes, began))
    return found


def _removed(seen: ClusterObservation, before: Memory, step: Step | None) -> set[str]:
    """The task that the last step removed, if it was an unhealthy voter's."""
    if step is None or step.kind is not StepKind.REMOVE or step.task is None:
        return set()
    node = seen.node(step.address)
    if node is None or node.role is not RaftRole.NON_MEMBER:
        return set()
    return {step.task} & {one.task for one in before.unhealthy if one.votes}


def _learners(
    seen: ClusterObservation, before: tuple[Learner, ...], step: Step | None
) -> tuple[Learner, ...]:
    known = {one.address: one.task for one in before}
    if step and step.kind is StepKind.ADMIT:
        known[step.address] = step.task
    if not seen.membership_unknown:
        learn = (node for node in seen.nodes if node.role is RaftRole.LEARNER)
        known = {node.address: known.get(node.address, node.task) for node in learn}
    return tuple(Learner(address, task) for address, task in known.items())


def _late_learners(memory: Memory, policy: Policy) -> set[str]:
    """The tasks of learners that have not been fit to vote for longer than the settle deadline."""
    long = policy.settle_deadline_seconds
    return {
        one.task
        for one in memory.unhealthy
        if one.task and not one.votes and memory.at - one.since > long
    }


def _answers(node: Node) -> bool:
    """Whether a non-member answers. It has no report, so its connection count is the sign."""
    return node.report is not None or node.connections is not None


def _configuration(facts: ClusterAnalysis) -> tuple[str, ...]:
    """The voters, learners, leader and locks, as strings that are only compared."""
    seen, leader = facts.observation, facts.health.leader
    words = [f"{n.role.value} {n.address}" for n in seen.nodes if n.role is not RaftRole.NON_MEMBER]
    words += [f"locked {address}" for address in facts.locked]
    words += [f"leader {leader.address}"] if leader else []
    return tuple(sorted(words))


def _voters(configuration: tuple[str, ...]) -> list[str]:
    return [word for word in configuration if word.startswith(RaftRole.VOTER.value)]


@dataclass(frozen=True, slots=True)
class StepResult:
    """The result of a step. ``refused``: why it was not done; empty: it was acknowledged.
    ``copies_differ``: that is the reason, so a handover to green must roll back."""

    refused: str
    copies_differ: bool = False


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
    """Why the goal is no longer the one that was asked for; empty: it still is."""
    stuck_since: float | None = None
    """Since when there has been no progress, in epoch seconds; ``None``: there is progress."""
    baked: bool = field(default=False, metadata=stored_as("rested"))
    """Whether it has paused before the quorum needs green, as the policy may require."""
    last_resort: bool = False
    """Whether the reverse handover was stuck for so long that it needs no locks any more, and
    replaces voters that stay unreachable."""
    memory: Memory = field(default_factory=Memory)
    """Which steps were refused, and which nodes are not healthy."""
    asked_before: int = 0
    """How often this step was refused, if there is no other way: then the next member is asked."""
    settle_seconds: int = 0
    """The pause before the next observation."""
    drained_seconds: int = 0
    """For how long it has waited for blue's users, in all its pauses."""
    notified: bool = field(default=False, metadata=stored_as("told"))
    """Whether the operator has been notified that the reverse handover is stuck."""
    notify: bool = field(default=False, metadata=stored_as("tell"))
    """Whether to notify the operator now."""
    problem_since: float | None = field(default=None, metadata=stored_as("troubledSince"))
    """Between deployments: since when there has been a problem that no step solves, in epoch
    seconds."""
    number: int = field(default=1, metadata=stored_as("turns"))
    """How many iterations there have been, with this one."""
