"""Decides which tasks get a vote lock, which keeps ECS from stopping them.

A vote lock is ECS task protection. Neither a scale-in nor a deployment stops a protected task until
the protection expires or is released, even when none of our functions runs. It protects a vote only
while its node is a healthy voter.

ECS protects at most as many tasks as the service wants; these are the *slots*. A task that protects
itself, or that the operator protects, counts as locked and takes a slot. We never release that
protection (see ``lock_record``).

A node's ``locked_until`` is the expiry that ECS reports. Its ``foreign_until`` is when the
protection would expire without our lock.
"""

from collections.abc import Collection, Iterable
from dataclasses import replace

from quorumshift.domain.cluster.health import ClusterHealth, evaluate_health
from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    Node,
    RaftRole,
    quorum,
)
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover.steps import Step, StepKind
from quorumshift.domain.text import comma_list

RENEW_BELOW_FRACTION = 0.25
"""A lock is renewed when less than this share of its time is left."""
RENEWALS_PER_LOCK = 3
"""How many times a deployment's polls renew a lock within one lock duration."""
MIN_LOCK_MINUTES = 60
"""CodeDeploy waits this long for the handover's result, and only the handover renews locks in that
time. It also covers three of a deployment's slowest polls."""


def is_locked(node: Node, at: float) -> bool:
    """Whether the node's task is protected at ``at`` (epoch seconds)."""
    return node.task is not None and node.locked_until is not None and node.locked_until > at


def list_locked_nodes(observation: ClusterObservation) -> tuple[Node, ...]:
    """Return the nodes whose tasks are protected, by quorumshift or by anyone else."""
    return tuple(node for node in observation.nodes if is_locked(node, observation.at))


def has_our_lock(node: Node, at: float) -> bool:
    """Whether quorumshift has locked the task, so that its expiry isn't just the external one."""
    return is_locked(node, at) and node.locked_until != node.foreign_until


def has_external_protection(node: Node, at: float) -> bool:
    """Whether somebody else protects the node's task, so that it stays protected after our
    release."""
    foreign = node.foreign_until
    return is_locked(node, at) and foreign is not None and foreign > at


def list_nodes_with_our_lock(observation: ClusterObservation) -> tuple[Node, ...]:
    return tuple(node for node in observation.nodes if has_our_lock(node, observation.at))


def list_locked_voters(observation: ClusterObservation) -> tuple[Node, ...]:
    """Return the locked nodes that may be voters.

    Without a confirmed member list, that includes every node that we've locked. Some servers list
    no members while they lack a quorum, or if they reject our credentials.
    """
    possible_voters = (
        list_nodes_with_our_lock(observation) if observation.membership_unknown else ()
    )
    return tuple(
        node
        for node in list_locked_nodes(observation)
        if node.role is RaftRole.VOTER or node in possible_voters
    )


def describe_external_protection(observation: ClusterObservation) -> str:
    """Return a clause that lists the externally protected tasks, or an empty string."""
    addresses = [
        node.address for node in observation.nodes if has_external_protection(node, observation.at)
    ]
    if not addresses:
        return ""
    return f", and scale-in protection on {comma_list(addresses)} was set outside quorumshift"


def plan_lock_renewal(
    observation: ClusterObservation, wanted: frozenset[str], policy: Policy
) -> Step | None:
    """Return a step that renews the locks that are about to expire, if there are any.

    Only the locks on responsive voters and on the ``wanted`` addresses are renewed.
    """
    cutoff = observation.at + policy.lock_minutes * 60 * RENEW_BELOW_FRACTION
    expiring = [
        node
        for node in list_locked_nodes(observation)
        if node.locked_until is not None
        and node.locked_until <= cutoff
        and (node.address in wanted or (node.role is RaftRole.VOTER and node.report))
    ]
    if not expiring:
        return None
    reason = f"The lock on {comma_list(node.address for node in expiring)} is about to expire."
    return build_lock_step(StepKind.LOCK, expiring, reason)


def plan_quorum_lock(
    observation: ClusterObservation, policy: Policy, health: ClusterHealth | None = None
) -> Step | None:
    """Return the next step that gets or keeps a quorum of voters locked, if any is possible and
    needed. The step never changes the membership, so hooks use it too.

    Slots are limited, so locks that protect no healthy voter may have to be released first. An
    unreachable voter loses its lock only as a last resort, and never if it's green, because a
    rollback would stop it. No lock is released while the voters are unknown. If there are too few
    slots for a quorum, the locks go where the loss of one colour would do harm.
    """
    voters = observation.voters
    health = health or evaluate_health(observation, policy)
    lockable = [
        node for node in _list_lock_candidates(observation, health) if node.task is not None
    ]
    locked_voters = [node for node in lockable if is_locked(node, observation.at)]
    missing = quorum(len(voters)) - len(locked_voters)
    if missing > 0:
        free_slots = observation.desired - len(list_locked_nodes(observation))
        unlocked = [node for node in lockable if node not in locked_voters]
        needed_slots = min(missing, len(unlocked)) - free_slots
        if to_release := _choose_locks_to_release(observation, lockable, needed_slots):
            reason = (
                f"The lock on {comma_list(node.address for node in to_release)} is not protecting "
                "a healthy voter."
            )
            return build_lock_step(StepKind.RELEASE, to_release, reason)
        # The order matters only if we can't lock a whole quorum, because any locked quorum
        # survives when either colour is stopped.
        if free_slots < missing:
            unlocked = _order_by_lock_priority(lockable, locked_voters, quorum(len(voters)))
        to_lock = unlocked[: max(0, min(missing, free_slots))]
        if to_lock:
            reason = (
                f"At least {quorum(len(voters))} of {len(voters)} voters (a quorum) must be locked."
            )
            return build_lock_step(StepKind.LOCK, to_lock, reason)
    return plan_lock_renewal(observation, wanted=frozenset(), policy=policy)


