"""Models a cluster for the model checks: its nodes, votes and locks, and the effect of each step.

A *world* is one state of the model. A node's address is its index. Nodes are sorted, so worlds that
differ only in addresses are equal. The model counts majorities without using the product's code.
"""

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
RAFT_ROLES = (RaftRole.NON_MEMBER, RaftRole.LEARNER, RaftRole.VOTER)
TERM, LAST = 7, 1000
STEP_BITS = {kind: 1 << number for number, kind in enumerate(StepKind)}
NOW, SOON, LATER = 1000.0, 1060.0, 9000.0


LOCKING = (StepKind.LOCK, StepKind.RELEASE)


class N(NamedTuple):
    """One node of the model. Sampling hashes its ``repr``, so renaming it changes the sample."""

    colour: str
    """``NONE`` once its task has ended."""
    role: int
    """``OUTSIDE`` (not a member), ``LEARNER`` or ``VOTER``."""
    leads: bool = False
    """Whether it is the leader."""
    alive: bool = True
    """Whether its Raft member answers."""
    caught: bool = True
    """Whether its log is complete."""
    lock: int = FREE
    """``FREE`` (unlocked), ``SHORT`` (about to expire) or ``LOCKED``."""
    fully_capable: bool = True
    """Whether it can remove members and hand leadership over."""
    refused: int = 0
    """The steps on it that were refused since the voters last changed, as ``STEP_BITS``."""
    cut: bool = False
    """Whether it answers clients, and none of its peers."""
    alarm: bool = False
    """Whether it reports that the cluster is rejecting writes."""
    denied: int = 0
    """The steps on it that will always be refused, as ``STEP_BITS``. The planner can't see this."""
    taken: bool = False
    """Whether the member is dead, and a task that is no member has its address."""

    @property
    def votes(self) -> bool:
        """A voter that can take part in a majority."""
        works = self.alive and self.caught and not self.cut
        return self.role == VOTER and works and self.colour != NONE


Nodes = tuple[N, ...]


class World(NamedTuple):
    """One state of a handover."""

    nodes: Nodes
    """All nodes."""
    goal: str
    """The colour that should vote."""
    faults: int
    """How many faults the adversary has left."""
    stopped: bool = False
    """Whether the deployment was stopped."""
    last_resort: bool = False
    """Whether a stuck reverse handover has switched to the relaxed last-resort policy."""


class InvariantViolation(Exception):
    """Raised with the invariant that was violated, and the state in which that happened."""


ETCD = Capabilities("etcd", 1, leadership_transfer=True, removal=True, joins_need_every_voter=True)


@dataclass(frozen=True)
class Rules:
    """One service under check, and what the adversary may do to it."""

    sizes: tuple[int, int]
    """How many blue and green tasks there are."""
    desired: int
    """How many tasks the service wants."""
    policy: Policy
    dialect: Capabilities = ETCD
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
    """Whether a fault may make a voter report that the cluster is rejecting writes."""
    refusing: bool = False
    """Whether a fault may make one step on one node fail permanently."""
    reuse: bool = False
    """Whether ECS may start a task at the address of a dead member."""
    last: bool = False
    """Whether a stuck reverse handover switches to the last-resort policy."""
    one_in: int = 1
    """After a fault, one in so many worlds is visited."""


Planner = Callable[[ClusterObservation, Goal, Capabilities, Policy, RefusedSteps], Plan]


def quorum_size(nodes: Nodes) -> int:
    """How many voters must agree, dead ones included."""
    return sum(node.role == VOTER for node in nodes) // 2 + 1


def compute_tolerance(nodes: Nodes) -> int:
    """How many more voters may fail."""
    return sum(node.votes for node in nodes) - quorum_size(nodes)


def count_healthy_voters(nodes: Nodes) -> int:
    return sum(node.votes for node in nodes)


def survives_stop(nodes: Nodes, colour: str) -> bool:
    """Whether a quorum is left when every unlocked task of one colour ends."""
    left = sum(node.votes and not (node.colour == colour and not node.lock) for node in nodes)
    return left >= quorum_size(nodes)


def count_locked_voters(nodes: Nodes) -> int:
    """Count the voters that are both healthy and locked."""
    return sum(node.votes and node.lock != FREE for node in nodes)


def count_locks(nodes: Nodes) -> int:
    return sum(node.lock != FREE for node in nodes)


def normalize_nodes(nodes: Iterable[N]) -> Nodes:
    """Sort the nodes, and drop non-members whose tasks have stopped."""
    left = (n for n in nodes if n.colour != NONE or n.role != OUTSIDE)
    return tuple(sorted(n._replace(fully_capable=True) if n.colour == NONE else n for n in left))


def observe(nodes: Nodes, desired: int) -> ClusterObservation:
    """What the product would observe in this world."""
    leader = next((str(position) for position, node in enumerate(nodes) if node.leads), None)
    observed_nodes = []
    for position, node in enumerate(nodes):
        member = node.role != OUTSIDE
        observed_nodes.append(
            Node(
                address=str(position),
                colour=Colour(node.colour),
                role=RAFT_ROLES[node.role],
                task=None if node.colour == NONE else f"task/{position}",
                ready=node.alive or node.taken,
                locked_until=(None, SOON, LATER)[node.lock],
                raft_id=str(position) if member else None,
                report=_build_status(node, position, leader) if member and node.alive else None,
                stopping=node.colour == NONE and node.alive,
            )
        )
    leader_lists_members = all(node.fully_capable for node in nodes if node.leads)
    membership = MemberListSource.CONFIRMED if leader_lists_members else MemberListSource.INFERRED
    return ClusterObservation(NOW, tuple(observed_nodes), desired, membership)


