"""Searches for the best path with A*: its states, the operations allowed in each, and their costs.

A state says who votes, whose task is locked and who leads, packed into one integer (``Layout``). An
edge is one operation that leads to another state. There is no edge for what may never happen:

- The cluster has no healthy quorum.
- The tolerance or the number of healthy voters falls below what the policy requires; or, if it was
  lower before, falls further.
- Members change while the locks protect less than they must (``LockCover``) though they could
  protect more, or an operation makes them protect less than before.
- More tasks are locked than the service wants, which ECS answers with ``DEPLOYMENT_BLOCKED``, or a
  configuration needs that many locks. There may be more from before.
- A green node gets its vote without a lock, or loses its lock while it votes
  (``Problem.locks_green``). A rollback would stop it, and spend the tolerance. A reverse handover
  releases no green voter even without that rule. Only the last leader that cannot transfer
  leadership has to stop as a voter.
- A lock of somebody else is released.
- A voter's lock is released, its task stops for that (``Problem.released_tasks_stop``), and fewer
  voters or less tolerance stay than the policy requires. The last leader that cannot transfer
  leadership has to stop all the same.
- A node is admitted while a voter is unhealthy, if the Raft refuses that.
- A step is done that was refused for long, while the same nodes vote as then.
- The leader is removed, or a healthy voter while an unhealthy one may leave instead.
- A member is removed under a leader of limited capabilities, or leadership moves to such a node,
  where it would be of no use.
- The leader's task is stopped while it is locked, or while another voter has to leave: that one
  might win the election.

A voter that joins without the log, and a leader whose task was stopped, count as unhealthy for a
moment. The rules hold for that moment too, with one exception: unless the votes go to green, a
cluster whose voters are all healthy may give up its tolerance for it. Else three voters could never
become more.

Leadership moves only from nodes that should leave to nodes that stay, and from nodes of limited
capabilities to fully capable ones. None of this depends on where the search began, and every edge
costs something. So whoever does the first step of the best path and searches again finds the rest
of that path, and never goes in circles.
"""

from __future__ import annotations

import functools
import heapq
from collections.abc import Iterator, Sequence
from itertools import count

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.handover.search.problem import (
    AFTER_TRANSFER,
    AT_TOLERANCE,
    COUNTER,
    DEAD_VOTER,
    EXPOSED_LEADER,
    LEVELS,
    MIXED,
    OPERATION,
    TOTAL,
    TRANSFER,
    UNLOCKED_LEADER,
    UNLOCKED_QUORUM,
    WEAK_RELEASE,
    WEAK_TRANSFER,
    Counts,
    Layout,
    Move,
    NodeGroup,
    Operation,
    Problem,
    Tally,
    Votes,
    count_votes,
)
from quorumshift.domain.handover.steps import LockCover, StepKind

Edge = tuple[Operation, int, int]
"""An operation, the state after it, and what it costs."""

PlainEdge = tuple[Move, int, int, int]
"""A move, the group that it concerns, the plain state after it, and what it costs."""


