"""Amends a recovery for servers that are halted or stuck (``domain/cluster/server_state.py``).

A stuck node responds, but will never vote again, so it doesn't have to be waited for. Its log may
still have writes that no other node has. To *retire* it is to have it give up its cluster, so that
it can't return beside the recovered one.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from quorumshift.domain.cluster.health import evaluate_health
from quorumshift.domain.cluster.observation import ClusterObservation, Node
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.server_problems import (
    list_halted,
    list_members_past,
    may_be_acknowledged,
)
from quorumshift.domain.cluster.server_state import Stuck
from quorumshift.domain.recovery.quorum_recovery import (
    RecoveryDecision,
    RecoveryPlan,
    advise_stopping,
    plan_recovery,
)
from quorumshift.domain.text import and_list


def plan_around_stuck_nodes(
    cluster: ClusterObservation,
    data: Mapping[str, bool | None] | None,
    *,
    accepts_data_loss: bool,
    prefers_snapshot: bool,
) -> RecoveryPlan:
    """Like ``plan_recovery``, but retire the stuck nodes instead of waiting for them.

    If one may have writes that would be lost, that takes ``accepts_data_loss``. The recovery then
    uses whatever such a node can load of its own snapshot, or else a survivor, or else a backup.
    ``prefers_snapshot`` means that the operator has named a backup.
    """
    stuck = [node for node in cluster.nodes if node.server.stuck]
    if not stuck or data is None:
        return plan_recovery(cluster, data)
    nodes = (
        replace(node, task=None, stopping=False) if node in stuck else node
        for node in cluster.nodes
    )
    plan = plan_recovery(replace(cluster, nodes=tuple(nodes)), data)
    if plan.decision is not RecoveryDecision.RESTART and not plan.all_lost:
        return plan
    survivor = cluster.node(plan.address)
    newer = [node for node in stuck if _may_have_newer_log(node, survivor)]
    plan = replace(plan, retires=tuple(node.address for node in stuck))
    if not newer:
        return plan
    problems = " ".join(
        f"{one.address} {why.complaint}." for one in newer if (why := one.server.stuck)
    )
    if not accepts_data_loss:
        text = (
            f"{problems} A stuck node may have writes that no other node or snapshot has, so don't "
            "stop its task. Find the cause with `quorumshift logs`. If it doesn't go away, run "
            "`quorumshift recover --accept-data-loss` to see what can be recovered."
        )
        return RecoveryPlan(RecoveryDecision.WAIT, text, plan.lost)
    if not (prefers_snapshot and plan.all_lost) and (damaged := _choose_damaged_copy(newer)):
        return _plan_damaged_restart(plan, damaged, cluster, data)
    cost = f"Any writes that only {_list_addresses(newer)} received will be permanently lost."
    reason = problems if plan.all_lost else f"{problems} {plan.reason}"
    return replace(plan, reason=reason, costs=(cost, *plan.costs))


def _may_have_newer_log(stuck: Node, survivor: Node | None) -> bool:
    report = survivor.report if survivor else None
    if report is None or report.last_term is None or not stuck.server.stuck_log:
        return True
    return stuck.server.stuck_log > (report.last_term, report.last_index)


def _choose_damaged_copy(stuck: Sequence[Node]) -> Node | None:
    """Return the node with the newest log among those that can load part of their data."""
    usable = (
        node
        for node in stuck
        if node.task and node.server.stuck is Stuck.BAD_SNAPSHOT and node.server.stuck_id
    )
    return max(usable, key=lambda node: node.server.stuck_log, default=None)


def _plan_damaged_restart(
    plan: RecoveryPlan, damaged: Node, cluster: ClusterObservation, data: Mapping[str, bool | None]
) -> RecoveryPlan:
    unknown = [
        node
        for node in cluster.nodes
        if (node.task or node.stopping) and not (node.report or node.server.stuck)
        if data.get(node.address) is not False
    ]
    if unknown:
        text = f"{_list_addresses(unknown)} may have a complete copy. {advise_stopping(unknown)}"
        return RecoveryPlan(RecoveryDecision.WAIT, text, plan.lost, starting=True)
    text = (
        f"{damaged.address} {Stuck.BAD_SNAPSHOT.complaint}. It has the newest log that can be "
        "used, so it will load that snapshot anyway, and restart as a single-node cluster. The "
        "other tasks will then discard their data and join one at a time."
    )
    cost = (
        "Whatever your snapshot code left out or misreads, and any writes that "
        f"{damaged.address} didn't receive."
    )
    return RecoveryPlan(
        RecoveryDecision.RESTART,
        text,
        plan.lost,
        damaged.address,
        damaged.server.stuck_id,
        (cost,),
        retires=tuple(address for address in plan.retires if address != damaged.address),
        loads_bad_snapshot=True,
    )


def plan_skip(
    cluster: ClusterObservation, policy: Policy, *, accepts_data_loss: bool = False
) -> RecoveryPlan | None:
    """Plan to leave out the command that has halted a cluster with a quorum. Return ``None`` if
    none has, or if a member has applied it. If it may have been acknowledged, that takes
    ``accepts_data_loss``."""
    if not (halted := list_halted(cluster)):
        return None
    entry = halted[0].server.halted_at or 0
    if list_members_past(cluster, entry):
        return None
    problem = f"The cluster has halted, because it can't apply log entry {entry}."
    silent = [
        node
        for node in cluster.nodes
        if node.raft_id and node.task and not (node.report or node.server.stuck)
    ]
    if silent:
        text = (
            f"{problem} {_list_addresses(silent)} did not respond, and may have applied it. "
            f"{advise_stopping(silent)}"
        )
        return RecoveryPlan(RecoveryDecision.WAIT, text, starting=True)
    # Only the leader is certain to have every write that was or may yet be committed.
    leader = evaluate_health(cluster, policy).leader
    if leader is None or leader not in halted or cluster.membership_unknown:
        text = f"{problem} No leader has reached that entry yet. Try again."
        return RecoveryPlan(RecoveryDecision.WAIT, text, starting=True)
    is_safe = not may_be_acknowledged(cluster, entry)
    if not (is_safe or accepts_data_loss):
        text = (
            f"{problem} That command may have been acknowledged, by a voter that is gone or before "
            "a restart. To keep it, deploy a version that can apply it. To give it up, run "
            "`quorumshift recover --accept-data-loss`."
        )
        return RecoveryPlan(RecoveryDecision.WAIT, text)
    text = (
        f"{problem} To keep that command, deploy a version that can apply it. Otherwise, "
        f"{leader.address} can leave it out, restart as a single-node cluster, and apply the rest "
        "of its log. The other tasks will then join one at a time."
    )
    outcome = "It was never acknowledged" if is_safe else "It MAY HAVE BEEN ACKNOWLEDGED"
    cost = (
        f"The command in entry {entry}, and any later copies of it. {outcome}. Every other "
        "acknowledged write is kept."
    )
    return RecoveryPlan(
        RecoveryDecision.RESTART,
        text,
        address=leader.address,
        raft_id=leader.raft_id or "",
        costs=(cost,),
        retires=tuple(node.address for node in cluster.nodes if node.server.stuck),
        skips=entry,
    )


def _list_addresses(nodes: Sequence[Node]) -> str:
    return and_list([node.address for node in nodes])
