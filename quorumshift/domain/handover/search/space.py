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
- A green leader adds a voter in a rollback, although a blue voter could take the leadership
  (``Problem.blue_admits``). The node might get its data from the release that has failed.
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

Terms:

- A *group* is a set of interchangeable nodes. The *goal* is the groups that should vote in the end.
- A *plain* state has only the voter counts and the leader's group, without the locks.
  ``voter_bits`` has only the voter counts.
- The *cover* is what the locks must protect: a locked quorum (``QUORUM``), a quorum that survives
  if the unlocked tasks of either colour stop (``EITHER``), or nothing (``NONE``). The *shortfall*
  is the number of votes by which the locks miss the cover.
- ``state >> offset & mask`` reads a counter. Each group has counters for its voters
  (``voters_at``), locked voters (``locked_at``) and locked non-voters (``others_at``). The totals
  count locked healthy voters (``blue_at``, ``green_at``), all locks (``total_at``), our locks
  outside the goal (``stray_at``), and locks on the goal's healthy nodes (``held_at``).
- Adding ``lock_voter[i]`` or ``lock_other[i]`` locks a voter or a non-voter of group ``i``.
"""

import functools
import heapq
from collections.abc import Iterator, Sequence
from itertools import count

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.handover.search.problem import (
    AFTER_TRANSFER,
    AT_TOLERANCE,
    COUNT_MASK,
    DEAD_VOTER,
    EXPOSED_LEADER,
    MIXED,
    OPERATION,
    SUM_MASK,
    TOLERANCE_LEVELS,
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
    """The graph of states that one problem can reach, with caches for repeated searches."""

    def __init__(self, problem: Problem) -> None:
        super().__init__(problem.groups)
        self.problem = problem
        self.paths: dict[int, tuple[Operation, ...] | None] = {}
        """The paths that were found, by the state that they start from."""
        self._votes: dict[int, Votes] = {}
        self._plain_costs: dict[tuple[int, int], int | None] = {}
        self._edges: dict[tuple[int, int], list[PlainEdge]] = {}
        self.goal_voters = sum(
            group.size << offset
            for group, offset in zip(problem.groups, self.voters_at, strict=True)
            if group.goal
        )
        """The low bits of a state in which the goal votes, and nobody else."""
        # The voter counts under which steps were refused, if any were.
        self._refusal_voter_bits = (
            sum(
                voters << offset
                for voters, offset in zip(problem.current_voters, self.voters_at, strict=True)
            )
            if problem.current_voters
            else None
        )
        goal = self.get_votes(self.goal_voters)
        self.goal_tolerance = goal.tolerance
        """The tolerance when the goal votes."""
        needs_locked_quorum = problem.cover is LockCover.QUORUM
        self.goal_unlockable = (
            goal.min_shortfall[LockCover.QUORUM] if needs_locked_quorum else goal.unlockable
        )
        """How many votes of the goal's quorum cannot be locked."""
        self.goal_locks = goal.quorum - self.goal_unlockable
        """How many votes of the goal must be locked in the end."""
        # ``released_tasks_stop`` is set exactly if the goal isn't green.
        self._is_locking_green_goal = problem.locks_green and not problem.released_tasks_stop
        self._goal_green = goal.green if self._is_locking_green_goal else 0
        self._green_groups = [
            index for index, group in enumerate(self.groups) if group.colour is Colour.GREEN
        ]
        external_locks = sum(
            group.size for group in self.groups if group.externally_protected and not group.goal
        )
        self._green_fits_budget = self._goal_green + external_locks <= problem.lock_budget

    def count_missing_locks(self, state: int) -> int:
        """Return how many more healthy voters must be locked to make a locked quorum."""
        missing = self.get_votes(state & self.voters_mask).quorum - self.count_locked_votes(state)
        return missing if missing > 0 else 0

    def count_unlocked_green(self, state: int) -> int:
        """In a handover to green, count the healthy green voters that a rollback would stop."""
        green = self.get_votes(state & self.voters_mask).green if self._is_locking_green_goal else 0
        return max(0, green - (state >> self.green_at & SUM_MASK))

    def measure_shortfall(self, state: int) -> int:
        """Return by how many votes the state's locks miss the problem's cover."""
        if self.problem.cover is LockCover.QUORUM:
            return self.count_missing_locks(state)
        return self._measure_shortfall_with(state, self.get_votes(state & self.voters_mask))

    def _measure_shortfall_with(self, state: int, votes: Votes | Tally) -> int:
        """Return by how many votes the state's locks would miss the cover with these ``votes``."""
        if self.problem.cover is LockCover.NONE:
            return 0
        if self.problem.cover is LockCover.QUORUM:
            return max(0, votes.quorum - self.count_locked_votes(state))
        # ``EITHER``: assume that the colour with more unlocked voters loses them all.
        unlocked_blue = votes.blue - (state >> self.blue_at & SUM_MASK)
        unlocked_green = votes.green - (state >> self.green_at & SUM_MASK)
        return max(0, votes.quorum - votes.healthy + max(unlocked_blue, unlocked_green))

    def get_votes(self, voter_bits: int) -> Votes:
        """Return the quorum, tolerance and other figures for these voters, computing them once."""
        votes = self._votes.get(voter_bits)
        if votes is None:
            counts = (voter_bits >> offset & COUNT_MASK for offset in self.voters_at)
            votes = count_votes(zip(self.groups, counts, strict=True), self.problem.lock_budget)
            self._votes[voter_bits] = votes
        return votes

    def is_goal(self, state: int) -> bool:
        """Whether only the goal's nodes vote and lead, enough are locked, and we lock no others."""
        locks_outside_goal = state >> self.stray_at & SUM_MASK
        has_enough_locks = (self.count_locked_votes(state) >= self.goal_locks) and (
            not self.count_unlocked_green(state)
        )
        return (
            not locks_outside_goal
            and has_enough_locks
            and self._is_plain_goal(state & self.plain_mask)
        )

    def _is_plain_goal(self, plain: int) -> bool:
        """Whether exactly the goal's nodes vote and one of them leads, ignoring locks."""
        leader = self.groups[self.get_leader_group(plain)]
        return leader.goal and plain & self.voters_mask == self.goal_voters

    # Edges

    def list_edges(self, state: int, min_tolerance: int) -> Iterator[Edge]:
        """Yield the operations that are allowed in ``state`` and keep ``min_tolerance``.

        The members and the leader may only change once the shortfall is as small as it can be, and
        no change may increase it, even briefly.
        """
        shortfall = self.measure_shortfall(state)
        cost = OPERATION + (
            UNLOCKED_QUORUM
            if self.count_missing_locks(state) or self.count_unlocked_green(state)
            else 0
        )
        yield from self._list_lock_edges(state, shortfall, cost)
        if shortfall and shortfall > self._compute_min_shortfall(state):
            return
        leader_locks = state >> self.locked_at[self.get_leader_group(state)] & COUNT_MASK
        cost += 0 if leader_locks else UNLOCKED_LEADER
        for operation, after, change_cost in self._list_change_edges(state, min_tolerance):
            # ``ELECT`` stops the leader's task, which must be unlocked first.
            if self.measure_shortfall(after) > shortfall or (
                operation.move is Move.ELECT and leader_locks
            ):
                continue
            interim = self._tally_during_move(operation.move, state)
            if interim and self._measure_shortfall_with(state, interim) > shortfall:
                continue
            yield operation, after, cost + change_cost

    def _compute_min_shortfall(self, state: int) -> int:
        """Return the smallest shortfall that moving locks could achieve with the state's voters.

        If green voters must stay locked, only the rest of the lock budget can move.
        """
        votes = self.get_votes(state & self.voters_mask)
        cover = self.problem.cover
        if not (self.problem.locks_green or self.problem.released_tasks_stop):
            return votes.min_shortfall[cover]
        green_locks = sum(
            state >> self.locked_at[index] & COUNT_MASK for index in self._green_groups
        )
        movable_locks = max(0, self.problem.lock_budget - green_locks)
        if cover is LockCover.QUORUM:
            shortfall = votes.quorum - (state >> self.green_at & SUM_MASK) - movable_locks
        else:
            # Count the blue voters that stay unlocked, beyond those that the quorum can spare.
            shortfall = votes.blue - votes.tolerance - movable_locks
        return max(votes.min_shortfall[cover], shortfall)

    def _tally_during_move(self, move: Move, state: int) -> Tally | None:
        """Return the votes while a new voter catches up (``JOIN``) or the leader is down
        (``ELECT``). Other moves have no such interim, and return ``None``."""
        if move not in (Move.JOIN, Move.ELECT):
            return None
        votes = self.get_votes(state & self.voters_mask)
        if move is Move.JOIN:
            return votes.while_joining()
        return votes.while_electing(self.groups[self.get_leader_group(state)].colour)

    def _list_lock_edges(self, state: int, shortfall: int, cost: int) -> Iterator[Edge]:
        """Yield every allowed lock or release of one task. No release may increase
        ``shortfall``."""
        has_free_slot = (state >> self.total_at & SUM_MASK) < self.problem.lock_budget
        for index, group in enumerate(self.groups):
            voters = state >> self.voters_at[index] & COUNT_MASK
            locked = state >> self.locked_at[index] & COUNT_MASK
            locked_non_voters = state >> self.others_at[index] & COUNT_MASK
            if group.healthy and has_free_slot:
                if locked < voters:
                    after = state + self.lock_voter[index]
                    yield Operation(Move.LOCK, index, voting=True), after, cost
                if group.goal and voters + locked_non_voters < group.size:
                    yield Operation(Move.LOCK, index), state + self.lock_other[index], cost
            if group.externally_protected:
                continue  # not ours to release
            if group.goal and has_free_slot:
                continue  # a lock that the goal needs is released only if no slot is free
            if locked_non_voters:
                yield Operation(Move.RELEASE, index), state - self.lock_other[index], cost
            if locked:
                after = state - self.lock_voter[index]
                if self.measure_shortfall(after) <= shortfall and self._may_release(index, after):
                    votes = self.get_votes(state & self.voters_mask)
                    release_cost = _compute_release_cost(group, votes)
                    yield Operation(Move.RELEASE, index, voting=True), after, cost + release_cost

    def _may_release(self, index: int, after: int) -> bool:
        """Whether a voter of group ``index`` may be unlocked, resulting in the state ``after``.

        If unlocking makes the task stop, the voters that are sure to stay must still meet the
        policy.
        """
        problem = self.problem
        group = self.groups[index]
        voter_bits = after & self.voters_mask
        is_last_to_leave = voter_bits == self.goal_voters + (1 << self.voters_at[index])
        if is_last_to_leave and index == self.get_leader_group(after) and not problem.transfer:
            return True  # this leader can only leave by being stopped
        if group.colour is Colour.GREEN and (problem.locks_green or problem.released_tasks_stop):
            return False
        if _needs_no_lock(group) or not group.healthy or not problem.released_tasks_stop:
            return True
        staying = 0
        for other_index, other in enumerate(self.groups):
            if other.healthy:
                offsets = self.voters_at if _needs_no_lock(other) else self.locked_at
                staying += after >> offsets[other_index] & COUNT_MASK
        required = self.get_votes(voter_bits).quorum + problem.tolerance
        return staying >= max(problem.minimum_voters, required)

    def _must_lock_before_voting(self, group: NodeGroup) -> bool:
        return self.problem.locks_green and group.colour is Colour.GREEN

    def _list_change_edges(self, state: int, min_tolerance: int) -> Iterator[Edge]:
        """Yield the membership and leader changes, as edges between full states.

        A promotion or removal has one edge for a locked node and one for an unlocked node, if the
        group has such nodes. A locked node's lock moves between the non-voter and voter counters.
        """
        before = state & self.plain_mask
        for move, index, plain, cost in self._get_plain_edges(before, min_tolerance):
            after = state - before + plain
            voters = state >> self.voters_at[index] & COUNT_MASK
            locked = state >> self.locked_at[index] & COUNT_MASK
            locked_non_voters = state >> self.others_at[index] & COUNT_MASK
            lock_role_change = self.lock_voter[index] - self.lock_other[index]
            if move in (Move.PROMOTE, Move.JOIN):
                if locked_non_voters:
                    yield Operation(move, index, locked=True), after + lock_role_change, cost
                group = self.groups[index]
                if voters + locked_non_voters < group.size and not self._must_lock_before_voting(
                    group
                ):
                    yield Operation(move, index), after, cost
            elif move is Move.REMOVE:
                if locked:
                    yield Operation(move, index, locked=True), after - lock_role_change, cost
                if locked < voters:
                    yield Operation(move, index), after, cost
            else:
                yield Operation(move, index), after, cost

    def _get_plain_edges(self, plain: int, min_tolerance: int) -> list[PlainEdge]:
        """Return the allowed changes from a plain state, with interim costs, computing them
        once."""
        key = (plain, min_tolerance)
        allowed = self._edges.get(key)
        if allowed is None:
            edges = (
                *self._list_plain_edges(plain, min_tolerance),
                *self._list_election_edges(plain, min_tolerance),
            )
            allowed = self._edges[key] = [
                (move, index, after, cost + interim_cost)
                for move, index, after, cost in edges
                if (interim_cost := self._compute_interim_cost(move, plain, min_tolerance))
                is not None
            ]
        return allowed

    def _compute_interim_cost(self, move: Move, plain: int, min_tolerance: int) -> int | None:
        """Return the cost of the moment during a join or an election when one voter is down.

        Returns 0 for other moves, and ``None`` if the tolerance would fall too low. The module's
        docstring explains the exception for a fully healthy cluster.
        """
        interim = self._tally_during_move(move, plain)
        if interim is None:
            return 0
        before = self.get_votes(plain & self.voters_mask)
        may_use_up_tolerance = self.problem.released_tasks_stop and before.healthy == before.total
        required = 0 if may_use_up_tolerance else min(self.problem.tolerance, before.tolerance)
        tolerance = interim.healthy - interim.quorum
        if tolerance < max(min_tolerance, required):
            return None
        return AT_TOLERANCE[min(tolerance - min_tolerance, TOLERANCE_LEVELS - 1)]

    def _list_election_edges(self, plain: int, min_tolerance: int) -> Iterator[PlainEdge]:
        """Yield the edges that stop the leader to force an election, one for each possible winning
        group. This applies if it's the last voter to leave, and leadership can't be transferred."""
        if self.problem.transfer or not self.problem.removal:
            return
        voter_bits = plain & self.voters_mask
        leader_index = self.get_leader_group(plain)
        leader = self.groups[leader_index]
        votes = self.get_votes(voter_bits)
        is_last_to_leave = voter_bits == self.goal_voters + (1 << self.voters_at[leader_index])
        if not (is_last_to_leave and leader.healthy):
            return
        entry_cost = self._compute_entry_cost(self.goal_voters, votes, min_tolerance)
        if entry_cost is None:
            return
        cost = entry_cost + self._compute_change_cost(leader, votes) + _compute_transfer_cost(votes)
        for index, group in enumerate(self.groups):
            if group.goal and group.healthy and group.fully_capable:
                yield Move.ELECT, index, self.goal_voters + (index << self.leader_at), cost

    def _list_plain_edges(self, plain: int, min_tolerance: int) -> Iterator[PlainEdge]:
        """Yield each group's allowed promotion, leadership transfer and removal, ignoring locks."""
        groups = self.groups
        voter_bits = plain & self.voters_mask
        votes = self.get_votes(voter_bits)
        leader_index = self.get_leader_group(plain)
        leader = groups[leader_index]
        cost = self._compute_change_cost(leader, votes)
        refusals_apply = voter_bits == self._refusal_voter_bits
        successors = [
            index
            for index, group in enumerate(groups)
            if voter_bits >> self.voters_at[index] & COUNT_MASK
            and not (refusals_apply and StepKind.TRANSFER in group.refused)
            and self._may_transfer_to(group, leader)
        ]
        must_transfer = (
            self.problem.blue_admits
            and leader.colour is Colour.GREEN
            and any(groups[index].colour is Colour.BLUE for index in successors)
        )
        for index, group in enumerate(groups):
            voter_count = voter_bits >> self.voters_at[index] & COUNT_MASK
            one_voter = 1 << self.voters_at[index]
            refused = group.refused if refusals_apply else ()
            first_step = StepKind.PROMOTE if group.learner else StepKind.ADMIT
            may_promote = first_step not in refused and self._may_promote(group, leader, votes)
            if group.goal and voter_count < group.size and may_promote and not must_transfer:
                entry_cost = self._compute_entry_cost(voter_bits + one_voter, votes, min_tolerance)
                if entry_cost is not None:
                    move = Move.PROMOTE if group.learner or self.problem.learners else Move.JOIN
                    yield move, index, plain + one_voter, cost + entry_cost
            if index in successors:
                with_new_leader = plain + ((index - leader_index) << self.leader_at)
                yield Move.TRANSFER, index, with_new_leader, _compute_transfer_cost(votes)
            if StepKind.REMOVE in refused:
                continue
            may_remove = self._may_remove(index, leader_index, votes)
            if not group.goal and voter_count and may_remove:
                entry_cost = self._compute_entry_cost(voter_bits - one_voter, votes, min_tolerance)
                if entry_cost is not None:
                    yield Move.REMOVE, index, plain - one_voter, cost + entry_cost

    def _may_promote(self, group: NodeGroup, leader: NodeGroup, votes: Votes) -> bool:
        return group.healthy and (group.learner or self._may_admit(leader, votes))

    def _may_admit(self, leader: NodeGroup, votes: Votes) -> bool:
        """Whether the server would accept a new member now. Unwanted learners only use up learner
        slots if the leader can't remove them."""
        refuses_joins = self.problem.joins_need_every_voter and votes.healthy < votes.total
        learners = votes.learners + (0 if leader.fully_capable else self.problem.unwanted_learners)
        # ``problem.learners`` is the number of slots, or 0 if new nodes join directly as voters.
        return not refuses_joins and (not self.problem.learners or learners < self.problem.learners)

    def _may_transfer_to(self, group: NodeGroup, leader: NodeGroup) -> bool:
        """Whether ``group`` can take over the leadership, and there is a reason to: the group is
        in the goal and the leader isn't, or the leader can't remove members."""
        is_useful = (group.goal and not leader.goal) or not leader.fully_capable
        return is_useful and group.fully_capable and group.healthy and self.problem.transfer

    def _may_remove(self, index: int, leader_index: int, votes: Votes) -> bool:
        """Whether a voter of group ``index`` may be removed. Unhealthy voters must leave first."""
        can_remove = self.problem.removal and self.groups[leader_index].fully_capable
        if not can_remove or index == leader_index:
            return False
        return not self.groups[index].healthy or not votes.unhealthy_leaving

    def _compute_change_cost(self, leader: NodeGroup, votes: Votes) -> int:
        """Return the penalties for changing members under this leader and these voters.

        They apply if the quorum doesn't need the leader's colour, if leadership has already moved
        to the goal (it should move late), and if a stopped task still has a vote.
        """
        cost = EXPOSED_LEADER if votes.quorum_without(leader.colour) else 0
        cost += AFTER_TRANSFER if leader.goal else 0
        return cost + (DEAD_VOTER if votes.has_stopped_voter else 0)

    def _compute_entry_cost(self, voter_bits: int, before: Votes, min_tolerance: int) -> int | None:
        """Return the cost of changing to these voters, or ``None`` if the safety rules forbid it.

        A lower tolerance costs more, and so does a quorum that needs both colours (``MIXED``).
        """
        votes = self.get_votes(voter_bits)
        problem = self.problem
        if votes.tolerance < max(0, min_tolerance, min(problem.tolerance, before.tolerance)):
            return None
        if votes.healthy < min(problem.minimum_voters, before.healthy):
            return None
        if votes.min_shortfall[problem.cover] > before.min_shortfall[problem.cover]:
            return None
        level = min(votes.tolerance - min_tolerance, TOLERANCE_LEVELS - 1)
        return AT_TOLERANCE[level] + (MIXED if votes.mixed else 0)

    # The least that a path from here can cost

    def estimate_remaining_cost(self, state: int, min_tolerance: int) -> int | None:
        """Return a lower bound on the cost to the goal (A*'s heuristic), or ``None`` if the goal is
        unreachable. Only the costs of locking may be underestimated."""
        plain_cost = self._compute_best_plain_cost(state & self.plain_mask, min_tolerance)
        locks_in_goal = state >> self.held_at & SUM_MASK
        # The goal is also unreachable if its green voters can never all be locked.
        if plain_cost is None or (locks_in_goal < self._goal_green and not self._green_fits_budget):
            return None
        # Each lock outside the goal needs a release, and each that the goal lacks needs a lock.
        lock_operations = state >> self.stray_at & SUM_MASK
        lock_operations += max(0, max(self.goal_locks, self._goal_green) - locks_in_goal)
        missing_locks = max(0, self.count_missing_locks(state) - self.goal_unlockable)
        return plain_cost + lock_operations * OPERATION + missing_locks * UNLOCKED_QUORUM

    def _compute_best_plain_cost(self, plain: int, min_tolerance: int) -> int | None:
        """Return the best path's cost if locks were free and unlimited, or ``None`` if there is no
        path. The recursion ends because a path never undoes a change."""
        key = (plain, min_tolerance)
        if key in self._plain_costs:
            return self._plain_costs[key]
        best: int | None = 0 if self._is_plain_goal(plain) else None
        if best is None:
            for _, _, after, cost in self._get_plain_edges(plain, min_tolerance):
                rest = self._compute_best_plain_cost(after, min_tolerance)
                if rest is not None and (best is None or OPERATION + cost + rest < best):
                    best = OPERATION + cost + rest
        self._plain_costs[key] = best
        return best


