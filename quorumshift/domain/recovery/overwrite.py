"""Decides how a snapshot replaces the data of a working cluster.

A task restores a snapshot only if it has no data, which is the case once a quorum has removed its
member. So a restore takes these steps:

1. *Mark* the cluster. From then on, deployments and the reconciler leave the cluster alone
   (``domain/cluster/unfinished_restore.py``).
2. Remove every member but the leader, which becomes the *holder* of the old data.
3. *Fence* the cluster, after which the holder acknowledges no write. The fence names one emptied
   task, the *target*.
4. The target restores the snapshot, and starts a new cluster.
5. Meanwhile, save the holder's data over the safety snapshot, which then has every write that the
   old cluster acknowledged.
6. Once the target leads, stop the holder's task. The reconciler then adds the other tasks.

If step 4 fails, the target is emptied or stopped, and the holder restarts alone with the old data.
The mark and the fence are the only stored state, so a second run continues where the first ended.
``servers/etcd/restore_records.py`` and ``servers/http/hold.py`` say how each server stores them.

``uninstall`` takes steps 1 to 3 without a target, and then step 5 for its final snapshot.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import Enum

from quorumshift.domain.cluster.health import evaluate_health
from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    MemberListSource,
    Node,
    RaftRole,
    quorum,
)
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.server_problems import why_state_lacks_writes
from quorumshift.domain.cluster.unfinished_restore import UNINSTALL, Fence, UnfinishedRestore
from quorumshift.domain.recovery.quorum_recovery import RecoveryDecision, RecoveryPlan
from quorumshift.domain.snapshots.occasions import describe_lost_writes, describe_origin
from quorumshift.domain.snapshots.retention import SavedSnapshot
from quorumshift.domain.text import and_list

WITHOUT_UNDO = "To restore anyway, without a complete undo, add --accept-data-loss."
STOPPED_BY_RECOVER = "quorumshift recover"
"""How the reason begins that ECS records for a task that a restore has stopped."""
HasData = Mapping[str, bool | None]
"""Whether each running task has Raft data, or ``None`` if it didn't respond."""


class ShrinkAction(Enum):
    """What to do next before the cluster is fenced."""

    WAIT = "wait"
    MARK = "mark"
    REMOVE = "remove"
    FENCE = "fence"


@dataclass(frozen=True, slots=True)
class ShrinkStep:
    """One step towards a fenced cluster.

    ``leader``: the address to send the change to.
    ``subject``: the Raft ID to remove, or the target's address, or the reason for waiting.
    """

    action: ShrinkAction
    subject: str = ""
    leader: str = ""


def plan_overwrite(
    cluster: ClusterObservation,
    data: HasData,
    snapshot: SavedSnapshot,
    policy: Policy,
    *,
    accepts_data_loss: bool = False,
) -> RecoveryPlan:
    """Plan to replace a working cluster's data with the snapshot, or explain why that must wait."""
    leader = evaluate_health(cluster, policy).leader
    if obstacle := _find_obstacle(cluster, policy) or _explain_missing_target(data, leader):
        return refuse_overwrite(obstacle)
    incomplete = why_state_lacks_writes(cluster, leader) if leader else ""
    if incomplete and not accepts_data_loss:
        return refuse_overwrite(f"{incomplete}. {WITHOUT_UNDO}")
    condition = "has halted" if leader and leader.server.halted_at else "is working"
    text = (
        f"The cluster {condition}. Its data will be REPLACED with {snapshot.location} "
        f"({snapshot.size:,} bytes), saved at {snapshot.saved_at}. {describe_origin(snapshot)} "
        "A safety snapshot of the current data is saved first. The cluster then shrinks to one "
        "node, rejects requests while the snapshot is loaded, and grows again. ECS replaces one "
        "task."
    )
    costs = [
        f"{describe_lost_writes(snapshot)}, including any changes to users and roles.",
        "Clients' caches, and any watches and logins. Restart the clients afterwards.",
    ]
    if incomplete:
        costs.append("The writes from the halting command on, even if you undo the restore.")
    if cluster.read_replicas:
        costs.append(
            f"The read replicas at {and_list(cluster.read_replicas)} keep the old data until you "
            "empty them and add them again."
        )
    return RecoveryPlan(
        RecoveryDecision.RESTORE,
        text,
        address=leader.address if leader else "",
        costs=tuple(costs),
        snapshot=snapshot,
        can_be_saved=True,
        overwrites=True,
    )


def plan_continuation(
    cluster: ClusterObservation, snapshot: SavedSnapshot, policy: Policy
) -> RecoveryPlan:
    """Plan to finish the cluster's unfinished restore of this snapshot.

    Until it's fenced, the cluster accepts writes, so a newer safety snapshot is saved first.
    """
    restore = cluster.restore
    if restore is None:
        raise ValueError("the cluster has no unfinished restore")
    leader = evaluate_health(cluster, policy).leader
    if restore.fence is None and leader is None:
        return refuse_overwrite(_find_obstacle(cluster, policy))
    return RecoveryPlan(
        RecoveryDecision.RESTORE,
        f"{restore.cause}. This command will finish it, or bring the previous data back if it "
        "can't.",
        address=leader.address if leader else "",
        costs=(f"{describe_lost_writes(snapshot)}, including any changes to users and roles.",),
        snapshot=snapshot,
        can_be_saved=restore.fence is None,
        overwrites=True,
        unfinished=restore,
    )


