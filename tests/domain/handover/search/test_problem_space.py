"""Tests the handover search's operations and costs against the brute-force solver in ``oracle.py``.

Nodes b1 to b3 are blue, g1 to g3 are green, and n1's task has stopped. In a ``Puzzle``, ``goal`` is
the nodes that should vote in the end, ``fit`` is the healthy nodes, ``budget`` is the number of
lock slots, and ``weakest`` is the lowest tolerance allowed. A ``State`` is (voters, locked tasks,
leader).
"""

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


def parse_addresses(text: str) -> frozenset[str]:
    return frozenset(text.split())


FORWARD = Puzzle(
    nodes=frozenset(NODES),
    goal=parse_addresses("g1 g2 g3"),
    fit=frozenset(NODES) - {"n1"},
    learners=frozenset(),
    fully_capable=frozenset(NODES),
    budget=4,
    tolerance=1,
    minimum=3,
)
# With ``ending``, a task stops once its lock is released.
REVERSE = replace(FORWARD, goal=parse_addresses("b1 b2 b3"), ending=True)


def build_space(puzzle: Puzzle, cover: LockCover = LockCover.QUORUM) -> Space:
    """Build the product's search space for this puzzle, with one group per node."""
    groups = tuple(
        replace(
            BLUE,
            goal=address in puzzle.goal,
            colour=COLOURS[address[0]],
            healthy=address in puzzle.fit,
            leads=False,
        )
        for address in sorted(puzzle.nodes)
    )
    problem = replace(
        PROBLEM,
        lock_budget=puzzle.budget,
        tolerance=puzzle.tolerance,
        minimum_voters=puzzle.minimum,
        locks_green=puzzle.locks_green,
    )
    return Space(
        replace(
            problem,
            groups=groups,
            joins_need_every_voter=True,
            released_tasks_stop=puzzle.ending,
            cover=cover,
        )
    )


def pack_state(space: Space, state: State, nodes: Sequence[str] = NODES) -> int:
    voters, locked, leader = state
    counts = [
        Counts(address in voters, address in locked & voters, address in locked - voters)
        for address in nodes
    ]
    return space.pack(counts) + (nodes.index(leader) << space.leader_at)


def list_states(voters: str) -> list[State]:
    """List every state with these voters and two to four locked tasks. The first voter leads."""
    locks = (locked for size in (2, 3, 4) for locked in combinations(NODES[:-1], size))
    return [
        State(parse_addresses(voters), frozenset(locked), voters.split()[0]) for locked in locks
    ]


@pytest.mark.parametrize(
    ("puzzle", "voters"),
    [
        pytest.param(FORWARD, "b1 b2 g1", id="forward with two blue voters and one green"),
        pytest.param(FORWARD, "g1 g2 b1 b2", id="forward with two voters of each colour"),
        pytest.param(FORWARD, "b1 b2 g1 n1", id="forward with a voter of neither colour"),
        pytest.param(
            replace(FORWARD, weakest=1),
            "b1 b2 g1 g2 g3",
            id="forward when the tolerance may not drop below one",
        ),
        pytest.param(
            replace(FORWARD, fit=FORWARD.fit - {"g1", "b3"}, tolerance=0),
            "b1 b2 b3 g1 g2",
            id="forward with an unhealthy voter of each colour",
        ),
        pytest.param(
            replace(FORWARD, fit=FORWARD.fit - {"g1"}, tolerance=0),
            "b1 b2 b3",
            id="forward from blue with an unhealthy green node",
        ),
        pytest.param(REVERSE, "g1 g2 b1 b2", id="reverse with two voters of each colour"),
        pytest.param(REVERSE, "g1 g2 b1 b2 b3", id="reverse with three blue voters and two green"),
        pytest.param(
            replace(REVERSE, tolerance=0), "g1 g2 b1", id="reverse with no required tolerance"
        ),
    ],
)
def test_search_and_brute_force_allow_the_same_operations_at_the_same_cost(
    puzzle: Puzzle, voters: str
) -> None:
    assert_same_edges(puzzle, list_states(voters))


def assert_same_edges(puzzle: Puzzle, starts: list[State]) -> None:
    """Assert that both solvers offer the same operations and costs from each state.

    The one exception is that the search never releases a goal node while a slot is free. Each cost
    component takes one byte, so that no sum of lesser components outweighs it.
    """
    space, nodes = build_space(puzzle), sorted(puzzle.nodes)
    for state in starts:
        kept = state.locked & puzzle.goal if len(state.locked) < puzzle.budget else frozenset()
        edges = space.list_edges(pack_state(space, state, nodes), puzzle.weakest)
        assert {after: price for _, after, price in edges} == {
            pack_state(space, after, nodes): int.from_bytes(puzzle.price(state, after))
            for after in puzzle.moves(state)
            if kept <= after.locked
        }, state


def test_costs_match_brute_force_above_the_highest_distinguished_tolerance() -> None:
    """Costs distinguish tolerances from 0 to 7, and this cluster tolerates eight failures."""
    nodes = frozenset(f"{colour}{at}" for colour in "bg" for at in range(1, 10))
    goal = frozenset(at for at in nodes if at[0] == "g")
    puzzle = replace(FORWARD, nodes=nodes, goal=goal, fit=nodes, fully_capable=nodes, budget=18)
    assert_same_edges(puzzle, [State(nodes, nodes, "b1")])


@pytest.mark.parametrize(
    "voters",
    [
        pytest.param("b1 b2 b3", id="only blue votes"),
        pytest.param("b1 g1 g2 g3", id="one blue voter and three green"),
        pytest.param("b1 b2 b3 g1 g2 g3 n1", id="both colours and another node vote"),
    ],
)
def test_either_cover_shortfall_is_the_votes_missing_if_a_colours_unlocked_tasks_stop(
    voters: str,
) -> None:
    space = build_space(REVERSE, LockCover.EITHER)
    for state in list_states(voters):
        fit = state.voters & REVERSE.fit
        left = min(sum(at in state.locked or at[0] != ends for at in fit) for ends in "bg")
        assert space.measure_shortfall(pack_state(space, state)) == max(
            0, REVERSE.need(state) - left
        ), state


@pytest.mark.parametrize(
    ("budget", "locked", "missing"),
    [
        pytest.param(3, "g1 g2", 0, id="two healthy voters are locked"),
        pytest.param(3, "g1", 1, id="one healthy voter is locked"),
        pytest.param(3, "g1 g3", 1, id="a healthy and an unhealthy voter are locked"),
        pytest.param(3, "", 2, id="no voter is locked"),
        pytest.param(1, "g1", 0, id="the only allowed lock is in place"),
    ],
)
def test_remaining_cost_with_the_goal_voting_counts_only_missing_locks_on_healthy_voters(
    budget: int, locked: str, missing: int
) -> None:
    """The quorum needs two locks, or as many as ``budget`` allows. g3 is unhealthy."""
    space = build_space(
        replace(FORWARD, budget=budget, fit=FORWARD.fit - {"g3"}, locks_green=False)
    )
    state = pack_state(space, State(FORWARD.goal, parse_addresses(locked), "g1"))
    assert space.is_goal(state) is (missing == 0)
    assert space.estimate_remaining_cost(state, 0) == missing * (OPERATION + UNLOCKED_QUORUM)
