"""Tests that the planner's handover paths are safe, match the manual, and are optimal.

A *path* has a row for the current state, and one for the state after each step. It ends at the
*goal*, the set of nodes that should vote. ECS locks at most ``desired`` tasks.

``fleet(3, 1, silent="b3")`` (see ``tests/domain/strategies.py``) is an observation of three blue
tasks, b1 to b3, and one green task, g1. By default, the blue tasks vote, b1 leads and nothing is
locked. A ``silent`` node doesn't respond, a ``gone`` member's task has stopped, and a member that
is ``behind`` has an empty log. A ``limited`` node can't list or remove members, or transfer
leadership.

``Sketch("pinned b1")`` is ``fleet(3, 3)`` with b1 protected outside quorumshift (see
``sketch.py``). ``LACKING`` holds servers without learners, leadership transfer, or both.
"""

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
from quorumshift.report.read.handover_simulation import Objective, simulate_observation
from tests.domain.handover.oracle import Puzzle, State, compute_path_cost, solve
from tests.domain.handover.sketch import Sketch
from tests.domain.strategies import ETCD, LACKING, fleet, mid_handover_observations

SMALL_CLUSTER_POLICY = Policy(tolerance=0, minimum_voters=1)


def summarize_path(path: tuple[PathRow, ...]) -> str:
    """List the path's voter counts: ``2/3`` is two blue and three green, and ``G`` means that green
    leads."""
    stations: list[str] = []
    for row in path:
        station = f"{row.blue}/{row.green}" + ("G" if row.leader.startswith("g") else "")
        if not stations or stations[-1] != station:
            stations.append(station)
    return " ".join(stations)


def plan_to_green(observation: ClusterObservation, policy: Policy | None = None) -> Plan:
    return plan_handover(observation, goal_for(observation, Colour.GREEN), ETCD, policy or Policy())


@pytest.mark.parametrize(
    ("size", "stations"),
    [
        (3, "3/0 3/1 2/1 2/2 1/2 1/2G 1/3G 0/3G"),
        (5, "5/0 5/1 5/2 5/3 4/3 4/4 3/4 3/4G 3/5G 2/5G 1/5G 0/5G"),
    ],
)
def test_three_and_five_node_handovers_follow_the_documented_paths(
    size: int, stations: str
) -> None:
    assert summarize_path(plan_to_green(fleet(size, size)).path) == stations


def test_fourth_lock_slot_lets_all_green_nodes_join_before_blue_is_removed() -> None:
    observation = fleet(3, 3, desired=4)
    goal = Goal(frozenset({"g1", "g2", "g3"}))
    found = plan_handover(observation, goal, ETCD, Policy())
    assert summarize_path(found.path) == "3/0 3/1 3/2 3/3 2/3 2/3G 1/3G 0/3G"


def test_path_has_exactly_one_configuration_whose_quorum_needs_both_colours() -> None:
    for size in (3, 4, 5, 7, 9):
        path = plan_to_green(fleet(size, size)).path
        mixed = {(row.blue, row.green) for row in path if row.mixed}
        assert len(mixed) == 1, f"{size}: {summarize_path(path)}"
        assert sum(row.point_of_no_return for row in path) == 1


@pytest.mark.parametrize("back", [False, True])
@pytest.mark.parametrize("size", range(3, 10))
def test_green_voters_and_a_quorum_stay_locked_along_the_whole_path(size: int, back: bool) -> None:
    """A rollback stops unlocked green tasks. ``back`` selects a reverse handover."""
    voters = " ".join(f"{'g' if back else 'b'}{at}" for at in range(1, size + 1))
    seen = fleet(size, size, voters=voters, leader=voters[:2], locked=voters)
    goal = goal_for(seen, Colour.BLUE if back else Colour.GREEN)
    path = plan_handover(seen, goal, ETCD, Policy()).path
    assert set(path[-1].voters) == goal.voters
    for row in path:
        assert {at for at in row.voters if at[0] == "g"} <= set(row.locked)
        assert row.quorum <= len({*row.voters} & {*row.locked}) <= len(row.locked) <= size
        assert row.tolerance >= (size - 1) // 2


