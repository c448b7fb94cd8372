"""Plans the membership changes of a cluster with managed membership.

On the planner, ``live`` lists the voters that have a task, and ``surplus`` and ``short`` mean that
there are too many or too few. ``unlocked`` tasks were released by the operator, and ``proving``
tasks must still bake. An *unproven* task is an outdated one whose version was never good, or has
failed since.

``victim`` is the node to replace now, a *spare* is a new task that could become a voter, and a
*gate* is a rule that holds all nodes. A *swap* gives a spare a vote and then removes the victim.

If the server promotes new nodes automatically, the guard can't delay or undo a promotion. ECS's
deployment percentages limit the number of new voters, and a gate delays only the old member's
removal. Dead members are removed first, because a crashing version would keep adding more.
"""

import math
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace

from quorumshift.domain.cluster.observation import Colour, Node, RaftRole, quorum
from quorumshift.domain.handover.locks import build_lock_step, has_external_protection
from quorumshift.domain.handover.planner import plan_handover, plan_urgent_step
from quorumshift.domain.handover.steps import Goal, PlanDecision, Step, StepKind
from quorumshift_guard.decisions.due_nodes import ReplacementPlanner
from quorumshift_guard.decisions.node_steps import (
    as_move,
    build_step,
    plan_drain,
    plan_stop,
    plan_transfer_from,
)
from quorumshift_guard.decisions.rules import RULES
from quorumshift_guard.decisions.wait_reasons import explain_wait
from quorumshift_guard.model.moves import Move


def plan_urgent_change(planner: ReplacementPlanner) -> Step | None:
    """Return the step that moves votes away from a majority that AWS is stopping. It waits for no
    gate or lock, because the tasks end within two minutes."""
    return plan_urgent_step(planner.facts, planner.list_all_spares()) if planner.managed else None


def plan_dead_voter_removal(planner: ReplacementPlanner) -> Step | None:
    """Return the step that removes a voter whose task has stopped, if the server promotes
    automatically."""
    if not planner.automatic:
        return None
    for node in planner.observation.voters:
        if not node.task and node is not planner.facts.leader:
            return build_step(StepKind.REMOVE, node, "The member's task has stopped.")
    return None


def plan_automatic_change(planner: ReplacementPlanner, victim: Node | None) -> Move | None:
    """Plan the next change for a server that promotes automatically: remove the surplus or
    unhealthy victim, drain an unlocked voter while a gate is closed, or let a spare join."""
    spares = planner.list_all_spares()
    if victim and (planner.has_extra_voters or (spares and victim not in planner.healthy)):
        return _plan_removal(planner, victim)
    if planner.gate:  # a rollback would stop an unlocked task
        unlocked = (node for node in planner.live if not planner.is_locked(node))
        if draining := next(filter(None, map(plan_drain, unlocked)), None):
            return as_move(draining)
    # The joining node will vote without a lock, so the locked voters must remain a quorum.
    locked_count = sum(map(planner.is_locked, planner.healthy))
    locks_cover_larger_quorum = locked_count >= quorum(len(planner.observation.voters) + 1)
    if not (locks_cover_larger_quorum or planner.unlocked or _is_growing(planner)):
        return None
    for node in spares:
        service = planner.service_of(node)
        needed = planner.lacks_voters and planner.count_voters(service) < service.desired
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
    """Whether the cluster has one voter and no outdated task. It must be allowed to grow, even
    though one locked voter can never be a quorum of two."""
    return len(planner.observation.voters) == 1 and not any(
        service.outdated for service in planner.services
    )


def _plan_removal(planner: ReplacementPlanner, node: Node) -> Move | None:
    """Plan a member's removal. A leader first transfers leadership, or is stopped if it can't."""
    if planner.is_immovable_leader(node):
        return plan_stop(planner, node)
    why = (
        "The node can be replaced safely." if node in planner.healthy else "The node is unhealthy."
    )
    return as_move(plan_transfer_from(planner, node) or build_step(StepKind.REMOVE, node, why))


