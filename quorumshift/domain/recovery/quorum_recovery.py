"""Plans the recovery of a lost quorum, in which one task restarts as a single-node cluster.

That task is a surviving voter with its data or, if no voter is left, any task with the latest
snapshot. The other tasks then join one step at a time, as after any other loss.

Writes that the chosen task lacks are lost for good, so this is only planned once no quorum can
exist. Every running task must respond as a voter, report that it has no Raft data, or be a learner
without a leader.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum

from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Node, RaftRole
from quorumshift.domain.cluster.state import (
    LostQuorum,
    classify_voters,
    find_lost_quorum,
    format_log_position,
    has_longer_log,
    may_wait_forever,
)
from quorumshift.domain.cluster.unfinished_restore import UnfinishedRestore
from quorumshift.domain.serialization import OPTIONAL
from quorumshift.domain.snapshots.occasions import (
    ListedSnapshot,
    describe_lost_writes,
    describe_origin,
)
from quorumshift.domain.snapshots.retention import SavedSnapshot
from quorumshift.domain.text import and_list

RECOVERY_PAGE = "docs/guides/recovery.md"
"""The manual's page on the requirements for recovery, and on manual recovery."""
_WHY_DATA_IS_UNREACHABLE = (
    "A member that a restore has removed never responds again, but a working one looks the same if "
    "the Lambda functions can't reach it, which `quorumshift doctor` checks. To copy the data, see "
    f"{RECOVERY_PAGE}#copy-a-tasks-data."
)


class RecoveryDecision(StrEnum):
    """What can be done.

    ``NOTHING``: there is a quorum, or an election goes on. ``WAIT``: a quorum may be there, or may
    come back. ``BY_HAND``: only the operator can bring the cluster back. ``RESTART``: start one
    voter again, alone. ``RESTORE``: start one task with the data of a snapshot. ``BOOTSTRAP``:
    start a new cluster without any data.
    """

    NOTHING = "nothing"
    WAIT = "wait"
    BY_HAND = "byHand"
    RESTART = "restart"
    RESTORE = "restore"
    BOOTSTRAP = "bootstrap"


@dataclass(frozen=True, slots=True)
class RecoveryPlan:
    """What can be done, and what it costs."""

    decision: RecoveryDecision
    """What can be done."""
    reason: str
    """Why, and what to do next."""
    lost: LostQuorum | None = None
    """What is left of the cluster, or ``None`` if enough voters respond or none are known."""
    address: str = ""
    """The task to start: the voter with the longest log, or any for a snapshot."""
    raft_id: str = ""
    """Its Raft id."""
    costs: tuple[str, ...] = ()
    """What may be lost, a sentence each."""
    starting: bool = False
    """Whether the plan may change within moments, because tasks are starting or voters may be
    holding an election."""
    snapshot: SavedSnapshot | None = None
    """What ``RESTORE`` begins with."""
    all_lost: bool = False
    """Whether no voter answers, so that only a snapshot may help."""
    can_be_saved: bool = False
    """Whether a snapshot of the voter's data can be saved before it restarts."""
    record_version: int = 0
    """The version of the bootstrap record that ``BOOTSTRAP`` writes."""
    overwrites: bool = False
    """Whether ``RESTORE`` replaces the data of a working cluster."""
    can_overwrite: bool = False
    """For ``NOTHING``: whether a snapshot could replace the cluster's data on request."""
    unfinished: UnfinishedRestore | None = None
    """An earlier restore that is still running, or was interrupted."""
    needs_choice: bool = False
    """For ``WAIT``: whether the snapshot was refused, so that the operator may choose another."""
    retires: tuple[str, ...] = field(default=(), metadata=OPTIONAL)
    """The addresses of the stuck nodes that first give up their cluster."""
    skips: int = field(default=0, metadata=OPTIONAL)
    """The index of the halting command that ``RESTART`` leaves out, or 0."""
    loads_bad_snapshot: bool = field(default=False, metadata=OPTIONAL)
    """Whether ``RESTART`` has a stuck node load its own snapshot, despite the wrong checksum."""

    @property
    def confirmation_key(self) -> str:
        """Identifies what the operator agrees to: the member to restart, the snapshot to restore,
        or one new bootstrap. It's empty if automatic recovery isn't possible."""
        if self.decision is RecoveryDecision.BOOTSTRAP:
            return f"bootstrap-{self.record_version}"
        if self.snapshot and self.overwrites:
            return f"overwrite-{self.snapshot.location}"
        if self.skips:
            return f"{self.raft_id}-without-{self.skips}"
        return self.snapshot.location if self.snapshot else self.raft_id