class Space(Layout):
    """All states that a problem may reach."""

    def __init__(self, problem: Problem) -> None:
        super().__init__(problem.groups)
        self.problem = problem
        self.paths: dict[int, tuple[Operation, ...] | None] = {}
        """The paths that were found, by the state that they start from."""
        self._votes: dict[int, Votes] = {}
        self._plain: dict[tuple[int, int], int | None] = {}
        self._edges: dict[tuple[int, int], list[PlainEdge]] = {}
        self.goal_voters = sum(
            group.size << at
            for group, at in zip(problem.groups, self.voters_at, strict=True)
            if group.goal
        )
        """The low bits of a state in which the goal votes, and nobody else."""
        self._here = (
            sum(voters << at for voters, at in zip(problem.here, self.voters_at, strict=True))
            if problem.here
            else None
        )
        goal = self.votes(self.goal_voters)
        self.goal_tolerance = goal.tolerance
        """The tolerance when the goal votes."""
        strict = problem.cover is LockCover.QUORUM
        self.goal_unlockable = goal.floors[LockCover.QUORUM] if strict else goal.unlockable
        """How many votes of the goal's quorum cannot be locked."""
        self.goal_locks = goal.quorum - self.goal_unlockable
        """How many votes of the goal must be locked in the end."""
        self._forward = problem.locks_green and not problem.released_tasks_stop
        self._goal_green = goal.green if self._forward else 0
        self._green = [at for at, one in enumerate(self.groups) if one.colour is Colour.GREEN]
        theirs = sum(one.size for one in self.groups if one.pinned and not one.goal)
        self._green_fits = self._goal_green + theirs <= problem.budget

    def missing(self, state: int) -> int:
        """How many locks are missing until a quorum of healthy voters is locked."""
        lacking = self.votes(state & self.voters_mask).quorum - self.locked_votes(state)
        return lacking if lacking > 0 else 0

    def exposed(self, state: int) -> int:
        """In a handover to green: how many healthy green voters a rollback would stop."""
        green = self.votes(state & self.voters_mask).green if self._forward else 0
        return max(0, green - (state >> self.green_at & TOTAL))

    def uncovered(self, state: int) -> int:
        """How many locks are missing until they protect what they must."""
        if self.problem.cover is LockCover.QUORUM:
            return self.missing(state)
        return self._uncovered_of(state, self.votes(state & self.voters_mask))

    def _uncovered_of(self, state: int, votes: Votes | Tally) -> int:
        """Like :meth:`uncovered`, for the state's locks with these votes."""
        if self.problem.cover is LockCover.NONE:
            return 0
        if self.problem.cover is LockCover.QUORUM:
            return max(0, votes.quorum - self.locked_votes(state))
        loose_blue = votes.blue - (state >> self.blue_at & TOTAL)
        loose_green = votes.green - (state >> self.green_at & TOTAL)
        return max(0, votes.quorum - votes.healthy + max(loose_blue, loose_green))

    def votes(self, voters: int) -> Votes:
        """The vote counts and tolerance of ``voters``, the low bits of a state."""
        known = self._votes.get(voters)
        if known is None:
            each = (voters >> at & COUNTER for at in self.voters_at)
            known = count_votes(zip(self.groups, each, strict=True), self.problem.budget)
            self._votes[voters] = known
        return known

    def is_goal(self, state: int) -> bool:
        """Whether the goal votes and leads, has its locks, and we lock nothing else."""
        stray = state >> self.stray_at & TOTAL
        enough = self.locked_votes(state) >= self.goal_locks and not self.exposed(state)
        return not stray and enough and self._is_plain_goal(state & self.plain_mask)

    def _is_plain_goal(self, plain: int) -> bool:
        leads = self.groups[self.leader(plain)]
        return leads.goal and plain & self.voters_mask == self.goal_voters

    # Edges

    def edges(self, state: int, weakest: int) -> Iterator[Edge]:
        """The operations allowed on a path whose tolerance is never below ``weakest``."""
        uncovered = self.uncovered(state)
        price = OPERATION + (UNLOCKED_QUORUM if self.missing(state) or self.exposed(state) else 0)
        yield from self._lock_edges(state, uncovered, price)
        if uncovered and uncovered > self._least_uncovered(state):
            return
        leader_locks = state >> self.locked_at[self.leader(state)] & COUNTER
        price += 0 if leader_locks else UNLOCKED_LEADER
        for operation, after, extra in self._change_edges(state, weakest):
            if self.uncovered(after) > uncovered or (operation.move is Move.ELECT and leader_locks):
                continue
            meanwhile = self._meanwhile(operation.move, state)
            if meanwhile and self._uncovered_of(state, meanwhile) > uncovered:
                continue
            yield operation, after, price + extra

    def _least_uncovered(self, state: int) -> int:
        """How many locks are missing even if those that may move are spread as well as possible."""
        votes, cover = self.votes(state & self.voters_mask), self.problem.cover
        if not (self.problem.locks_green or self.problem.released_tasks_stop):
            return votes.floors[cover]
        held = sum(state >> self.locked_at[at] & COUNTER for at in self._green)
        places = max(0, self.problem.budget - held)
        if cover is LockCover.QUORUM:
            short = votes.quorum - (state >> self.green_at & TOTAL) - places
        else:
            short = votes.blue - votes.tolerance - places
        return max(votes.floors[cover], short)

    def _meanwhile(self, move: Move, state: int) -> Tally | None:
        """The votes in the middle of the move; ``None``: it has no middle."""
        if move not in (Move.JOIN, Move.ELECT):
            return None
        votes = self.votes(state & self.voters_mask)
        if move is Move.JOIN:
            return votes.while_joining()
        return votes.while_electing(self.groups[self.leader(state)].colour)

    def _lock_edges(self, state: int, uncovered: int, price: int) -> Iterator[Edge]:
        free = state >> self.total_at & TOTAL < self.problem.budget
        for at, group in enumerate(self.groups):
            voters = state >> self.voters_at[at] & COUNTER
            locked = state >> self.locked_at[at] & COUNTER
            others = state >> self.others_at[at] & COUNTER
            if group.healthy and free:
                if locked < voters:
                    yield Operation(Move.LOCK, at, voting=True), state + self.lock_voter[at], price
                if group.goal and voters + others < group.size:
                    yield Operation(Move.LOCK, at), state + self.lock_other[at], price
            if group.pinned:
                continue  # not ours to release
            if group.goal and free:
                continue  # a lock that the goal needs is released only if no slot is free
            if others:
                yield Operation(Move.RELEASE, at), state - self.lock_other[at], price
            if locked:
                after = state - self.lock_voter[at]
                if self.uncovered(after) <= uncovered and self._may_release(at, after):
                    loose = _price_of_release(group, self.votes(state & self.voters_mask))
                    yield Operation(Move.RELEASE, at, voting=True), after, price + loose

    def _may_release(self, at: int, after: int) -> bool:
        problem, group = self.problem, self.groups[at]
        voters = after & self.voters_mask
        last = voters == self.goal_voters + (1 << self.voters_at[at])
        if last and at == self.leader(after) and not problem.transfer:
            return True
        if group.colour is Colour.GREEN and (problem.locks_green or problem.released_tasks_stop):
            return False
        if _needs_no_lock(group) or not group.healthy or not problem.released_tasks_stop:
            return True
        staying = sum(
            after >> (self.voters_at if _needs_no_lock(one) else self.locked_at)[each] & COUNTER
            for each, one in enumerate(self.groups)
            if one.healthy
        )
        return staying >= max(problem.minimum_voters, self.votes(voters).quorum + problem.tolerance)

    def _votes_only_locked(self, group: NodeGroup) -> bool:
        return self.problem.locks_green and group.colour is Colour.GREEN

    def _change_edges(self, state: int, weakest: int) -> Iterator[Edge]:
        """The changes of members and leader, with the locks of the nodes that they concern."""
        before = state & self.plain_mask
        for move, at, plain, price in self._known_edges(before, weakest):
            after = state - before + plain
            voters = state >> self.voters_at[at] & COUNTER
            locked = state >> self.locked_at[at] & COUNTER
            others = state >> self.others_at[at] & COUNTER
            locked_node_votes = self.lock_voter[at] - self.lock_other[at]
            if move in (Move.PROMOTE, Move.JOIN):
                if others:
                    yield Operation(move, at, locked=True), after + locked_node_votes, price
                group = self.groups[at]
                if voters + others < group.size and not self._votes_only_locked(group):
                    yield Operation(move, at), after, price
            elif move is Move.REMOVE:
                if locked:
                    yield Operation(move, at, locked=True), after - locked_node_votes, price
                if locked < voters:
                    yield Operation(move, at), after, price
            else:
                yield Operation(move, at), after, price

    def _known_edges(self, plain: int, weakest: int) -> list[PlainEdge]:
        key = (plain, weakest)
        known = self._edges.get(key)
        if known is None:
            edges = (*self._plain_edges(plain, weakest), *self._elections(plain, weakest))
            known = self._edges[key] = [
                (move, at, after, price + middle)
                for move, at, after, price in edges
                if (middle := self._pass_through(move, plain, weakest)) is not None
            ]
        return known

    def _pass_through(self, move: Move, plain: int, weakest: int) -> int | None:
        """What the middle of the move costs; ``None``: it is not allowed."""
        meanwhile = self._meanwhile(move, plain)
        if meanwhile is None:
            return 0
        before = self.votes(plain & self.voters_mask)
        excused = self.problem.released_tasks_stop and before.healthy == before.total
        required = 0 if excused else min(self.problem.tolerance, before.tolerance)
        tolerance = meanwhile.healthy - meanwhile.quorum
        if tolerance < max(weakest, required):
            return None
        return AT_TOLERANCE[min(tolerance - weakest, LEVELS - 1)]

    def _elections(self, plain: int, weakest: int) -> Iterator[PlainEdge]:
        """The edges that stop the last leaving voter, a leader that cannot transfer leadership."""
        if self.problem.transfer or not self.problem.removal:
            return
        voters, leading = plain & self.voters_mask, self.leader(plain)
        leader, votes = self.groups[leading], self.votes(voters)
        last = voters == self.goal_voters + (1 << self.voters_at[leading])
        entry = self._enter(self.goal_voters, votes, weakest) if last and leader.healthy else None
        if entry is None:
            return
        price = entry + self._price_of_change(leader, votes) + _price_of_transfer(votes)
        for at, group in enumerate(self.groups):
            if group.goal and group.healthy and group.fully_capable:
                yield Move.ELECT, at, self.goal_voters + (at << self.leader_at), price

    def _plain_edges(self, plain: int, weakest: int) -> Iterator[PlainEdge]:
        """The changes of members and leader, without regard to the locks."""
        groups = self.groups
        voters = plain & self.voters_mask
        votes = self.votes(voters)
        leading = self.leader(plain)
        leader = groups[leading]
        price = self._price_of_change(leader, votes)
        here_and_now = voters == self._here
        for at, group in enumerate(groups):
            here = voters >> self.voters_at[at] & COUNTER
            one = 1 << self.voters_at[at]
            refused = group.refused if here_and_now else ()
            first_step = StepKind.PROMOTE if group.learner else StepKind.ADMIT
            may_promote = first_step not in refused and self._may_promote(group, leader, votes)
            if group.goal and here < group.size and may_promote:
                entry = self._enter(voters + one, votes, weakest)
                if entry is not None:
                    learns = group.learner or self.problem.learners
                    yield Move.PROMOTE if learns else Move.JOIN, at, plain + one, price + entry
            if here and StepKind.TRANSFER not in refused and self._may_lead(group, leader):
                yield (
                    Move.TRANSFER,
                    at,
                    plain + ((at - leading) << self.leader_at),
                    _price_of_transfer(votes),
                )
            may_remove = StepKind.REMOVE not in refused and self._may_remove(at, leading, votes)
            if not group.goal and here and may_remove:
                entry = self._enter(voters - one, votes, weakest)
                if entry is not None:
                    yield Move.REMOVE, at, plain - one, price + entry

    def _may_promote(self, group: NodeGroup, leader: NodeGroup, votes: Votes) -> bool:
        return group.healthy and (group.learner or self._may_admit(leader, votes))

    def _may_admit(self, leader: NodeGroup, votes: Votes) -> bool:
        closed = self.problem.strict and votes.healthy < votes.total
        learners = votes.learners + (0 if leader.fully_capable else self.problem.leftover)
        return not closed and (not self.problem.learners or learners < self.problem.learners)

    def _may_lead(self, group: NodeGroup, leader: NodeGroup) -> bool:
        wanted = (group.goal and not leader.goal) or not leader.fully_capable
        return wanted and group.fully_capable and group.healthy and self.problem.transfer

    def _may_remove(self, at: int, leading: int, votes: Votes) -> bool:
        able = self.problem.removal and self.groups[leading].fully_capable
        if not able or at == leading:
            return False
        return not self.groups[at].healthy or not votes.unhealthy_leaving

    def _price_of_change(self, leader: NodeGroup, votes: Votes) -> int:
        """The cost of a membership change that depends on the configuration before it."""
        price = EXPOSED_LEADER if votes.quorum_without(leader.colour) else 0
        price += AFTER_TRANSFER if leader.goal else 0
        return price + (DEAD_VOTER if votes.gone else 0)

    def _enter(self, voters: int, before: Votes, weakest: int) -> int | None:
        """What it costs to get to a configuration of voters; ``None``: it is not allowed."""
        votes = self.votes(voters)
        problem = self.problem
        if votes.tolerance < max(0, weakest, min(problem.tolerance, before.tolerance)):
            return None
        if votes.healthy < min(problem.minimum_voters, before.healthy):
            return None
        if votes.floors[problem.cover] > before.floors[problem.cover]:
            return None
        level = min(votes.tolerance - weakest, LEVELS - 1)
        return AT_TOLERANCE[level] + (MIXED if votes.mixed else 0)

    # The least that a path from here can cost

    def remaining(self, state: int, weakest: int) -> int | None:
        """The least that a path to the goal costs; ``None``: there is none. Only the costs that the
        locks cause may be too low."""
        plain = self._best_plain(state & self.plain_mask, weakest)
        held = state >> self.held_at & TOTAL
        if plain is None or (held < self._goal_green and not self._green_fits):
            return None
        steps = state >> self.stray_at & TOTAL
        steps += max(0, max(self.goal_locks, self._goal_green) - held)
        repair = max(0, self.missing(state) - self.goal_unlockable)
        return plain + steps * OPERATION + repair * UNLOCKED_QUORUM

    def _best_plain(self, plain: int, weakest: int) -> int | None:
        """What the best path would cost if locks were free and unlimited. A path never undoes a
        change, so there are no cycles."""
        key = (plain, weakest)
        if key in self._plain:
            return self._plain[key]
        best: int | None = 0 if self._is_plain_goal(plain) else None
        if best is None:
            for _, _, after, price in self._known_edges(plain, weakest):
                rest = self._best_plain(after, weakest)
                if rest is not None and (best is None or OPERATION + price + rest < best):
                    best = OPERATION + price + rest
        self._plain[key] = best
        return best


