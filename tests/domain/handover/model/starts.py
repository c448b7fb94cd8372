"""Builds the initial states for the handover model check."""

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
    compute_tolerance,
    normalize_nodes,
)

FIT, SILENT, GONE = "fit", "silent", "gone"
RoleAndHealth = tuple[int, str]


def build_normal_start(blue: int, green: int) -> list[Nodes]:
    """Return a list of one state, in which blue votes, green hasn't joined and nothing is
    locked."""
    voters = [N(BLUE, VOTER, leads=index == 0) for index in range(blue)]
    return [normalize_nodes([*voters, *(N(GREEN, OUTSIDE) for _ in range(green))])]


def list_all_starts(blue: int, green: int, unhealthy: int) -> list[Nodes]:
    """List every combination of roles, health and leader that has a quorum.

    At most ``unhealthy`` nodes are unhealthy. There is at most one learner, which is the server's
    limit.
    """
    worlds = set()
    for blues in _combine_roles_and_health(blue, unhealthy):
        for greens in _combine_roles_and_health(green, unhealthy):
            parts = [*blues, *greens]
            if _count_unhealthy(parts) > unhealthy or _count_learners(parts) > 1:
                continue
            nodes = [_build_node(BLUE, *part) for part in blues]
            nodes += [_build_node(GREEN, *part) for part in greens]
            worlds |= set(_choose_each_leader(nodes))
    return sorted(world for world in worlds if compute_tolerance(world) >= 0)


def limit_capabilities(starts: list[Nodes], *colours: str) -> list[Nodes]:
    """The same starts, but the nodes of these colours can only admit and promote members."""
    return [
        normalize_nodes(n._replace(fully_capable=n.colour not in colours) for n in nodes)
        for nodes in starts
    ]


def add_alarm(starts: list[Nodes]) -> list[Nodes]:
    """Return a copy of each start for each healthy voter, which reports that writes are
    rejected."""
    return [
        normalize_nodes(n._replace(alarm=True) if o == index else n for o, n in enumerate(nodes))
        for nodes in starts
        for index, node in enumerate(nodes)
        if node.votes
    ]


def sample_starts(starts: list[Nodes], count: int) -> list[Nodes]:
    """Pick ``count`` starts, the same ones in every run."""
    return random.Random(1).sample(starts, count)


def _combine_roles_and_health(size: int, unhealthy: int) -> Iterator[tuple[RoleAndHealth, ...]]:
    parts = [(role, health) for role in (OUTSIDE, LEARNER, VOTER) for health in _HEALTH]
    for combination in combinations_with_replacement(parts, size):
        if _count_unhealthy(combination) <= unhealthy and _count_learners(combination) <= 1:
            yield combination


_HEALTH = (FIT, SILENT, GONE)


def _count_unhealthy(parts: list[RoleAndHealth] | tuple[RoleAndHealth, ...]) -> int:
    return sum(health != FIT for _, health in parts)


def _count_learners(parts: list[RoleAndHealth] | tuple[RoleAndHealth, ...]) -> int:
    return sum(role == LEARNER for role, _ in parts)


def _build_node(colour: str, role: int, health: str) -> N:
    caught = role != LEARNER
    return N(NONE if health == GONE else colour, role, False, alive=health == FIT, caught=caught)


def _choose_each_leader(nodes: list[N]) -> Iterator[Nodes]:
    for index, node in enumerate(nodes):
        if node.votes:
            yield normalize_nodes([*nodes[:index], node._replace(leads=True), *nodes[index + 1 :]])
