"""What the search for a path is given, and what a path costs.

Of two paths the one is better whose lowest tolerance is higher. That is not part of the cost: the
search tries one tolerance after the other. Else the cost decides. It has a component for each of
the constants below, and the first component that differs decides.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from typing import NamedTuple

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.handover.steps import LockCover, StepKind


@dataclass(frozen=True, slots=True)
class NodeGroup:
    """Nodes that are alike in everything the search asks for."""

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
    """Whether they can remove members and hand leadership over while they lead."""
    refused: tuple[StepKind, ...]
    """The steps on them to avoid, sorted (see ``Problem.here``)."""
    pinned: bool
    """Whether all of them are locked by somebody else, so that we cannot give the locks back."""
    size: int
    """How many there are, 31 at most."""


class Counts(NamedTuple):
    """How the nodes of one group stand."""

    voters: int
    """How many vote."""
    locked: int
    """How many of these are locked."""
    others: int
    """How many of the others are locked."""


@dataclass(frozen=True, slots=True)
class Problem:
    """What to search for, wherever it starts. One of the groups leads."""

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
    ending: bool = False
    """Whether a task that should leave ends as soon as it is not locked, as on the way back, when
    nobody wants its colour any more."""
    locks_green: bool = True
    """Whether a green node is locked for as long as it votes, so that a rollback ends no voter."""


class Move(StrEnum):
    """What one operation of the search does. An admission is part of the promotion after it.

    ``JOIN``: a node votes at once, and catches up afterwards. ``ELECT``: the leader's task is
    ended, a node of the group is elected, and the old leader is removed.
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
"""How many tolerances are told apart, from the lowest up. Seventeen voters tolerate eight."""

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
"""A change while a voter whose task has ended still votes."""
TRANSFER = _unit(3 + LEVELS)
"""A move of leadership."""
EXPOSED_LEADER = _unit(4 + LEVELS)
"""A change under a leader whose colour may vanish."""
AFTER_TRANSFER = _unit(5 + LEVELS)
"""A change under a leader that stays. So leadership moves late, and a handover that turns back is
less likely to have to move it again."""
WEAK_TRANSFER = _unit(6 + LEVELS)
"""The tolerance that is missing while leadership moves."""
UNLOCKED_LEADER = _unit(7 + LEVELS)
"""A change while the leader's task is not locked."""
WEAK_RELEASE = _unit(8 + LEVELS)
"""The tolerance that is missing when a voter that should leave loses its lock: its task may end at
once."""
OPERATION = _unit(9 + LEVELS)
"""Any operation."""