def _needs_no_lock(group: NodeGroup) -> bool:
    """Whether a group's tasks survive a rollback unlocked. A green voter that stands in for a
    missing blue one does not."""
    return group.goal and group.colour is not Colour.GREEN


def _compute_release_cost(group: NodeGroup, votes: Votes) -> int:
    """Return the penalty for unlocking a healthy voter outside the goal, whose task may then stop
    at once. A lower tolerance costs more."""
    return 0 if group.goal or not group.healthy else _count_missing_tolerance(votes) * WEAK_RELEASE


def _compute_transfer_cost(votes: Votes) -> int:
    """Return the cost of a leadership transfer, which is higher at a lower tolerance."""
    return TRANSFER + _count_missing_tolerance(votes) * WEAK_TRANSFER


def _count_missing_tolerance(votes: Votes) -> int:
    """Return how far the tolerance is below the highest level that the search distinguishes."""
    return max(0, TOLERANCE_LEVELS - votes.tolerance)


_get_cached_space = functools.lru_cache(maxsize=64)(Space)


def search(problem: Problem, start: Sequence[Counts]) -> tuple[Operation, ...] | None:
    """Return the best path from ``start``, which is empty at the goal, or ``None`` if there is
    none."""
    space = _get_cached_space(problem)
    packed = space.pack(start)
    if packed not in space.paths:
        space.paths[packed] = _find_safest_path(space, packed)
    return space.paths[packed]


