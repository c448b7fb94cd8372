"""The best path by brute force: every subset of nodes is a state.

This says again, in the simplest way, what may be done and what is better. The planner's search
(groups, packed integers, estimates) is compared with it. It can handle only a few nodes.
"""

from __future__ import annotations

import heapq
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from itertools import count, pairwise
from typing import NamedTuple

from quorumshift.domain.handover.steps import PathRow, StepKind

LEVELS = 8
Cost = tuple[int, ...]


class State(NamedTuple):
    """Who votes, who is locked, and who leads, as addresses."""

    voters: frozenset[str]
    """Who votes."""
    locked: frozenset[str]
    """Who is locked."""
    leader: str
    """Who leads."""


@dataclass(frozen=True)
class Puzzle:
    """What to solve. Blue nodes are called b…, green ones g…, those without a task n…."""

    nodes: frozenset[str]
    """All nodes."""
    goal: frozenset[str]
    """The nodes that should vote in the end."""
    fit: frozenset[str]
    """The healthy nodes."""
    learners: frozenset[str]
    """The learners. While a voter is not healthy only these can be promoted."""
    fully_capable: frozenset[str]
    """The nodes that can remove members and hand leadership over."""
    budget: int
    """How many tasks ECS lets us lock."""
    tolerance: int
    """The tolerance that the policy requires."""
    minimum: int
    """How many healthy voters the policy requires."""
    weakest: int = field(default=0)
    """The lowest tolerance that is allowed on the path."""
    ending: bool = False
    """Whether a task that should leave ends as soon as its lock is given back."""
    has_learners: bool = True
    """Whether a node gets the log before its vote."""
    has_transfer: bool = True
    """Whether leadership can be moved."""
    locks_green: bool = True
    """Whether a green node must be locked for as long as it votes."""

    def need(self, state: State) -> int:
        """A majority of the voters."""
        return len(state.voters) // 2 + 1

    def spare(self, state: State) -> int:
        """The tolerance."""
        return len(state.voters & self.fit) - self.need(state)

    def missing(self, state: State) -> int:
        """How many locks are missing until a quorum of healthy voters is locked."""
        return max(0, self.need(state) - len(state.voters & self.fit & state.locked))

    def exposed(self, state: State) -> frozenset[str]:
        """The green voters that a rollback would end, if that is forbidden."""
        loose = state.voters - state.locked if self.locks_green else ()
        return frozenset(node for node in loose if node.startswith("g"))

    def lacks(self, state: State) -> bool:
        """Whether a green voter that should stay could be locked and is not."""
        return not self.ending and bool(self.exposed(state) & self.fit)

    def held_up(self, state: State) -> int:
        """How many locks would be missing even then, if green voters keep theirs."""
        if not (self.locks_green or self.ending):
            return 0
        green = {node for node in state.voters & state.locked if node.startswith("g")}
        return self.need(state) - len(green & self.fit) - max(0, self.budget - len(green))

    def unlockable(self, state: State) -> int:
        """How many would be missing even if every lock were taken that ECS allows."""
        able = min(len(state.voters & self.fit), self.budget)
        return max(0, self.need(state) - able)

    def may_vanish(self, state: State, colour: str) -> bool:
        """Whether the other voters are a quorum without the nodes of one colour."""
        rest = {node for node in state.voters & self.fit if not node.startswith(colour)}
        return len(rest) >= self.need(state)

    def mixed(self, state: State) -> bool:
        """Whether the loss of either colour would cost the quorum."""
        return not self.may_vanish(state, "b") and not self.may_vanish(state, "g")

    def solved(self, state: State) -> bool:
        """Whether the goal votes and leads, a quorum of it is locked, and nothing else is."""
        done = state.voters == self.goal and state.leader in self.goal and not self.lacks(state)
        return done and state.locked <= self.goal and self.missing(state) <= self.unlockable(state)

    def moves(self, state: State) -> Iterator[State]:
        """Every state that one operation may lead to."""
        for node in self.nodes - state.locked:
            useful = node in self.fit and (node in state.voters or node in self.goal)
            if useful and len(state.locked) < self.budget:
                yield state._replace(locked=state.locked | {node})
        for node in state.locked:
            after = state._replace(locked=state.locked - {node})
            if self.missing(after) <= self.missing(state) and not self.ends_too_many(node, after):
                yield after
        if self.missing(state) > max(self.unlockable(state), self.held_up(state)):
            return
        for after in self.changes(state):
            lower = self.spare(after) < max(0, self.weakest, min(self.tolerance, self.spare(state)))
            fit, fit_before = len(after.voters & self.fit), len(state.voters & self.fit)
            fewer = fit < min(self.minimum, fit_before)
            looser = self.missing(after) > self.missing(state)
            looser |= bool(self.exposed(after) - state.voters)
            short = self.unlockable(after) > self.unlockable(state)
            if not (lower or fewer or looser or short) and self.may_pass(state, after):
                yield after
        for node in state.voters & self.fit - {state.leader}:
            possible = node in self.fully_capable or state.leader in self.fully_capable
            useful = node in self.goal and state.leader not in self.goal
            if (
                self.has_transfer
                and possible
                and (useful or state.leader not in self.fully_capable)
            ):
                yield state._replace(leader=node)

    def ends_too_many(self, node: str, after: State) -> bool:
        """Whether the node may end without its lock, though the policy needs its vote."""
        if not self.has_transfer and after.voters ^ self.goal == {node} == {after.leader}:
            return False
        if node in self.exposed(after) or (self.ending and node[0] == "g" and node in after.voters):
            return True
        wanted = {one for one in self.goal if not one.startswith("g")}
        stay = len(after.voters & self.fit & (wanted | after.locked))
        few = stay < self.minimum or stay - self.need(after) < self.tolerance
        return few and self.ending and node in after.voters & self.fit - wanted

    def middle(self, state: State, after: State) -> tuple[Puzzle, State] | None:
        """The moment between two states at which a node votes and is of no use, if there is one."""
        useless = frozenset({state.leader}) - after.voters
        if not self.has_learners:
            useless |= after.voters - state.voters
        if not useless:
            return None
        return replace(self, fit=self.fit - useless), state._replace(voters=state.voters | useless)

    def may_pass(self, state: State, after: State) -> bool:
        """Whether tolerance and locks hold at that moment too."""
        if (middle := self.middle(state, after)) is None:
            return True
        weaker, then = middle
        kept = weaker.spare(then) >= min(self.tolerance, self.spare(state))
        excused = self.ending and state.voters <= self.fit
        locked = weaker.missing(then) <= self.missing(state)
        return weaker.spare(then) >= self.weakest and (kept or excused) and locked

    def changes(self, state: State) -> Iterator[State]:
        """One voter more or fewer."""
        joining = (self.goal & self.fit) - state.voters
        for node in joining if state.voters <= self.fit else joining & self.learners:
            yield state._replace(voters=state.voters | {node})
        last = state.voters ^ self.goal == {state.leader}
        if not self.has_transfer and last and state.leader in self.fit - state.locked:
            for node in self.goal & self.fit & self.fully_capable:
                yield State(self.goal, state.locked, node)
        if state.leader not in self.fully_capable:
            return
        leaving = state.voters - self.goal - {state.leader}
        sick = leaving - self.fit
        for node in sick or leaving:
            yield state._replace(voters=state.voters - {node})

    def price(self, state: State, after: State) -> Cost:
        """What the operation costs that leads from one state to the other, the most important part
        first."""
        price = dict.fromkeys(range(10 + LEVELS), 0)
        price[0] = int(self.missing(state) > 0 or self.lacks(state))
        price[9 + LEVELS] = 1
        if state.voters != after.voters:
            price[1] = int(self.mixed(after))
            price[2 + min(LEVELS - 1, self.spare(after) - self.weakest)] = 1
            price[2 + LEVELS] = int(any(node.startswith("n") for node in state.voters))
            price[4 + LEVELS] = int(self.may_vanish(state, state.leader[0]))
            price[5 + LEVELS] = int(state.leader in self.goal)
        if middle := self.middle(state, after):
            weaker, then = middle
            price[2 + min(LEVELS - 1, weaker.spare(then) - self.weakest)] += 1
        if state.leader != after.leader:
            price[3 + LEVELS] = 1
            price[6 + LEVELS] = LEVELS - self.spare(state)
        if state.locked == after.locked:
            price[7 + LEVELS] = int(state.leader not in state.locked)
        for node in (state.locked - after.locked) & state.voters & self.fit - self.goal:
            if node in after.voters:
                price[8 + LEVELS] = LEVELS - self.spare(state)
        return tuple(price.values())