def test_handover_waits_for_an_externally_held_lock_slot_unless_allow_unlocked_is_set() -> None:
    it = Sketch("pinned b1")
    found = plan_to_green(it.seen)
    assert (found.decision, len(found.path)) == (PlanDecision.WAIT, 1)
    assert "protection on b1 was set outside quorumshift. Remove that protection" in found.sentence
    allowed = plan_to_green(it.seen, Policy(allow_unlocked=True))
    assert allowed.path[-1].voters == ("g1", "g2", "g3")


def test_single_task_handover_is_blocked_unless_allow_unlocked_is_set() -> None:
    assert plan_to_green(fleet(1, 1), SMALL_CLUSTER_POLICY).decision is PlanDecision.BLOCKED
    unlocked = Policy(tolerance=0, minimum_voters=1, allow_unlocked=True)
    assert plan_to_green(fleet(1, 1), unlocked).decision is PlanDecision.STEP


PUZZLES: dict[str, tuple[Callable[[], ClusterObservation], Policy]] = {
    "three": (lambda: fleet(3, 3), Policy()),
    "three, a lock more": (lambda: fleet(3, 3, desired=4), Policy()),
    "three, nothing to spare asked": (lambda: fleet(3, 3), Policy(tolerance=0)),
    "two": (lambda: fleet(2, 2), SMALL_CLUSTER_POLICY),
    "one to three": (lambda: fleet(1, 3), SMALL_CLUSTER_POLICY),
    "three to one": (lambda: fleet(3, 1, desired=3), SMALL_CLUSTER_POLICY),
    "two to three": (lambda: fleet(2, 3), SMALL_CLUSTER_POLICY),
    "one of three is silent": (lambda: fleet(3, 3, silent="b2"), Policy()),
    "the task of one of three is gone": (lambda: fleet(3, 3, gone="b2"), Policy()),
    "half-way": (lambda: fleet(3, 3, voters="b1 b2 g1", locked="b1 g1"), Policy()),
    "half-way, green leads": (lambda: fleet(3, 3, voters="b1 b2 g1", leader="g1"), Policy()),
    "all vote": (lambda: fleet(3, 3, voters="b1 b2 b3 g1 g2 g3"), Policy()),
    "locks where nobody votes": (lambda: fleet(3, 3, locked="g1 g2 g3"), Policy()),
    "blue is limited": (lambda: fleet(3, 3, limited="b1 b2 b3"), Policy()),
    "blue is limited, two": (lambda: fleet(2, 2, limited="b1 b2"), SMALL_CLUSTER_POLICY),
    "blue is limited, half-way": (
        lambda: fleet(3, 3, voters="b1 b2 g1", locked="b1 g1", limited="b1 b2"),
        Policy(),
    ),
    "one of blue is limited, and leads": (lambda: fleet(3, 3, limited="b1"), Policy()),
    "green is limited": (lambda: fleet(3, 3, voters="b1 b2 g1", limited="g1"), Policy()),
}


@pytest.mark.parametrize("unlocked_green", [False, True])
@pytest.mark.parametrize("name", PUZZLES)
def test_planned_path_is_as_cheap_as_the_brute_force_optimum(
    name: str, unlocked_green: bool
) -> None:
    make, policy = PUZZLES[name]
    assert_path_is_optimal(make(), policy, unlocked_green=unlocked_green)


@pytest.mark.parametrize(
    "voters",
    [
        pytest.param("g1 g2 g3", id="three green voters"),
        pytest.param("g1 g2", id="two green voters"),
        pytest.param("b1 g1 g2", id="one blue voter and two green"),
        pytest.param("b1 b2 g1 g2", id="two voters of each colour"),
    ],
)
def test_reverse_handover_is_optimal_and_never_releases_a_green_voter(voters: str) -> None:
    leader, locks = voters.split()[-1], " ".join(sorted(voters.split(), reverse=True)[:3])
    seen = fleet(3, 3, voters=voters, leader=leader, locked=locks)
    assert_path_is_optimal(seen, Policy(), back=True)
    goal = Goal(frozenset({"b1", "b2", "b3"}))
    rows = plan_handover(seen, goal, ETCD, Policy()).path
    for before, after in pairwise(rows):
        unlocked = {at for at in before.locked if at.startswith("g")} - set(after.locked)
        assert unlocked.isdisjoint(after.voters), summarize_path(rows)


