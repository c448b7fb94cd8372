"""Where the model check begins."""

from __future__ import annotations

import random
from collections.abc import Iterator
from itertools import combinations_with_replacement

from tests.domain.handover.model.worlds import (
    BLUE,
    GREEN,
    LEARNER,
    NONE,
    OUTSIDE,
    VOTER,
    N,
    Nodes,
    spare,
    tidy,
)

FIT, SILENT, GONE = "fit", "silent", "gone"
Part = tuple[int, str]
"""A node's role and its health."""


def ordinary(blue: int, green: int) -> list[Nodes]:
    """Blue votes, green is outside, no task is locked."""
    voters = [N(BLUE, VOTER, leads=at == 0) for at in range(blue)]
    return [tidy([*voters, *(N(GREEN, OUTSIDE) for _ in range(green))])]


def every(blue: int, green: int, unhealthy: int) -> list[Nodes]:
    """Every role of every node, with every healthy voter as the leader.

    At most ``unhealthy`` nodes are unhealthy. At most one learns, because Raft refuses more here.
    There is a quorum, else nothing can be done.
    """
    worlds = set()
    for blues in _casts(blue, unhealthy):
        for greens in _casts(green, unhealthy):
            parts = [*blues, *greens]
            if _unhealthy(parts) > unhealthy or _learners(parts) > 1:
                continue
            nodes = [_node(BLUE, *part) for part in blues]
            nodes += [_node(GREEN, *part) for part in greens]
            worlds |= set(_led(nodes))
    return sorted(world for world in worlds if spare(world) >= 0)


def limited(starts: list[Nodes], *colours: str) -> list[Nodes]:
    """The same starts, but the nodes of these colours can only admit and promote members."""
    return [
        tidy(n._replace(fully_capable=n.colour not in colours) for n in nodes) for nodes in starts
    ]


def alarmed(starts: list[Nodes]) -> list[Nodes]:
    """The same starts, but one of the voters says that its cluster takes no writes."""
    return [
        tidy(n._replace(alarm=True) if o == at else n for o, n in enumerate(nodes))
        for nodes in starts
        for at, node in enumerate(nodes)
        if node.votes
    ]


def sample(starts: list[Nodes], most: int) -> list[Nodes]:
    """``most`` of them, the same ones in each run."""
    return random.Random(1).sample(starts, most)


def _casts(size: int, unhealthy: int) -> Iterator[tuple[Part, ...]]:
    parts = [(role, health) for role in (OUTSIDE, LEARNER, VOTER) for health in _HEALTH]
    for cast in combinations_with_replacement(parts, size):
        if _unhealthy(cast) <= unhealthy and _learners(cast) <= 1:
            yield cast


_HEALTH = (FIT, SILENT, GONE)


def _unhealthy(parts: list[Part] | tuple[Part, ...]) -> int:
    return sum(health != FIT for _, health in parts)


def _learners(parts: list[Part] | tuple[Part, ...]) -> int:
    return sum(role == LEARNER for role, _ in parts)


def _node(colour: str, role: int, health: str) -> N:
    caught = role != LEARNER
    return N(NONE if health == GONE else colour, role, False, alive=health == FIT, caught=caught)


def _led(nodes: list[N]) -> Iterator[Nodes]:
    for at, node in enumerate(nodes):
        if node.votes:
            yield tidy([*nodes[:at], node._replace(leads=True), *nodes[at + 1 :]])
