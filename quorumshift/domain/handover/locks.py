"""Decides which tasks get a vote lock, which keeps ECS from stopping them.

A vote lock is ECS task protection. Neither a scale-in nor a deployment stops a protected task until
the protection expires or is released, even when none of our functions runs. It protects a vote only
while its node is a healthy voter.

ECS protects at most as many tasks as the service wants; these are the *slots*. A task that protects
itself, or that the operator protects, counts as locked and takes a slot. We never release that
protection (see ``lock_record``).
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import replace

from quorumshift.domain.cluster.health import ClusterHealth, health_of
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

RENEW_BELOW = 0.25
"""A lock is renewed when less than this share of its time is left."""
RENEWALS_PER_LOCK = 3
"""How often the polls of a deployment renew a lock during its time."""
SHORTEST_MINUTES = 60
"""The shortest time of a lock. CodeDeploy waits this long for the handover's result, and in this
time only the handover renews locks. It also covers three of a deployment's slowest polls."""


def is_locked(node: Node, at: float) -> bool:
    """Whether the node's task is protected at ``at`` (epoch seconds)."""
    return node.task is not None and node.locked_until is not None and node.locked_until > at


def locked(observation: ClusterObservation) -> tuple[Node, ...]:
    """The nodes whose tasks are protected now."""
    return tuple(node for node in observation.nodes if is_locked(node, observation.at))


def has_our_lock(node: Node, at: float) -> bool:
    """Whether the node's task has a lock of ours."""
    return is_locked(node, at) and node.locked_until != node.foreign_until


def has_external_protection(node: Node, at: float) -> bool:
    """Whether somebody else protects the node's task, so that it stays protected after our
    release."""
    foreign = node.foreign_until
    return is_locked(node, at) and foreign is not None and foreign > at


def our_locks(observation: ClusterObservation) -> tuple[Node, ...]:
    """The nodes with a lock of ours."""
    return tuple(node for node in observation.nodes if has_our_lock(node, observation.at))


def locked_votes(observation: ClusterObservation) -> tuple[Node, ...]:
    """The locked nodes that may vote. Without a confirmed list, those are also all with a lock of
    ours: some servers list no member while they lack a quorum, or refuse our credentials."""
    unlisted = our_locks(observation) if observation.membership_unknown else ()
    return tuple(n for n in locked(observation) if n.role is RaftRole.VOTER or n in unlisted)


def protected_by_others(observation: ClusterObservation) -> str:
    """Which tasks somebody else protects, as the end of a sentence; empty: none."""
    theirs = [
        node.address for node in observation.nodes if has_external_protection(node, observation.at)
    ]
    return (
        f", and scale-in protection on {comma_list(theirs)} was set outside quorumshift"
        if theirs
        else ""
    )


def renewal_step(
    observation: ClusterObservation, wanted: frozenset[str], policy: Policy
) -> Step | None:
    """The step that renews locks which are about to expire: those of voters that answer, and of
    the nodes at ``wanted``; ``None``: there are none."""
    limit = observation.at + policy.lock_minutes * 60 * RENEW_BELOW
    short = [
        node
        for node in locked(observation)
        if node.locked_until is not None
        and node.locked_until <= limit
        and (node.address in wanted or (node.role is RaftRole.VOTER and node.report))
    ]
    if not short:
        return None
    text = f"The lock on {comma_list(n.address for n in short)} is about to expire."
    return lock_step(StepKind.LOCK, short, text)


def quorum_lock_step(
    observation: ClusterObservation, policy: Policy, health: ClusterHealth | None = None
) -> Step | None:
    """The next step towards a locked quorum of the voters; ``None``: it is locked.

    Hooks use this too: it keeps the votes and changes no membership. ECS protects at most as many
    tasks as the service wants, so locks that protect no healthy vote may have to be released
    first. An unreachable voter loses its lock only if no other is left, and never if it is green: a
    rollback would stop it. No lock is released while it is not known who votes. If there are too
    few slots for a quorum, the locks go where the loss of one colour would do harm.
    """
    voters = observation.voters
    health = health or health_of(observation, policy)
    useful = [node for node in _voters_to_lock(observation, health) if node.task is not None]
    held = [node for node in useful if is_locked(node, observation.at)]
    missing = quorum(len(voters)) - len(held)
    if missing > 0:
        free = observation.desired - len(locked(observation))
        unlocked = [node for node in useful if node not in held]
        if useless := _locks_in_the_way(observation, useful, min(missing, len(unlocked)) - free):
            text = (
                f"The lock on {comma_list(n.address for n in useless)} is not protecting a healthy "
                "voter."
            )
            return lock_step(StepKind.RELEASE, useless, text)
        # The order matters only if we can't lock a whole quorum, because any locked quorum
        # survives when either colour is stopped.
        if free < missing:
            unlocked = _most_needed_first(useful, held, quorum(len(voters)))
        chosen = unlocked[: max(0, min(missing, free))]
        if chosen:
            text = (
                f"At least {quorum(len(voters))} of {len(voters)} voters (a quorum) must be locked."
            )
            return lock_step(StepKind.LOCK, chosen, text)
    return renewal_step(observation, frozenset(), policy)


