"""Builds the steps that drain a node, transfer its leadership and stop its task."""

from quorumshift.domain.cluster.observation import Node
from quorumshift.domain.handover.locks import build_lock_step
from quorumshift.domain.handover.steps import Step, StepKind
from quorumshift.domain.text import comma_list
from quorumshift_guard.decisions.due_nodes import ReplacementPlanner
from quorumshift_guard.model.moves import Move


def plan_stop(planner: ReplacementPlanner, victim: Node) -> Move:
    """Return the next move towards stopping a voter: drain, transfer, then release or stop."""
    why = (
        "The node can be replaced safely."
        if victim in planner.healthy
        else "The node is unhealthy."
    )
    if planner.managed and planner.is_current(victim):  # ECS would keep it without a lock
        final_step = build_step(StepKind.END, victim, why)
    elif planner.is_locked(victim):
        final_step = build_lock_step(StepKind.RELEASE, [victim], why)
    else:
        return Move(f"Waiting for ECS to stop {victim.address}.")
    step = plan_drain(victim) or plan_transfer_from(planner, victim) or final_step
    return Move(step.reason, step)


def plan_transfer_from(planner: ReplacementPlanner, node: Node) -> Step | None:
    """Return the step that moves leadership away from the node, preferably to one that isn't due
    for replacement. Return ``None`` if no transfer is needed or possible."""
    others = [other for other in planner.healthy if other is not node]
    if node is not planner.facts.health.leader or planner.is_immovable_leader(node) or not others:
        return None
    successor = max(others, key=lambda other: other.address not in planner.due)
    return build_step(
        StepKind.TRANSFER, successor, f"{node.address} is the leader and will be replaced next."
    )


def plan_transfer_to_canary(planner: ReplacementPlanner) -> Step | None:
    """Return the step that makes the baking node the leader, if the gate requests it and every
    voter is healthy."""
    successor = (
        planner.observation.node(planner.gate.leader)
        if planner.gate and planner.is_fully_healthy
        else None
    )
    if successor is None or successor is planner.facts.leader:
        return None
    return build_step(StepKind.TRANSFER, successor, "Testing the new version as the leader.")


def plan_drain(node: Node) -> Step | None:
    """Return the step that drains a node, if it has the only copy of some data."""
    if not (node.report and node.report.sole_copies):
        return None
    return build_step(
        StepKind.DRAIN,
        node,
        f"This node has the only copy of {comma_list(node.report.sole_copies[:5])}.",
    )


def build_step(kind: StepKind, node: Node, reason: str) -> Step:
    return Step(kind, node.address, node.raft_id, node.task, reason)


def as_move(step: Step | None) -> Move | None:
    return Move(step.reason, step) if step else None


def as_shared_move(step: Step | None) -> Move | None:
    return Move(step.reason, step, shared=True) if step else None
