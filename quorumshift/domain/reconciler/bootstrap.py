"""Decides which tasks start a service's Raft cluster, so that there is never a second one.

Tasks never start a cluster by themselves. A function names the bootstrap nodes in one durable
record, and sends them only what it has read from that record or written to it. Each write is
conditional on the version before it, so concurrent functions agree::

    (no record) ──> WAITING ──> NAMED ──> RUNNING
                       └───────────────────^        a cluster, or a member's data, was there already

Only ``quorumshift recover``, or a cluster that may scale to zero, names nodes again. Even a cluster
that no function has seen may have taken writes, so the loss of the named nodes is never repaired
without the operator.

To *name* a node is to record it as one of the first voters. It's identified by its address and an
ID that its process generated, so a new task that reuses the address is not a bootstrap node.

Tasks cannot elect the first voters: each sees another part of Cloud Map, and after a total loss new
tasks look just like the first ones.
"""

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass, replace
from enum import StrEnum

from quorumshift.domain.cluster.observation import ClusterObservation, RaftRole, quorum
from quorumshift.domain.handover.goal import goal_for
from quorumshift.domain.recovery.quorum_recovery import (
    RECOVERY_PAGE,
    RecoveryDecision,
    RecoveryPlan,
)
from quorumshift.domain.text import and_list

OVERDUE_SECONDS = 540.0
"""Seconds until a stalled bootstrap is reported. Tasks start within minutes, and the periodic
reconciler's second run comes just after this time."""
ALL_MEMBERS_LOST = "All Raft members have stopped, and no task has the cluster's data"
_SCALED_TO_ZERO = "scaled-to-zero"
"""Stored in place of the cluster's token until the desired count rises above zero."""
_NOT_BOOTSTRAPPED = "The Raft cluster has not been bootstrapped yet."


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
    """The cluster's token, or an empty string if no nodes were named."""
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
"""Each task's status by address, or ``None`` if it didn't respond. Stopping tasks are included."""


@dataclass(frozen=True, slots=True)
class BootstrapStep:
    """The bootstrap's next action."""

    reason: str = ""
    """Why there is no cluster to reconcile, or an empty string if one may exist."""
    write: BootstrapRecord | None = None
    """A record to write. The caller does nothing else, and decides again from the stored record."""
    send_to: tuple[str, ...] = ()
    """The addresses that get the stored record."""
    poll: bool = False
    """Whether another observation in a moment may show more."""
    alert: str = ""
    """A short summary of the problem, if the operator must be alerted."""


def decide_bootstrap_step(
    record: BootstrapRecord | None, cluster: ClusterObservation, tasks: Statuses
) -> BootstrapStep:
    """Choose the bootstrap's next step or, once a cluster has run, detect the loss of all members.

    ``record`` must have been read before the observation.
    """
    if record is None or record.state is BootstrapState.WAITING:
        return _decide_before_naming(record, cluster, tasks)
    if record.state is BootstrapState.NAMED:
        return _decide_after_naming(record, cluster, tasks)
    if cluster.voters or not cluster.desired or _list_tasks_with_data(tasks):
        return BootstrapStep()
    # An unreachable task may have the data, so it's too early to report a loss.
    if _list_unreachable_tasks(tasks):
        return BootstrapStep(poll=True)
    reason = (
        f"{ALL_MEMBERS_LOST}. A new cluster will not start until you run `quorumshift recover`."
    )
    return BootstrapStep(
        reason, send_to=_list_unnamed_tasks(record, tasks), alert="all members are lost"
    )


def has_no_data(cluster: ClusterObservation, tasks: Statuses) -> bool:
    """Whether every task has reported that it has no data. If a cluster has run, it's lost."""
    may_have_data = _list_tasks_with_data(tasks) or _list_unreachable_tasks(tasks)
    return bool(cluster.desired) and not (cluster.voters or may_have_data)


def build_scaled_to_zero_record(
    record: BootstrapRecord | None, now: float
) -> BootstrapRecord | None:
    """Build a record that lets the next tasks start a new cluster after a scale to zero. Return
    ``None`` if the current record already allows that."""
    if record is None or record.state is BootstrapState.WAITING:
        return None
    return BootstrapRecord(record.version + 1, BootstrapState.WAITING, now, _SCALED_TO_ZERO)