def _find_safest_path(space: Space, start: int) -> tuple[Operation, ...] | None:
    """Return the cheapest of the paths that have the highest minimum tolerance."""
    for min_tolerance in range(space.goal_tolerance, -1, -1):
        path = _find_cheapest_path(space, start, min_tolerance)
        if path is not None:
            return path
    return None


def _find_cheapest_path(
    space: Space, start: int, min_tolerance: int
) -> tuple[Operation, ...] | None:
    """Run A* to find the cheapest path whose tolerance never falls below ``min_tolerance``."""
    estimate = space.estimate_remaining_cost(start, min_tolerance)
    if estimate is None:
        return None
    order = count()
    # Each entry has the estimated total cost, a tie-breaker, the cost so far, and the state.
    frontier = [(estimate, next(order), 0, start)]
    costs = {start: 0}
    came_from: dict[int, tuple[int, Operation]] = {}
    closed = set()
    while frontier:
        _, _, cost, state = heapq.heappop(frontier)
        if state in closed:
            continue
        if space.is_goal(state):
            return _reconstruct_path(came_from, state)
        closed.add(state)
        for operation, after, edge_cost in space.list_edges(state, min_tolerance):
            total = cost + edge_cost
            if after in closed or (after in costs and total >= costs[after]):
                continue
            rest = space.estimate_remaining_cost(after, min_tolerance)
            if rest is None:
                continue
            costs[after] = total
            came_from[after] = (state, operation)
            # Of equally good states the latest comes first, so the search follows one path to its
            # end instead of all of them at once.
            heapq.heappush(frontier, (total + rest, -next(order), total, after))
    return None


def _reconstruct_path(
    came_from: dict[int, tuple[int, Operation]], state: int
) -> tuple[Operation, ...]:
    path = []
    while state in came_from:
        state, operation = came_from[state]
        path.append(operation)
    return tuple(reversed(path))