def _subsets(addresses: str, *sizes: int) -> list[str]:
    return [" ".join(some) for size in sizes for some in combinations(addresses.split(), size)]


@pytest.mark.parametrize(
    "pinned",
    [
        pytest.param("b1", id="the first blue task is protected"),
        pytest.param("b3", id="the last blue task is protected"),
        pytest.param("g1", id="the first green task is protected"),
        pytest.param("g3", id="the last green task is protected"),
    ],
)
def test_reverse_handover_does_not_release_a_needed_green_voter_to_free_a_lock_slot(
    pinned: str,
) -> None:
    """External protection on one task leaves two slots. If a green voter were released so that a
    blue one could be locked, ECS would stop it and leave only two voters (seed 129028)."""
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


def build_puzzle(
    observation: ClusterObservation, goal: frozenset[str], policy: Policy, *, back: bool
) -> Puzzle:
    """Translate the planner's input for the brute-force solver."""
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
    """Whether the node can remove members. One without a report is assumed to, unless another node
    of its colour is limited."""
    if node.report:
        return node.report.capabilities is NodeCapabilities.FULL
    return not any(
        other.report and other.report.capabilities is NodeCapabilities.LIMITED
        for other in observation.nodes
        if other.colour is node.colour
    )


def assert_path_is_optimal(
    observation: ClusterObservation,
    policy: Policy,
    keep: bool = False,
    back: bool = False,
    dialect: Capabilities = ETCD,
    *,
    unlocked_green: bool = False,
) -> None:
    """Assert that the search's path costs the same as the best one found by brute force.

    With ``keep``, one extra voter that can remove members stays. With ``back``, the goal is blue.
    """
    colour = "b" if back else "g"
    goal = Goal(frozenset(n.address for n in observation.nodes if n.address.startswith(colour)))
    health = evaluate_health(observation, policy)
    if health.leader is None:
        return
    planner_input = PlannerInput(
        analyse_cluster(observation, dialect, policy),
        goal,
        dialect,
        policy,
        unlocked_green=unlocked_green,
    )
    if keep:
        others = [
            address
            for address in rank_voters_outside_goal(planner_input)
            if address in planner_input.fully_capable
        ]
        planner_input = replace(planner_input, extra_voters=frozenset(others[:1]))
    path = find_path(planner_input)
    puzzle = replace(
        build_puzzle(observation, planner_input.wanted, policy, back=back),
        has_learners=bool(dialect.learners_at_a_time),
        has_transfer=dialect.leadership_transfer,
        locks_green=not unlocked_green,
    )
    start = State(
        frozenset(node.address for node in observation.voters),
        frozenset(node.address for node in observation.nodes if node.locked_until),
        health.leader.address,
    )
    best = solve(puzzle, start)
    assert (best is None) is (path is None)
    if best is not None and path is not None:
        weakest, cost = best
        assert compute_path_cost(puzzle, weakest, path) == cost, summarize_path(path)


