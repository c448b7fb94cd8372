"""Each edge of the search and its price, compared with the rules of the brute force."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from itertools import combinations

import pytest

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.handover.search.problem import OPERATION, UNLOCKED_QUORUM, Counts
from quorumshift.domain.handover.search.space import Space
from quorumshift.domain.handover.steps import LockCover
from tests.domain.handover.oracle import Puzzle, State
from tests.domain.handover.search.sample_problem import BLUE, PROBLEM

NODES = ("b1", "b2", "b3", "g1", "g2", "g3", "n1")
COLOURS = {"b": Colour.BLUE, "g": Colour.GREEN, "n": Colour.NONE}


def names(text: str) -> frozenset[str]:
    return frozenset(text.split())


FORWARD = Puzzle(
    nodes=frozenset(NODES),
    goal=names("g1 g2 g3"),
    fit=frozenset(NODES) - {"n1"},
    learners=frozenset(),
    fully_capable=frozenset(NODES),
    budget=4,
    tolerance=1,
    minimum=3,
)
BACK = replace(FORWARD, goal=names("b1 b2 b3"), ending=True)


def space_of(puzzle: Puzzle, cover: LockCover = LockCover.QUORUM) -> Space:
    """With a group for each node."""
    groups = tuple(
        replace(
            BLUE,
            goal=at in puzzle.goal,
            colour=COLOURS[at[0]],
            healthy=at in puzzle.fit,
            leads=False,
        )
        for at in sorted(puzzle.nodes)
    )
    asked = replace(
        PROBLEM,
        lock_budget=puzzle.budget,
        tolerance=puzzle.tolerance,
        minimum_voters=puzzle.minimum,
        locks_green=puzzle.locks_green,
    )
    return Space(
        replace(
            asked,
            groups=groups,
            joins_need_every_voter=True,
            released_tasks_stop=puzzle.ending,
            cover=cover,
        )
    )


def packed(space: Space, state: State, nodes: Sequence[str] = NODES) -> int:
    voters, locked, leader = state
    counts = [Counts(at in voters, at in locked & voters, at in locked - voters) for at in nodes]
    return space.pack(counts) + (nodes.index(leader) << space.leader_at)


def states(voters: str) -> list[State]:
    """The first voter leads, and any two to four tasks are locked."""
    locks = (some for size in (2, 3, 4) for some in combinations(NODES[:-1], size))
    return [State(names(voters), frozenset(some), voters.split()[0]) for some in locks]


@pytest.mark.parametrize(
    ("puzzle", "voters"),
    [
        (FORWARD, "b1 b2 g1"),
        (FORWARD, "g1 g2 b1 b2"),
        (FORWARD, "b1 b2 g1 n1"),
        (replace(FORWARD, weakest=1), "b1 b2 g1 g2 g3"),
        (replace(FORWARD, fit=FORWARD.fit - {"g1", "b3"}, tolerance=0), "b1 b2 b3 g1 g2"),
        (replace(FORWARD, fit=FORWARD.fit - {"g1"}, tolerance=0), "b1 b2 b3"),
        (BACK, "g1 g2 b1 b2"),
        (BACK, "g1 g2 b1 b2 b3"),
        (replace(BACK, tolerance=0), "g1 g2 b1"),
    ],
)
def test_the_same_operations_are_allowed_at_the_same_price(puzzle: Puzzle, voters: str) -> None:
    compare(puzzle, states(voters))


def compare(puzzle: Puzzle, starts: list[State]) -> None:
    """Only the search does not try to unlock the goal while a place is free. Each part of a price
    is one byte, so that no sum of lesser parts outweighs it."""
    space, nodes = space_of(puzzle), sorted(puzzle.nodes)
    for state in starts:
        kept = state.locked & puzzle.goal if len(state.locked) < puzzle.budget else frozenset()
        edges = space.list_edges(packed(space, state, nodes), puzzle.weakest)
        assert {after: price for _, after, price in edges} == {
            packed(space, after, nodes): int.from_bytes(puzzle.price(state, after))
            for after in puzzle.moves(state)
            if kept <= after.locked
        }, state


def test_the_highest_tolerances_are_not_told_apart() -> None:
    nodes = frozenset(f"{colour}{at}" for colour in "bg" for at in range(1, 10))
    goal = frozenset(at for at in nodes if at[0] == "g")
    puzzle = replace(FORWARD, nodes=nodes, goal=goal, fit=nodes, fully_capable=nodes, budget=18)
    compare(puzzle, [State(nodes, nodes, "b1")])


@pytest.mark.parametrize("voters", ["b1 b2 b3", "b1 g1 g2 g3", "b1 b2 b3 g1 g2 g3 n1"])
def test_the_lesser_cover_lacks_what_the_end_of_one_colour_would_take(voters: str) -> None:
    space = space_of(BACK, LockCover.EITHER)
    for state in states(voters):
        fit = state.voters & BACK.fit
        left = min(sum(at in state.locked or at[0] != ends for at in fit) for ends in "bg")
        assert space.measure_shortfall(packed(space, state)) == max(0, BACK.need(state) - left), (
            state
        )


@pytest.mark.parametrize(
    ("budget", "locked", "missing"),
    [(3, "g1 g2", 0), (3, "g1", 1), (3, "g1 g3", 1), (3, "", 2), (1, "g1", 0)],
)
def test_when_the_goal_votes_only_locks_on_healthy_votes_remain(
    budget: int, locked: str, missing: int
) -> None:
    space = space_of(replace(FORWARD, budget=budget, fit=FORWARD.fit - {"g3"}, locks_green=False))
    state = packed(space, State(FORWARD.goal, names(locked), "g1"))
    assert space.is_goal(state) is (missing == 0)
    assert space.estimate_remaining_cost(state, 0) == missing * (OPERATION + UNLOCKED_QUORUM)
