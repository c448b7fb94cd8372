"""Plans the membership changes of a cluster with managed membership.

Where the Raft promotes new nodes by itself, nobody can hold back or undo a vote. ECS's percentages
limit the new voters, a gate holds back only the old member's removal, and a dead member is removed
first of all: a version that keeps crashing would add one after the other.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace

from quorumshift.domain.cluster.observation import Colour, Node, RaftRole, quorum
from quorumshift.domain.handover.locks import has_external_protection, lock_step
from quorumshift.domain.handover.planner import plan, urgent_step
from quorumshift.domain.handover.steps import Goal, PlanDecision, Step, StepKind
from quorumshift.guard.decisions.due_nodes import ReplacementPlanner
from quorumshift.guard.decisions.node_steps import (
    as_move,
    build_step,
    plan_drain,
    plan_stop,
    plan_transfer_from,
)
from quorumshift.guard.decisions.rules import RULES
from quorumshift.guard.decisions.wait_reasons import explain_wait
from quorumshift.guard.model.moves import Move


def plan_urgent_change(planner: ReplacementPlanner) -> Step | None:
    """Move the votes of a majority that AWS is stopping. No gate holds this back, and no lock:
    the tasks end within two minutes."""
    return urgent_step(planner.facts, planner.list_all_spares()) if planner.managed else None


def plan_dead_voter_removal(planner: ReplacementPlanner) -> Step | None:
    """Remove a voter whose task has stopped."""
    for node in planner.observation.voters if planner.automatic else ():
        if not node.task and node is not planner.facts.leader:
            return build_step(StepKind.REMOVE, node, "The member's task has stopped.")
    return None


def plan_automatic_change(planner: ReplacementPlanner, victim: Node | None) -> Move | None:
    """Remove the voter that is one too many, or else let a new task join."""
    spares = planner.list_all_spares()
    if victim and (planner.surplus or (spares and victim not in planner.healthy)):
        return _plan_removal(planner, victim)
    if planner.gate:  # a rollback would stop an unlocked task
        unlocked = (node for node in planner.live if not planner.is_locked(node))
        if draining := next(filter(None, map(plan_drain, unlocked)), None):
            return as_move(draining)
    guarded = sum(map(planner.is_locked, planner.healthy)) >= quorum(
        len(planner.observation.voters) + 1
    )
    for node in spares if guarded or planner.unlocked or _is_growing(planner) else ():
        service = planner.service_of(node)
        needed = planner.short and planner.count_voters(service) < service.desired
        if needed or (victim and planner.service_of(victim) is service):
            return as_move(
                build_step(
                    StepKind.ADMIT,
                    node,
                    "The node is joining and will be promoted to voter automatically.",
                )
            )
    return None


def _is_growing(planner: ReplacementPlanner) -> bool:
    """Whether the cluster has one voter, and no outdated task. A single voter is no quorum of
    two, however it is locked."""
    return len(planner.observation.voters) == 1 and not any(
        service.outdated for service in planner.services
    )


def _plan_removal(planner: ReplacementPlanner, node: Node) -> Move | None:
    """Remove a member. If it leads, move leadership first, or else stop its task."""
    if planner.is_immovable_leader(node):
        return plan_stop(planner, node)
    why = (
        "The node can be replaced safely." if node in planner.healthy else "The node is unhealthy."
    )
    return as_move(plan_transfer_from(planner, node) or build_step(StepKind.REMOVE, node, why))


def plan_explicit_change(planner: ReplacementPlanner, victim: Node | None) -> Move | None:
    """Follow the planner to the voters that are wanted now; ``None``: they vote."""
    goal = _choose_goal(planner, victim)
    members = [node for node in planner.observation.nodes if node.role is not RaftRole.NON_MEMBER]
    if (
        set(goal)
        == {node.address for node in planner.observation.voters}
        == {node.address for node in members}
    ):
        return Move(explain_wait(planner)) if planner.surplus else None
    # The locks are decided above, so the planner gets them as given, and changes only members.
    nodes = (
        replace(node, colour=Colour.BLUE, locked_until=math.inf, foreign_until=math.inf)
        if node.task and (node.role is RaftRole.VOTER or node.address in goal)
        else replace(node, locked_until=None, foreign_until=None)
        for node in planner.observation.nodes
    )
    given = replace(
        planner.observation,
        nodes=tuple(nodes),
        desired=max(len(planner.observation.nodes), planner.wanted),
        wanted_voters=max(planner.wanted, len(goal)),
    )
    planned = plan(given, Goal(frozenset(goal)), planner.facts.capabilities, planner.facts.policy)
    step = planned.step
    votes = step and (step.kind is StepKind.PROMOTE or planned.admits_voter)
    if step and votes and (first := as_move(_plan_before_promotion(planner, step.address, goal))):
        return first
    return None if planned.decision is PlanDecision.DONE else Move(planned.sentence, step)


def _plan_before_promotion(
    planner: ReplacementPlanner, address: str, goal: Sequence[str]
) -> Step | None:
    """Return the step that keeps the locked voters a quorum when this node gets a vote. The
    planner takes every voter for locked, so it may promote beside one that is down."""
    node = planner.facts.nodes[address]
    if planner.is_locked(node) or node.task in planner.unlocked:
        return None
    if node.role is RaftRole.LEARNER and planner.count_free_locks(planner.service_of(node)) > 0:
        return lock_step(
            StepKind.LOCK, [node], "The task must be locked before it becomes a voter."
        )
    if sum(map(planner.is_locked, planner.healthy)) >= quorum(len(planner.observation.voters) + 1):
        return None
    for down in planner.observation.voters:
        if down.address not in goal and down not in (*planner.healthy, planner.facts.leader):
            why = f"The node is unhealthy, and {address} is replacing it."
            return build_step(StepKind.REMOVE, down, why)
    return None


def _choose_goal(planner: ReplacementPlanner, victim: Node | None) -> list[str]:
    """Return the addresses that should vote after this swap or repair. It adds one node at
    most, so that no more than one voter lacks a lock."""
    keep = list(planner.live)
    if planner.surplus:
        keep = [node for node in keep if node is not (victim or _choose_surplus_voter(planner))]
    elif planner.short:
        short = (
            service
            for service in planner.services
            if planner.count_voters(service) < service.desired
        )
        spares = [
            node
            for service in short
            for node in planner.list_spares(service)
            if not _would_end_old_quorum(planner, node)
        ]
        zones = Counter(node.zone for node in planner.live)
        spares.sort(
            key=lambda node: (
                node not in planner.learners,
                node.spot,
                planner.count_instance_peers(node),
                zones[node.zone],
            )
        )
        keep = [*_list_voters_except_hung(planner), spares[0]] if spares else keep
    elif victim and (spares := planner.list_spares(planner.service_of(victim))):

        def crowds(node: Node) -> bool:
            return planner.count_instance_peers(node) > (node.instance == victim.instance)

        spare = min(
            spares,
            key=lambda node: (
                node not in planner.learners,
                crowds(node),
                node.zone != victim.zone,
            ),
        )
        stays = planner.is_immovable_leader(victim)  # it is stopped once its successor votes
        keep = [
            spare,
            *(node for node in _list_voters_except_hung(planner) if stays or node is not victim),
        ]
    return [node.address for node in keep]


def _list_voters_except_hung(planner: ReplacementPlanner) -> list[Node]:
    """Return the voters that stay when one is admitted. etcd admits nobody beside a voter that
    does not answer, or is cut off."""

    def goes(node: Node) -> bool:
        free = not planner.gate or node.task in {
            *planner.service_of(node).unproven,
            *planner.gate.exempt,
        }
        return (
            free
            and node in planner.queue
            and not has_external_protection(node, planner.observation.at)
        )

    return [node for node in planner.live if node.knows_leader or not goes(node)]


def _would_end_old_quorum(planner: ReplacementPlanner, spare: Node) -> bool:
    """Whether its vote would take from the old version the quorum that it has by itself."""
    old = sum(node.task not in planner.proving for node in planner.live)
    second = spare.task in planner.proving and old < len(planner.live)
    return second and quorum(len(planner.live)) <= old < quorum(len(planner.live) + 1)


def _choose_surplus_voter(planner: ReplacementPlanner) -> Node | None:
    """Return the voter whose removal undoes a swap that a rule holds. ``None``: a new voter is
    still catching up."""
    if not (planner.gate and RULES[planner.gate.rule].undoes_swap) and planner.awaits_successor():
        return None
    return min(
        planner.live,
        key=lambda node: (
            node in planner.healthy,
            planner.count_voters(planner.service_of(node)) <= planner.service_of(node).desired,
            planner.is_locked(node),
            node.address not in planner.due,
            node is planner.facts.leader,
            node.address,
        ),
    )