def plan_bootstrap(
    plan: RecoveryPlan,
    record: BootstrapRecord | None,
    cluster: ClusterObservation,
    tasks: Statuses,
    *,
    has_snapshot: bool,
) -> RecoveryPlan:
    """Amend the recovery plan for a cluster that has lost all voters, using the bootstrap record.

    A bootstrap that can still succeed takes priority. A new, empty cluster is the last resort, for
    when there is no snapshot and no task may have data.

    In the result, ``starting`` means that the plan waits only for tasks that may still be starting.
    """
    if record is None or record.state is BootstrapState.WAITING:
        if _list_tasks_with_data(tasks):
            return plan
        why = (
            _why_cannot_bootstrap(cluster, tasks)
            or "Bootstrap starts automatically within ten minutes."
        )
        return RecoveryPlan(RecoveryDecision.WAIT, f"{_NOT_BOOTSTRAPPED} {why}")
    if record.state is BootstrapState.NAMED and _can_form_quorum(record, tasks):
        return RecoveryPlan(RecoveryDecision.WAIT, _describe_unformed_cluster(record))
    # Restoring a snapshot is better than starting empty.
    if has_snapshot:
        return plan
    if holders := _list_tasks_with_data(tasks):
        text = (
            f"No voter is responding, but there is still Raft data on {and_list(holders)}. Back "
            f"up that data first (see {RECOVERY_PAGE}). "
            "To discard it and start an empty cluster, stop "
            "those tasks and run `quorumshift recover` again."
        )
        return replace(plan, reason=text)
    if why := _why_cannot_bootstrap(cluster, tasks):
        text = f"No voter is responding, and a new cluster cannot be bootstrapped yet. {why}"
        return replace(plan, decision=RecoveryDecision.WAIT, reason=text, starting=True)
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


def _why_cannot_bootstrap(cluster: ClusterObservation, tasks: Statuses) -> str:
    """Return why no bootstrap nodes can be named now, with advice, or an empty string."""
    running = [node for node in cluster.nodes if node.task]
    if not cluster.desired:
        return "The service's desired count is 0. Increase it."
    if len(running) != cluster.desired or len({node.colour for node in running}) > 1:
        return (
            f"Bootstrap needs {cluster.desired} tasks on the same revision, and the service is "
            f"running {len(running)}. If this persists, check the ECS service events."
        )
    if unreachable := _list_unreachable_tasks(tasks):
        return (
            f"No valid response from {and_list(unreachable)} to POST /member on "
            "raft.bootstrap_port. If this persists, check the task logs and make sure that the "
            "Lambda functions can reach that port."
        )
    return ""


def name_bootstrap_nodes(
    version: int, cluster: ClusterObservation, tasks: Statuses
) -> BootstrapRecord:
    """Build a record that names the first voters. All of the desired tasks must have responded."""
    colour = next(node.colour for node in cluster.nodes if node.task)
    # If there are more tasks than desired voters, choose among them as a handover would.
    voters = goal_for(cluster, colour).voters
    nodes = tuple(
        BootstrapNode(address, status.node)
        for address, status in sorted(tasks.items())
        if status and address in voters
    )
    digest = hashlib.sha256(" ".join(node.node for node in nodes).encode()).hexdigest()
    token = f"quorumshift-{version}-{digest[:16]}"
    return BootstrapRecord(version, BootstrapState.NAMED, cluster.at, token, nodes)


def _can_form_quorum(record: BootstrapRecord, tasks: Statuses) -> bool:
    """Whether a quorum of the named nodes may still be running."""
    return len(record.nodes) - len(_list_stopped_nodes(record, tasks)) >= quorum(len(record.nodes))


def _list_tasks_with_data(tasks: Statuses) -> list[str]:
    return [address for address, status in tasks.items() if status and status.data]