@dataclass(frozen=True, slots=True)
class ManualStep:
    """One step of a restore by hand."""

    text: str
    """What to do, and where."""
    commands: tuple[str, ...] = ()
    """The lines for a shell."""


@dataclass(frozen=True, slots=True)
class ManualRestore:
    """How the operator restores a guarded cluster."""

    snapshot: SavedSnapshot
    """What to restore."""
    cautions: tuple[str, ...]
    """Why another snapshot, or none, may be better."""
    steps: tuple[ManualStep, ...]
    """The steps to follow. There are none if a quorum may exist and no snapshot was chosen."""


@dataclass(frozen=True, slots=True)
class KeptOut:
    """The users and roles that a restore hasn't brought back."""

    text: str
    """Which they are, or why they may be back."""
    commands: tuple[str, ...] = ()
    """The shell commands that readmit them."""


@dataclass(frozen=True, slots=True)
class Recovered:
    """The result of a recovery."""

    plan: RecoveryPlan
    """The plan, as made before any change."""
    done: bool = False
    """Whether the task leads a cluster of its own now."""
    next: str = ""
    """How the other tasks join it."""
    by_hand: ManualRestore | None = None
    """A snapshot that this run of ``recover`` does not restore itself, and how to restore it."""
    snapshots: tuple[ListedSnapshot, ...] = ()
    """The recent snapshots, newest first, if the operator has yet to choose one."""
    undo: SavedSnapshot | None = None
    """The safety snapshot, if a working cluster's data was replaced."""
    caution: str = ""
    """What the operator still has to do after a restore, if anything."""
    failure: str = ""
    """Why a restore failed, after which the cluster has its previous data."""
    rejects_writes: str = ""
    """Why the cluster rejects writes although it has a quorum, and what to do. It's empty if the
    server reports no such problem."""
    data_loss: str = ""
    """A warning if the restored data isn't what the snapshot was taken from."""
    kept_out: KeptOut | None = None
    """The access that an administrator had taken away, and that the restore hasn't given back."""


@dataclass(frozen=True, slots=True)
class WriteStop:
    """The reply to ``uninstall``'s request to stop the cluster's writes.

    ``is_possible``: whether the server can stop them.
    ``location``: the final snapshot's, if they have been stopped.
    ``failure``: why they weren't stopped, as sentences.
    """

    is_possible: bool = False
    location: str = ""
    failure: str = ""


def plan_recovery(
    cluster: ClusterObservation, data: Mapping[str, bool | None] | None
) -> RecoveryPlan:
    """Decide whether to restart a surviving voter, wait, or leave the recovery to the operator.

    ``data`` maps each running task's address to whether it has Raft data, or to ``None`` if it
    didn't respond. ``data`` itself is ``None`` if the service doesn't report this.
    """
    if not cluster.voters:
        return RecoveryPlan(
            RecoveryDecision.BY_HAND, _explain_unknown_membership(cluster), all_lost=True
        )
    lost = find_lost_quorum(cluster)
    if lost is None and data is not None and may_wait_forever(cluster):
        return replace(_plan_restart(classify_voters(cluster.voters), cluster, data), starting=True)
    if lost is None:
        answering = sum(node.report is not None for node in cluster.voters)
        text = f"The cluster has a quorum: {answering} of {len(cluster.voters)} voters responded."
        return RecoveryPlan(RecoveryDecision.NOTHING, text)
    if lost.may_come_back:  # enough voters still have a task to form a quorum
        # A non-member with data would be the next obstacle, so name it at the same time.
        others = (
            node for node in cluster.nodes if not node.raft_id and (data or {}).get(node.address)
        )
        text = _explain_quorum_may_return((*lost.unreachable, *others))
        return RecoveryPlan(RecoveryDecision.WAIT, text, lost)
    if not lost.answering:
        return RecoveryPlan(
            RecoveryDecision.BY_HAND, _explain_all_voters_lost(), lost, all_lost=True
        )
    return _plan_restart(lost, cluster, data)


