"""The path: as documented, as cheap as brute force finds it, and found without much searching."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import replace
from itertools import combinations, pairwise
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumshift.domain.cluster.health import evaluate_health
from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    Node,
    NodeCapabilities,
    RaftRole,
    quorum,
)
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.handover.cluster_analysis import analyse_cluster
from quorumshift.domain.handover.goal import goal_for, last_removal_impossible
from quorumshift.domain.handover.path import (
    PlannerInput,
    build_current_row,
    find_path,
    is_towards_green,
    rank_voters_outside_goal,
)
from quorumshift.domain.handover.planner import plan_handover
from quorumshift.domain.handover.search.space import Space
from quorumshift.domain.handover.steps import Goal, PathRow, Plan, PlanDecision
from quorumshift.report.forecast import Objective, simulate_observation
from tests.domain.handover.oracle import Puzzle, State, cost_of, solve
from tests.domain.handover.sketch import Sketch
from tests.domain.strategies import ETCD, LACKING, fleet, under_way

SMALL = Policy(tolerance=0, minimum_voters=1)


def route(path: tuple[PathRow, ...]) -> str:
    """A path in short: ``2/3`` is two blue and three green voters, ``G`` means that green leads."""
    stations: list[str] = []
    for row in path:
        station = f"{row.blue}/{row.green}" + ("G" if row.leader.startswith("g") else "")
        if not stations or stations[-1] != station:
            stations.append(station)
    return " ".join(stations)


def planned(observation: ClusterObservation, policy: Policy | None = None) -> Plan:
    return plan_handover(observation, goal_for(observation, Colour.GREEN), ETCD, policy or Policy())


@pytest.mark.parametrize(
    ("size", "stations"),
    [
        (3, "3/0 3/1 2/1 2/2 1/2 1/2G 1/3G 0/3G"),
        (5, "5/0 5/1 5/2 5/3 4/3 4/4 3/4 3/4G 3/5G 2/5G 1/5G 0/5G"),
    ],
)
def test_the_published_paths(size: int, stations: str) -> None:
    assert route(planned(fleet(size, size)).path) == stations


def test_with_a_fourth_lock_three_grow_to_six() -> None:
    observation = fleet(3, 3, desired=4)
    goal = Goal(frozenset({"g1", "g2", "g3"}))
    found = plan_handover(observation, goal, ETCD, Policy())
    assert route(found.path) == "3/0 3/1 3/2 3/3 2/3 2/3G 1/3G 0/3G"


def test_each_path_passes_one_mixed_configuration() -> None:
    for size in (3, 4, 5, 7, 9):
        path = planned(fleet(size, size)).path
        mixed = {(row.blue, row.green) for row in path if row.mixed}
        assert len(mixed) == 1, f"{size}: {route(path)}"
        assert sum(row.point_of_no_return for row in path) == 1


@pytest.mark.parametrize("back", [False, True])
@pytest.mark.parametrize("size", range(3, 10))
def test_a_rollback_ends_no_voter_anywhere_on_the_path(size: int, back: bool) -> None:
    voters = " ".join(f"{'g' if back else 'b'}{at}" for at in range(1, size + 1))
    seen = fleet(size, size, voters=voters, leader=voters[:2], locked=voters)
    goal = goal_for(seen, Colour.BLUE if back else Colour.GREEN)
    path = plan_handover(seen, goal, ETCD, Policy()).path
    assert set(path[-1].voters) == goal.voters
    for row in path:
        assert {at for at in row.voters if at[0] == "g"} <= set(row.locked)
        assert row.quorum <= len({*row.voters} & {*row.locked}) <= len(row.locked) <= size
        assert row.tolerance >= (size - 1) // 2


def test_green_does_not_vote_unlocked_for_a_task_that_somebody_else_protects() -> None:
    it = Sketch("pinned b1")
    found = planned(it.seen)
    assert (found.decision, len(found.path)) == (PlanDecision.WAIT, 1)
    assert "protection on b1 was set outside quorumshift. Remove that protection" in found.sentence
    allowed = planned(it.seen, Policy(allow_unlocked=True))
    assert allowed.path[-1].voters == ("g1", "g2", "g3")


def test_one_task_cannot_be_locked_at_all() -> None:
    assert planned(fleet(1, 1), SMALL).decision is PlanDecision.BLOCKED
    unlocked = Policy(tolerance=0, minimum_voters=1, allow_unlocked=True)
    assert planned(fleet(1, 1), unlocked).decision is PlanDecision.STEP


PUZZLES: dict[str, tuple[Callable[[], ClusterObservation], Policy]] = {
    "three": (lambda: fleet(3, 3), Policy()),
    "three, a lock more": (lambda: fleet(3, 3, desired=4), Policy()),
    "three, nothing to spare asked": (lambda: fleet(3, 3), Policy(tolerance=0)),
    "two": (lambda: fleet(2, 2), SMALL),
    "one to three": (lambda: fleet(1, 3), SMALL),
    "three to one": (lambda: fleet(3, 1, desired=3), SMALL),
    "two to three": (lambda: fleet(2, 3), SMALL),
    "one of three is silent": (lambda: fleet(3, 3, silent="b2"), Policy()),
    "the task of one of three is gone": (lambda: fleet(3, 3, gone="b2"), Policy()),
    "half-way": (lambda: fleet(3, 3, voters="b1 b2 g1", locked="b1 g1"), Policy()),
    "half-way, green leads": (lambda: fleet(3, 3, voters="b1 b2 g1", leader="g1"), Policy()),
    "all vote": (lambda: fleet(3, 3, voters="b1 b2 b3 g1 g2 g3"), Policy()),
    "locks where nobody votes": (lambda: fleet(3, 3, locked="g1 g2 g3"), Policy()),
    "blue is limited": (lambda: fleet(3, 3, limited="b1 b2 b3"), Policy()),
    "blue is limited, two": (lambda: fleet(2, 2, limited="b1 b2"), SMALL),
    "blue is limited, half-way": (
        lambda: fleet(3, 3, voters="b1 b2 g1", locked="b1 g1", limited="b1 b2"),
        Policy(),
    ),
    "one of blue is limited, and leads": (lambda: fleet(3, 3, limited="b1"), Policy()),
    "green is limited": (lambda: fleet(3, 3, voters="b1 b2 g1", limited="g1"), Policy()),
}


@pytest.mark.parametrize("unlocked_green", [False, True])
@pytest.mark.parametrize("name", PUZZLES)
def test_no_path_is_better_than_ours(name: str, unlocked_green: bool) -> None:
    make, policy = PUZZLES[name]
    compare(make(), policy, unlocked_green=unlocked_green)


@pytest.mark.parametrize("voters", ["g1 g2 g3", "g1 g2", "b1 g1 g2", "b1 b2 g1 g2"])
def test_no_way_back_is_better_than_ours_and_no_released_voter_ends(voters: str) -> None:
    leader, locks = voters.split()[-1], " ".join(sorted(voters.split(), reverse=True)[:3])
    seen = fleet(3, 3, voters=voters, leader=leader, locked=locks)
    compare(seen, Policy(), back=True)
    goal = Goal(frozenset({"b1", "b2", "b3"}))
    rows = plan_handover(seen, goal, ETCD, Policy()).path
    for before, after in pairwise(rows):
        unlocked = {at for at in before.locked if at.startswith("g")} - set(after.locked)
        assert unlocked.isdisjoint(after.voters), route(rows)


def _subsets(addresses: str, *sizes: int) -> list[str]:
    return [" ".join(some) for size in sizes for some in combinations(addresses.split(), size)]


@pytest.mark.parametrize("pinned", ["b1", "b3", "g1", "g3"])
def test_no_place_for_a_lock_is_freed_by_ending_one_of_too_few_voters(pinned: str) -> None:
    """Somebody else protects a task, so two places are left. The way back gave up a green voter's
    lock to lock a blue one, and ECS ended it: two voters were left (seed 129028)."""
    starts = (
        (voters, locks)
        for voters in _subsets("b1 b2 b3 g1 g2 g3", 3, 4)
        for locks in _subsets(voters, 2)
    )
    for voters, locks in starts:
        line = f"to blue; voters {voters}; leader {voters[:2]}; locked {locks}; pinned {pinned}"
        for allowed in ("false", "true"):
            it = Sketch(f"{line}; allow_unlocked {allowed}")
            rows = plan_handover(it.seen, goal_for(it.seen, it.to), it.dialect, it.policy).path
            for before, after in pairwise(rows):
                if any(at[0] == "g" for at in {*before.locked} - {*after.locked} & {*after.voters}):
                    stay = [at for at in after.voters if at[0] == "b" or at in after.locked]
                    assert len(stay) > after.quorum, line
        assert rows[-1].voters == ("b1", "b2", "b3"), "the last resort gets home"


def puzzle_of(
    observation: ClusterObservation, goal: frozenset[str], policy: Policy, *, back: bool
) -> Puzzle:
    """The same problem for the brute force."""
    return Puzzle(
        nodes=frozenset(node.address for node in observation.nodes),
        goal=goal,
        fit=frozenset(
            node.address
            for node in observation.nodes
            if node.task and (node.report or node.role is not RaftRole.VOTER)
        ),
        learners=frozenset(
            node.address for node in observation.nodes if node.role is RaftRole.LEARNER
        ),
        fully_capable=frozenset(n.address for n in observation.nodes if can_remove(n, observation)),
        budget=observation.desired,
        tolerance=policy.tolerance,
        minimum=policy.minimum_voters,
        ending=back,
    )


def can_remove(node: Node, observation: ClusterObservation) -> bool:
    """Whether it can remove members. A silent node can if no other of its colour says that it
    cannot."""
    if node.report:
        return node.report.capabilities is NodeCapabilities.FULL
    return not any(
        other.report and other.report.capabilities is NodeCapabilities.LIMITED
        for other in observation.nodes
        if other.colour is node.colour
    )


def compare(
    observation: ClusterObservation,
    policy: Policy,
    keep: bool = False,
    back: bool = False,
    dialect: Capabilities = ETCD,
    *,
    unlocked_green: bool = False,
) -> None:
    """The path that the search finds must cost as little as the best one by brute force.

    ``keep``: one more voter stays, which alone can remove others. ``back``: the goal is blue.
    """
    colour = "b" if back else "g"
    goal = Goal(frozenset(n.address for n in observation.nodes if n.address.startswith(colour)))
    reading = evaluate_health(observation, policy)
    if reading.leader is None:
        return
    situation = PlannerInput(
        analyse_cluster(observation, dialect, policy),
        goal,
        dialect,
        policy,
        unlocked_green=unlocked_green,
    )
    if keep:
        others = [at for at in rank_voters_outside_goal(situation) if at in situation.fully_capable]
        situation = replace(situation, extra_voters=frozenset(others[:1]))
    path = find_path(situation)
    puzzle = replace(
        puzzle_of(observation, situation.wanted, policy, back=back),
        has_learners=bool(dialect.learners_at_a_time),
        has_transfer=dialect.leadership_transfer,
        locks_green=not unlocked_green,
    )
    start = State(
        frozenset(node.address for node in observation.voters),
        frozenset(node.address for node in observation.nodes if node.locked_until),
        reading.leader.address,
    )
    best = solve(puzzle, start)
    assert (best is None) is (path is None)
    if best is not None and path is not None:
        weakest, cost = best
        assert cost_of(puzzle, weakest, path) == cost, route(path)


def test_nine_voters_need_little_searching(monkeypatch: pytest.MonkeyPatch) -> None:
    """This counts states instead of time. Some hundred states take some milliseconds."""
    expanded = 0
    rule = Space.list_edges

    def counted(self: Space, state: int, weakest: int) -> Iterator[Any]:
        nonlocal expanded
        expanded += 1
        return rule(self, state, weakest)

    monkeypatch.setattr(Space, "list_edges", counted)
    for blue, green in ((9, 9), (9, 3), (3, 9), (7, 9)):
        expanded = 0
        planned(fleet(blue, green))
        assert expanded < 500, f"{blue} to {green}: {expanded} states"


@pytest.mark.extended
@settings(max_examples=150, deadline=None)
@given(under_way(), st.integers(0, 1), st.booleans(), st.booleans())
def test_no_path_from_anywhere_is_better_than_ours(
    observation: ClusterObservation, tolerance: int, keep: bool, back: bool
) -> None:
    compare(observation, Policy(tolerance=tolerance), keep, back)


@pytest.mark.extended
@settings(max_examples=150, deadline=None)
@given(under_way(), st.integers(0, 1), st.booleans(), st.sampled_from(list(LACKING.values())))
def test_no_path_of_a_raft_that_lacks_calls_is_better_than_ours(
    observation: ClusterObservation, tolerance: int, back: bool, dialect: Capabilities
) -> None:
    compare(observation, Policy(tolerance=tolerance), back=back, dialect=dialect)


@pytest.mark.slow
@pytest.mark.parametrize("lacks", LACKING)
@pytest.mark.parametrize(("size", "tolerance"), [(3, 0), (3, 1), (4, 1)])
def test_a_whole_handover_takes_the_best_path_on_a_server_with_limited_capabilities(
    lacks: str, size: int, tolerance: int
) -> None:
    compare(fleet(size, size), Policy(tolerance=tolerance), dialect=LACKING[lacks])


@pytest.mark.parametrize("lacks", LACKING)
@pytest.mark.parametrize("tolerance", [1, 2, 3])
def test_as_many_tasks_as_a_refusal_asks_for_are_enough(lacks: str, tolerance: int) -> None:
    def of(size: int) -> Plan:
        seen = fleet(size, size)
        return plan_handover(
            seen, goal_for(seen, Colour.GREEN), LACKING[lacks], Policy(tolerance=tolerance)
        )

    enough = 2 * tolerance + 2
    assert of(enough - 1).decision is PlanDecision.BLOCKED
    assert f"Run at least {enough} healthy voters" in of(enough - 1).advice
    assert of(enough).decision is PlanDecision.STEP
    assert min(row.tolerance for row in of(enough).path) == tolerance


def test_the_nodes_of_a_row_are_sorted() -> None:
    blue, green = (tuple(f"{colour}{at}" for at in range(1, 10)) for colour in "bg")
    seen = fleet(9, 9, learners=" ".join(green), locked=" ".join(blue), behind=" ".join(blue[1:]))
    (row,) = planned(seen).path
    assert (row.voters, row.learners, row.locked, row.unhealthy) == (blue, green, blue, blue[1:])


# What the search is told about the nodes.


def situation(goal: str, leader: str = "b1") -> PlannerInput:
    seen = fleet(3, 3, leader=leader)
    return PlannerInput(
        analyse_cluster(seen, ETCD, Policy()), Goal(frozenset(goal.split())), ETCD, Policy()
    )


def test_a_path_needs_a_leader() -> None:
    with pytest.raises(
        ValueError, match="cannot plan a handover without a leader: There is no leader"
    ):
        build_current_row(situation("g1 g2 g3", leader=""))


def test_one_green_node_in_the_goal_makes_it_the_way_forward() -> None:
    assert is_towards_green(situation("b1 b2 g1"))
    assert not is_towards_green(situation(""))


def test_tasks_that_do_not_exist_yet_are_not_taken_for_limited() -> None:
    assert not last_removal_impossible(fleet(3, 0), Goal(frozenset()))


# On its way, the handover keeps the voters spread over the zones.


def in_zones(size: int, shift: int) -> ClusterObservation:
    """As many blue tasks as green ones in three zones. ``shift``: by how many zones green begins
    later than blue."""
    seen = fleet(size, size, locked=" ".join(f"b{at}" for at in range(1, quorum(size) + 1)))
    nodes = [
        replace(node, zone="abc"[(at + (shift if at >= size else 0)) % size % 3])
        for at, node in enumerate(seen.nodes)
    ]
    return replace(seen, nodes=tuple(nodes))


@pytest.mark.parametrize("shift", [0, 1, 2])
@pytest.mark.parametrize("size", [3, 5, 7, 9])
def test_no_zone_holds_the_quorum_on_the_way(size: int, shift: int) -> None:
    """While an even number of nodes votes, three zones cannot always do that: one of them holds two
    of four votes."""
    seen = in_zones(size, shift)
    zone = {node.address: node.zone for node in seen.nodes}
    objective = Objective(Colour.GREEN, ETCD, Policy())
    while len(path := planned(seen).path) > 1:
        row = path[1]
        seen = simulate_observation(seen, row, objective)
        votes = Counter(zone[address] for address in row.voters)
        left = len(row.voters) - max(votes.values())
        assert left >= quorum(len(row.voters)) or len(row.voters) % 2 == 0, (row.step, votes)