def _decide_before_naming(
    record: BootstrapRecord | None, cluster: ClusterObservation, tasks: Statuses
) -> BootstrapStep:
    """Record an existing cluster if there is any sign of one. Otherwise, name the bootstrap nodes,
    or wait until that's possible."""
    version = record.version + 1 if record else 1
    has_members = any(node.raft_id or node.other_cluster for node in cluster.nodes)
    if has_members or any(status.data or not status.fresh for status in tasks.values() if status):
        return BootstrapStep(write=BootstrapRecord(version, BootstrapState.RUNNING, cluster.at))
    why = _why_cannot_bootstrap(cluster, tasks)
    if not why:
        return BootstrapStep(write=name_bootstrap_nodes(version, cluster, tasks))
    if record is None or (record.cluster == _SCALED_TO_ZERO and cluster.desired):
        # Record when the wait began, so that an overdue bootstrap can be reported.
        return BootstrapStep(write=BootstrapRecord(version, BootstrapState.WAITING, cluster.at))
    return BootstrapStep(
        f"{_NOT_BOOTSTRAPPED} {why}",
        # Don't poll for a missing task, because its start invokes the Lambda function again.
        poll=len(tasks) >= cluster.desired > 0,
        alert=_describe_if_overdue(record, cluster) if cluster.desired else "",
    )


def _decide_after_naming(
    record: BootstrapRecord, cluster: ClusterObservation, tasks: Statuses
) -> BootstrapStep:
    """Send the record to the named nodes until they have formed a cluster, and then record it as
    running. Alert the operator if too many of them have stopped."""
    gone = _list_stopped_nodes(record, tasks)
    awaiting_record = [
        node.address
        for node in record.nodes
        if node.address not in gone and node.address not in _list_tasks_with_data(tasks)
    ]
    if cluster.voters and not cluster.membership_unknown:
        # A quorum has formed the cluster. A voter that missed the record would never start.
        late_voters = tuple(
            node.address
            for node in cluster.nodes
            if node.address in awaiting_record and node.role is RaftRole.VOTER and not node.report
        )
        if late_voters:
            return BootstrapStep(
                send_to=late_voters, poll=any(tasks[address] for address in late_voters)
            )
        version = record.version + 1
        return BootstrapStep(
            write=replace(record, version=version, state=BootstrapState.RUNNING, since=cluster.at)
        )
    if not _can_form_quorum(record, tasks):
        reason = (
            "Too many of the nodes chosen to bootstrap the cluster have stopped: "
            f"{and_list(gone)}. They may have accepted writes, so a new cluster will not start "
            "until you run `quorumshift recover`."
        )
        # Don't send the record to a named node: it would start a member that never gets a quorum.
        unnamed = _list_unnamed_tasks(record, tasks)
        return BootstrapStep(reason, send_to=unnamed, alert="the bootstrap nodes are lost")
    return BootstrapStep(
        _describe_unformed_cluster(record),
        send_to=tuple(awaiting_record),
        poll=True,
        alert=_describe_if_overdue(record, cluster),
    )


def _describe_unformed_cluster(record: BootstrapRecord) -> str:
    return (
        f"Bootstrap nodes {and_list([node.address for node in record.nodes])} have not formed a "
        "cluster yet. If this persists, check their logs and make sure that they can reach each "
        "other. To start over, stop them all and run `quorumshift recover`."
    )


def _list_stopped_nodes(record: BootstrapRecord, tasks: Statuses) -> list[str]:
    """Return the named nodes' addresses that now have no task, or a different process."""
    return [
        node.address
        for node in record.nodes
        if node.address not in tasks
        or ((status := tasks[node.address]) is not None and status.node != node.node)
    ]


def _list_unnamed_tasks(record: BootstrapRecord, tasks: Statuses) -> tuple[str, ...]:
    """Return the responsive tasks that the record doesn't name, if it names any. They are sent the
    record so that they reject it, and log why they're waiting."""
    return tuple(
        address
        for address, status in tasks.items()
        if record.nodes and status and BootstrapNode(address, status.node) not in record.nodes
    )


def _list_unreachable_tasks(tasks: Statuses) -> list[str]:
    return [address for address, status in tasks.items() if status is None]


def _describe_if_overdue(record: BootstrapRecord, cluster: ClusterObservation) -> str:
    return "the bootstrap is overdue" if cluster.at - record.since >= OVERDUE_SECONDS else ""
