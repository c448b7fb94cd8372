"""Finds the best handover path by brute force, as a reference for the planner's search.

It restates the allowed operations and their costs as simply as possible, without the search's
groups, packed integers and estimates. It can handle only a few nodes.
"""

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
    locked: frozenset[str]
    leader: str


@dataclass(frozen=True)
class Puzzle:
    """A handover to plan. Addresses start with b (blue), g (green) or n (the task has stopped)."""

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
    """Whether a leaving task stops as soon as it's released, as green tasks do in a rollback."""
    has_learners: bool = True
    """Whether a node gets the log before its vote."""
    has_transfer: bool = True
    """Whether leadership can be moved."""
    locks_green: bool = True
    """Whether a green node must be locked for as long as it votes."""

    def need(self, state: State) -> int:
        """Return the quorum size."""
        return len(state.voters) // 2 + 1

    def spare(self, state: State) -> int:
        """The tolerance."""
        return len(state.voters & self.fit) - self.need(state)

    def missing(self, state: State) -> int:
        """How many locks are missing until a quorum of healthy voters is locked."""
        return max(0, self.need(state) - len(state.voters & self.fit & state.locked))

    def exposed(self, state: State) -> frozenset[str]:
        """Return the unlocked green voters, which a rollback would stop, if ``locks_green`` is
        set."""
        unlocked = state.voters - state.locked if self.locks_green else ()
        return frozenset(node for node in unlocked if node.startswith("g"))

    def lacks(self, state: State) -> bool:
        """Whether a green voter that should stay could be locked and is not."""
        return not self.ending and bool(self.exposed(state) & self.fit)

    def held_up(self, state: State) -> int:
        """Count the quorum's votes that can't be locked while green voters keep their locks."""
        if not (self.locks_green or self.ending):
            return 0
        green = {node for node in state.voters & state.locked if node.startswith("g")}
        return self.need(state) - len(green & self.fit) - max(0, self.budget - len(green))

    def unlockable(self, state: State) -> int:
        """Count the quorum's votes that would be unlocked even if every slot were used."""
        lockable = min(len(state.voters & self.fit), self.budget)
        return max(0, self.need(state) - lockable)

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
        """Whether releasing this node would let ECS stop a voter that is still needed."""
        if not self.has_transfer and after.voters ^ self.goal == {node} == {after.leader}:
            return False
        if node in self.exposed(after) or (self.ending and node[0] == "g" and node in after.voters):
            return True
        wanted = {address for address in self.goal if not address.startswith("g")}
        remaining = len(after.voters & self.fit & (wanted | after.locked))
        too_few = remaining < self.minimum or remaining - self.need(after) < self.tolerance
        return too_few and self.ending and node in after.voters & self.fit - wanted

    def middle(self, state: State, after: State) -> tuple[Puzzle, State] | None:
        """Return the puzzle and state in the middle of an operation, while a stopped leader or a
        new voter without the log counts as unhealthy. Return ``None`` if the operation has no such
        stage."""
        unavailable = frozenset({state.leader}) - after.voters
        if not self.has_learners:
            unavailable |= after.voters - state.voters
        if not unavailable:
            return None
        return replace(self, fit=self.fit - unavailable), state._replace(
            voters=state.voters | unavailable
        )

    def may_pass(self, state: State, after: State) -> bool:
        """Whether the tolerance and the locks are also sufficient in the middle of the
        operation."""
        if (middle := self.middle(state, after)) is None:
            return True
        weaker, then = middle
        kept = weaker.spare(then) >= min(self.tolerance, self.spare(state))
        excused = self.ending and state.voters <= self.fit
        locked = weaker.missing(then) <= self.missing(state)
        return weaker.spare(then) >= self.weakest and (kept or excused) and locked

    def changes(self, state: State) -> Iterator[State]:
        """Yield the states that have one voter more or fewer."""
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
        unhealthy = leaving - self.fit
        for node in unhealthy or leaving:
            yield state._replace(voters=state.voters - {node})

    def price(self, state: State, after: State) -> Cost:
        """Return the operation's cost, most important component first. The components follow the
        order of the cost constants in the product's ``search/problem.py``."""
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
        cost = _find_lowest_cost(replace(puzzle, weakest=weakest), start)
        if cost is not None:
            return weakest, cost
    return None


def compute_path_cost(puzzle: Puzzle, weakest: int, rows: tuple[PathRow, ...]) -> Cost:
    """What a planned path costs. Raises ``AssertionError`` if one of its steps is not allowed."""
    puzzle = replace(puzzle, weakest=weakest)
    total: Cost = (0,) * (10 + LEVELS)
    states = list(_expand_path(rows))
    assert puzzle.solved(states[-1]), "the path does not end at the goal"
    for state, after in pairwise(states):
        assert after in set(puzzle.moves(state)), f"{state} must not become {after}"
        total = _add_costs(total, puzzle.price(state, after))
    return total


def _expand_path(rows: tuple[PathRow, ...]) -> Iterator[State]:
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
        changed_locks = sorted(
            last.locked ^ state.locked,
            key=lambda address: (address not in last.voters, address < "g"),
        )
        if row.step.kind in (StepKind.LOCK, StepKind.RELEASE):
            for node in changed_locks:
                last = last._replace(locked=last.locked ^ {node})
                yield last
            continue
        last = state
        yield state


def _find_lowest_cost(puzzle: Puzzle, start: State) -> Cost | None:
    order = count()
    zero: Cost = (0,) * (10 + LEVELS)
    frontier = [(zero, next(order), start)]
    visited = set()
    while frontier:
        cost, _, state = heapq.heappop(frontier)
        if puzzle.solved(state):
            return cost
        if state in visited:
            continue
        visited.add(state)
        for after in puzzle.moves(state):
            if after not in visited:
                heapq.heappush(
                    frontier, (_add_costs(cost, puzzle.price(state, after)), next(order), after)
                )
    return None


def _add_costs(left: Cost, right: Cost) -> Cost:
    return tuple(a + b for a, b in zip(left, right, strict=True))
