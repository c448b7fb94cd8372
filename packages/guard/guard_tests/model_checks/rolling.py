"""Model-checks ``next_move`` in every state of a rolling deployment that an adversary can cause.

Blue tasks are outdated, and green ones are current. Between any two of the guard's steps, the
adversary may:

- crash or freeze a node, move leadership, or change the desired count
- deploy again or roll back, in one service or in all
- open, pause or close the gate, or mark the version as bad
- make a node join, or a removed one rejoin, if the server promotes automatically
- delay ECS indefinitely, and make it ignore ``minimumHealthyPercent``

The adversary never exceeds the tolerance. A node fails only if the voters that ECS leaves running
are a quorum without it, and a service is updated only while the locked voters are a quorum. No step
of the guard may break that locked quorum. Left alone, every run must end with current, locked
voters.
"""

import math
import random
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from graphlib import CycleError, TopologicalSorter
from itertools import chain, islice
from typing import NamedTuple

from guard_tests.crash.scheduler import Shape
from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Node, RaftRole
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.handover.cluster_analysis import analyse_cluster
from quorumshift.domain.handover.steps import Step, StepKind
from quorumshift.domain.rules import Gate, Rule
from quorumshift_guard.decisions.nodes import next_move
from quorumshift_guard.model.moves import Move
from quorumshift_guard.model.services import ServiceTasks
from tests.domain.handover.model.worlds import (
    BLUE,
    ETCD,
    FREE,
    GREEN,
    LOCKED,
    NONE,
    OUTSIDE,
    VOTER,
    InvariantViolation,
    N,
    Nodes,
    apply_step,
    count_healthy_voters,
    count_locked_voters,
    count_locks,
    observe,
    quorum_size,
    survives_stop,
)

OPEN, PAUSED, CLOSED = None, Gate(Rule.APPROVAL, ""), Gate(Rule.HELD, "")
BAD = "bad"
"""Stands for a gate: it is open, and no outdated task may be replaced."""
_SWAPPED = {BLUE: GREEN, GREEN: BLUE, NONE: NONE}
_OUTDATED = {BLUE: BLUE, GREEN: BLUE, NONE: NONE}


class Moment(NamedTuple):
    """One state of the model. A node that is alive but has no colour is stopping. A static member
    that is ``taken`` has a new task, which will respond."""

    services: tuple[Nodes, ...]
    desired: int
    """The desired count of each service."""
    faults: int
    """How many nodes may still fail."""
    changes: int
    """How many more deployments, rollbacks or changes of the desired count may happen."""

    @property
    def nodes(self) -> Nodes:
        """The nodes of all services. A node's index is its address."""
        return tuple(node for service in self.services for node in service)

    def having(self, nodes: Iterable[N]) -> Moment:
        """Return a copy with all nodes replaced by these, in order."""
        replacements = iter(nodes)
        return self.of(tuple(islice(replacements, len(service))) for service in self.services)

    def changing(self, at: int, **changes: object) -> Moment:
        """Return a copy with these fields changed in the node at index ``at``."""
        return self.having(
            n._replace(**changes) if i == at else n for i, n in enumerate(self.nodes)
        )

    def of(self, services: Iterable[Iterable[N]]) -> Moment:
        """Return a copy with these services, sorted, and without non-members that have exited."""
        left = (
            [n for n in service if n.colour != NONE or n.role or n.alive] for service in services
        )
        return self._replace(services=tuple(sorted(tuple(sorted(service)) for service in left)))


