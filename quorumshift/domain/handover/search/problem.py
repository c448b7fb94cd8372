"""Defines the input of the search for a path, its costs, and the encoding of its states.

Of two paths the one is better whose lowest tolerance is higher. That is not part of the cost: the
search tries one tolerance after the other. Else the cost decides. It has a component for each of
the constants below, and the first component that differs decides.
"""

from __future__ import annotations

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
    """The steps on them to avoid, sorted (see ``Problem.here``)."""
    pinned: bool
    """Whether somebody else protects all of them, so that we cannot release them."""
    size: int
    """How many there are, 31 at most."""


class Counts(NamedTuple):
    """How many nodes of one group vote and are locked."""

    voters: int
    """How many vote."""
    locked: int
    """How many of these are locked."""
    others: int
    """How many of the others are locked."""


@dataclass(frozen=True, slots=True)
class Problem:
    """The input of the search, without its start state. One of the groups leads."""

    groups: tuple[NodeGroup, ...]
    """The nodes."""
    budget: int
    """How many tasks ECS lets us lock."""
    tolerance: int
    """The tolerance that the policy requires."""
    minimum_voters: int
    """How many healthy voters the policy requires."""
    learners: int
    """How many learners the Raft takes at a time; 0: a node votes as soon as it is admitted."""
    leftover: int
    """How many learners there are that should not vote. They stay until a fully capable node
    leads."""
    transfer: bool
    """Whether leadership can be moved."""
    removal: bool
    """Whether members can be removed."""
    strict: bool
    """Whether the Raft admits nobody while a voter is unhealthy."""
    cover: LockCover
    """What the locks must protect at every moment."""
    here: tuple[int, ...] = ()
    """How many nodes of each group vote now. Refused steps are avoided only as long as the same
    nodes vote, because the next change may be what they needed. Empty: no step was refused."""
    released_tasks_stop: bool = False
    """Whether a leaving task stops as soon as it is not locked, as green's do in a rollback."""
    locks_green: bool = True
    """Whether a green node is locked for as long as it votes, so that a rollback stops no voter."""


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


LEVELS = 8
"""How many tolerances are distinguished, from the lowest up. Seventeen voters tolerate eight."""

_BITS = 8  # of one component: a path has far fewer than 256 operations
_COMPONENTS = 10 + LEVELS


def _unit(position: int) -> int:
    return 1 << (_BITS * (_COMPONENTS - 1 - position))


UNLOCKED_QUORUM = _unit(0)
"""An operation while less than a quorum of the voters is locked, or a green voter of the goal is
not."""
MIXED = _unit(1)
"""A mixed configuration: the loss of either colour would cost the quorum."""
AT_TOLERANCE = tuple(_unit(2 + level) for level in range(LEVELS))
"""A configuration at the lowest tolerance of the path, at the next one, and so on."""
DEAD_VOTER = _unit(2 + LEVELS)
"""A change while a voter whose task has stopped still votes."""
TRANSFER = _unit(3 + LEVELS)
"""A move of leadership."""
EXPOSED_LEADER = _unit(4 + LEVELS)
"""A change under a leader whose colour the quorum does not need."""
AFTER_TRANSFER = _unit(5 + LEVELS)
"""A change under a leader that stays. So leadership moves late, and a handover that rolls back is
less likely to have to move it again."""
WEAK_TRANSFER = _unit(6 + LEVELS)
"""The tolerance that is missing while leadership moves."""
UNLOCKED_LEADER = _unit(7 + LEVELS)
"""A change while the leader's task is not locked."""
WEAK_RELEASE = _unit(8 + LEVELS)
"""The tolerance that is missing when a voter that should leave loses its lock: its task may stop at
once."""
OPERATION = _unit(9 + LEVELS)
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
    floors: dict[LockCover, int]
    """How far the locks fall short of each cover even if they are spread as well as possible."""
    gone: bool
    """Whether a voter's task has stopped."""
    unhealthy_leaving: bool
    """Whether there is an unhealthy voter that should leave."""
    learners: int
    """How many learners should vote."""
    unlockable: int
    """As the floor for ``QUORUM``, if the locks of others stay where they are."""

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
        blue, green = self.blue - (stopped is Colour.BLUE), self.green - (stopped is Colour.GREEN)
        return Tally(self.quorum, self.healthy - 1, blue, green)

    def quorum_without(self, colour: Colour) -> bool:
        """Whether the other voters are a quorum without this colour."""
        if colour is Colour.BLUE:
            return self.quorum_without_blue
        return colour is Colour.GREEN and self.quorum_without_green


