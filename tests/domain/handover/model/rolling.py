"""Checks ``next_move`` in every moment of a rolling deployment that an adversary can bring about.

Blue tasks are outdated, and green ones current. Between any two steps of ours the adversary may

- crash or freeze a node, move leadership, or want another number of tasks
- deploy again or roll back, in one service or in all
- open, pause or close the gate, or mark the version as bad
- have a node join, or a removed one come back, if the Raft promotes by itself
- delay ECS for as long as it likes, and have it ignore ``minimumHealthyPercent``

It never spends more than the tolerance: a node fails only if the voters that ECS leaves running
are a quorum without it, and ECS changes course only while the locked voters are a quorum. No step
of ours may take the second of these away. Left alone, every run ends with current, locked voters.
"""

from __future__ import annotations

import math
import random
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from graphlib import CycleError, TopologicalSorter
from itertools import chain, islice
from typing import NamedTuple

from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Node, RaftRole
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.handover.cluster_analysis import analyse_cluster
from quorumshift.domain.handover.steps import Step, StepKind
from quorumshift.domain.rules import Gate, Rule
from quorumshift.guard.decisions.nodes import next_move
from quorumshift.guard.model.moves import Move
from quorumshift.guard.model.services import ServiceTasks
from tests.crash.rolling.scheduler import Shape
from tests.domain.handover.model.worlds import (
    BLUE,
    ETCD,
    FREE,
    GREEN,
    LOCKED,
    NONE,
    OUTSIDE,
    VOTER,
    Flaw,
    N,
    Nodes,
    apply,
    fit,
    locked_votes,
    locks,
    majority,
    observe,
    survives_stop,
)

OPEN, PAUSED, CLOSED = None, Gate(Rule.APPROVAL, ""), Gate(Rule.HELD, "")
BAD = "bad"
"""Stands for a gate: it is open, and no outdated task may be replaced."""
_SWAPPED = {BLUE: GREEN, GREEN: BLUE, NONE: NONE}
_OUTDATED = {BLUE: BLUE, GREEN: BLUE, NONE: NONE}


class Moment(NamedTuple):
    """Where one run stands. A node without a colour that is alive was told to stop. A static one
    that is ``taken`` has a new task, which will answer."""

    services: tuple[Nodes, ...]
    desired: int
    """Of each service."""
    faults: int
    """How many nodes may still fail."""
    changes: int
    """How often ECS may still change course."""

    @property
    def nodes(self) -> Nodes:
        """Of all services. A node's place here is its address."""
        return tuple(node for service in self.services for node in service)

    def having(self, nodes: Iterable[N]) -> Moment:
        """With these in the places of its nodes."""
        given = iter(nodes)
        return self.of(tuple(islice(given, len(service))) for service in self.services)

    def changing(self, at: int, **how: object) -> Moment:
        """With one node changed."""
        return self.having(n._replace(**how) if i == at else n for i, n in enumerate(self.nodes))

    def of(self, services: Iterable[Iterable[N]]) -> Moment:
        """With these services, sorted, and without the nodes of which nothing is left."""
        left = ([n for n in one if n.colour != NONE or n.role or n.alive] for one in services)
        return self._replace(services=tuple(sorted(tuple(sorted(one)) for one in left)))