def _plan_restart(
    lost: LostQuorum, cluster: ClusterObservation, data: Mapping[str, bool | None] | None
) -> RecoveryPlan:
    """Plan to restart the responding voter with the longest log, unless another task may have a
    longer one."""
    external_voters = [node.address for node in lost.answering if not (node.task or node.stopping)]
    if external_voters:
        text = (
            f"{external_voters[0]} is a running voter outside this ECS service, so quorumshift "
            f"cannot restart it or make it rejoin. To recover manually, see {RECOVERY_PAGE}."
        )
        return RecoveryPlan(RecoveryDecision.BY_HAND, text, lost)
    if data is None:
        text = (
            "This service does not support restarting a voter as a single-node cluster "
            f"(raft.recovery_port). To recover manually, see {RECOVERY_PAGE}."
        )
        return RecoveryPlan(RecoveryDecision.BY_HAND, text, lost)
    voters = {node.address for node in lost.answering}
    possible_members = [
        node
        for node in cluster.nodes
        if (node.task or node.stopping)
        and node.address not in voters
        and data.get(node.address) is not False
        and not _is_orphaned_learner(node, cluster)
    ]
    if possible_members:
        # If none of these tasks is a listed member, they may just be starting.
        starting = not any(node.raft_id for node in possible_members)
        return RecoveryPlan(
            RecoveryDecision.WAIT,
            _explain_quorum_may_return(possible_members),
            lost,
            starting=starting,
        )
    # ``answering`` has the longest log first. Prefer a voter that AWS isn't stopping.
    survivor = next((node for node in lost.answering if not node.stopping), lost.answering[0])
    text = (
        f"The cluster cannot regain its quorum automatically. {survivor.address} has the longest "
        "log among the surviving voters and can be restarted as a single-node cluster. The other "
        "tasks will then join one at a time."
    )
    return RecoveryPlan(
        RecoveryDecision.RESTART,
        text,
        lost,
        survivor.address,
        survivor.raft_id or "",
        _describe_restart_losses(lost, survivor, cluster),
    )


def plan_restore(
    plan: RecoveryPlan,
    cluster: ClusterObservation,
    data: Mapping[str, bool | None],
    snapshot: SavedSnapshot | None,
    *,
    was_restoring: bool = False,
) -> RecoveryPlan:
    """Amend the plan for a cluster that has lost all voters, to restore the snapshot, if any.

    ``data`` maps each task's address to whether it has Raft data, or to ``None`` if it didn't
    respond. Nothing is restored while a task may have data, which could be newer than the snapshot.
    ``was_restoring``: a restore has begun and isn't known to have ended.
    """
    running = [node for node in cluster.nodes if node.task or node.stopping]
    holders = [node for node in running if data.get(node.address)]
    unreachable = [node for node in running if data.get(node.address) is None]
    # Without a sign of lost members, the cluster is probably working and we just can't read it.
    has_empty_task = any(data.get(node.address) is False for node in running)
    may_be_working = cluster.unsupported or not (has_empty_task or (holders and was_restoring))
    candidates = sorted(
        (node for node in running if not node.stopping), key=_rank_restore_candidate
    )
    if holders:
        verb, pronoun = ("has", "it") if len(holders) == 1 else ("have", "them")
        text = (
            f"{plan.reason} {_list_addresses(holders)} still {verb} Raft data that may be newer "
            "than any snapshot."
        )
        if may_be_working:
            return replace(plan, reason=f"{text} Do not stop {pronoun}.")
        advice = advise_stopping([*holders, *unreachable])
        text = f"{text} {_WHY_DATA_IS_UNREACHABLE} {advice}"
        return replace(plan, decision=RecoveryDecision.WAIT, reason=text)
    if snapshot is None or not candidates:
        return plan
    if unreachable:
        does = "does" if len(unreachable) == 1 else "do"
        text = (
            f"{plan.reason} {_list_addresses(unreachable)} {does} not report whether any Raft data "
            "is left."
        )
        if not may_be_working:
            text = f"{text} {advise_stopping(unreachable)}"
        return replace(plan, decision=RecoveryDecision.WAIT, reason=text, starting=True)
    chosen = candidates[0].address
    text = (
        f"No task has the cluster's data. The snapshot to restore is {snapshot.location} "
        f"({snapshot.size:,} bytes), saved at {snapshot.saved_at}. {describe_origin(snapshot)} "
        f"{chosen} can start a new cluster from this snapshot. The other tasks will then join one "
        "at a time."
    )
    costs = (f"{describe_lost_writes(snapshot)} will be permanently lost.", *plan.costs)
    return replace(
        plan,
        decision=RecoveryDecision.RESTORE,
        reason=text,
        address=chosen,
        costs=costs,
        snapshot=snapshot,
    )


