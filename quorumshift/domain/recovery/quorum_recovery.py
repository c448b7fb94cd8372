"""Plans the recovery of a lost quorum: one task restarts as a cluster of its own.

It is a surviving voter with its data. If no voter is left, it is any task, with the data of the
last snapshot. The other tasks join it later, one step at a time, as after any other loss. Its data
become the cluster's data, so all other writes are lost for good. So this is planned only if no
quorum can exist any more: every running task must answer as a voter, or report that it has no
member's data, or be a learner that follows nobody.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, replace
from enum import StrEnum

from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Node, RaftRole
from quorumshift.domain.cluster.state import LostQuorum, find_lost_quorum, log_end
from quorumshift.domain.text import and_list

PAGE = "docs/reference/recovery.md"
"""The page on what the service must offer, and on recovery by hand."""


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
class SavedSnapshot:
    """A snapshot of the cluster's data in S3."""

    location: str
    """``s3://…``"""
    saved_at: str
    """When it was saved, for messages: ``2026-12-21 04:00 UTC``."""
    size: int
    """Its size in bytes."""


@dataclass(frozen=True, slots=True)
class RecoveryPlan:
    """What can be done, and what it costs."""

    decision: RecoveryDecision
    """What can be done."""
    reason: str
    """Why, and what to do next."""
    lost: LostQuorum | None = None
    """What is left of the cluster; ``None``: enough voters answer, or the membership is unknown."""
    address: str = ""
    """The task to start: the voter with the longest log, or any for a snapshot."""
    raft_id: str = ""
    """Its Raft id."""
    costs: tuple[str, ...] = ()
    """What may be lost, a sentence each."""
    starting: bool = False
    """Whether it waits only for tasks that may just be starting."""
    snapshot: SavedSnapshot | None = None
    """What ``RESTORE`` begins with."""
    all_lost: bool = False
    """Whether no voter answers, so that only a snapshot may help."""
    can_be_saved: bool = False
    """Whether the data of the voter to start again can be saved before, as a snapshot."""
    record_version: int = 0
    """The version of the bootstrap record that ``BOOTSTRAP`` writes."""

    @property
    def way(self) -> str:
        """What the operator agrees to: the member that restarts, the snapshot to restore, or one
        new bootstrap; empty: no function can recover the cluster."""
        if self.decision is RecoveryDecision.BOOTSTRAP:
            return f"bootstrap-{self.record_version}"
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
    """Empty: there may be a quorum, and the operator has chosen no snapshot."""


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
    """Only for a guard with a snapshot that ``recover`` does not restore itself."""


def plan_recovery(seen: ClusterObservation, data: Mapping[str, bool | None] | None) -> RecoveryPlan:
    """Plan the recovery of a lost quorum. Pure.

    ``data``: for the address of each running task, whether it has a member's data; ``None`` for an
    address that did not answer, and for ``data`` if the service does not report it.
    """
    if not seen.voters:
        return RecoveryPlan(RecoveryDecision.BY_HAND, _membership_unknown(seen), all_lost=True)
    lost = find_lost_quorum(seen)
    if lost is None:
        answering = sum(node.report is not None for node in seen.voters)
        text = f"The cluster has a quorum: {answering} of {len(seen.voters)} voters responded."
        return RecoveryPlan(RecoveryDecision.NOTHING, text)
    if lost.may_come_back:
        return RecoveryPlan(RecoveryDecision.WAIT, _may_return(lost.unreachable), lost)
    if not lost.answering:
        return RecoveryPlan(RecoveryDecision.BY_HAND, _nobody_left(), lost, all_lost=True)
    if elsewhere := [node.address for node in lost.answering if not (node.task or node.stopping)]:
        text = (
            f"{elsewhere[0]} is a running voter outside this ECS service, so quorumshift cannot "
            f"restart it or make it rejoin. To recover manually, see {PAGE}."
        )
        return RecoveryPlan(RecoveryDecision.BY_HAND, text, lost)
    if data is None:
        text = (
            "This service does not support restarting a voter as a single-node cluster "
            f"(raft.recovery_port). To recover manually, see {PAGE}."
        )
        return RecoveryPlan(RecoveryDecision.BY_HAND, text, lost)
    voters = {node.address for node in lost.answering}
    unclear = [
        node
        for node in seen.nodes
        if (node.task or node.stopping)
        and node.address not in voters
        and data.get(node.address) is not False
        and not _is_left_learner(node, seen)
    ]
    if unclear:
        starting = not any(node.raft_id for node in unclear)
        return RecoveryPlan(RecoveryDecision.WAIT, _may_return(unclear), lost, starting=starting)
    best = next((node for node in lost.answering if not node.stopping), lost.answering[0])
    text = (
        f"The cluster cannot regain its quorum automatically. {best.address} has the longest log "
        "among the surviving voters and can be restarted as a single-node cluster. The other "
        "tasks will then join one at a time."
    )
    return RecoveryPlan(
        RecoveryDecision.RESTART,
        text,
        lost,
        best.address,
        best.raft_id or "",
        _costs(lost, best, seen),
    )