def _needs_no_lock(group: NodeGroup) -> bool:
    """Whether a group's tasks survive a rollback unlocked. A green voter that stands in for a
    missing blue one does not."""
    return group.goal and group.colour is not Colour.GREEN


def _price_of_release(group: NodeGroup, votes: Votes) -> int:
    """The cost of releasing a voter's lock, on top of the operation itself."""
    return 0 if group.goal or not group.healthy else _missing_tolerance(votes) * WEAK_RELEASE


def _price_of_transfer(votes: Votes) -> int:
    """The cost of a leadership transfer: the lower the tolerance meanwhile, the higher."""
    return TRANSFER + _missing_tolerance(votes) * WEAK_TRANSFER


def _missing_tolerance(votes: Votes) -> int:
    """How many levels a tolerance is below the highest that the search distinguishes."""
    return max(0, LEVELS - votes.tolerance)


_space = functools.lru_cache(maxsize=64)(Space)


def search(problem: Problem, start: Sequence[Counts]) -> tuple[Operation, ...] | None:
    """The best path from ``start``; empty: nothing is left to do; ``None``: there is no path."""
    space = _space(problem)
    packed = space.pack(start)
    if packed not in space.paths:
        space.paths[packed] = _safest(space, packed)
    return space.paths[packed]


def _safest(space: Space, start: int) -> tuple[Operation, ...] | None:
    """The cheapest of the paths whose lowest tolerance is the highest."""
    for weakest in range(space.goal_tolerance, -1, -1):
        path = _cheapest(space, start, weakest)
        if path is not None:
            return path
    return None


