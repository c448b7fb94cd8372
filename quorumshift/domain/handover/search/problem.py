"""Defines the search's input, its costs, and the encoding of its states.

The best path is the one with the highest minimum tolerance. That isn't part of the cost, because
the search tries each tolerance in turn. Cost decides among the remaining paths. It's one integer
with a bit field for each cost constant below, so an earlier constant outweighs all later ones.

The *goal* is the set of nodes that should vote in the end. A *cover* is what the locks must
protect: a locked quorum (``QUORUM``), a quorum that survives if the unlocked tasks of either colour
stop (``EITHER``), or nothing (``NONE``).
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import NamedTuple

from quorumshift.domain.cluster.observation import Colour, quorum
from quorumshift.domain.handover.steps import LockCover, StepKind


@dataclass(frozen=True, slots=True)
class NodeGroup:
    """Nodes that the search treats as interchangeable."""

    goal: bool
    """Whether they should vote in the end."""
    colour: Colour
    """Their task set."""
    healthy: bool
    """Whether their vote counts for the tolerance once they have one, and their tasks can be
    locked."""
    learner: bool
    """Whether they are learners that should vote."""
    leads: bool
    """Whether this is the leader, which is alone in its group."""
    fully_capable: bool
    """Whether they can remove members and transfer leadership while they lead."""
    refused: tuple[StepKind, ...]
    """The steps to avoid for these nodes, sorted (see ``Problem.current_voters``)."""
    externally_protected: bool
    """Whether somebody else protects all of them, so that we cannot release them."""
    size: int
    """How many there are, 31 at most."""


class Counts(NamedTuple):
    """How many nodes of one group vote and are locked."""

    voters: int
    """How many vote."""
    locked: int
    """How many of the voters are locked."""
    others: int
    """How many of the non-voters are locked."""


@dataclass(frozen=True, slots=True)
class Problem:
    """The input of the search, without its start state. One of the groups leads."""

    groups: tuple[NodeGroup, ...]
    """The nodes."""
    lock_budget: int
    """How many tasks ECS lets us lock."""
    tolerance: int
    """The tolerance that the policy requires."""
    minimum_voters: int
    """How many healthy voters the policy requires."""
    learners: int
    """How many learners the server accepts at once. If it's 0, a new node votes immediately."""
    unwanted_learners: int
    """How many learners there are that should not vote. They stay until a fully capable node
    leads."""
    transfer: bool
    """Whether leadership can be moved."""
    removal: bool
    """Whether members can be removed."""
    joins_need_every_voter: bool
    """Whether the server refuses new members while a voter is unhealthy."""
    cover: LockCover
    """What the locks must protect at every moment."""
    current_voters: tuple[int, ...] = ()
    """How many nodes of each group vote now, or empty if no step was refused. Refused steps are
    only avoided until the voters change, because that change may be what they needed."""
    released_tasks_stop: bool = False
    """Whether a leaving task stops as soon as it is not locked, as green's do in a rollback."""
    locks_green: bool = True
    """Whether a green node is locked for as long as it votes, so that a rollback stops no voter."""
    blue_admits: bool = False
    """Whether a green leader that must leave adds no voter while a blue voter could lead."""


class Move(StrEnum):
    """What one operation of the search does. An admission is part of the promotion after it.

    ``JOIN``: a node votes at once, and catches up afterwards. ``ELECT``: the leader's task is
    stopped, a node of the group is elected, and the old leader is removed.
    """

    LOCK = "lock"
    RELEASE = "release"
    PROMOTE = "promote"
    JOIN = "join"
    ELECT = "elect"
    TRANSFER = "transfer"
    REMOVE = "remove"


class Operation(NamedTuple):
    """One operation on a node of a group."""

    move: Move
    """What it does."""
    group: int
    """The group's index in the problem."""
    voting: bool = False
    """For a lock or a release: whether the node votes."""
    locked: bool = False
    """For a promotion or a removal: whether the node is locked."""


TOLERANCE_LEVELS = 8
"""How many tolerances are distinguished, from the lowest up. Seventeen voters tolerate eight."""

_COMPONENT_BITS = 8  # of one component: a path has far fewer than 256 operations
_COMPONENTS = 10 + TOLERANCE_LEVELS


def _compute_cost_unit(position: int) -> int:
    """Return the cost of one occurrence in this bit field. Position 0 is the most significant."""
    return 1 << (_COMPONENT_BITS * (_COMPONENTS - 1 - position))