def plan_restore(
    found: RecoveryPlan,
    seen: ClusterObservation,
    data: Mapping[str, bool | None],
    newest: SavedSnapshot | None,
) -> RecoveryPlan:
    """Amend a plan that has ``all_lost`` with ``newest``, the last snapshot. Pure.

    ``data``: as for :func:`plan_recovery`. A task that may have data may bring them all back.
    """
    running = [node for node in seen.nodes if node.task or node.stopping]
    holders = [node.address for node in running if data.get(node.address)]
    unreachable = [node.address for node in running if data.get(node.address) is None]
    free = sorted((node for node in running if not node.stopping), key=_unfitness)
    if holders:
        has, it = ("has", "it") if len(holders) == 1 else ("have", "them")
        text = (
            f"{found.reason} {and_list(holders)} still {has} Raft data that may be newer than any "
            f"snapshot. Do not stop {it}."
        )
        return replace(found, reason=text)
    if newest is None or not free:
        return found
    if unreachable:
        does = "does" if len(unreachable) == 1 else "do"
        text = (
            f"{found.reason} {and_list(unreachable)} {does} not report whether any Raft data is "
            "left."
        )
        return replace(found, decision=RecoveryDecision.WAIT, reason=text, starting=True)
    chosen = free[0].address
    text = (
        f"No task has the cluster's data. The latest snapshot is {newest.location} "
        f"({newest.size:,} bytes), saved at {newest.saved_at}. {_origin(newest)} {chosen} can "
        "start a new cluster from this snapshot. The other tasks will then join one at a time."
    )
    costs = (f"All writes after {newest.saved_at} will be permanently lost.",)
    return replace(
        found,
        decision=RecoveryDecision.RESTORE,
        reason=text,
        address=chosen,
        costs=costs,
        snapshot=newest,
    )


def snapshot_name(time: str, address: str) -> str:
    """The name under which ``quorumshift recover`` saves a voter's data. ``time``: ``HHMMSS``."""
    return f"recover-{time}-{address}"


def _origin(snapshot: SavedSnapshot) -> str:
    """Who saved a snapshot. Unless ``recover`` did, the file is named after its execution."""
    name = snapshot.location.rpartition("/")[2].removesuffix(".db")
    if "/daily/" in snapshot.location:
        return "It is a daily snapshot."
    if re.fullmatch(snapshot_name("[0-9]{6}", ".+"), name):
        return "It was saved by an earlier `quorumshift recover`."
    return (
        f"It was saved before execution {name} deployed anything. If that execution was a "
        "rollback, the snapshot includes the bad version's changes. To use an older snapshot, see "
        f"{PAGE}."
    )


def _unfitness(node: Node) -> tuple[bool, bool, bool, str]:
    """A sort key that puts the tasks that stay first: a rollback stops green."""
    return node.colour is not Colour.BLUE, node.leaving, not node.ready, node.address


def _is_left_learner(node: Node, seen: ClusterObservation) -> bool:
    """Whether the node is a learner of the lost cluster, and part of no other: it answers, and the
    leader that it names is gone, or does not lead. A learner never forgets a leader by itself."""
    if node.role is not RaftRole.LEARNER or node.report is None:
        return False
    leader = next((each for each in seen.nodes if each.raft_id == node.report.leader), None)
    if node.report.leader is None or leader is None or not (leader.task or leader.stopping):
        return True
    return leader.report is not None and leader.report.leader != leader.raft_id


def _costs(lost: LostQuorum, best: Node, seen: ClusterObservation) -> tuple[str, ...]:
    gone = and_list([node.address for node in (*lost.gone, *lost.unreachable)])
    costs = [
        f"Writes that reached only {gone} will be permanently lost. {best.address} has everything "
        f"up to {log_end(best)}. Usually only the last writes before the outage are missing, but "
        "the exact number is unknown."
    ]
    others = [node for node in lost.answering if node is not best]
    longest = lost.answering[0]
    if _length(longest) > _length(best):
        costs.append(
            f"{longest.address} has a longer log, up to {log_end(longest)}, "
            "but AWS is stopping its task."
        )
    learners = [node for node in seen.nodes if _is_left_learner(node, seen)]
    costs += [
        f"Learner {node.address} has a longer log, up to {log_end(node)}. Its extra entries will "
        "also be lost."
        for node in learners
        if _length(node) > _length(best)
    ]
    others += learners
    if others:
        who = and_list([node.address for node in others])
        whose = "its" if len(others) == 1 else "their"
        costs.append(f"{who} will discard {whose} data and rejoin.")
    return tuple(costs)


def _length(node: Node) -> tuple[int, int]:
    return (node.report.term, node.report.last_index) if node.report else (0, 0)


def _may_return(nodes: tuple[Node, ...] | list[Node]) -> str:
    who = and_list([node.address for node in nodes])
    one = len(nodes) == 1
    return (
        f"The quorum may be intact, or may recover without data loss: {who} "
        f"{'is' if one else 'are'} still running but not responding. Find out why. Only if "
        f"{'it' if one else 'they'} cannot be recovered, stop "
        f"{'that task' if one else 'those tasks'} and try again."
    )


def _nobody_left() -> str:
    return (
        "All voters have stopped, and their data was lost with their tasks. Restore from a "
        f"snapshot (see {PAGE})."
    )


def _membership_unknown(seen: ClusterObservation) -> str:
    why = " ".join(seen.unknown) or "No node responded."
    return (
        f"Cannot read the member list. {why} If tasks are still starting, wait for them. If all "
        f"voters have stopped, restore from a snapshot (see {PAGE})."
    )
