"""Decides which nodes are due, which rule holds each, and what the next step is.

ECS stops an outdated task as soon as it has no lock. So the order of the releases is the order of
the update, and a rollback is only an update towards another primary deployment.

:func:`next_move` keeps no state. It takes the first of these that applies:

1. Release what the operator has unlocked. If AWS is stopping a majority that still answers, move
   those votes.
2. Keep the locks in order: release those of non-members, and lock every voter that answers.
3. Finish the change of members that has begun, or undo it if the gate says so.
4. Begin with the first due node, unless a rule holds it.

A node is replaced in one of two ways. *Swap*: another task runs beside it, gets a vote, and then
the old member is removed and released. *Restart*: the old task is released first, and the cluster
is one voter short until its successor votes. A static membership always restarts. In the only
service of a declared server, ECS may start the successor first; it must then be ready first.

A declared node's answers may be about the whole cluster, so they do not tell which node is down.
The locks do: during a deployment, the one node that is away gets its lock only when it is ready.
So ECS remembers it for every execution, and a rollback replaces it at once.

Where the Raft promotes new nodes by itself, nobody can hold back or undo a vote. ECS's percentages
limit the new voters, a gate holds back only the old member's removal, and a dead member is removed
first of all: a version that keeps crashing would add one after the other.

The guard replaces unhealthy nodes first, then any node whose data differs from the others', and
then nodes left over from an unfinished deployment. When a new voter has joined, the guard removes
the old voter in the same Availability Zone. Otherwise, the current leader is replaced last.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from functools import cached_property

from quorumshift.domain.cluster.observation import Colour, Node, RaftRole, quorum
from quorumshift.domain.cluster.replacement import leaving_node
from quorumshift.domain.cluster.replica_consistency import damaged_members, kept_by_alarm
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift.domain.handover.goal import choose_voters
from quorumshift.domain.handover.locks import has_external_protection, has_our_lock, lock_step
from quorumshift.domain.handover.planner import plan, urgent_step
from quorumshift.domain.handover.steps import Goal, PlanDecision, Step, StepKind
from quorumshift.domain.rules import DueNode, Gate, ReplacementReason, Rule
from quorumshift.domain.text import comma_list
from quorumshift.guard.decisions.outage import may_be_cluster_wide_unreadiness
from quorumshift.guard.decisions.rules import GATES, RULES, ForOneNode
from quorumshift.guard.model.moves import Move
from quorumshift.guard.model.services import ServiceTasks, may_run_beside

_FEWEST_DECLARED = 2


def next_move(
    facts: ClusterAnalysis,
    services: Sequence[ServiceTasks],
    gate: Gate | None,
    *,
    managed: bool,
    odd: Collection[str] = (),
    proving: Collection[str] = (),
    skips: Collection[Rule] = (),
    rolls_back: bool = False,
    overruled: bool = False,
) -> Move:
    """Return what to do now. ``managed``: we change the members. ``odd``: the Raft ids whose copy a
    majority has outvoted. ``proving``: the tasks of a version before the end of its bake.
    ``skips``: the rules that hold no node. ``rolls_back``: the new tasks have the version from
    before. ``overruled``: the operator has taken a node down, and the others may have been down
    before it. Never raises."""
    cluster = ReplacementPlanner(
        facts, services, gate, managed, odd, proving, skips, rolls_back, overruled
    )
    return replace(cluster.move(), due=cluster.due_nodes())


def may_lead_first(facts: ClusterAnalysis) -> bool:
    """Whether the first node of a new version may lead the old ones, and hand back to them."""
    return facts.capabilities.leadership_transfer and facts.capabilities.newer_may_lead


class ReplacementPlanner:
    """One observation of the nodes, with what follows from it. ``rules`` asks its predicates."""

    def __init__(
        self,
        facts: ClusterAnalysis,
        services: Sequence[ServiceTasks],
        gate: Gate | None,
        managed: bool,
        odd: Collection[str],
        proving: Collection[str],
        skips: Collection[Rule],
        rolls_back: bool,
        overruled: bool,
    ) -> None:
        self.facts = facts
        self.services = services
        self.gate = gate
        self.managed = managed
        self.observation = cluster = facts.observation
        self.odd = odd
        self.alarmed = damaged_members(cluster)
        self.proving = proving
        self.skips = skips
        self.unlocked = {task for service in services for task in service.unlocked}
        self.rolls_back = rolls_back
        self.overruled = overruled
        self.known: bool = facts.known and not cluster.unsupported
        self.automatic = managed and facts.capabilities.automatic_promotion
        self.homes = {task: service for service in services for task in service.tasks}
        self.tasks = [node for node in cluster.nodes if node.task]
        self.live = [node for node in cluster.voters if node.task]
        self.healthy = [node for node in self.live if node in facts.health.healthy]
        self.learners = [
            node for node in self.tasks if node.role is RaftRole.LEARNER and self._is_current(node)
        ]
        # `replace` has added a task, and that one takes the place of the node that leaves.
        desired = (
            min(cluster.desired, cluster.replacement.tasks)
            if cluster.replacement
            else cluster.desired
        )
        wanted = min(cluster.desired_voters, facts.policy.wanted_voters(desired) or desired)
        fewest = _FEWEST_DECLARED if cluster.declared else facts.policy.minimum_voters
        self.wanted = max(wanted, min(fewest, len(cluster.voters)))
        self.beside = not managed and may_run_beside(services)
        self.surplus = len(self.live) > self.wanted
        # One service may lose its voter while another has two. The total then looks right.
        gaps = [service.desired - self._voters_of(service) for service in services] or [0]
        self.short = len(self.live) < self.wanted or min(gaps) < 0 < max(gaps)
        self.whole = len(self.healthy) == len(cluster.voters) and not (
            self.short or cluster.incomplete
        )

    def move(self) -> Move:
        """Return the first move that applies, in the order of the module's list."""
        if release := _as_shared_move(self._release_unlocked()):
            return release
        if not self.known:
            why = " ".join((*self.observation.unsupported, *self.facts.problems))
            waits = Move(why or self.facts.health.why_leaderless, pending=bool(self.tasks))
            return _as_shared_move(self._lock_voters()) or waits
        if removal := _as_move(self._save_quorum()) or _as_shared_move(self._remove_dead()):
            return removal
        victim = self.victim
        leaving = victim if victim and self._stops_as_voter(victim) else None
        if locking := _as_move(self._release_non_members()) or _as_shared_move(
            self._lock_voters(but=leaving)
        ):
            return locking
        if leaving:
            return self._stop(leaving)
        change = self._follow_promotions if self.automatic else self._change_members
        if changing := (self.managed and change(victim)) or _as_move(self._transfer_for_gate()):
            return changing
        return Move(self._why_waiting(), at_rest=True, whole=self.whole, pending=self._is_pending())

    # Which nodes are due, and in which order

    @cached_property
    def due(self) -> dict[str, ReplacementReason]:
        """Address → why that node is due."""
        outdated = [
            node
            for node in (self.live if self.managed else self.tasks)
            if not self._is_current(node)
        ]
        if self.observation.declared and not outdated:  # each may be the one that a scale-in takes
            crowded = (node for node in self.tasks if self._free_slots(self._service(node)) < 0)
            return {
                node.address: self._why_due(node, ReplacementReason.SURPLUS) for node in crowded
            }
        if any(service.outdated for service in self.services) or not self.managed:
            return {
                node.address: self._why_due(node, ReplacementReason.OUTDATED) for node in outdated
            }
        unwanted = (node for node in self.live if node.address not in self._chosen)
        return {
            node.address: ReplacementReason.ASKED_FOR
            if node.leaving
            else self._why_due(node, ReplacementReason.SURPLUS)
            for node in unwanted
        }

    def _why_due(self, node: Node, otherwise: ReplacementReason) -> ReplacementReason:
        if self.known and node not in self.healthy:
            return ReplacementReason.UNHEALTHY
        return self._service(node).due.get(str(node.task), otherwise)

    @cached_property
    def _chosen(self) -> frozenset[str]:
        """The current nodes that should vote."""
        chosen: list[str] = []
        for service in self.services:
            own_nodes = [
                node
                for node in self.tasks
                if node.task in service.current and not node.other_cluster
            ]
            size = self.wanted if len(self.services) == 1 else max(1, service.desired)
            chosen += choose_voters(
                (node for node in own_nodes if not node.leaving), size, self.observation.at
            )
        return frozenset(chosen)

    @cached_property
    def queue(self) -> list[Node]:
        """The due nodes, in the order of their turns."""
        return sorted(
            (node for node in self.tasks if node.address in self.due), key=self._queue_key
        )

    def _queue_key(self, node: Node) -> tuple[object, ...]:
        """Return the sort key of a due node. ``False`` sorts first."""
        service = self._service(node)
        begun = self._voters_of(service) > service.desired or any(
            self._service(other) is service for other in self.learners
        )
        return (
            not service.may_retire or has_external_protection(node, self.observation.at),
            node in self.healthy,
            node.report is not None,  # the quorum may need one that only lags
            not begun,
            self._is_locked(node),  # ECS may be stopping one that is not
            node.raft_id not in self.alarmed,
            node.raft_id not in self.odd,
            not (self.gate and node.task in self.gate.exempt),
            node.task not in service.unproven,
            not service.has_failures,  # a node that keeps crashing looks healthy in between
            service.due.get(str(node.task))
            is not ReplacementReason.DRAINING,  # it may end at any time
            bool(node.report and node.report.cannot_leave),
            -self._count_on_instance(node),
            -self._voters_by_zone[
                node.zone
            ],  # a new voter takes the place of the old one in its zone
            node is self.facts.health.leader,
            node.address,
        )

    @cached_property
    def _voters_by_zone(self) -> Counter[str]:
        """Zone → its voters, with the next new one if that can be in this zone."""
        spares = [] if self.surplus else self._all_spares()
        coming = {node.zone for node in self.learners or spares}
        return Counter([*(node.zone for node in self.live), *coming])

    def _count_on_instance(self, node: Node) -> int:
        """How many other voters and learners end with its instance."""
        others = (other for other in (*self.live, *self.learners) if other is not node)
        return sum(other.instance == node.instance for other in others) if node.instance else 0

    # The rules

    @cached_property
    def victim(self) -> Node | None:
        """The due node whose turn it is, or whose swap has begun."""
        return next((node for node in self.queue[:1] if not self._rule_for(node)), None)

    def _rule_for(self, node: Node) -> Rule | None:
        """Return the first rule that holds a due node."""
        first_gate = next(iter(GATES))
        for rule, row in RULES.items():
            if rule is first_gate and (gate := self._gate_for(node)):
                return gate
            if isinstance(row, ForOneNode) and rule not in self.skips and row.holds(self, node):
                return rule
        return None

    def _gate_for(self, node: Node) -> Rule | None:
        """Return the rule under which the gate, or a bad version, holds this node."""
        if self._is_gated_by_last_node(node):
            return Rule.ONE_AT_A_TIME
        if self.gate and self.gate.rule not in self.skips and self._is_gated(node):
            return self.gate.rule
        return Rule.BAD_VERSION if self._has_bad_successor(node) else None

    def has_twins(self) -> bool:
        """Whether a static node runs twice."""
        twice = (service for service in self.services if len(service.tasks) > service.desired)
        static = not (self.managed or self.beside)
        return static and any(service.outdated or service.desired <= 1 for service in twice)

    def _has_stand_in(self, node: Node) -> bool:
        """Whether the cluster relies on a new node beside this broken one. That one needs its lock,
        or a rollback would take a second node down."""
        return node not in self.healthy and any(other in self.healthy for other in self._extra)

    def _is_gated(self, node: Node) -> bool:
        """Whether the gate holds this node. A swap that has begun is finished, unless the gate
        undoes it."""
        if self.gate and RULES[self.gate.rule].judges_version and self._has_stand_in(node):
            return False
        if self.gate and node.task in self.gate.exempt:
            return False
        swapping = self.managed and not self.automatic and (self.surplus or self.learners)
        return bool(self.gate and (RULES[self.gate.rule].undoes_swap or not swapping))

    def _is_gated_by_last_node(self, node: Node) -> bool:
        """Whether the cluster is not stable yet because an earlier node is being replaced."""
        stabilising = self.gate is not None and self.gate.rule is Rule.STABILISING
        return stabilising and self._is_gated(node) and self._awaits_successor()

    def _has_bad_successor(self, node: Node) -> bool:
        """Whether its service may retire no node, and none stands in for this one yet."""
        return not (self._service(node).may_retire or self._has_stand_in(node))

    def is_protected_by_others(self, node: Node) -> bool:
        """Whether somebody else has protected its task."""
        return has_external_protection(node, self.observation.at)

    def is_behind_another(self, node: Node) -> bool:
        """Whether another node comes first, or is still being replaced."""
        return node is not self.queue[0] or self._awaits_successor()

    def lacks_successor(self, node: Node) -> bool:
        """Whether a new declared node must be ready beside this one, and is not."""
        comes_first = self.beside and self._service(node).surges and not self._is_current(node)
        is_there = any(other in self.healthy for other in self._extra)
        return comes_first and node in self.healthy and self._is_locked(node) and not is_there

    @cached_property
    def _extra(self) -> list[Node]:
        """The new declared nodes that run beside all the wanted ones."""
        new = (node for node in self.tasks if self._is_current(node) and not self._is_locked(node))
        return [*new] if self.beside and len(self.tasks) > self.observation.desired else []

    def why_alarm_keeps(self, node: Node) -> str:
        """Say why an alarm of the cluster keeps this node; empty: none does. A node that does not
        answer has no copy to keep."""
        return kept_by_alarm(self.observation, node) if node.report else ""

    def why_no_room(self, node: Node) -> str:
        """Say which node that stays lacks room, and so keeps this one; empty: none does."""
        for other in self.tasks if node.report else ():
            if other.report and other.report.no_space_reason and other.address not in self.due:
                return (
                    f"{other.address} {other.report.no_space_reason}, so {node.address} cannot be "
                    "replaced yet."
                )
        return ""

    def due_nodes(self) -> tuple[DueNode, ...]:
        """Return the due nodes in order, each with the rule that holds it."""

        def rule(node: Node) -> Rule | None:
            waits = node is self.victim and not (self.surplus or self._stops_as_voter(node))
            unready = waits and not self._spares(self._service(node))
            return Rule.SUCCESSOR_NOT_READY if unready else self._rule_for(node)

        return tuple(
            DueNode(node.address, self.due[node.address], rule(node)) for node in self.queue
        )

    def _awaits_successor(self) -> bool:
        """Whether an earlier node is still being replaced, or one that stays is down."""
        if self.managed:
            down = any(
                node.address not in self.due and node not in self.healthy for node in self.live
            )
            return down or self.short or len(self.observation.voters) != len(self.live)
        counted = [
            node for node in self.tasks if node in self.healthy or not self._is_current(node)
        ]
        counted = [node for node in self.tasks if node in counted or self._only_echoes(node)]
        return any(
            sum(node.task in service.tasks for node in counted) < service.desired
            for service in self.services
        )

    def _only_echoes(self, node: Node) -> bool:
        """Whether a declared node says no because another is away."""
        return (
            bool(node.report)
            and self._is_locked(node)
            and may_be_cluster_wide_unreadiness(self.observation)
        )

    def lacks_locks(self, victim: Node) -> bool:
        """Whether a second voter would be without a lock: the desired count is too low, or somebody
        else's protection takes a slot."""
        unlocked = sum(not self._is_locked(node) for node in self.healthy if node is not victim)
        return self.observation.desired < self.wanted or unlocked > max(
            0, len(self.live) - self.wanted
        )

    def is_needed(self, node: Node) -> bool:
        """Whether the cluster cannot spare this node now. A voter that answers counts for the
        quorum, even if it lags. A node that the server needs stays, whether or not it's healthy."""
        if node.why_needed:
            return True
        others = sum(other is not node for other in self.healthy)
        if node in self.healthy and not self.whole:
            return True
        if self.observation.declared:
            return self._is_declared_node_needed(node)
        return node.report is not None and others < quorum(len(self.observation.voters))

    def _is_declared_node_needed(self, node: Node) -> bool:
        """Whether a declared cluster cannot spare this node. A ready node goes only while all
        others are ready, and the cluster can spare it. One that is not ready goes if only one is
        missing, or was taken down already. A bad version's nodes do not wait for each other, unless
        every node says no: that may be about just one. If one of them is silent, it is that one.
        """
        down = [other for other in self.tasks if other not in (*self.healthy, *self._extra)]
        others = [other for other in down if other is not node]
        if node in self.healthy:
            return bool(others)
        if (
            not (others and self._is_locked(node))
            or len(self.healthy) >= self.observation.desired - 1
        ):
            return False
        if node.report is None and may_be_cluster_wide_unreadiness(self.observation):
            return False
        are_bad = all(other.task in self._service(other).unproven for other in down)
        is_own = bool(self.healthy) or node.report is None
        return not (are_bad and is_own and all(map(self._is_locked, others)))

    # Locks

    def _lock_voters(self, but: Node | None = None) -> Step | None:
        """Return the step that locks answering voters of one service, as far as it has slots."""
        answering = (node for node in self.live if node.report and node.task not in self.unlocked)
        unlocked = [node for node in answering if node is not but and not self._is_locked(node)]
        unlocked = [node for node in unlocked if node is not self._node_taken_down(but)]
        unlocked.sort(key=lambda node: (node not in self.healthy, self._is_current(node)))
        for service in self.services:
            own_nodes = [node for node in unlocked if node.task in service.tasks]
            if chosen := own_nodes[: max(0, self._free_slots(service))]:
                return lock_step(
                    StepKind.LOCK,
                    chosen,
                    f"Prevents ECS from stopping this {self.observation.noun}.",
                )
        return None

    def _node_taken_down(self, but: Node | None) -> Node | None:
        """Return the declared node that a deployment has taken down, until it is ready. If there
        are several, nobody can tell, and each may have data. The last node of a way back is none:
        nothing would replace it, and the others' no would pass for an echo for ever."""
        if self.overruled:
            return None
        judged = not self.rolls_back and any(node.colour is Colour.GREEN for node in self.tasks)
        deploys = judged or not all(map(self._is_current, self.tasks))
        if not (
            self.observation.declared and deploys and len(self.tasks) >= self.observation.desired
        ):
            return None
        down = (node for node in self.tasks if node not in self.healthy and node is not but)
        away = [node for node in down if not self._is_locked(node)]
        return away[0] if len(away) == 1 else None

    def _release_unlocked(self) -> Step | None:
        """Release our locks on tasks that the operator has unlocked. We may have locked one at that
        very moment."""
        ours = [
            node
            for node in self.tasks
            if node.task in self.unlocked and has_our_lock(node, self.observation.at)
        ]
        return (
            lock_step(StepKind.RELEASE, ours, "An operator unlocked this node.") if ours else None
        )

    def _free_slots(self, service: ServiceTasks) -> int:
        """How many more of its tasks ECS would protect."""
        own_nodes = (node for node in self.tasks if node.task in service.tasks)
        return service.desired - sum(map(self._is_locked, own_nodes))

    def _release_non_members(self) -> Step | None:
        """Release our lock on a task that is no member of a managed cluster. A static member is
        listed by name. While it is unreachable its task looks like a non-member, so only ``_stop``
        may release it."""
        for node in self.tasks if self.managed else ():
            if node.role is RaftRole.NON_MEMBER and has_our_lock(node, self.observation.at):
                return lock_step(
                    StepKind.RELEASE,
                    [node],
                    "The task is not a cluster member, so it is safe to stop.",
                )
        return None

    # A restart

    def _stops_as_voter(self, victim: Node) -> bool:
        """Whether its task must stop while it votes: it is restarted, or it leads a Raft that
        cannot move leadership, and its successor votes."""
        if not self.managed:
            return True
        if self.surplus or self._is_current(victim):
            return self.surplus and self._cannot_hand_over(victim)
        service = self._service(victim)
        # A task that fails its health check may be what keeps ECS from making room for another.
        starting = any(
            node.task in service.current and node not in self.live for node in self.tasks
        )
        in_the_way = victim not in self.healthy and not victim.ready and not starting
        return in_the_way or not (service.surges or self._spares(service))

    def _cannot_hand_over(self, node: Node) -> bool:
        return node is self.facts.health.leader and not self.facts.capabilities.leadership_transfer

    def _stop(self, victim: Node) -> Move:
        """Return the next move towards stopping a voter: drain, transfer, then release or stop."""
        why = (
            "The node can be replaced safely."
            if victim in self.healthy
            else "The node is unhealthy."
        )
        if self.managed and self._is_current(victim):  # ECS would keep it without a lock
            last = _step(StepKind.END, victim, why)
        elif self._is_locked(victim):
            last = lock_step(StepKind.RELEASE, [victim], why)
        else:
            return Move(f"Waiting for ECS to stop {victim.address}.")
        step = _drain(victim) or self._transfer_from(victim) or last
        return Move(step.reason, step)

    def _transfer_from(self, node: Node) -> Step | None:
        """Move leadership away from this node, if possible to one that is not due."""
        others = [other for other in self.healthy if other is not node]
        if node is not self.facts.health.leader or self._cannot_hand_over(node) or not others:
            return None
        successor = max(others, key=lambda other: other.address not in self.due)
        return _step(
            StepKind.TRANSFER, successor, f"{node.address} is the leader and will be replaced next."
        )

    def _transfer_for_gate(self) -> Step | None:
        """Move leadership to the node that bakes."""
        successor = self.observation.node(self.gate.leader) if self.gate and self.whole else None
        if successor is None or successor is self.facts.leader:
            return None
        return _step(StepKind.TRANSFER, successor, "Testing the new version as the leader.")

    def _save_quorum(self) -> Step | None:
        """Move the votes of a majority that AWS is stopping. No gate holds this back, and no lock:
        the tasks end within two minutes."""
        return urgent_step(self.facts, self._all_spares()) if self.managed else None

    # Changes of members, if the Raft promotes by itself

    def _remove_dead(self) -> Step | None:
        """Remove a voter whose task has stopped."""
        for node in self.observation.voters if self.automatic else ():
            if not node.task and node is not self.facts.leader:
                return _step(StepKind.REMOVE, node, "The member's task has stopped.")
        return None

    def _follow_promotions(self, victim: Node | None) -> Move | None:
        """Remove the voter that is one too many, or else let a new task join."""
        spares = self._all_spares()
        if victim and (self.surplus or (spares and victim not in self.healthy)):
            return self._remove(victim)
        if self.gate:  # a rollback would stop an unlocked task
            unlocked = (node for node in self.live if not self._is_locked(node))
            if draining := next(filter(None, map(_drain, unlocked)), None):
                return _as_move(draining)
        guarded = sum(map(self._is_locked, self.healthy)) >= quorum(
            len(self.observation.voters) + 1
        )
        for node in spares if guarded or self.unlocked or self._is_growing() else ():
            service = self._service(node)
            needed = self.short and self._voters_of(service) < service.desired
            if needed or (victim and self._service(victim) is service):
                return _as_move(
                    _step(
                        StepKind.ADMIT,
                        node,
                        "The node is joining and will be promoted to voter automatically.",
                    )
                )
        return None

    def _is_growing(self) -> bool:
        """Whether the cluster has one voter, and no outdated task. A single voter is no quorum of
        two, however it is locked."""
        return len(self.observation.voters) == 1 and not any(
            service.outdated for service in self.services
        )

    def _remove(self, node: Node) -> Move | None:
        """Remove a member. If it leads, move leadership first, or else stop its task."""
        if self._cannot_hand_over(node):
            return self._stop(node)
        why = (
            "The node can be replaced safely." if node in self.healthy else "The node is unhealthy."
        )
        return _as_move(self._transfer_from(node) or _step(StepKind.REMOVE, node, why))

    # Changes of members, if we promote

    def _change_members(self, victim: Node | None) -> Move | None:
        """Follow the planner to the voters that are wanted now; ``None``: they vote."""
        goal = self._goal(victim)
        members = [node for node in self.observation.nodes if node.role is not RaftRole.NON_MEMBER]
        if (
            set(goal)
            == {node.address for node in self.observation.voters}
            == {node.address for node in members}
        ):
            return Move(self._why_waiting()) if self.surplus else None
        # The locks are decided above, so the planner gets them as given, and changes only members.
        nodes = (
            replace(node, colour=Colour.BLUE, locked_until=math.inf, foreign_until=math.inf)
            if node.task and (node.role is RaftRole.VOTER or node.address in goal)
            else replace(node, locked_until=None, foreign_until=None)
            for node in self.observation.nodes
        )
        given = replace(
            self.observation,
            nodes=tuple(nodes),
            desired=max(len(self.observation.nodes), self.wanted),
            wanted_voters=max(self.wanted, len(goal)),
        )
        planned = plan(given, Goal(frozenset(goal)), self.facts.capabilities, self.facts.policy)
        step = planned.step
        votes = step and (step.kind is StepKind.PROMOTE or planned.admits_voter)
        if step and votes and (first := _as_move(self._before_vote(step.address, goal))):
            return first
        return None if planned.decision is PlanDecision.DONE else Move(planned.sentence, step)

    def _before_vote(self, address: str, goal: Sequence[str]) -> Step | None:
        """Return the step that keeps the locked voters a quorum when this node gets a vote. The
        planner takes every voter for locked, so it may promote beside one that is down."""
        node = self.facts.nodes[address]
        if self._is_locked(node) or node.task in self.unlocked:
            return None
        if node.role is RaftRole.LEARNER and self._free_slots(self._service(node)) > 0:
            return lock_step(
                StepKind.LOCK, [node], "The task must be locked before it becomes a voter."
            )
        if sum(map(self._is_locked, self.healthy)) >= quorum(len(self.observation.voters) + 1):
            return None
        for down in self.observation.voters:
            if down.address not in goal and down not in (*self.healthy, self.facts.leader):
                why = f"The node is unhealthy, and {address} is replacing it."
                return _step(StepKind.REMOVE, down, why)
        return None

    def _goal(self, victim: Node | None) -> list[str]:
        """Return the addresses that should vote after this swap or repair. It adds one node at
        most, so that no more than one voter lacks a lock."""
        keep = list(self.live)
        if self.surplus:
            keep = [node for node in keep if node is not (victim or self._one_too_many())]
        elif self.short:
            short = (
                service for service in self.services if self._voters_of(service) < service.desired
            )
            spares = [
                node
                for service in short
                for node in self._spares(service)
                if not self._outvotes_old(node)
            ]
            zones = Counter(node.zone for node in self.live)
            spares.sort(
                key=lambda node: (
                    node not in self.learners,
                    node.spot,
                    self._count_on_instance(node),
                    zones[node.zone],
                )
            )
            keep = [*self._voters_without_hung(), spares[0]] if spares else keep
        elif victim and (spares := self._spares(self._service(victim))):

            def crowds(node: Node) -> bool:
                return self._count_on_instance(node) > (node.instance == victim.instance)

            spare = min(
                spares,
                key=lambda node: (
                    node not in self.learners,
                    crowds(node),
                    node.zone != victim.zone,
                ),
            )
            stays = self._cannot_hand_over(victim)  # it is stopped once its successor votes
            keep = [
                spare,
                *(node for node in self._voters_without_hung() if stays or node is not victim),
            ]
        return [node.address for node in keep]

    def _voters_without_hung(self) -> list[Node]:
        """Return the voters that stay when one is admitted. etcd admits nobody beside a voter that
        does not answer, or is cut off."""

        def goes(node: Node) -> bool:
            free = not self.gate or node.task in {*self._service(node).unproven, *self.gate.exempt}
            return (
                free
                and node in self.queue
                and not has_external_protection(node, self.observation.at)
            )

        return [node for node in self.live if node.knows_leader or not goes(node)]

    def _outvotes_old(self, spare: Node) -> bool:
        """Whether its vote would take from the old version the quorum that it has by itself."""
        old = sum(node.task not in self.proving for node in self.live)
        second = spare.task in self.proving and old < len(self.live)
        return second and quorum(len(self.live)) <= old < quorum(len(self.live) + 1)

    def _one_too_many(self) -> Node | None:
        """Return the voter whose removal undoes a swap that a rule holds. ``None``: a new voter is
        still catching up."""
        if not (self.gate and RULES[self.gate.rule].undoes_swap) and self._awaits_successor():
            return None
        return min(
            self.live,
            key=lambda node: (
                node in self.healthy,
                self._voters_of(self._service(node)) <= self._service(node).desired,
                self._is_locked(node),
                node.address not in self.due,
                node is self.facts.leader,
                node.address,
            ),
        )

    def _all_spares(self) -> list[Node]:
        """Return the tasks that could become voters, across all services."""
        return [node for service in self.services for node in self._spares(service)]

    def _spares(self, service: ServiceTasks) -> list[Node]:
        """Return the service's current tasks that could get a vote, a learner first. A bad version
        has none."""
        candidates = (
            node
            for node in self.tasks
            if node.task in service.current and service.may_retire and not node.other_cluster
            if node.role is RaftRole.LEARNER or (node.role is RaftRole.NON_MEMBER and node.ready)
            if service.outdated or node.address in self._chosen
        )
        return sorted(
            candidates, key=lambda node: (node.role is not RaftRole.LEARNER, node.address)
        )

    # While there is no step

    def _is_pending(self) -> bool:
        """Whether a task will need a lock once it is ready, or a current node must still leave."""
        locked = sum(map(self._is_locked, self.tasks))
        room = any(
            service.may_retire and self._free_slots(service) > 0 for service in self.services
        )
        leaves = (
            any(map(self._is_current, self.queue)) or leaving_node(self.observation) in self.live
        )
        stops = self.observation.declared and bool(
            self.observation.incomplete
        )  # then ``done`` may be due
        return leaves or stops or (room and locked < self.wanted)

    def _why_waiting(self) -> str:
        """Say what the cluster waits for; empty: nothing."""
        if self.victim:
            return f"Waiting for a new task in {self._service(self.victim).name} to become ready."
        for first in self.queue[:1]:
            if kept := self.why_alarm_keeps(first) or self.why_no_room(first):
                return kept
        if complaints := self.facts.health.complaints:
            return " ".join(f"{address} {why}." for address, why in sorted(complaints.items()))
        if not self.whole:
            missing = (
                f"Only {len(self.healthy)} of {self.wanted} {self.observation.noun}s are available."
            )
            return " ".join(self.observation.incomplete) or missing
        if self.queue and self.lacks_successor(self.queue[0]):
            return f"Waiting for a new task in {self._service(self.queue[0]).name} to become ready."
        if self.queue and (report := self.queue[0].report) and report.needed:
            return f"{self.queue[0].address} {report.needed}."
        protected = (*self._extra, *filter(self._is_locked, self.healthy))
        if unlocked := _addresses(node for node in self.healthy if node not in protected):
            return f"Cannot lock {unlocked}: ECS protects at most desiredCount tasks."
        if self.observation.desired < self.wanted:
            desired = self.observation.desired
            return f"The desired count is {desired}, but the cluster needs {self.wanted} voters."
        outdated = [node for node in self.tasks if not self._is_current(node)]
        if pinned := _addresses(
            node for node in outdated if has_external_protection(node, self.observation.at)
        ):
            return f"Another user or tool has enabled scale-in protection on {pinned}."
        return f"Old tasks are still running: {_addresses(outdated)}." if outdated else ""

    def _service(self, node: Node) -> ServiceTasks:
        return self.homes[str(node.task)]

    def _voters_of(self, service: ServiceTasks) -> int:
        return sum(node.task in service.tasks for node in self.live)

    def _is_current(self, node: Node) -> bool:
        return node.task not in self._service(node).outdated

    def _is_locked(self, node: Node) -> bool:
        return node.address in self.facts.locked


def _as_move(step: Step | None) -> Move | None:
    return Move(step.reason, step) if step else None


def _as_shared_move(step: Step | None) -> Move | None:
    return Move(step.reason, step, shared=True) if step else None


def _step(kind: StepKind, node: Node, reason: str) -> Step:
    return Step(kind, node.address, node.raft_id, node.task, reason)


def _drain(node: Node) -> Step | None:
    """Return the step that drains a node, if it has the only copy of some data."""
    if not (node.report and node.report.sole_copies):
        return None
    return _step(
        StepKind.DRAIN,
        node,
        f"This node has the only copy of {comma_list(node.report.sole_copies[:5])}.",
    )


def _addresses(nodes: Iterable[Node]) -> str:
    return comma_list(addresses) if (addresses := [node.address for node in nodes]) else ""