UNLOCKED_QUORUM = _compute_cost_unit(0)
"""An operation while less than a quorum of the voters is locked, or a green voter of the goal is
not."""
MIXED = _compute_cost_unit(1)
"""A mixed configuration: the loss of either colour would cost the quorum."""
AT_TOLERANCE = tuple(_compute_cost_unit(2 + level) for level in range(TOLERANCE_LEVELS))
"""A configuration at the lowest tolerance of the path, at the next one, and so on."""
DEAD_VOTER = _compute_cost_unit(2 + TOLERANCE_LEVELS)
"""A change while a voter whose task has stopped still votes."""
TRANSFER = _compute_cost_unit(3 + TOLERANCE_LEVELS)
"""A move of leadership."""
EXPOSED_LEADER = _compute_cost_unit(4 + TOLERANCE_LEVELS)
"""A change under a leader whose colour the quorum does not need."""
AFTER_TRANSFER = _compute_cost_unit(5 + TOLERANCE_LEVELS)
"""A change under a leader that stays. So leadership moves late, and a handover that rolls back is
less likely to have to move it again."""
WEAK_TRANSFER = _compute_cost_unit(6 + TOLERANCE_LEVELS)
"""The tolerance that is missing while leadership moves."""
UNLOCKED_LEADER = _compute_cost_unit(7 + TOLERANCE_LEVELS)
"""A change while the leader's task is not locked."""
WEAK_RELEASE = _compute_cost_unit(8 + TOLERANCE_LEVELS)
"""The tolerance that is missing when a voter that should leave loses its lock: its task may stop at
once."""
OPERATION = _compute_cost_unit(9 + TOLERANCE_LEVELS)
"""Any operation."""


class Tally(NamedTuple):
    """The votes at a moment in the middle of an operation."""

    quorum: int
    """How many must agree."""
    healthy: int
    """How many voters are healthy."""
    blue: int
    """How many of these are blue."""
    green: int
    """How many are green."""


@dataclass(frozen=True, slots=True)
class Votes:
    """The figures derived from how many nodes of each group vote."""

    total: int
    """How many vote."""
    quorum: int
    """How many must agree."""
    tolerance: int
    """How many healthy voters may fail; negative: there is no quorum."""
    healthy: int
    """How many voters are healthy."""
    blue: int
    """How many healthy voters are blue."""
    green: int
    """How many healthy voters are green."""
    min_shortfall: dict[LockCover, int]
    """How far the locks fall short of each cover even if they are spread as well as possible."""
    has_stopped_voter: bool
    """Whether a voter's task has stopped."""
    unhealthy_leaving: bool
    """Whether there is an unhealthy voter that should leave."""
    learners: int
    """How many learners should vote."""
    unlockable: int
    """How many votes of a quorum can't be locked, given the slots that external protection uses."""

    @property
    def quorum_without_blue(self) -> bool:
        """Whether the other voters are a quorum without blue."""
        return self.healthy - self.blue >= self.quorum

    @property
    def quorum_without_green(self) -> bool:
        """Whether the other voters are a quorum without green."""
        return self.healthy - self.green >= self.quorum

    @property
    def mixed(self) -> bool:
        """Whether the loss of either colour would cost the quorum."""
        return not self.quorum_without_blue and not self.quorum_without_green

    def while_joining(self) -> Tally:
        """The tally with a new voter that lacks the log (dissertation, section 4.2.1)."""
        return Tally(quorum(self.total + 1), self.healthy, self.blue, self.green)

    def while_electing(self, stopped: Colour) -> Tally:
        """Return the tally after a healthy leader of this colour has stopped, until it is
        removed."""
        blue = self.blue - 1 if stopped is Colour.BLUE else self.blue
        green = self.green - 1 if stopped is Colour.GREEN else self.green
        return Tally(self.quorum, self.healthy - 1, blue, green)

    def quorum_without(self, colour: Colour) -> bool:
        """Whether the other voters are a quorum without this colour."""
        if colour is Colour.BLUE:
            return self.quorum_without_blue
        # Nodes of neither colour aren't counted separately, so the answer for them is false.
        return colour is Colour.GREEN and self.quorum_without_green


def count_votes(voters: Iterable[tuple[NodeGroup, int]], budget: int) -> Votes:
    """Compute the quorum, tolerance and lock shortfalls of one configuration of voters.

    ``voters`` pairs each group with its number of voters, and ``budget`` is how many tasks ECS lets
    us lock.
    """
    total = healthy = learners = blue = green = protected_tasks = protected_voters = 0
    has_stopped_voter = unhealthy_leaving = False
    for group, voter_count in voters:
        total += voter_count
        protected_tasks += group.size if group.externally_protected else 0
        learners += group.size - voter_count if group.learner else 0
        if group.healthy:
            healthy += voter_count
            blue += voter_count if group.colour is Colour.BLUE else 0
            green += voter_count if group.colour is Colour.GREEN else 0
            protected_voters += voter_count if group.externally_protected else 0
        elif voter_count:
            has_stopped_voter = has_stopped_voter or group.colour is Colour.NONE
            unhealthy_leaving = unhealthy_leaving or not group.goal
    quorum_size = quorum(total)
    return Votes(
        total=total,
        quorum=quorum_size,
        tolerance=healthy - quorum_size,
        healthy=healthy,
        blue=blue,
        green=green,
        min_shortfall={
            LockCover.QUORUM: max(0, quorum_size - min(healthy, budget)),
            LockCover.EITHER: _compute_either_shortfall(healthy - quorum_size, blue, green, budget),
            LockCover.NONE: 0,
        },
        has_stopped_voter=has_stopped_voter,
        unhealthy_leaving=unhealthy_leaving,
        learners=learners,
        unlockable=max(
            0, quorum_size - min(healthy, protected_voters + max(0, budget - protected_tasks))
        ),
    )