def solve(puzzle: Puzzle, start: State) -> tuple[int, Cost] | None:
    """The lowest tolerance on the best path, and the path's cost; ``None``: there is no path."""
    whole = State(puzzle.goal, frozenset(), "")
    for weakest in range(puzzle.spare(whole), -1, -1):
        cost = _cheapest(replace(puzzle, weakest=weakest), start)
        if cost is not None:
            return weakest, cost
    return None


def cost_of(puzzle: Puzzle, weakest: int, rows: tuple[PathRow, ...]) -> Cost:
    """What a planned path costs. Raises ``AssertionError`` if one of its steps is not allowed."""
    puzzle = replace(puzzle, weakest=weakest)
    total: Cost = (0,) * (10 + LEVELS)
    states = list(_states(rows))
    assert puzzle.solved(states[-1]), "the path does not end at the goal"
    for state, after in pairwise(states):
        assert after in set(puzzle.moves(state)), f"{state} must not become {after}"
        total = _add(total, puzzle.price(state, after))
    return total


def _states(rows: tuple[PathRow, ...]) -> Iterator[State]:
    """The states of a path, one for each operation. Of several locks in one row the voters' come
    first, green before blue."""
    for row in rows:
        state = State(frozenset(row.voters), frozenset(row.locked), row.leader)
        if row.step is None:
            last = state
            yield state
            continue
        if row.step.kind in (StepKind.ADMIT, StepKind.END) and state.voters == last.voters:
            continue
        keys = sorted(last.locked ^ state.locked, key=lambda at: (at not in last.voters, at < "g"))
        if row.step.kind in (StepKind.LOCK, StepKind.RELEASE):
            for node in keys:
                last = last._replace(locked=last.locked ^ {node})
                yield last
            continue
        last = state
        yield state


def _cheapest(puzzle: Puzzle, start: State) -> Cost | None:
    order = count()
    zero: Cost = (0,) * (10 + LEVELS)
    frontier = [(zero, next(order), start)]
    done = set()
    while frontier:
        cost, _, state = heapq.heappop(frontier)
        if puzzle.solved(state):
            return cost
        if state in done:
            continue
        done.add(state)
        for after in puzzle.moves(state):
            if after not in done:
                heapq.heappush(
                    frontier, (_add(cost, puzzle.price(state, after)), next(order), after)
                )
    return None


def _add(one: Cost, other: Cost) -> Cost:
    return tuple(a + b for a, b in zip(one, other, strict=True))