def lock_all_step(
    observation: ClusterObservation, policy: Policy, health: ClusterHealth | None = None
) -> Step | None:
    """The step that locks every healthy voter that is not locked yet, as many as ECS lets us;
    ``None``: there is no such voter, or no slot.

    If a quorum is locked, it outlives the loss of all other tasks. If all voters are locked, the
    tolerance does too.
    """
    useful = _voters_to_lock(observation, health or health_of(observation, policy))
    unlocked = [n for n in useful if n.task is not None and not is_locked(n, observation.at)]
    free = max(0, observation.desired - len(locked(observation)))
    if not unlocked[:free]:
        return None
    text = "Locking every voter ensures that ECS stops only non-voting tasks."
    return lock_step(StepKind.LOCK, unlocked[:free], text)


def unneeded_locks(observation: ClusterObservation, policy: Policy) -> tuple[Node, ...]:
    """The nodes with a lock of ours that nothing needs between deployments: those that
    do not vote, or all of them if the votes do not follow the tasks."""
    return tuple(
        node
        for node in our_locks(observation)
        if not policy.reconcile or node.role is not RaftRole.VOTER
    )


def unlocked_votes(
    observation: ClusterObservation,
    policy: Policy,
    *,
    deploying: bool = False,
    why_released: str = "",
) -> dict[str, str]:
    """The voters without a lock: address → why, as a clause.

    ``deploying``: a deployment is in progress, which needs only a quorum of the votes locked.
    ``why_released``: the reason for a healthy vote, if the deployment locks as many as it can.
    """
    complaints = health_of(observation, policy).complaints
    found = {}
    for node in observation.voters:
        if is_locked(node, observation.at):
            continue
        if node.stopping:
            found[node.address] = "AWS is stopping the task, and a lock cannot prevent that"
        elif node.task is None:
            found[node.address] = "the task has stopped"
        elif complaint := complaints.get(node.address):
            found[node.address] = f"only healthy voters are locked, and {node.address} {complaint}"
        elif deploying and why_released and len(locked(observation)) < observation.desired:
            found[node.address] = why_released
        else:
            found[node.address] = _why_no_lock(observation, policy, deploying)
    return found


def _why_no_lock(observation: ClusterObservation, policy: Policy, deploying: bool) -> str:
    protected = len(locked(observation))
    if protected >= observation.desired:
        return (
            f"ECS limits protected tasks to the desired count ({observation.desired}), with "
            f"{protected} already protected{protected_by_others(observation)}"
        )
    if deploying:
        return "only a quorum of voters needs to be locked during a deployment"
    if not policy.reconcile:
        return "raft.reconcile is false, so voters are locked only during deployments"
    return "the periodic reconciler will lock this voter within ten minutes"


def without_locks(observation: ClusterObservation, nodes: Collection[Node]) -> ClusterObservation:
    """The observation after our locks on ``nodes`` have been released."""
    return replace(
        observation,
        nodes=tuple(
            replace(node, locked_until=node.foreign_until) if node in nodes else node
            for node in observation.nodes
        ),
    )


def lock_step(kind: StepKind, nodes: Iterable[Node], reason: str) -> Step:
    """The step that locks or releases all ``nodes``. Each of them must have a task."""
    first, *rest = sorted(nodes, key=lambda node: node.address)
    tasks = tuple(node.task for node in (first, *rest) if node.task is not None)
    return Step(kind, first.address, first.raft_id, first.task, reason, tasks)


def _locks_in_the_way(
    observation: ClusterObservation, useful: list[Node], slots: int
) -> list[Node]:
    """The nodes to release to free ``slots``: all non-voters, and as few unreachable voters as
    possible."""
    if slots <= 0 or observation.membership_unknown:
        return []
    others = [
        node
        for node in our_locks(observation)
        if node not in useful and not has_external_protection(node, observation.at)
    ]
    no_voters = [node for node in others if node.role is not RaftRole.VOTER]
    unreachable = [n for n in others if n.role is RaftRole.VOTER and n.colour is not Colour.GREEN]
    return no_voters + unreachable[: max(0, slots - len(no_voters))]


def _most_needed_first(useful: list[Node], held: list[Node], needed: int) -> list[Node]:
    """The voters that are not locked yet. First come those without whom fewer than ``needed`` would
    be left if all unlocked tasks of one colour stopped; green before blue, as a rollback stops
    green."""
    first: list[Node] = []
    for lost in (Colour.GREEN, Colour.BLUE):
        staying = sum(node.colour is not lost or node in held for node in useful)
        unlocked = [node for node in useful if node.colour is lost and node not in held]
        first += unlocked[: max(0, needed - staying)]
    return first + [node for node in useful if node not in held and node not in first]


def _voters_to_lock(observation: ClusterObservation, health: ClusterHealth) -> list[Node]:
    """The healthy voters, the leader first; if nobody is known to lead, all voters that answer."""
    if health.leader is None:
        return [node for node in observation.voters if node.report is not None]
    return sorted(health.healthy, key=lambda node: (node != health.leader, node.address))