def plan_explicit_change(planner: ReplacementPlanner, victim: Node | None) -> Move | None:
    """Ask the handover planner for the next step towards the wanted voters, for a server whose
    members the guard promotes. Return ``None`` if there's nothing to change or wait for."""
    goal = _choose_goal(planner, victim)
    members = [node for node in planner.observation.nodes if node.role is not RaftRole.NON_MEMBER]
    if (
        set(goal)
        == {node.address for node in planner.observation.voters}
        == {node.address for node in members}
    ):
        return Move(explain_wait(planner)) if planner.has_extra_voters else None
    # ``node_locks`` handles the locks. Present them as in place, so that only members change.
    nodes = (
        replace(node, colour=Colour.BLUE, locked_until=math.inf, foreign_until=math.inf)
        if node.task and (node.role is RaftRole.VOTER or node.address in goal)
        else replace(node, locked_until=None, foreign_until=None)
        for node in planner.observation.nodes
    )
    observation_with_locks = replace(
        planner.observation,
        nodes=tuple(nodes),
        desired=max(len(planner.observation.nodes), planner.wanted),
        wanted_voters=max(planner.wanted, len(goal)),
    )
    handover_plan = plan_handover(
        observation_with_locks,
        Goal(frozenset(goal)),
        planner.facts.capabilities,
        planner.facts.policy,
    )
    step = handover_plan.step
    adds_voter = step and (step.kind is StepKind.PROMOTE or handover_plan.admits_voter)
    if (
        step
        and adds_voter
        and (preparation := as_move(_plan_before_promotion(planner, step.address, goal)))
    ):
        return preparation
    return (
        None if handover_plan.decision is PlanDecision.DONE else Move(handover_plan.sentence, step)
    )


def _plan_before_promotion(
    planner: ReplacementPlanner, address: str, goal: Sequence[str]
) -> Step | None:
    """Return the lock or removal that must precede a promotion, so that the locked voters remain a
    quorum.

    The handover planner assumes that every voter is locked, so it may promote while a voter is
    down.
    """
    node = planner.facts.nodes[address]
    if planner.is_locked(node) or node.task in planner.unlocked:
        return None
    if node.role is RaftRole.LEARNER and planner.count_free_locks(planner.service_of(node)) > 0:
        return build_lock_step(
            StepKind.LOCK, [node], "The task must be locked before it becomes a voter."
        )
    if sum(map(planner.is_locked, planner.healthy)) >= quorum(len(planner.observation.voters) + 1):
        return None
    for voter in planner.observation.voters:
        if voter.address not in goal and voter not in (*planner.healthy, planner.facts.leader):
            why = f"The node is unhealthy, and {address} is replacing it."
            return build_step(StepKind.REMOVE, voter, why)
    return None


def _choose_goal(planner: ReplacementPlanner, victim: Node | None) -> list[str]:
    """Return the addresses that should vote after this swap or repair. It adds one node at
    most, so that no more than one voter lacks a lock."""
    voters = list(planner.live)
    if planner.has_extra_voters:
        voters = [node for node in voters if node is not (victim or _choose_surplus_voter(planner))]
    elif planner.lacks_voters:
        short_services = (
            service
            for service in planner.services
            if planner.count_voters(service) < service.desired
        )
        spares = [
            node
            for service in short_services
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
        voters = [*_list_voters_except_hung(planner), spares[0]] if spares else voters
    elif victim and (spares := planner.list_spares(planner.service_of(victim))):

        def adds_instance_sharing(node: Node) -> bool:
            leaving_peers = 1 if node.instance == victim.instance else 0
            return planner.count_instance_peers(node) > leaving_peers

        spare = min(
            spares,
            key=lambda node: (
                node not in planner.learners,
                adds_instance_sharing(node),
                node.zone != victim.zone,
            ),
        )
        victim_stays = planner.is_immovable_leader(victim)  # it is stopped once its successor votes
        voters = [
            spare,
            *(
                node
                for node in _list_voters_except_hung(planner)
                if victim_stays or node is not victim
            ),
        ]
    return [node.address for node in voters]


def _list_voters_except_hung(planner: ReplacementPlanner) -> list[Node]:
    """Return the voters to keep when a member is admitted, omitting replaceable ones that know no
    leader. etcd admits no member while a voter is unresponsive or cut off."""

    def is_removable(node: Node) -> bool:
        free = not planner.gate or node.task in {
            *planner.service_of(node).unproven,
            *planner.gate.exempt,
        }
        return (
            free
            and node in planner.queue
            and not has_external_protection(node, planner.observation.at)
        )

    return [node for node in planner.live if node.knows_leader or not is_removable(node)]


def _would_end_old_quorum(planner: ReplacementPlanner, spare: Node) -> bool:
    """Whether promoting a further unbaked node would leave the old version without its own
    quorum."""
    old_voters = sum(node.task not in planner.proving for node in planner.live)
    has_unbaked_peer = spare.task in planner.proving and old_voters < len(planner.live)
    return has_unbaked_peer and quorum(len(planner.live)) <= old_voters < quorum(
        len(planner.live) + 1
    )


def _choose_surplus_voter(planner: ReplacementPlanner) -> Node | None:
    """Choose the voter to remove in order to undo a blocked swap. Return ``None`` while a new voter
    is still catching up."""
    if not (planner.gate and RULES[planner.gate.rule].undoes_swap) and planner.awaits_successor():
        return None
    # Prefer a voter that is unhealthy, then in an overfull service, unlocked, due, or a follower.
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
