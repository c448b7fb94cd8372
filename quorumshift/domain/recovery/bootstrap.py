"""Decides which tasks start a service's Raft cluster, so that there is never a second one.

Tasks never start a cluster by themselves. A function names the bootstrap nodes in one durable
record, and sends them only what it has read from that record or written to it. Each write is
conditional on the version before it, so concurrent functions agree::

    (no record) ──> WAITING ──> NAMED ──> RUNNING
                       └───────────────────^        a cluster, or a member's data, was there already

Only ``quorumshift recover``, or a cluster that may scale to zero, names nodes again. Even a cluster
that no function has seen may have taken writes, so the loss of the named nodes is never repaired
without the operator.

A node is named by its address and by an id that its process made up. So a task that gets a used
address is not a bootstrap node.

Tasks cannot elect the first voters: each sees another part of Cloud Map, and after a total loss new
tasks look just like the first ones.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass, replace
from enum import StrEnum

from quorumshift.domain.cluster.observation import ClusterObservation, RaftRole, quorum
from quorumshift.domain.handover.goal import goal_for
from quorumshift.domain.recovery.quorum_recovery import PAGE, RecoveryDecision, RecoveryPlan
from quorumshift.domain.text import and_list

OVERDUE_SECONDS = 540.0
"""Seconds until a stalled bootstrap is reported. Tasks start within minutes, and the periodic
reconciler's second run comes just after this time."""
_EMPTIED = "scaled-to-zero"
"""In place of the token, until the service wants tasks again."""
_NOT_YET = "The Raft cluster has not been bootstrapped yet."


class BootstrapState(StrEnum):
    """``WAITING``: no nodes are named yet. ``NAMED``: they are, and may not all know it.
    ``RUNNING``: a cluster exists, or has existed."""

    WAITING = "waiting"
    NAMED = "named"
    RUNNING = "running"


@dataclass(frozen=True, slots=True)
class BootstrapNode:
    """One named task."""

    address: str
    """Its IP address."""
    node: str
    """The id of its process."""


@dataclass(frozen=True, slots=True)
class BootstrapRecord:
    """The durable record of a service's bootstrap."""

    version: int
    """1 for the first write, and one more for each later one."""
    state: BootstrapState
    """How far the bootstrap is."""
    since: float
    """When this version was written, in epoch seconds."""
    cluster: str = ""
    """The cluster's token; empty: no nodes were named."""
    nodes: tuple[BootstrapNode, ...] = ()
    """The first voters."""


@dataclass(frozen=True, slots=True)
class TaskStatus:
    """What a task answers on the bootstrap port."""

    node: str
    """The id of its process."""
    data: bool
    """Whether it has a member's data, or has accepted a bootstrap."""
    fresh: bool
    """Whether its process has never been a member, and has never seen a cluster."""


Statuses = Mapping[str, TaskStatus | None]
"""Address of each task, also of one that is stopping → its status; ``None``: it does not answer."""


@dataclass(frozen=True, slots=True)
class BootstrapStep:
    """The bootstrap's next action."""

    reason: str = ""
    """Why there is no cluster to reconcile; empty: there is one, or there may be."""
    write: BootstrapRecord | None = None
    """Write this, do nothing else, and decide again from what is stored then."""
    send_to: tuple[str, ...] = ()
    """The addresses that get the stored record."""
    poll: bool = False
    """Whether another observation in a moment may show more."""
    alert: str = ""
    """If the operator must know the reason: what has happened, in a few words."""


def decide(
    record: BootstrapRecord | None, seen: ClusterObservation, tasks: Statuses
) -> BootstrapStep:
    """The next step. Pure. ``record`` must have been read before the observation."""
    if record is None or record.state is BootstrapState.WAITING:
        return _before_naming(record, seen, tasks)
    if record.state is BootstrapState.NAMED:
        return _after_naming(record, seen, tasks)
    if seen.voters or not seen.desired or _with_data(tasks):
        return BootstrapStep()
    if _unreachable(tasks):
        return BootstrapStep(poll=True)
    reason = (
        "All Raft members have stopped, and no task has the cluster's data. A new cluster will "
        "not start until you run `quorumshift recover`."
    )
    return BootstrapStep(reason, send_to=_addressees(record, tasks), alert="all members are lost")


