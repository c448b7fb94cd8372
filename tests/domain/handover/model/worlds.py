"""A small world in which a planner hands over: nodes, votes, locks, and what a step does to them.

The nodes of a world are sorted, so two worlds are equal if only the names of their nodes differ.
The world uses none of the product's arithmetic: it counts majorities by itself.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import NamedTuple

from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberListSource,
    MemberStatus,
    Node,
    NodeCapabilities,
    RaftRole,
)
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.handover.steps import Goal, Plan, RefusedSteps, Step, StepKind

BLUE, GREEN, NONE = "blue", "green", "none"
OUTSIDE, LEARNER, VOTER = 0, 1, 2
FREE, SHORT, LOCKED = 0, 1, 2
STANDINGS = (RaftRole.NON_MEMBER, RaftRole.LEARNER, RaftRole.VOTER)
TERM, LAST = 7, 1000
BITS = {kind: 1 << number for number, kind in enumerate(StepKind)}
NOW, SOON, LATER = 1000.0, 1060.0, 9000.0


LOCKING = (StepKind.LOCK, StepKind.RELEASE)


class N(NamedTuple):
    """One node."""

    colour: str
    """``NONE`` once its task has ended."""
    role: int
    """Whether it is outside, learns or votes."""
    leads: bool = False
    """Whether it is the leader."""
    alive: bool = True
    """Whether its Raft member answers."""
    caught: bool = True
    """Whether its log is complete."""
    lock: int = FREE
    """Whether its task is locked, and whether the lock is about to expire."""
    fully_capable: bool = True
    """Whether it can remove members and hand leadership over."""
    refused: int = 0
    """The steps on it that were refused since the voters last changed, as a sum of ``BITS``."""
    cut: bool = False
    """Whether it answers clients, and none of its peers."""
    alarm: bool = False
    """Whether it says that its cluster takes no writes."""
    denied: int = 0
    """The steps on it that are refused for good, known or not, as a sum of ``BITS``."""
    taken: bool = False
    """Whether the member is dead, and a task that is no member has its address."""

    @property
    def votes(self) -> bool:
        """A voter that can take part in a majority."""
        works = self.alive and self.caught and not self.cut
        return self.role == VOTER and works and self.colour != NONE


Nodes = tuple[N, ...]


class World(NamedTuple):
    """Where one run stands."""

    nodes: Nodes
    """All nodes."""
    goal: str
    """The colour that should vote."""
    faults: int
    """How many faults the adversary has left."""
    stopped: bool = False
    """Whether the deployment was stopped."""
    last_resort: bool = False
    """Whether the way back was stuck, and has come to its last resort."""


class Flaw(Exception):
    """A property does not hold. The message says which, and where."""


ETCD = Capabilities("etcd", 1, leadership_transfer=True, removal=True, joins_need_every_voter=True)


@dataclass(frozen=True)
class Rules:
    """One service under check, and what the adversary may do to it."""

    sizes: tuple[int, int]
    """How many blue and green tasks there are."""
    desired: int
    """How many tasks the service wants."""
    policy: Policy
    """What the team requires."""
    dialect: Capabilities = ETCD
    """What the Raft can do."""
    adversary: bool = True
    """Whether there is an adversary at all."""
    faults: int = 0
    """How often it may crash a node or stop the deployment."""
    clock: bool = False
    """Whether it may let the locks expire."""
    limited: frozenset[str] = frozenset()
    """The colours whose nodes can only admit and promote members."""
    late: bool = False
    """Whether ECS starts no task."""
    cuts: bool = False
    """Whether a fault may cut a voter off from its peers."""
    alarms: bool = False
    """Whether a fault may be a voter that says that its cluster takes no writes."""
    refusing: bool = False
    """Whether a fault may be one step on one node that is refused for good."""
    reuse: bool = False
    """Whether ECS may start a task at the address of a dead member."""
    last: bool = False
    """Whether a way back that is stuck comes to its last resort."""
    one_in: int = 1
    """After a fault, one in so many worlds is visited."""


Planner = Callable[[ClusterObservation, Goal, Capabilities, Policy, RefusedSteps], Plan]


def majority(nodes: Nodes) -> int:
    """How many voters must agree, dead ones included."""
    return sum(node.role == VOTER for node in nodes) // 2 + 1


def spare(nodes: Nodes) -> int:
    """How many more voters may fail."""
    return sum(node.votes for node in nodes) - majority(nodes)


def fit(nodes: Nodes) -> int:
    """Healthy voters."""
    return sum(node.votes for node in nodes)


def survives_stop(nodes: Nodes, colour: str) -> bool:
    """Whether a quorum is left when every unlocked task of one colour ends."""
    left = sum(node.votes and not (node.colour == colour and not node.lock) for node in nodes)
    return left >= majority(nodes)


def locked_votes(nodes: Nodes) -> int:
    """Healthy voters whose task is locked."""
    return sum(node.votes and node.lock != FREE for node in nodes)


def locks(nodes: Nodes) -> int:
    """Locked tasks of the service."""
    return sum(node.lock != FREE for node in nodes)


def tidy(nodes: Iterable[N]) -> Nodes:
    """The nodes sorted, without those that have no task and are no member."""
    left = (n for n in nodes if n.colour != NONE or n.role != OUTSIDE)
    return tuple(sorted(n._replace(fully_capable=True) if n.colour == NONE else n for n in left))


def observe(nodes: Nodes, desired: int) -> ClusterObservation:
    """What the product would observe in this world."""
    leader = next((str(at) for at, node in enumerate(nodes) if node.leads), None)
    seen = []
    for at, node in enumerate(nodes):
        member = node.role != OUTSIDE
        seen.append(
            Node(
                address=str(at),
                colour=Colour(node.colour),
                role=STANDINGS[node.role],
                task=None if node.colour == NONE else f"task/{at}",
                ready=node.alive or node.taken,
                locked_until=(None, SOON, LATER)[node.lock],
                raft_id=str(at) if member else None,
                report=_report(node, at, leader) if member and node.alive else None,
                stopping=node.colour == NONE and node.alive,
            )
        )
    told = all(node.fully_capable for node in nodes if node.leads)
    membership = MemberListSource.CONFIRMED if told else MemberListSource.INFERRED
    return ClusterObservation(NOW, tuple(seen), desired, membership)


def _report(node: N, at: int, leader: str | None) -> MemberStatus:
    index = LAST if node.caught else 0
    return MemberStatus(
        raft_id=str(at),
        term=TERM - node.cut,
        leader=None if node.cut else leader,
        last_index=index,
        applied_index=index,
        capabilities=NodeCapabilities.FULL if node.fully_capable else NodeCapabilities.LIMITED,
        alarms=("alarm NOSPACE",) if node.alarm else (),
    )


def apply(nodes: Nodes, step: Step, dialect: Capabilities = ETCD) -> Nodes:
    """The nodes after one step of the plan. Raises :class:`Flaw` if Raft would refuse the step or
    come to harm."""
    if step.kind in (StepKind.LOCK, StepKind.RELEASE):
        lock = LOCKED if step.kind is StepKind.LOCK else FREE
        chosen = {int(task.removeprefix("task/")) for task in step.tasks}
        return tuple(n._replace(lock=lock) if at in chosen else n for at, n in enumerate(nodes))
    if step.kind is StepKind.END:  # it goes on answering, and leading, for a while
        at = int(step.address)
        return (*nodes[:at], nodes[at]._replace(colour=NONE, lock=FREE), *nodes[at + 1 :])
    if step.kind is StepKind.TRANSFER and not dialect.leadership_transfer:
        raise Flaw("a transfer was asked of a Raft that has none")
    return _change(nodes, step, LEARNER if dialect.learners_at_a_time else VOTER)


def _change(nodes: Nodes, step: Step, admitted_as: int) -> Nodes:
    """The nodes after a step that the Raft does."""
    ending = sum(n.role == VOTER and n.colour == NONE and n.alive for n in nodes)
    if spare(nodes) + ending < 0 or not any(node.leads for node in nodes):
        raise Flaw("a change was asked of a cluster without leader or quorum")
    changed = list(nodes)
    (leader,) = (node for node in nodes if node.leads)
    at = int(step.address)
    node = nodes[at]
    if step.kind is StepKind.ADMIT:
        if node.role == OUTSIDE:
            changed[at] = node._replace(role=admitted_as, caught=False)
    elif step.kind is StepKind.PROMOTE:
        if node.role == LEARNER and not (node.caught and node.alive and not node.cut):
            raise Flaw("a learner was promoted that lags or is dead")
        changed[at] = node._replace(role=VOTER)
    elif step.kind is StepKind.TRANSFER:
        if not (node.votes and node.caught):
            raise Flaw("leadership was moved to a node that cannot lead")
        if not leader.fully_capable and not node.fully_capable:
            raise Flaw("leadership was moved between nodes that are limited")
        changed = [n._replace(leads=at == other) for other, n in enumerate(nodes)]
    elif step.kind is StepKind.REMOVE:
        if node.leads:
            raise Flaw("the leader was removed")
        if not leader.fully_capable:
            raise Flaw("a removal was asked of a leader that is limited")
        alive = node.alive or node.taken
        changed[at] = node._replace(role=OUTSIDE, caught=True, alive=alive, taken=False)
    else:
        raise Flaw(f"{step.kind} is not part of this world")
    joined = step.kind is StepKind.ADMIT and admitted_as == VOTER
    if joined or step.kind in (StepKind.PROMOTE, StepKind.REMOVE):
        changed = [n._replace(refused=0) for n in changed]
    return tuple(changed)


def refusals(nodes: Nodes) -> RefusedSteps:
    """The refused steps, as the planner is told."""
    return frozenset(
        (kind, str(at))
        for at, node in enumerate(nodes)
        if node.refused
        for kind, bit in BITS.items()
        if node.refused & bit
    )


def refuse(nodes: Nodes, step: Step, *, denied: bool = False) -> Nodes:
    """The nodes after this step was refused. ``denied``: it is refused for good."""
    at, bit = int(step.address), BITS[step.kind]
    node = nodes[at]._replace(refused=nodes[at].refused | bit)
    if denied:
        node = node._replace(denied=node.denied | bit)
    return (*nodes[:at], node, *nodes[at + 1 :])


def was_refused(nodes: Nodes, step: Step | None) -> bool:
    """Whether this step was refused since the voters last changed."""
    return step is not None and bool(nodes[int(step.address)].refused & BITS[step.kind])


def is_denied(nodes: Nodes, step: Step) -> bool:
    """Whether this step is refused for good, on one of its nodes."""
    tasks = [int(task.removeprefix("task/")) for task in step.tasks]
    return any(nodes[at].denied & BITS[step.kind] for at in (int(step.address), *tasks))


def lockable(nodes: Nodes, desired: int) -> int:
    """How many votes ECS lets us lock. Once it has refused a lock, it takes no further one. An
    unhealthy green voter keeps its place."""
    if any(node.refused & BITS[StepKind.LOCK] for node in nodes):
        return locked_votes(nodes)
    kept = sum(
        n.colour == GREEN and n.role == VOTER and n.lock != FREE and not n.votes for n in nodes
    )
    return min(desired - kept, sum(node.votes for node in nodes))