def _build_status(node: N, position: int, leader: str | None) -> MemberStatus:
    index = LAST if node.caught else 0
    return MemberStatus(
        raft_id=str(position),
        term=TERM - node.cut,
        leader=None if node.cut else leader,
        last_index=index,
        applied_index=index,
        capabilities=NodeCapabilities.FULL if node.fully_capable else NodeCapabilities.LIMITED,
        alarms=("alarm NOSPACE",) if node.alarm else (),
    )


def apply_step(nodes: Nodes, step: Step, dialect: Capabilities = ETCD) -> Nodes:
    """Return the nodes after a step. Raise ``InvariantViolation`` if it's invalid or harmful."""
    if step.kind in (StepKind.LOCK, StepKind.RELEASE):
        lock = LOCKED if step.kind is StepKind.LOCK else FREE
        chosen = {int(task.removeprefix("task/")) for task in step.tasks}
        return tuple(
            n._replace(lock=lock) if position in chosen else n for position, n in enumerate(nodes)
        )
    if step.kind is StepKind.END:  # the node keeps responding, and leading, for a while
        position = int(step.address)
        return (
            *nodes[:position],
            nodes[position]._replace(colour=NONE, lock=FREE),
            *nodes[position + 1 :],
        )
    if step.kind is StepKind.TRANSFER and not dialect.leadership_transfer:
        raise InvariantViolation("a transfer was asked of a Raft that has none")
    return _apply_raft_step(nodes, step, LEARNER if dialect.learners_at_a_time else VOTER)


def _apply_raft_step(nodes: Nodes, step: Step, admitted_as: int) -> Nodes:
    stopping_voters = sum(n.role == VOTER and n.colour == NONE and n.alive for n in nodes)
    if compute_tolerance(nodes) + stopping_voters < 0 or not any(node.leads for node in nodes):
        raise InvariantViolation("a change was asked of a cluster without leader or quorum")
    changed = list(nodes)
    (leader,) = (node for node in nodes if node.leads)
    position = int(step.address)
    node = nodes[position]
    if step.kind is StepKind.ADMIT:
        if node.role == OUTSIDE:
            changed[position] = node._replace(role=admitted_as, caught=False)
    elif step.kind is StepKind.PROMOTE:
        if node.role == LEARNER and not (node.caught and node.alive and not node.cut):
            raise InvariantViolation("a learner was promoted that lags or is dead")
        changed[position] = node._replace(role=VOTER)
    elif step.kind is StepKind.TRANSFER:
        if not (node.votes and node.caught):
            raise InvariantViolation("leadership was moved to a node that cannot lead")
        if not leader.fully_capable and not node.fully_capable:
            raise InvariantViolation("leadership was moved between nodes that are limited")
        changed = [n._replace(leads=position == other) for other, n in enumerate(nodes)]
    elif step.kind is StepKind.REMOVE:
        if node.leads:
            raise InvariantViolation("the leader was removed")
        if not leader.fully_capable:
            raise InvariantViolation("a removal was asked of a leader that is limited")
        alive = node.alive or node.taken
        changed[position] = node._replace(role=OUTSIDE, caught=True, alive=alive, taken=False)
    else:
        raise InvariantViolation(f"{step.kind} is not part of this world")
    joined = step.kind is StepKind.ADMIT and admitted_as == VOTER
    if joined or step.kind in (StepKind.PROMOTE, StepKind.REMOVE):
        changed = [n._replace(refused=0) for n in changed]
    return tuple(changed)


def list_refused_steps(nodes: Nodes) -> RefusedSteps:
    """Return the refused steps in the form that the planner takes."""
    return frozenset(
        (kind, str(position))
        for position, node in enumerate(nodes)
        if node.refused
        for kind, bit in STEP_BITS.items()
        if node.refused & bit
    )


def record_refusal(nodes: Nodes, step: Step, *, denied: bool = False) -> Nodes:
    """Return the nodes after this step was refused, permanently if ``denied`` is set."""
    position, bit = int(step.address), STEP_BITS[step.kind]
    node = nodes[position]._replace(refused=nodes[position].refused | bit)
    if denied:
        node = node._replace(denied=node.denied | bit)
    return (*nodes[:position], node, *nodes[position + 1 :])


def was_refused(nodes: Nodes, step: Step | None) -> bool:
    """Whether this step was refused since the voters last changed."""
    return step is not None and bool(nodes[int(step.address)].refused & STEP_BITS[step.kind])


def is_denied(nodes: Nodes, step: Step) -> bool:
    """Whether this step is permanently refused on any of its nodes."""
    tasks = [int(task.removeprefix("task/")) for task in step.tasks]
    return any(
        nodes[position].denied & STEP_BITS[step.kind] for position in (int(step.address), *tasks)
    )


def count_lockable_voters(nodes: Nodes, desired: int) -> int:
    """Count the healthy voters that ECS lets us lock. After refusing one lock, ECS grants no more.
    An unhealthy green voter keeps its slot."""
    if any(node.refused & STEP_BITS[StepKind.LOCK] for node in nodes):
        return count_locked_voters(nodes)
    kept = sum(
        n.colour == GREEN and n.role == VOTER and n.lock != FREE and not n.votes for n in nodes
    )
    return min(desired - kept, sum(node.votes for node in nodes))