def test_search_expands_fewer_than_500_states_for_nine_voters(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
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
        plan_to_green(fleet(blue, green))
        assert expanded < 500, f"{blue} to {green}: {expanded} states"


@pytest.mark.extended
@settings(max_examples=150, deadline=None)
@given(mid_handover_observations(), st.integers(0, 1), st.booleans(), st.booleans())
def test_path_is_optimal_from_any_mid_handover_state(
    observation: ClusterObservation, tolerance: int, keep: bool, back: bool
) -> None:
    assert_path_is_optimal(observation, Policy(tolerance=tolerance), keep, back)


@pytest.mark.extended
@settings(max_examples=150, deadline=None)
@given(
    mid_handover_observations(),
    st.integers(0, 1),
    st.booleans(),
    st.sampled_from(list(LACKING.values())),
)
def test_path_is_optimal_on_a_server_without_learners_or_leadership_transfer(
    observation: ClusterObservation, tolerance: int, back: bool, dialect: Capabilities
) -> None:
    assert_path_is_optimal(observation, Policy(tolerance=tolerance), back=back, dialect=dialect)


@pytest.mark.slow
@pytest.mark.parametrize("lacks", LACKING)
@pytest.mark.parametrize(("size", "tolerance"), [(3, 0), (3, 1), (4, 1)])
def test_a_whole_handover_takes_the_best_path_on_a_server_with_limited_capabilities(
    lacks: str, size: int, tolerance: int
) -> None:
    assert_path_is_optimal(fleet(size, size), Policy(tolerance=tolerance), dialect=LACKING[lacks])


@pytest.mark.parametrize("lacks", LACKING)
@pytest.mark.parametrize("tolerance", [1, 2, 3])
def test_voter_count_recommended_by_a_blocked_plan_unblocks_the_handover(
    lacks: str, tolerance: int
) -> None:
    def of(size: int) -> Plan:
        seen = fleet(size, size)
        return plan_handover(
            seen, goal_for(seen, Colour.GREEN), LACKING[lacks], Policy(tolerance=tolerance)
        )

    enough = 2 * tolerance + 2  # one more than the 2t + 1 voters that tolerate t failures
    assert of(enough - 1).decision is PlanDecision.BLOCKED
    assert f"Run at least {enough} healthy voters" in of(enough - 1).advice
    assert of(enough).decision is PlanDecision.STEP
    assert min(row.tolerance for row in of(enough).path) == tolerance


def test_the_nodes_of_a_row_are_sorted() -> None:
    blue, green = (tuple(f"{colour}{at}" for at in range(1, 10)) for colour in "bg")
    seen = fleet(9, 9, learners=" ".join(green), locked=" ".join(blue), behind=" ".join(blue[1:]))
    (row,) = plan_to_green(seen).path
    assert (row.voters, row.learners, row.locked, row.unhealthy) == (blue, green, blue, blue[1:])


# The search's input.


def build_planner_input(goal: str, leader: str = "b1") -> PlannerInput:
    observation = fleet(3, 3, leader=leader)
    return PlannerInput(
        analyse_cluster(observation, ETCD, Policy()), Goal(frozenset(goal.split())), ETCD, Policy()
    )


def test_building_a_path_row_without_a_leader_raises() -> None:
    with pytest.raises(
        ValueError, match="cannot plan a handover without a leader: There is no leader"
    ):
        build_current_row(build_planner_input("g1 g2 g3", leader=""))


def test_goal_with_any_green_node_counts_as_a_handover_to_green() -> None:
    assert is_towards_green(build_planner_input("b1 b2 g1"))
    assert not is_towards_green(build_planner_input(""))


def test_empty_goal_is_not_treated_as_unable_to_remove_the_last_old_voter() -> None:
    """The green tasks haven't started yet, so they must not be assumed to be limited."""
    assert not last_removal_impossible(fleet(3, 0), Goal(frozenset()))


# On its way, the handover keeps the voters spread over the zones.


def build_zoned_cluster(size: int, shift: int) -> ClusterObservation:
    """Spread ``size`` tasks of each colour over three zones, with green's rotated by ``shift``."""
    observation = fleet(
        size, size, locked=" ".join(f"b{index}" for index in range(1, quorum(size) + 1))
    )
    nodes = [
        replace(node, zone="abc"[(index + (shift if index >= size else 0)) % size % 3])
        for index, node in enumerate(observation.nodes)
    ]
    return replace(observation, nodes=tuple(nodes))


@pytest.mark.parametrize("shift", [0, 1, 2])
@pytest.mark.parametrize("size", [3, 5, 7, 9])
def test_quorum_survives_a_zone_failure_at_every_step_with_an_odd_voter_count(
    size: int, shift: int
) -> None:
    """An even count is exempt: with four voters in three zones, one zone must hold two."""
    seen = build_zoned_cluster(size, shift)
    zone = {node.address: node.zone for node in seen.nodes}
    objective = Objective(Colour.GREEN, ETCD, Policy())
    while len(path := plan_to_green(seen).path) > 1:
        row = path[1]
        seen = simulate_observation(seen, row, objective)
        votes = Counter(zone[address] for address in row.voters)
        left = len(row.voters) - max(votes.values())
        assert left >= quorum(len(row.voters)) or len(row.voters) % 2 == 0, (row.step, votes)