@dataclass
class RollingCheck:
    """Visits the reachable states, and raises ``InvariantViolation`` if one is unsafe."""

    shape: Shape
    size: int = 3
    dialect: Capabilities = ETCD
    counts: tuple[int, ...] = ()
    """The desired counts that the adversary may set."""
    most: float = math.inf
    """How many moments are visited, along random paths."""
    swaps_leaders_lock: bool = False
    """Allows the brief gap while the leader's lock moves to another task, on a server without
    leadership transfer (see docs/concepts/guarantees.md)."""
    decide: Callable[..., Move] = next_move
    calm: dict[Moment, tuple[Moment, ...]] = field(default_factory=dict)
    """What follows each moment without an event, while the gate is open."""
    _moves: dict[object, Move] = field(default_factory=dict)

    def run(self, *, faults: int, changes: int) -> set[Moment]:
        """Check all that can follow when every service was updated; return the moments."""
        voters = [N(BLUE, VOTER, leads=index == 0, lock=LOCKED) for index in range(self.size)]
        services = [[node] for node in voters] if self.shape.per_node else [voters]
        todo = [Moment((), len(services[0]), faults, changes).of(services)]
        visited, rng = set(todo), random.Random(0)
        while todo and len(self.calm) < self.most:
            # Occasionally jump to another path, or a sample would cover only the ends of runs.
            moment = todo.pop(-1 if rng.randrange(10) else rng.randrange(len(todo)))
            self._require(survives_stop(moment.nodes, BLUE), "ECS can stop the quorum", moment)
            self.calm[moment] = (*self._step(moment, OPEN), *self._by_itself(moment))
            if not self.calm[moment]:
                self._check_done(moment)
            gated = (self._step(moment, gate) for gate in (PAUSED, CLOSED, BAD))
            following = [*self.calm[moment], *chain(*gated), *self._events(moment)]
            for after in rng.sample(following, len(following)):
                if after not in visited:
                    visited.add(after)
                    todo.append(after)
        try:
            TopologicalSorter(self.calm).prepare()
        except CycleError as error:
            raise InvariantViolation(f"the steps go in circles: {error.args[1]}") from None
        return visited

    # Our steps

    def _move(self, moment: Moment, gate: Gate | str | None) -> Move:
        key = (moment.services, moment.desired, gate)
        if key not in self._moves:
            indexes, services = iter(range(len(moment.nodes))), []
            for number, service in enumerate(moment.services):
                colours = {f"task/{next(indexes)}": node.colour for node in service}
                services.append(
                    ServiceTasks(
                        name=str(number),
                        desired=moment.desired,
                        tasks=frozenset(task for task in colours if colours[task] != NONE),
                        outdated=frozenset(task for task in colours if colours[task] == BLUE),
                        surges=not self.shape.stops_first,
                        may_retire=gate != BAD,
                    )
                )
            analysis = analyse_cluster(self._observe(moment), self.dialect, Policy())
            effective_gate = OPEN if gate == BAD else gate
            self._moves[key] = self.decide(
                analysis, services, effective_gate, managed=not self.shape.static
            )
        return self._moves[key]

    def _observe(self, moment: Moment) -> ClusterObservation:
        """An unreachable static member is listed by name, and its task looks like a non-member."""
        observation = observe(moment.nodes, moment.desired * len(moment.services))
        nodes: list[Node] = []
        for node in observation.nodes:
            if self.shape.static and node.task and not node.report:
                name = f"name-{node.address}"
                nodes.append(Node(name, Colour.NONE, RaftRole.VOTER, raft_id=node.raft_id))
                nodes.append(replace(node, role=RaftRole.NON_MEMBER, raft_id=None))
            elif node.task or node.raft_id:
                nodes.append(node)
        return replace(observation, nodes=tuple(nodes))

    def _step(self, moment: Moment, gate: Gate | str | None) -> Iterator[Moment]:
        move, before = self._move(moment, gate), moment.nodes
        if move.is_fully_healthy:
            # New voters that came by themselves wait for the gate without a slot.
            all_locked = (
                count_healthy_voters(before) == count_locked_voters(before)
                or self.dialect.automatic_promotion
            )
            whole = all_locked and count_locked_voters(before) >= moment.desired * len(
                moment.services
            )
            self._require(whole, "called whole, and a vote is missing or unlocked", moment)
        if move.step:
            after = apply_step(before, move.step, self.dialect)
            self._check_step(moment, gate, move.step, after)
            yield moment.having(after)

    def _check_step(
        self, moment: Moment, gate: Gate | str | None, step: Step, after: Nodes
    ) -> None:
        def require(holds: bool, violation: str) -> None:
            self._require(holds, f"{violation}: {step.kind} {step.address}, gate {gate}", moment)

        before, wanted = moment.nodes, moment.desired * len(moment.services)
        changes = step.kind in (StepKind.ADMIT, StepKind.PROMOTE, StepKind.REMOVE)
        require(not (changes and self.shape.static), "a static membership is changed")
        if self.dialect.automatic_promotion and step.kind is StepKind.REMOVE and not self.counts:
            require(before[int(step.address)].colour != GREEN, "a new member is removed for good")
        if _is_guarded(before) and not _is_guarded(after):
            swaps = self.swaps_leaders_lock and self._swaps_lock(moment, step, after)
            require(swaps, "the locked voters are no quorum")
        most = max(moment.desired, *map(count_locks, moment.services))
        require(max(map(count_locks, moment.having(after).services)) <= most, "too many locks")
        if _count_surviving_voters(after) < _count_surviving_voters(before):
            least = min(self.size, wanted) - self.shape.stops_first
            require(
                _count_surviving_voters(after) >= least, "a second node goes while one is missing"
            )
        if gate in (CLOSED, BAD) and count_locked_voters(before) <= wanted:
            outdated = [[n for n in nodes if n.colour == BLUE] for nodes in (before, after)]
            old, now = (count_locked_voters(tuple(nodes)) for nodes in outdated)
            require(now >= old, "a voter is given up for a bad version")

    def _swaps_lock(self, moment: Moment, step: Step, after: Nodes) -> bool:
        """Whether this step releases the leader, and the next one restores a locked quorum."""
        if step.kind is not StepKind.RELEASE or not moment.nodes[int(step.address)].leads:
            return False
        then = moment.having(after)
        lock = self._move(then, OPEN).step
        return bool(lock) and _is_guarded(apply_step(then.nodes, lock, self.dialect))

    def _check_done(self, moment: Moment) -> None:
        nodes, move = moment.nodes, self._move(moment, OPEN)
        done = all(node.colour == GREEN and node.votes and node.lock for node in nodes)
        # Nobody joins beside a frozen voter, and it keeps its vote while another one is missing.
        frozen = any(node.role == VOTER and node.lock and not node.alive for node in nodes)
        waits = frozen and sum(node.role == VOTER for node in nodes) < self.size
        self._require((done and move.is_fully_healthy) or waits, f"stuck: {move.reason}", moment)

    # What Raft and ECS do

    def _by_itself(self, moment: Moment) -> Iterator[Moment]:
        """Yield the states that Raft and ECS reach without the guard or the adversary."""
        if not any(node.leads for node in moment.nodes):
            yield from self._elections(moment)
        for index, node in enumerate(moment.nodes):
            if node.colour == NONE and node.alive:
                yield moment.changing(index, alive=False, leads=False, caught=True)
            elif node.alive and not node.caught:
                yield moment.changing(index, caught=True)
            elif node.taken or (node.colour == GREEN and not node.alive):
                yield moment.changing(index, alive=True, caught=not node.taken, taken=False)
        yield from self._stops(moment, math.ceil(moment.desired * self.shape.least / 100))
        for number, service in enumerate(moment.services):
            running = sum(node.colour != NONE or node.alive for node in service)
            current = sum(node.colour == GREEN for node in service)
            if current < moment.desired and running < moment.desired * self.shape.most // 100:
                back = N(GREEN, VOTER, alive=False, taken=True)
                started = (back,) if self.shape.static else (*service, N(GREEN, OUTSIDE))
                yield moment.of(
                    (*moment.services[:number], started, *moment.services[number + 1 :])
                )

    def _stops(self, moment: Moment, least: int) -> Iterator[Moment]:
        """ECS stops an unlocked task that it does not want, if ``least`` stay healthy."""
        homes = (service for service in moment.services for _ in service)
        for index, (node, service) in enumerate(zip(moment.nodes, homes, strict=True)):
            surplus = sum(peer.colour == GREEN for peer in service) > moment.desired
            unwanted = node.colour == BLUE or (node.colour == GREEN and surplus)
            healthy = sum(peer.colour != NONE and peer.alive for peer in service)
            if unwanted and not node.lock and (not node.alive or healthy > least):
                yield moment.changing(index, colour=NONE, taken=False)

    def _elections(self, moment: Moment) -> Iterator[Moment]:
        for index, node in enumerate(moment.nodes):
            if node.votes and not node.leads:
                yield moment.having(
                    n._replace(leads=index == i) for i, n in enumerate(moment.nodes)
                )

    # The adversary

    def _events(self, moment: Moment) -> Iterator[Moment]:
        yield from self._elections(moment)
        yield from self._stops(moment, 0)
        yield from self._joins(moment)
        less = moment._replace(faults=moment.faults - 1)
        for index, node in enumerate(moment.nodes):
            if node.colour == BLUE and not node.alive and not node.taken:
                yield moment.changing(index, alive=True)
            if moment.faults and node.alive and node.role and node.colour != NONE:
                frozen = less.changing(index, alive=False, leads=False, caught=True)
                if survives_stop(frozen.nodes, BLUE):
                    yield frozen
                    yield less.changing(
                        index, alive=False, leads=False, caught=True, colour=NONE, lock=FREE
                    )
        if moment.changes and _is_guarded(moment.nodes):
            yield from self._changes(moment._replace(changes=moment.changes - 1))

    def _joins(self, moment: Moment) -> Iterator[Moment]:
        """A joining node counts only once it has caught up, so it cannot spend the tolerance."""
        for index, node in enumerate(moment.nodes if self.dialect.automatic_promotion else ()):
            if node.role == OUTSIDE and node.alive and node.colour != NONE:
                both = (
                    moment.changing(index, role=VOTER, caught=caught) for caught in (False, True)
                )
                yield from (joined for joined in both if survives_stop(joined.nodes, BLUE))

    def _changes(self, moment: Moment) -> Iterator[Moment]:
        """Yield the states after a rollback, a new deployment, or a change of the desired count."""
        every = range(len(moment.services))
        for colours in (_SWAPPED, _OUTDATED):
            for which in (every, *([number] for number in every)):
                yield moment.of(
                    [
                        n._replace(colour=colours[n.colour]) if number in which else n
                        for n in service
                    ]
                    for number, service in enumerate(moment.services)
                )
        yield from (moment._replace(desired=count) for count in self.counts)

    def _require(self, holds: bool, violation: str, moment: Moment) -> None:
        if not holds:
            raise InvariantViolation(f"{violation}, in {moment}")


def _count_surviving_voters(nodes: Nodes) -> int:
    """How many healthy voters ECS leaves running."""
    return sum(node.votes and (node.colour == GREEN or node.lock != FREE) for node in nodes)


def _is_guarded(nodes: Nodes) -> bool:
    """Whether no deployment can stop the quorum."""
    return count_locked_voters(nodes) >= quorum_size(nodes)


def find_fragile_states(moments: Iterable[Moment]) -> set[tuple[int, int, int]]:
    """Find the states in which a rollback plus one crash would lose the quorum, if the guard
    doesn't run in between. Return each as counts of (voters, healthy voters, locked healthy
    voters)."""
    return {
        (sum(node.role == VOTER for node in nodes), count_healthy_voters(nodes), locked)
        for nodes in (moment.nodes for moment in moments)
        if (locked := count_locked_voters(nodes)) - 1 < quorum_size(nodes)
    }
