"""Decides the next step of a rolling deployment, for one service or one for each node.

A task is *current* if its service's primary deployment started it, and *outdated* if not. ECS stops
an outdated task as soon as it has no lock. So the order of the releases is the order of the update,
and a rollback is only an update towards another primary deployment.

:func:`next_move` keeps no state. It takes the first of these that applies:

1. Keep the locks in order: renew them, release those of non-members, lock every healthy voter.
2. Finish the change of members that has begun, or undo it if the gate is closed.
3. If the gate is open and the cluster can spare a node, begin with the next one: unhealthy nodes
   first, the leader last.

A node is replaced in one of two ways. *Swap*: a current task runs beside it, gets a vote, and then
the old member is removed and released. *Restart*: the old task is released first, and the cluster
is one voter short until its successor votes. A static membership always restarts.

Where the Raft promotes new nodes by itself, nobody can hold back or undo a vote. ECS's percentages
limit the new voters, the gate holds back only the old member's removal, and a dead member is
removed first of all: a version that keeps crashing would add one after the other.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum

from quorumshift.domain.cluster.observation import Colour, Node, RaftRole, quorum
from quorumshift.domain.handover.facts import Facts
from quorumshift.domain.handover.locks import is_ours, is_pinned, lock_step, renewal_step
from quorumshift.domain.handover.planner import plan
from quorumshift.domain.handover.steps import Goal, PlanDecision, Step, StepKind
from quorumshift.domain.text import comma_list


@dataclass(frozen=True, slots=True)
class ServiceTasks:
    """One ECS service. ``tasks``, ``outdated``: ARNs of tasks that should run."""

    name: str
    desired: int
    tasks: frozenset[str]
    outdated: frozenset[str]
    surges: bool
    """Whether ``maximumPercent`` lets ECS start a task before it stops one."""
    may_retire: bool = True
    """Whether its outdated tasks may be replaced. Not if its primary deployment is known as bad."""


class Gate(StrEnum):
    """What the checks between two nodes allow."""

    OPEN = "open"
    """The next node may begin."""
    PAUSED = "paused"
    """A swap that has begun is finished, and no other begins."""
    CLOSED = "closed"
    """A swap that has begun is undone, if the old member is still there."""


@dataclass(frozen=True, slots=True)
class Move:
    """A step, or what to wait for."""

    reason: str
    step: Step | None = None
    at_rest: bool = False
    """No change of members is under way, and every voter that can be locked is locked."""
    whole: bool = False
    """At rest, and all wanted voters are healthy."""


def next_move(facts: Facts, services: Sequence[ServiceTasks], gate: Gate, *, managed: bool) -> Move:
    """Return what to do now. ``managed``: we change the members. Never raises."""
    return _Cluster(facts, services, gate, managed).move()


def lock_move(
    facts: Facts, services: Sequence[ServiceTasks], *, managed: bool = False
) -> Step | None:
    """Return the next step that renews or takes locks, or removes a dead member of a Raft that
    promotes by itself. It is safe beside any other actor."""
    cluster = _Cluster(facts, services, Gate.CLOSED, managed)
    return cluster.remove_dead() or cluster.lock()


def settling_move(facts: Facts, services: Sequence[ServiceTasks]) -> Step | None:
    """Return the next step that ends a swap which its execution has left half-done, so that every
    voter is locked again. It gives no vote. Only for managed members, while no execution runs."""
    cluster = _Cluster(facts, services, Gate.CLOSED, managed=True)
    if removal := cluster.remove_dead():
        return removal
    step = cluster.move().step
    if step is None or step.kind in (StepKind.LOCK, StepKind.RELEASE):
        return step
    return step if len(cluster.live) > cluster.wanted else None


class _Cluster:
    def __init__(
        self, facts: Facts, services: Sequence[ServiceTasks], gate: Gate, managed: bool
    ) -> None:
        self.facts, self.services, self.gate, self.managed = facts, services, gate, managed
        self.seen = seen = facts.observation
        self.tasks = [node for node in seen.nodes if node.task]
        self.live = [node for node in seen.voters if node.task]
        self.healthy = [node for node in self.live if node in facts.health.healthy]
        least = min(facts.policy.minimum_voters, len(seen.voters))
        self.wanted = max(seen.desired_voters, least)
        # One service may lose its voter while another has two. The total then looks right.
        gaps = [service.desired - self._voters_of(service) for service in services]
        self.short = len(self.live) < self.wanted or min(gaps) < 0 < max(gaps)
        self.whole = len(self.healthy) == len(seen.voters) and not (self.short or seen.incomplete)
        self.automatic = managed and facts.capabilities.automatic_promotion

    def move(self) -> Move:
        if not self.facts.known or self.seen.unsupported:
            why = " ".join((*self.seen.unsupported, *self.facts.problems))
            return _do(self.lock()) or Move(why or self.facts.health.why_leaderless)
        if removal := _do(self.remove_dead()):
            return removal
        victim = self._victim()
        leaving = victim if victim and self._stops_as_voter(victim) else None
        if locking := _do(self._release_non_members() or self.lock(but=leaving)):
            return locking
        if leaving:
            return self._stop(leaving)
        change = self._follow_promotions if self.automatic else self._change_members
        if self.managed and (changing := change(victim)):
            return changing
        return Move(self._awaited(victim), at_rest=True, whole=self.whole)

    # Locks

    def lock(self, but: Node | None = None) -> Step | None:
        if renewal := renewal_step(self.seen, frozenset(), self.facts.policy):
            return renewal
        voters = self.healthy if self.facts.known else [one for one in self.live if one.report]
        for service in self.services:
            its = [node for node in self.tasks if node.task in service.tasks]
            free = self._free_slots(service)
            unlocked = [n for n in its if n in voters and n is not but and not self._is_locked(n)]
            if chosen := sorted(unlocked, key=self._is_current)[: max(0, free)]:
                return lock_step(StepKind.LOCK, chosen, "ECS must not stop a task that votes.")
        return None

    def _free_slots(self, service: ServiceTasks) -> int:
        """How many more of its tasks ECS would protect."""
        return service.desired - sum(
            self._is_locked(n) for n in self.tasks if n.task in service.tasks
        )

    def _release_non_members(self) -> Step | None:
        """A static member is listed by name. While it is unreachable its task looks like a
        non-member, so only ``_stop`` may release it."""
        for node in self.tasks if self.managed else ():
            if node.role is RaftRole.NON_MEMBER and is_ours(node, self.seen.at):
                return lock_step(StepKind.RELEASE, [node], "It is no member, so ECS may stop it.")
        return None

    # The next node

    def _victim(self) -> Node | None:
        """The outdated task whose turn it is, or whose swap has begun."""
        swapping = len(self.live) > self.wanted or self._learners()
        begun = self.managed and not self.automatic and swapping
        if self.gate is Gate.CLOSED or (self.gate is Gate.PAUSED and not begun):
            return None
        outdated = [
            node
            for node in (self.live if self.managed else self.tasks)
            if not self._is_current(node) and self._service(node).may_retire
        ]
        free = [node for node in outdated if not is_pinned(node, self.seen.at)]
        victim = min(free, key=self._turn, default=None)
        if victim is None or self._awaits_successor() or self._lacks_locks(victim):
            return None
        spared = len(self.healthy) > quorum(len(self.seen.voters)) and self.whole
        return victim if spared or victim not in self.healthy else None

    def _lacks_locks(self, victim: Node) -> bool:
        """Whether a second voter would be without a lock: the desired count is too low, or somebody
        else's protection takes a slot."""
        unlocked = sum(not self._is_locked(node) for node in self.healthy if node is not victim)
        return self.seen.desired < self.wanted or unlocked > max(0, len(self.live) - self.wanted)

    def _turn(self, node: Node) -> tuple[bool, bool, bool, bool, str]:
        """An unlocked task keeps its turn, because ECS may be stopping it."""
        has_learner = any(self._service(one) is self._service(node) for one in self._learners())
        voters = [one for one in self.live if self._service(one) is self._service(node)]
        begun = has_learner or len(voters) > self._service(node).desired
        leads = node is self.facts.leader
        return node in self.healthy, not begun, self._is_locked(node), leads, node.address

    def _awaits_successor(self) -> bool:
        """Whether an earlier node is still being replaced, or a current one is down."""
        if self.managed:
            down = any(self._is_current(n) and n not in self.healthy for n in self.live)
            return down or self.short or len(self.seen.voters) != len(self.live)
        counted = [n for n in self.tasks if n in self.healthy or not self._is_current(n)]
        return any(
            sum(node.task in service.tasks for node in counted) < service.desired
            for service in self.services
        )

    def _stops_as_voter(self, victim: Node) -> bool:
        """Whether its task must stop while it votes: it is restarted, or it leads a Raft that
        cannot move leadership, and its successor votes."""
        if not self.managed:
            return True
        if len(self.live) > self.wanted:
            return self._cannot_hand_over(victim)
        service = self._service(victim)
        # A task that fails its health check may be what keeps ECS from making room for another.
        starting = any(n.task in service.tasks - service.outdated for n in self._without_vote())
        in_the_way = victim not in self.healthy and not victim.ready and not starting
        return in_the_way or not (service.surges or self._spares(service))

    def _cannot_hand_over(self, node: Node) -> bool:
        return node is self.facts.leader and not self.facts.capabilities.leadership_transfer

    def _without_vote(self) -> list[Node]:
        return [node for node in self.tasks if node.role is not RaftRole.VOTER]

    def _stop(self, victim: Node) -> Move:
        if not self._is_locked(victim):
            return Move(f"ECS has not stopped {victim.address} yet.")
        if first := _do(_drain(victim) or self._transfer_from(victim)):
            return first
        why = "The cluster can spare it." if victim in self.healthy else "It is not healthy."
        return Move(why, lock_step(StepKind.RELEASE, [victim], why))

    def _transfer_from(self, node: Node) -> Step | None:
        others = [one for one in self.healthy if one is not node]
        if not (
            node is self.facts.leader and self.facts.capabilities.leadership_transfer and others
        ):
            return None
        to = max(others, key=self._is_current)
        return _step(StepKind.TRANSFER, to, f"{node.address} leads, and is next.")

    # Changes of members, if the Raft promotes by itself

    def remove_dead(self) -> Step | None:
        if not (self.automatic and self.facts.known):
            return None
        for node in self.seen.voters:
            if not node.task and node is not self.facts.leader:
                return _step(StepKind.REMOVE, node, "Its task has stopped.")
        return None

    def _follow_promotions(self, victim: Node | None) -> Move | None:
        """Remove the voter that is one too many, or else let a new task join."""
        spares = [node for one in self.services for node in self._spares(one)]
        surplus = len(self.live) > self.wanted
        if victim and (surplus or (spares and victim not in self.healthy)):
            return self._remove(victim)
        if surplus and not any(one.outdated for one in self.services) and (last := self._surplus()):
            return self._remove(last)  # the service was scaled in
        if self.gate is not Gate.OPEN:  # a rollback would stop an unlocked task
            unlocked = (node for node in self.live if not self._is_locked(node))
            if draining := next(filter(None, map(_drain, unlocked)), None):
                return _do(draining)
        guarded = sum(map(self._is_locked, self.healthy)) >= quorum(len(self.seen.voters) + 1)
        for node in spares if guarded else ():
            service = self._service(node)
            needed = self.short and self._voters_of(service) < service.desired
            if needed or (victim and self._service(victim) is service):
                return _do(_step(StepKind.ADMIT, node, "It joins, and its Raft gives it a vote."))
        return None

    def _remove(self, node: Node) -> Move | None:
        if self._cannot_hand_over(node):
            return self._stop(node)
        why = "The cluster can spare it." if node in self.healthy else "It is not healthy."
        return _do(self._transfer_from(node) or _step(StepKind.REMOVE, node, why))

    # Changes of members, if we promote

    def _change_members(self, victim: Node | None) -> Move | None:
        """Follow the planner to the voters that are wanted now; ``None``: they vote."""
        goal = self._goal(victim)
        members = [node for node in self.seen.nodes if node.role is not RaftRole.NON_MEMBER]
        if set(goal) == {node.address for node in self.seen.voters} == {n.address for n in members}:
            surplus = len(self.live) > self.wanted
            return Move(self._awaited(victim)) if surplus else None
        # The locks are decided above, so the planner gets them as given, and changes only members.
        nodes = (
            replace(node, colour=Colour.BLUE, locked_until=math.inf, foreign_until=math.inf)
            if node.task and (node.role is RaftRole.VOTER or node.address in goal)
            else replace(node, locked_until=None, foreign_until=None)
            for node in self.seen.nodes
        )
        given = replace(
            self.seen,
            nodes=tuple(nodes),
            desired=max(len(self.seen.nodes), self.wanted),
            wanted_voters=max(self.wanted, len(goal)),
        )
        found = plan(given, Goal(frozenset(goal)), self.facts.capabilities, self.facts.policy)
        step = found.step
        votes = step and (step.kind is StepKind.PROMOTE or found.admits_voter)
        if step and votes and (first := _do(self._before_vote(step.address, goal))):
            return first
        return None if found.decision is PlanDecision.DONE else Move(found.sentence, step)

    def _before_vote(self, address: str, goal: Sequence[str]) -> Step | None:
        """The step that keeps the locked voters a quorum when this node gets a vote. The planner
        takes every voter for locked, so it may promote beside one that is down."""
        node = self.facts.nodes[address]
        service = self._service(node)
        if self._is_locked(node):
            return None
        if node.role is RaftRole.LEARNER and self._free_slots(service) > 0:
            return lock_step(StepKind.LOCK, [node], "Its task is locked before it votes.")
        if sum(map(self._is_locked, self.healthy)) >= quorum(len(self.seen.voters) + 1):
            return None
        for down in self.seen.voters:
            if down.address not in goal and down not in (*self.healthy, self.facts.leader):
                why = f"It is not healthy, and {address} takes its place."
                return _step(StepKind.REMOVE, down, why)
        return None

    def _goal(self, victim: Node | None) -> list[str]:
        """The addresses that should vote after this swap or repair. It adds and drops one node at
        most, so that no more than one voter lacks a lock."""
        keep = list(self.live)
        if len(keep) > self.wanted:
            keep = [node for node in keep if node is not (victim or self._surplus())]
        elif self.short:
            short = (one for one in self.services if self._voters_of(one) < one.desired)
            spares = [node for one in short for node in self._spares(one)]
            keep += sorted(spares, key=lambda node: node.role is not RaftRole.LEARNER)[:1]
        elif victim and (spares := self._spares(self._service(victim))):
            stays = self._cannot_hand_over(victim)  # it is stopped once its successor votes
            keep = [spares[0], *(node for node in keep if stays or node is not victim)]
        return [node.address for node in keep]

    def _surplus(self) -> Node | None:
        """The voter to remove if there is one too many, and no outdated one may go. ``None``: a new
        voter is still catching up."""
        if self.gate is not Gate.CLOSED and self._awaits_successor():
            return None
        return min(
            self.live,
            key=lambda node: (
                node in self.healthy,
                self._voters_of(self._service(node)) <= self._service(node).desired,
                self._is_locked(node),
                node is self.facts.leader,
                node.address,
            ),
        )

    def _spares(self, service: ServiceTasks) -> list[Node]:
        """Its current tasks that could get a vote, a learner first."""
        found = (
            node
            for node in self.tasks
            if node.task in service.tasks - service.outdated and not node.other_cluster
            if node.role is RaftRole.LEARNER or (node.role is RaftRole.NON_MEMBER and node.ready)
        )
        return sorted(found, key=lambda node: (node.role is not RaftRole.LEARNER, node.address))

    def _learners(self) -> list[Node]:
        return [n for n in self.tasks if n.role is RaftRole.LEARNER and self._is_current(n)]

    def _awaited(self, victim: Node | None) -> str:
        if victim:
            return f"{self._service(victim).name} has no new task that is ready."
        if complaints := self.facts.health.complaints:
            return " ".join(f"{address} {why}." for address, why in sorted(complaints.items()))
        if not self.whole:
            missing = f"{len(self.healthy)} of {self.wanted} voters are there."
            return " ".join(self.seen.incomplete) or missing
        if unlocked := _addresses(node for node in self.healthy if not self._is_locked(node)):
            return f"ECS has no slot to protect {unlocked}."
        if self.seen.desired < self.wanted:
            return f"The desired count is {self.seen.desired}, and {self.wanted} tasks must vote."
        outdated = [node for node in self.tasks if not self._is_current(node)]
        if pinned := _addresses(node for node in outdated if is_pinned(node, self.seen.at)):
            return f"Somebody else protects {pinned}."
        return f"Outdated tasks still run: {_addresses(outdated)}." if outdated else ""

    def _service(self, node: Node) -> ServiceTasks:
        return next(service for service in self.services if node.task in service.tasks)

    def _voters_of(self, service: ServiceTasks) -> int:
        return sum(node.task in service.tasks for node in self.live)

    def _is_current(self, node: Node) -> bool:
        return node.task not in self._service(node).outdated

    def _is_locked(self, node: Node) -> bool:
        return node.address in self.facts.locked


def _do(step: Step | None) -> Move | None:
    return Move(step.reason, step) if step else None


def _step(kind: StepKind, node: Node, reason: str) -> Step:
    return Step(kind, node.address, node.raft_id, node.task, reason)


def _drain(node: Node) -> Step | None:
    if not (node.report and node.report.sole_copies):
        return None
    return _step(StepKind.DRAIN, node, f"Only it has {comma_list(node.report.sole_copies[:5])}.")


def _addresses(nodes: Iterable[Node]) -> str:
    return comma_list(addresses) if (addresses := [node.address for node in nodes]) else ""