@dataclass
class Rolling:
    """Visits the moments that can be reached. A property that does not hold raises ``Flaw``."""

    shape: Shape
    size: int = 3
    dialect: Capabilities = ETCD
    counts: tuple[int, ...] = ()
    """The desired counts that the adversary may set."""
    most: float = math.inf
    """How many moments are visited, along random paths."""
    swaps_leaders_lock: bool = False
    """Allows the moment of docs/reference/guarantees.md that a Raft without a transfer of
    leadership has."""
    decide: Callable[..., Move] = next_move
    calm: dict[Moment, tuple[Moment, ...]] = field(default_factory=dict)
    """What follows each moment without an event, while the gate is open."""
    _moves: dict[object, Move] = field(default_factory=dict)

    def run(self, *, faults: int, changes: int) -> set[Moment]:
        """Check all that can follow when every service was updated; return the moments."""
        voters = [N(BLUE, VOTER, leads=at == 0, lock=LOCKED) for at in range(self.size)]
        services = [[node] for node in voters] if self.shape.per_node else [voters]
        todo = [Moment((), len(services[0]), faults, changes).of(services)]
        seen, dice = set(todo), random.Random(0)
        while todo and len(self.calm) < self.most:
            # Now and then it leaves a path, or it would only see how runs end.
            here = todo.pop(-1 if dice.randrange(10) else dice.randrange(len(todo)))
            self._require(survives_stop(here.nodes, BLUE), "ECS can stop the quorum", here)
            self.calm[here] = (*self._step(here, OPEN), *self._by_itself(here))
            if not self.calm[here]:
                self._check_done(here)
            gated = (self._step(here, gate) for gate in (PAUSED, CLOSED, BAD))
            following = [*self.calm[here], *chain(*gated), *self._events(here)]
            for after in dice.sample(following, len(following)):
                if after not in seen:
                    seen.add(after)
                    todo.append(after)
        try:
            TopologicalSorter(self.calm).prepare()
        except CycleError as error:
            raise Flaw(f"the steps go in circles: {error.args[1]}") from None
        return seen

    # Our steps

    def _move(self, here: Moment, gate: Gate | str | None) -> Move:
        key = (here.services, here.desired, gate)
        if key not in self._moves:
            places, each = iter(range(len(here.nodes))), []
            for number, service in enumerate(here.services):
                colours = {f"task/{next(places)}": node.colour for node in service}
                each.append(
                    ServiceTasks(
                        name=str(number),
                        desired=here.desired,
                        tasks=frozenset(task for task in colours if colours[task] != NONE),
                        outdated=frozenset(task for task in colours if colours[task] == BLUE),
                        surges=not self.shape.stops_first,
                        may_retire=gate != BAD,
                    )
                )
            facts = analyse_cluster(self._observe(here), self.dialect, Policy())
            given = OPEN if gate == BAD else gate
            self._moves[key] = self.decide(facts, each, given, managed=not self.shape.static)
        return self._moves[key]

    def _observe(self, here: Moment) -> ClusterObservation:
        """An unreachable static member is listed by name, and its task looks like a non-member."""
        seen = observe(here.nodes, here.desired * len(here.services))
        nodes: list[Node] = []
        for node in seen.nodes:
            if self.shape.static and node.task and not node.report:
                name = f"name-{node.address}"
                nodes.append(Node(name, Colour.NONE, RaftRole.VOTER, raft_id=node.raft_id))
                nodes.append(replace(node, role=RaftRole.NON_MEMBER, raft_id=None))
            elif node.task or node.raft_id:
                nodes.append(node)
        return replace(seen, nodes=tuple(nodes))

    def _step(self, here: Moment, gate: Gate | str | None) -> Iterator[Moment]:
        move, before = self._move(here, gate), here.nodes
        if move.whole:
            # New voters that came by themselves wait for the gate without a slot.
            all_locked = fit(before) == locked_votes(before) or self.dialect.automatic_promotion
            whole = all_locked and locked_votes(before) >= here.desired * len(here.services)
            self._require(whole, "called whole, and a vote is missing or unlocked", here)
        if move.step:
            after = apply(before, move.step, self.dialect)
            self._check_step(here, gate, move.step, after)
            yield here.having(after)

    def _check_step(self, here: Moment, gate: Gate | str | None, step: Step, after: Nodes) -> None:
        def require(holds: bool, what: str) -> None:
            self._require(holds, f"{what}: {step.kind} {step.address}, gate {gate}", here)

        before, wanted = here.nodes, here.desired * len(here.services)
        changes = step.kind in (StepKind.ADMIT, StepKind.PROMOTE, StepKind.REMOVE)
        require(not (changes and self.shape.static), "a static membership is changed")
        if self.dialect.automatic_promotion and step.kind is StepKind.REMOVE and not self.counts:
            require(before[int(step.address)].colour != GREEN, "a new member is removed for good")
        if _is_guarded(before) and not _is_guarded(after):
            swaps = self.swaps_leaders_lock and self._swaps_lock(here, step, after)
            require(swaps, "the locked voters are no quorum")
        most = max(here.desired, *map(locks, here.services))
        require(max(map(locks, here.having(after).services)) <= most, "too many locks")
        if _kept(after) < _kept(before):
            least = min(self.size, wanted) - self.shape.stops_first
            require(_kept(after) >= least, "a second node goes while one is missing")
        if gate in (CLOSED, BAD) and locked_votes(before) <= wanted:
            outdated = [[n for n in nodes if n.colour == BLUE] for nodes in (before, after)]
            old, now = (locked_votes(tuple(nodes)) for nodes in outdated)
            require(now >= old, "a voter is given up for a bad version")

    def _swaps_lock(self, here: Moment, step: Step, after: Nodes) -> bool:
        """Whether the leader's lock is released, and our very next step mends that."""
        if step.kind is not StepKind.RELEASE or not here.nodes[int(step.address)].leads:
            return False
        then = here.having(after)
        lock = self._move(then, OPEN).step
        return bool(lock) and _is_guarded(apply(then.nodes, lock, self.dialect))

    def _check_done(self, here: Moment) -> None:
        nodes, move = here.nodes, self._move(here, OPEN)
        done = all(node.colour == GREEN and node.votes and node.lock for node in nodes)
        # Nobody joins beside a frozen voter, and it keeps its vote while another one is missing.
        frozen = any(node.role == VOTER and node.lock and not node.alive for node in nodes)
        waits = frozen and sum(node.role == VOTER for node in nodes) < self.size
        self._require((done and move.whole) or waits, f"stuck: {move.reason}", here)

    # What Raft and ECS do

    def _by_itself(self, here: Moment) -> Iterator[Moment]:
        if not any(node.leads for node in here.nodes):
            yield from self._elections(here)
        for at, node in enumerate(here.nodes):
            if node.colour == NONE and node.alive:
                yield here.changing(at, alive=False, leads=False, caught=True)
            elif node.alive and not node.caught:
                yield here.changing(at, caught=True)
            elif node.taken or (node.colour == GREEN and not node.alive):
                yield here.changing(at, alive=True, caught=not node.taken, taken=False)
        yield from self._stops(here, math.ceil(here.desired * self.shape.least / 100))
        for number, service in enumerate(here.services):
            running = sum(node.colour != NONE or node.alive for node in service)
            current = sum(node.colour == GREEN for node in service)
            if current < here.desired and running < here.desired * self.shape.most // 100:
                back = N(GREEN, VOTER, alive=False, taken=True)
                started = (back,) if self.shape.static else (*service, N(GREEN, OUTSIDE))
                yield here.of((*here.services[:number], started, *here.services[number + 1 :]))

    def _stops(self, here: Moment, least: int) -> Iterator[Moment]:
        """ECS stops an unlocked task that it does not want, if ``least`` stay healthy."""
        homes = (service for service in here.services for _ in service)
        for at, (node, service) in enumerate(zip(here.nodes, homes, strict=True)):
            surplus = sum(one.colour == GREEN for one in service) > here.desired
            unwanted = node.colour == BLUE or (node.colour == GREEN and surplus)
            healthy = sum(one.colour != NONE and one.alive for one in service)
            if unwanted and not node.lock and (not node.alive or healthy > least):
                yield here.changing(at, colour=NONE, taken=False)

    def _elections(self, here: Moment) -> Iterator[Moment]:
        for at, node in enumerate(here.nodes):
            if node.votes and not node.leads:
                yield here.having(n._replace(leads=at == i) for i, n in enumerate(here.nodes))

    # The adversary

    def _events(self, here: Moment) -> Iterator[Moment]:
        yield from self._elections(here)
        yield from self._stops(here, 0)
        yield from self._joins(here)
        less = here._replace(faults=here.faults - 1)
        for at, node in enumerate(here.nodes):
            if node.colour == BLUE and not node.alive and not node.taken:
                yield here.changing(at, alive=True)
            if here.faults and node.alive and node.role and node.colour != NONE:
                frozen = less.changing(at, alive=False, leads=False, caught=True)
                if survives_stop(frozen.nodes, BLUE):
                    yield frozen
                    yield less.changing(
                        at, alive=False, leads=False, caught=True, colour=NONE, lock=FREE
                    )
        if here.changes and _is_guarded(here.nodes):
            yield from self._changes(here._replace(changes=here.changes - 1))

    def _joins(self, here: Moment) -> Iterator[Moment]:
        """A joining node counts only once it has caught up, so it cannot spend the tolerance."""
        for at, node in enumerate(here.nodes if self.dialect.automatic_promotion else ()):
            if node.role == OUTSIDE and node.alive and node.colour != NONE:
                both = (here.changing(at, role=VOTER, caught=caught) for caught in (False, True))
                yield from (one for one in both if survives_stop(one.nodes, BLUE))

    def _changes(self, here: Moment) -> Iterator[Moment]:
        every = range(len(here.services))
        for colours in (_SWAPPED, _OUTDATED):
            for which in (every, *([number] for number in every)):
                yield here.of(
                    [n._replace(colour=colours[n.colour]) if number in which else n for n in one]
                    for number, one in enumerate(here.services)
                )
        yield from (here._replace(desired=count) for count in self.counts)

    def _require(self, holds: bool, what: str, here: Moment) -> None:
        if not holds:
            raise Flaw(f"{what}, in {here}")


def _kept(nodes: Nodes) -> int:
    """How many healthy voters ECS leaves running."""
    return sum(node.votes and (node.colour == GREEN or node.lock != FREE) for node in nodes)


def _is_guarded(nodes: Nodes) -> bool:
    """Whether no deployment can stop the quorum."""
    return locked_votes(nodes) >= majority(nodes)


def fragile(moments: Iterable[Moment]) -> set[tuple[int, int, int]]:
    """The moments whose quorum a rollback and one crash end together, if no function runs between
    them: how many nodes vote, how many of them are healthy, and how many of these are locked."""
    return {
        (sum(node.role == VOTER for node in nodes), fit(nodes), locked)
        for nodes in (moment.nodes for moment in moments)
        if (locked := locked_votes(nodes)) - 1 < majority(nodes)
    }