def _cheapest(space: Space, start: int, weakest: int) -> tuple[Operation, ...] | None:
    """The cheapest path on which the tolerance is never below ``weakest``."""
    estimate = space.remaining(start, weakest)
    if estimate is None:
        return None
    order = count()
    frontier = [(estimate, next(order), 0, start)]
    costs = {start: 0}
    came_from: dict[int, tuple[int, Operation]] = {}
    closed = set()
    while frontier:
        _, _, cost, state = heapq.heappop(frontier)
        if state in closed:
            continue
        if space.is_goal(state):
            return _operations(came_from, state)
        closed.add(state)
        for operation, after, price in space.edges(state, weakest):
            total = cost + price
            if after in closed or total >= costs.get(after, total + 1):
                continue
            rest = space.remaining(after, weakest)
            if rest is None:
                continue
            costs[after] = total
            came_from[after] = (state, operation)
            # Of equally good states the latest comes first, so the search follows one path to its
            # end instead of all of them at once.
            heapq.heappush(frontier, (total + rest, -next(order), total, after))
    return None


def _operations(came_from: dict[int, tuple[int, Operation]], state: int) -> tuple[Operation, ...]:
    path = []
    while state in came_from:
        state, operation = came_from[state]
        path.append(operation)
    return tuple(reversed(path))