def plan_resumption(
    cluster: ClusterObservation, uninstall: UnfinishedRestore, policy: Policy
) -> RecoveryPlan:
    """Plan to keep a cluster that ``uninstall`` has marked or fenced."""
    fence = uninstall.fence
    node = cluster.node(fence.holder) if fence else evaluate_health(cluster, policy).leader
    if node is None:
        return RecoveryPlan(RecoveryDecision.WAIT, _find_obstacle(cluster, policy))
    return RecoveryPlan(
        RecoveryDecision.RESTART,
        f"{uninstall.cause}. This command will cancel it, and the cluster keeps all of its data.",
        address=node.address,
        raft_id=fence.holder_id if fence else str(node.raft_id),
        unfinished=uninstall,
    )


def refuse_overwrite(reason: str) -> RecoveryPlan:
    """Return the plan that leaves the cluster's data as it is, for a reason given as sentences."""
    return RecoveryPlan(RecoveryDecision.WAIT, f"The snapshot was not restored. {reason}")


def _find_obstacle(cluster: ClusterObservation, policy: Policy) -> str:
    """Return why the membership can't be changed now, or an empty string."""
    own_record = cluster.restore.sentence if cluster.restore else ""
    problems = [text for text in (*cluster.unsupported, *cluster.unknown) if text != own_record]
    health = evaluate_health(cluster, policy)
    if problems or health.leader is None:
        return " ".join(problems) or health.why_leaderless
    if cluster.membership is not MemberListSource.CONFIRMED:
        return "The member list was not confirmed by a quorum."
    if not health.leader.task:
        return f"AWS is stopping the leader, {health.leader.address}. Wait for its replacement."
    if cluster.replacement:
        return "A node is being replaced. Wait until `quorumshift replace` has finished."
    return ""


def _explain_missing_target(data: HasData, leader: Node | None) -> str:
    """Return why no task could restore the snapshot, or an empty string."""
    responding = {address for address, has_data in data.items() if has_data is not None}
    if leader is None or leader.address not in responding:
        return (
            "The leader did not respond on raft.recovery_port, so its data could not be brought "
            "back after a failure. Run `quorumshift doctor`."
        )
    if responding == {leader.address}:
        return (
            "A second task must load the snapshot, and none responded on raft.recovery_port. "
            "Check the ECS service's events."
        )
    return ""


def choose_shrink_step(cluster: ClusterObservation, data: HasData, policy: Policy) -> ShrinkStep:
    """Choose the next step of a restore whose cluster isn't fenced yet."""
    health = evaluate_health(cluster, policy)
    leader = health.leader
    if (obstacle := _find_obstacle(cluster, policy)) or leader is None:
        return ShrinkStep(ShrinkAction.WAIT, obstacle)
    others = [node for node in cluster.nodes if node is not leader]
    members = [node for node in others if node.raft_id]
    if cluster.restore is None:
        # etcd adds no learner while a voter is unreachable, or while it has another learner.
        members = [node for node in members if node.role is RaftRole.LEARNER or not node.report]
        if not members:
            return ShrinkStep(ShrinkAction.MARK, leader=leader.address)
    if members:
        # Removing a healthy voter before an unhealthy one could cost the quorum.
        member = min(members, key=lambda node: (node in health.healthy, node.address))
        return ShrinkStep(ShrinkAction.REMOVE, str(member.raft_id), leader.address)
    if cluster.restore and cluster.restore.is_uninstall:
        return ShrinkStep(ShrinkAction.FENCE, UNINSTALL, leader.address)
    empty = [node for node in others if node.task and data.get(node.address) is False]
    if not empty:
        return ShrinkStep(ShrinkAction.WAIT, "No other task has reported an empty disk.")
    return ShrinkStep(ShrinkAction.FENCE, min(empty, key=_rank_target).address, leader.address)


def is_quorum_gone(cluster: ClusterObservation, voters: Sequence[Node]) -> bool:
    """Whether too few of the last known ``voters`` still have a task to ever form a quorum."""
    running = {node.address for node in cluster.nodes if node.task or node.stopping}
    return bool(voters) and sum(node.address in running for node in voters) < quorum(len(voters))


def _rank_target(node: Node) -> tuple[bool, bool, bool, str]:
    """Return a sort key that prefers the tasks that neither ECS nor AWS is likely to stop."""
    return node.locked_until is None, node.spot, not node.ready, node.address


def why_not_leading(cluster: ClusterObservation, fence: Fence, policy: Policy) -> str:
    """Return why the target doesn't lead a cluster that we can manage, or an empty string.

    While the holder doesn't respond, nothing shows the restore, and the reconciler adds voters to
    the restored cluster. Any of them may lead by now.
    """
    target = fence.target
    if cluster.restore and cluster.restore.blocks_writes:
        return (
            f"{target} did not start from the snapshot, or rejected the credentials in raft.secret."
        )
    if obstacle := _find_obstacle(cluster, policy):
        return obstacle
    is_old = any(node.address == fence.holder for node in cluster.voters)
    has_new_cluster = cluster.restore is not None and cluster.restore.has_new_cluster
    return f"{target} is not the only voter." if is_old and not has_new_cluster else ""


def list_old_tasks(cluster: ClusterObservation, data: HasData, fence: Fence) -> list[str]:
    """Return the ARNs of the tasks to stop once the restored member leads, because they could never
    join. These are the holder's, and any other that may have leftover data."""
    return [
        node.task
        for node in cluster.nodes
        if node.task and not node.raft_id and node.address != fence.target
        if node.address == fence.holder or data.get(node.address) is not False
    ]