def _compute_either_shortfall(tolerance: int, blue: int, green: int, budget: int) -> int:
    """Return how many votes the quorum would lack if all unlocked tasks of one colour stopped, with
    the ``budget`` of locks spread as well as possible.

    Each colour can leave ``tolerance + shortfall`` healthy voters unlocked, and must lock the rest.
    """
    shortfall = 0
    while max(0, blue - tolerance - shortfall) + max(0, green - tolerance - shortfall) > budget:
        shortfall += 1
    return shortfall


COUNT_BITS = 5
"""The width of a field that counts one group's nodes."""
COUNT_MASK = (1 << COUNT_BITS) - 1
"""The bit mask of one group's count."""
SUM_BITS = 8
"""The width of a field that counts nodes across all groups."""
SUM_MASK = (1 << SUM_BITS) - 1
"""The bit mask of a sum over all groups."""


class Layout:
    """How a state of the search is packed into one integer.

    A state counts nodes of groups, so equal situations are one state, and to change a state is one
    addition. The voter counts and the leading group, in the low bits, are the *plain*
    state; the rest is about locks.

    An example with two groups: b1, which leads and has to leave, and g1 and g2, the goal. b1 and g1
    vote, and all three tasks are locked. Then g2 is promoted.

        ====== ======================================== ====== =====
        bits   what they count                          before after
        ====== ======================================== ====== =====
         0-4   voters of group 0                        1      1
         5-9   voters of group 1                        1      2
        10-14  the group that leads                     0      0
        15-19  locked voters of group 0                 1      1
        20-24  locked voters of group 1                 1      2
        25-29  locked nodes of group 0 that do not vote 0      0
        30-34  locked nodes of group 1 that do not vote 1      0
        35-42  locked healthy voters that are blue      1      1
        43-50  locked healthy voters that are green     1      2
        51-58  locked nodes                             3      3
        59-66  our locks on nodes outside the goal      1      1
        67-74  locked healthy nodes of the goal         2      2
        ====== ======================================== ====== =====

    Before, it is 1 + (1 << 5) + (1 << 15) + (1 << 20) + … = 295731130162624888865. A test
    checks the table.

    Each ``*_at`` attribute is a field's bit offset, in the table's order. ``lock_voter[i]`` is the
    number to add to a state to lock a voter of group ``i``, and ``lock_other[i]`` a non-voter.
    """

    def __init__(self, groups: Sequence[NodeGroup]) -> None:
        self.groups = groups
        group_count = len(groups)
        self.voters_at = [COUNT_BITS * index for index in range(group_count)]
        self.leader_at = COUNT_BITS * group_count
        self.voters_mask = (1 << self.leader_at) - 1
        plain_bits = self.leader_at + COUNT_BITS
        self.plain_mask = (1 << plain_bits) - 1
        self.locked_at = [plain_bits + COUNT_BITS * index for index in range(group_count)]
        self.others_at = [
            plain_bits + COUNT_BITS * (group_count + index) for index in range(group_count)
        ]
        sums_at = plain_bits + 2 * COUNT_BITS * group_count
        self.blue_at, self.green_at, self.total_at, self.stray_at, self.held_at = (
            sums_at + SUM_BITS * index for index in range(5)
        )
        self.lock_other = [
            (1 << offset) + self._encode_lock_sums(group)
            for group, offset in zip(groups, self.others_at, strict=True)
        ]
        self.lock_voter = [
            (1 << offset) + self._encode_lock_sums(group) + self._encode_voter_sums(group)
            for group, offset in zip(groups, self.locked_at, strict=True)
        ]

    def _encode_lock_sums(self, group: NodeGroup) -> int:
        """Return what one lock in this group adds to the table's last three fields."""
        sums = 1 << self.total_at
        if group.goal and group.healthy:
            sums += 1 << self.held_at
        if not group.goal and not group.externally_protected:
            sums += 1 << self.stray_at
        return sums

    def _encode_voter_sums(self, group: NodeGroup) -> int:
        """Return what locking one of this group's voters adds to the blue or green field."""
        if not group.healthy:
            return 0
        return 1 << (self.green_at if group.colour is Colour.GREEN else self.blue_at)

    def pack(self, counts: Sequence[Counts]) -> int:
        """Encode each group's counts, and the current leader's group, as a state."""
        state = 0
        for index, (group, group_counts) in enumerate(zip(self.groups, counts, strict=True)):
            state += group_counts.voters << self.voters_at[index]
            state += group_counts.locked * self.lock_voter[index]
            state += group_counts.others * self.lock_other[index]
            if group.leads:
                state += index << self.leader_at
        return state

    def get_leader_group(self, state: int) -> int:
        """Return the index of the leader's group."""
        return state >> self.leader_at & COUNT_MASK

    def count_locked_votes(self, state: int) -> int:
        """Count the healthy voters that are locked."""
        return (state >> self.blue_at & SUM_MASK) + (state >> self.green_at & SUM_MASK)