def emptied(record: BootstrapRecord | None, now: float) -> BootstrapRecord | None:
    """The record by which the next tasks start a new cluster; ``None``: this one does that."""
    if record is None or record.state is BootstrapState.WAITING:
        return None
    return BootstrapRecord(record.version + 1, BootstrapState.WAITING, now, _EMPTIED)


def plan_bootstrap(
    found: RecoveryPlan,
    record: BootstrapRecord | None,
    seen: ClusterObservation,
    tasks: Statuses,
    *,
    has_snapshot: bool,
) -> RecoveryPlan:
    """Amend a plan that has ``all_lost`` with what the bootstrap record allows. Pure.

    A bootstrap that can still succeed goes before everything else. A new, empty cluster is the last
    resort: a snapshot, or a task that may have data, goes before it.
    """
    if record is None or record.state is BootstrapState.WAITING:
        if _with_data(tasks):
            return found
        why = _obstacle(seen, tasks) or "Bootstrap starts automatically within ten minutes."
        return RecoveryPlan(RecoveryDecision.WAIT, f"{_NOT_YET} {why}")
    if record.state is BootstrapState.NAMED and _can_form(record, tasks):
        return RecoveryPlan(RecoveryDecision.WAIT, _not_formed(record))
    if has_snapshot:
        return found
    if holders := _with_data(tasks):
        text = (
            f"No voter is responding, but there is still Raft data on {and_list(holders)}. Back "
            f"up that data first (see {PAGE}). To discard it and start an empty cluster, stop "
            "those tasks and run `quorumshift recover` again."
        )
        return replace(found, reason=text)
    if why := _obstacle(seen, tasks):
        text = f"No voter is responding, and a new cluster cannot be bootstrapped yet. {why}"
        return replace(found, decision=RecoveryDecision.WAIT, reason=text, starting=True)
    text = (
        "No task has the cluster's data, and quorumshift has no snapshot. Recovery can only start "
        "a new, empty cluster."
    )
    cost = "All data is lost. The new cluster will be empty unless you restore your own backup."
    return RecoveryPlan(
        RecoveryDecision.BOOTSTRAP,
        text,
        costs=(cost,),
        all_lost=True,
        record_version=record.version + 1,
    )


def _obstacle(seen: ClusterObservation, tasks: Statuses) -> str:
    """Why no bootstrap nodes can be named now, and what to do; empty: they can."""
    running = [node for node in seen.nodes if node.task]
    if not seen.desired:
        return "The service's desired count is 0. Increase it."
    if len(running) != seen.desired or len({node.colour for node in running}) > 1:
        return (
            f"Bootstrap needs {seen.desired} tasks on the same revision, and the service is "
            f"running {len(running)}. If this persists, check the ECS service events."
        )
    if unreachable := _unreachable(tasks):
        return (
            f"No valid response from {and_list(unreachable)} to POST /member on "
            "raft.bootstrap_port. If this persists, check the task logs and make sure that the "
            "Lambda functions can reach that port."
        )
    return ""


def name_nodes(version: int, seen: ClusterObservation, tasks: Statuses) -> BootstrapRecord:
    """A record that names the tasks that should vote. All wanted tasks must have answered."""
    colour = next(node.colour for node in seen.nodes if node.task)
    voters = goal_for(seen, colour).voters
    nodes = tuple(
        BootstrapNode(address, status.node)
        for address, status in sorted(tasks.items())
        if status and address in voters
    )
    digest = hashlib.sha256(" ".join(one.node for one in nodes).encode()).hexdigest()
    token = f"quorumshift-{version}-{digest[:16]}"
    return BootstrapRecord(version, BootstrapState.NAMED, seen.at, token, nodes)