def plan_locking_all_voters(
    observation: ClusterObservation, policy: Policy, health: ClusterHealth | None = None
) -> Step | None:
    """Return a step that locks as many more healthy voters as there are free slots, or ``None``.

    Locking a quorum preserves the quorum if all other tasks stop. Locking every voter also
    preserves the failure tolerance.
    """
    lockable = _list_lock_candidates(observation, health or evaluate_health(observation, policy))
    unlocked = [
        node for node in lockable if node.task is not None and not is_locked(node, observation.at)
    ]
    free_slots = max(0, observation.desired - len(list_locked_nodes(observation)))
    if not unlocked[:free_slots]:
        return None
    reason = "Locking every voter ensures that ECS stops only non-voting tasks."
    return build_lock_step(StepKind.LOCK, unlocked[:free_slots], reason)


def list_unneeded_locks(observation: ClusterObservation, policy: Policy) -> tuple[Node, ...]:
    """Return the nodes that we've locked but that need no lock between deployments. These are the
    non-voters, or all nodes if ``raft.reconcile`` is off."""
    return tuple(
        node
        for node in list_nodes_with_our_lock(observation)
        if not policy.reconcile or node.role is not RaftRole.VOTER
    )


def explain_unlocked_voters(
    observation: ClusterObservation,
    policy: Policy,
    *,
    deploying: bool = False,
    why_released: str = "",
) -> dict[str, str]:
    """Map each unlocked voter's address to a clause that explains why it has no lock.

    ``deploying`` means that a deployment is in progress, which needs only a quorum locked. If the
    deployment normally locks every voter that it can, ``why_released`` is the explanation for a
    healthy voter that is unlocked despite a free slot.
    """
    complaints = evaluate_health(observation, policy).complaints
    reasons = {}
    for node in observation.voters:
        if is_locked(node, observation.at):
            continue
        if node.stopping:
            reasons[node.address] = "AWS is stopping the task, and a lock cannot prevent that"
        elif node.task is None:
            reasons[node.address] = "the task has stopped"
        elif complaint := complaints.get(node.address):
            reasons[node.address] = (
                f"only healthy voters are locked, and {node.address} {complaint}"
            )
        elif (
            deploying and why_released and len(list_locked_nodes(observation)) < observation.desired
        ):
            reasons[node.address] = why_released
        else:
            reasons[node.address] = _why_healthy_voter_unlocked(observation, policy, deploying)
    return reasons


def _why_healthy_voter_unlocked(
    observation: ClusterObservation, policy: Policy, deploying: bool
) -> str:
    protected = len(list_locked_nodes(observation))
    if protected >= observation.desired:
        return (
            f"ECS limits protected tasks to the desired count ({observation.desired}), with "
            f"{protected} already protected{describe_external_protection(observation)}"
        )
    if deploying:
        return "only a quorum of voters needs to be locked during a deployment"
    if not policy.reconcile:
        return "raft.reconcile is false, so voters are locked only during deployments"
    return "the periodic reconciler will lock this voter within ten minutes"


def simulate_lock_release(
    observation: ClusterObservation, nodes: Collection[Node]
) -> ClusterObservation:
    """Return the observation as it would be after releasing our locks on ``nodes``."""
    return replace(
        observation,
        nodes=tuple(
            replace(node, locked_until=node.foreign_until) if node in nodes else node
            for node in observation.nodes
        ),
    )


def build_lock_step(kind: StepKind, nodes: Iterable[Node], reason: str) -> Step:
    """Build one step that locks or releases all ``nodes``, each of which must have a task."""
    first, *rest = sorted(nodes, key=lambda node: node.address)
    tasks = tuple(node.task for node in (first, *rest) if node.task is not None)
    return Step(kind, first.address, first.raft_id, first.task, reason, tasks)


def _choose_locks_to_release(
    observation: ClusterObservation, lockable: list[Node], needed_slots: int
) -> list[Node]:
    """Choose nodes to release in order to free slots for the ``lockable`` voters: all non-voters,
    and as few unreachable voters as possible."""
    if needed_slots <= 0 or observation.membership_unknown:
        return []
    releasable = [
        node
        for node in list_nodes_with_our_lock(observation)
        if node not in lockable and not has_external_protection(node, observation.at)
    ]
    non_voters = [node for node in releasable if node.role is not RaftRole.VOTER]
    unreachable = [
        node
        for node in releasable
        if node.role is RaftRole.VOTER and node.colour is not Colour.GREEN
    ]
    return non_voters + unreachable[: max(0, needed_slots - len(non_voters))]


def _order_by_lock_priority(
    lockable: list[Node], locked_voters: list[Node], quorum_size: int
) -> list[Node]:
    """Return the unlocked voters in the order in which to lock them.

    First come those that the quorum would need if all unlocked tasks of one colour stopped. Green
    comes before blue, because a rollback stops green.
    """
    essential: list[Node] = []
    for lost_colour in (Colour.GREEN, Colour.BLUE):
        staying = sum(node.colour is not lost_colour or node in locked_voters for node in lockable)
        unlocked = [
            node for node in lockable if node.colour is lost_colour and node not in locked_voters
        ]
        essential += unlocked[: max(0, quorum_size - staying)]
    return essential + [
        node for node in lockable if node not in locked_voters and node not in essential
    ]


def _list_lock_candidates(observation: ClusterObservation, health: ClusterHealth) -> list[Node]:
    """Return the healthy voters, leader first, or all responsive voters if there is no leader."""
    if health.leader is None:
        return [node for node in observation.voters if node.report is not None]
    return sorted(health.healthy, key=lambda node: (node != health.leader, node.address))