def wait_for_empty_deployment(deployment: str) -> RecoveryPlan:
    """Plan to wait for a deployment that will stop the old tasks without a handover."""
    text = (
        f"Deployment {deployment} is replacing the tasks, and would discard a recovered cluster. "
        "Follow it with `quorumshift watch`, and then run `quorumshift recover` again."
    )
    return RecoveryPlan(RecoveryDecision.WAIT, text)


def _rank_restore_candidate(node: Node) -> tuple[bool, bool, bool, str]:
    """Return a sort key that prefers tasks that will keep running. A rollback stops green tasks."""
    return node.colour is not Colour.BLUE, node.leaving, not node.ready, node.address


def _is_orphaned_learner(node: Node, cluster: ClusterObservation) -> bool:
    """Whether the node is a responsive learner whose reported leader is gone or no longer leads.

    Such a learner belongs to no working cluster. Its leader has to be checked, because a learner
    never forgets a leader on its own.
    """
    if node.role is not RaftRole.LEARNER or node.report is None:
        return False
    leader = next((other for other in cluster.nodes if other.raft_id == node.report.leader), None)
    if node.report.leader is None or leader is None or not (leader.task or leader.stopping):
        return True
    return leader.report is not None and leader.report.leader != leader.raft_id


def _describe_restart_losses(
    lost: LostQuorum, survivor: Node, cluster: ClusterObservation
) -> tuple[str, ...]:
    """Return a sentence for each loss of data that restarting ``survivor`` alone may cause."""
    lost_voters = [
        node.address for node in (*lost.gone, *lost.unreachable) if not node.server.stuck
    ]
    costs = []
    if lost_voters:
        costs.append(
            f"Writes that reached only {and_list(lost_voters)} will be permanently lost. "
            f"{survivor.address} has everything up to {format_log_position(survivor)}. Usually "
            "only the last writes before the outage are missing, but the exact number is unknown."
        )
    rejoining = [node for node in lost.answering if node is not survivor]
    longest = lost.answering[0]
    if has_longer_log(longest, survivor):
        costs.append(
            f"{longest.address} has a longer log, up to {format_log_position(longest)}, "
            "but AWS is stopping its task."
        )
    learners = [node for node in cluster.nodes if _is_orphaned_learner(node, cluster)]
    costs += [
        f"Learner {node.address} has a longer log, up to {format_log_position(node)}. "
        "Its extra entries will "
        "also be lost."
        for node in learners
        if has_longer_log(node, survivor)
    ]
    rejoining += learners
    if rejoining:
        addresses = and_list([node.address for node in rejoining])
        pronoun = "its" if len(rejoining) == 1 else "their"
        costs.append(f"{addresses} will discard {pronoun} data and rejoin.")
    return tuple(costs)


def _explain_quorum_may_return(nodes: Sequence[Node]) -> str:
    return (
        f"The quorum may be intact, or may recover without data loss: {_list_addresses(nodes)} "
        f"{'is' if len(nodes) == 1 else 'are'} still running but not responding. "
        f"{advise_stopping(nodes)}"
    )


def advise_stopping(nodes: Sequence[Node]) -> str:
    """Say how to get past tasks that may have data, and whose servers don't respond."""
    tasks = [f"task {node.task}" for node in nodes if node.task]
    it, its = ("it", "its") if len(tasks or nodes) == 1 else ("they", "their")
    if not tasks:
        return f"ECS is stopping {_list_addresses(nodes)}. Wait for that, and try again."
    return (
        f"Check {its} logs. Only if {it} cannot be recovered, stop "
        f"{and_list(tasks)} in ECS, which deletes {its} data. Wait for that, and try again."
    )


def _list_addresses(nodes: Sequence[Node]) -> str:
    return and_list([node.address for node in nodes])


def _explain_all_voters_lost() -> str:
    return (
        "All voters have stopped, and their data was lost with their tasks. Restore from a "
        f"snapshot (see {RECOVERY_PAGE})."
    )


def _explain_unknown_membership(cluster: ClusterObservation) -> str:
    why = " ".join(cluster.unknown) or "No node responded."
    return (
        f"Cannot read the member list. {why} If tasks are still starting, wait for them. If all "
        f"voters have stopped, restore from a snapshot (see {RECOVERY_PAGE})."
    )