def _can_form(record: BootstrapRecord, tasks: Statuses) -> bool:
    """Whether a quorum of the named nodes may still run."""
    return len(record.nodes) - len(_gone(record, tasks)) >= quorum(len(record.nodes))


def _with_data(tasks: Statuses) -> list[str]:
    return [address for address, status in tasks.items() if status and status.data]


def _before_naming(
    record: BootstrapRecord | None, seen: ClusterObservation, tasks: Statuses
) -> BootstrapStep:
    version = record.version + 1 if record else 1
    members = any(node.raft_id or node.other_cluster for node in seen.nodes)
    if members or any(one.data or not one.fresh for one in tasks.values() if one):
        return BootstrapStep(write=BootstrapRecord(version, BootstrapState.RUNNING, seen.at))
    why = _obstacle(seen, tasks)
    if not why:
        return BootstrapStep(write=name_nodes(version, seen, tasks))
    if record is None or (record.cluster == _EMPTIED and seen.desired):  # the wait begins now
        return BootstrapStep(write=BootstrapRecord(version, BootstrapState.WAITING, seen.at))
    return BootstrapStep(
        f"{_NOT_YET} {why}",
        # The start of a task that is still missing calls the function again.
        poll=len(tasks) >= seen.desired > 0,
        alert=_overdue(record, seen) if seen.desired else "",
    )


def _after_naming(
    record: BootstrapRecord, seen: ClusterObservation, tasks: Statuses
) -> BootstrapStep:
    gone = _gone(record, tasks)
    unaware = [
        one.address
        for one in record.nodes
        if one.address not in gone and one.address not in _with_data(tasks)
    ]
    if seen.voters and not seen.membership_unknown:
        # A quorum has formed the cluster. A voter that missed the record would never start.
        late = tuple(
            node.address
            for node in seen.nodes
            if node.address in unaware and node.role is RaftRole.VOTER and not node.report
        )
        if late:
            return BootstrapStep(send_to=late, poll=any(tasks[address] for address in late))
        version = record.version + 1
        return BootstrapStep(
            write=replace(record, version=version, state=BootstrapState.RUNNING, since=seen.at)
        )
    if not _can_form(record, tasks):
        reason = (
            "Too many of the nodes chosen to bootstrap the cluster have stopped: "
            f"{and_list(gone)}. They may have accepted writes, so a new cluster will not start "
            "until you run `quorumshift recover`."
        )
        # A named node would start a member that can never have a quorum.
        others = _addressees(record, tasks)
        return BootstrapStep(reason, send_to=others, alert="the bootstrap nodes are lost")
    return BootstrapStep(
        _not_formed(record), send_to=tuple(unaware), poll=True, alert=_overdue(record, seen)
    )


def _not_formed(record: BootstrapRecord) -> str:
    return (
        f"Bootstrap nodes {and_list([one.address for one in record.nodes])} have not formed a "
        "cluster yet. If this persists, check their logs and make sure that they can reach each "
        "other. To start over, stop them all and run `quorumshift recover`."
    )


def _gone(record: BootstrapRecord, tasks: Statuses) -> list[str]:
    """The addresses of named nodes at which there is no task, or another process."""
    return [
        one.address
        for one in record.nodes
        if one.address not in tasks
        or ((status := tasks[one.address]) is not None and status.node != one.node)
    ]


def _addressees(record: BootstrapRecord, tasks: Statuses) -> tuple[str, ...]:
    """The tasks that the record does not name. They refuse it, and log why they wait."""
    return tuple(
        address
        for address, status in tasks.items()
        if record.nodes and status and BootstrapNode(address, status.node) not in record.nodes
    )


def _unreachable(tasks: Statuses) -> list[str]:
    return [address for address, status in tasks.items() if status is None]


def _overdue(record: BootstrapRecord, seen: ClusterObservation) -> str:
    return "the bootstrap is overdue" if seen.at - record.since >= OVERDUE_SECONDS else ""
