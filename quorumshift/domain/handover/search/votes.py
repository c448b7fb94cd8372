"""What the search has to know about one configuration of voters."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import NamedTuple

from quorumshift.domain.cluster.observation import Colour, quorum
from quorumshift.domain.handover.search.problem import NodeGroup
from quorumshift.domain.handover.steps import LockCover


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
    """What follows from how many nodes of each group vote."""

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
    """Whether a voter's task has ended."""
    unhealthy_leaving: bool
    """Whether there is an unhealthy voter that should leave."""
    learners: int
    """How many learners should vote."""
    unlockable: int
    """As the floor for ``QUORUM``, if the locks of others stay where they are."""

    @property
    def blue_may_vanish(self) -> bool:
        """Whether the other voters are a quorum without blue."""
        return self.healthy - self.blue >= self.quorum

    @property
    def green_may_vanish(self) -> bool:
        """Whether the other voters are a quorum without green."""
        return self.healthy - self.green >= self.quorum

    @property
    def mixed(self) -> bool:
        """Whether the loss of either colour would cost the quorum."""
        return not self.blue_may_vanish and not self.green_may_vanish

    def while_joining(self) -> Tally:
        """With one voter more, which has not got the log yet (dissertation, section 4.2.1)."""
        return Tally(quorum(self.total + 1), self.healthy, self.blue, self.green)

    def while_electing(self, ended: Colour) -> Tally:
        """After a healthy leader of this colour has ended, until it is removed."""
        blue, green = self.blue - (ended is Colour.BLUE), self.green - (ended is Colour.GREEN)
        return Tally(self.quorum, self.healthy - 1, blue, green)

    def may_vanish(self, colour: Colour) -> bool:
        """Whether the other voters are a quorum without this colour."""
        if colour is Colour.BLUE:
            return self.blue_may_vanish
        return colour is Colour.GREEN and self.green_may_vanish


def count(voters: Iterable[tuple[NodeGroup, int]], budget: int) -> Votes:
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
    """How many votes would be missing for a quorum if all unlocked tasks of one colour ended, with
    the locks spread as well as possible."""
    short = 0
    while max(0, blue - spare - short) + max(0, green - spare - short) > budget:
        short += 1
    return short