def count_votes(voters: Iterable[tuple[NodeGroup, int]], budget: int) -> Votes:
    """Count the voters of a configuration.

    ``voters``: how many nodes of each group vote. ``budget``: how many tasks ECS lets us lock.
    """
    total = healthy = learners = blue = green = pinned = held = 0
    gone = unhealthy_leaving = False
    for group, here in voters:
        total += here
        pinned += group.size if group.pinned else 0
        learners += group.size - here if group.learner else 0
        if group.healthy:
            healthy += here
            blue += here if group.colour is Colour.BLUE else 0
            green += here if group.colour is Colour.GREEN else 0
            held += here if group.pinned else 0
        elif here:
            gone = gone or group.colour is Colour.NONE
            unhealthy_leaving = unhealthy_leaving or not group.goal
    needed = quorum(total)
    return Votes(
        total=total,
        quorum=needed,
        tolerance=healthy - needed,
        healthy=healthy,
        blue=blue,
        green=green,
        floors={
            LockCover.QUORUM: max(0, needed - min(healthy, budget)),
            LockCover.EITHER: _least_exposed(healthy - needed, blue, green, budget),
            LockCover.NONE: 0,
        },
        gone=gone,
        unhealthy_leaving=unhealthy_leaving,
        learners=learners,
        unlockable=max(0, needed - min(healthy, held + max(0, budget - pinned))),
    )


def _least_exposed(spare: int, blue: int, green: int, budget: int) -> int:
    """How many votes would be missing for a quorum if all unlocked tasks of one colour stopped,
    with the locks spread as well as possible."""
    short = 0
    while max(0, blue - spare - short) + max(0, green - spare - short) > budget:
        short += 1
    return short


FIELD = 5
"""The bits that count nodes of one group."""
COUNTER = (1 << FIELD) - 1
"""The bit mask of one group's count."""
SUM = 8
"""The bits that count nodes of all groups."""
TOTAL = (1 << SUM) - 1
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
    """

    def __init__(self, groups: Sequence[NodeGroup]) -> None:
        self.groups = groups
        size = len(groups)
        self.voters_at = [FIELD * at for at in range(size)]
        self.leader_at = FIELD * size
        self.voters_mask = (1 << self.leader_at) - 1
        plain = self.leader_at + FIELD
        self.plain_mask = (1 << plain) - 1
        self.locked_at = [plain + FIELD * at for at in range(size)]
        self.others_at = [plain + FIELD * (size + at) for at in range(size)]
        sums = plain + 2 * FIELD * size
        self.blue_at, self.green_at, self.total_at, self.stray_at, self.held_at = (
            sums + SUM * at for at in range(5)
        )
        self.lock_other = [
            (1 << at) + self._sums_of_lock(group)
            for group, at in zip(groups, self.others_at, strict=True)
        ]
        self.lock_voter = [
            (1 << at) + self._sums_of_lock(group) + self._sums_of_vote(group)
            for group, at in zip(groups, self.locked_at, strict=True)
        ]

    def _sums_of_lock(self, group: NodeGroup) -> int:
        """What one lock on a node of the group adds to the sums, whether the node votes or not."""
        held = group.goal and group.healthy
        stray = not group.goal and not group.pinned
        return (1 << self.total_at) + (held << self.held_at) + (stray << self.stray_at)

    def _sums_of_vote(self, group: NodeGroup) -> int:
        """What that lock also adds to the sums if the node votes."""
        if not group.healthy:
            return 0
        return 1 << (self.green_at if group.colour is Colour.GREEN else self.blue_at)

    def pack(self, counts: Sequence[Counts]) -> int:
        """The state in which the groups have these counts, and the leader still leads."""
        state = 0
        for at, (group, here) in enumerate(zip(self.groups, counts, strict=True)):
            state += here.voters << self.voters_at[at]
            state += here.locked * self.lock_voter[at]
            state += here.others * self.lock_other[at]
            state += at << self.leader_at if group.leads else 0
        return state

    def leader(self, state: int) -> int:
        """The group that leads."""
        return state >> self.leader_at & COUNTER

    def locked_votes(self, state: int) -> int:
        """How many healthy voters are locked."""
        return (state >> self.blue_at & TOTAL) + (state >> self.green_at & TOTAL)
