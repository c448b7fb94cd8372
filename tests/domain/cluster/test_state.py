"""When the quorum is lost, and what is left then."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Any

import pytest

from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberListSource,
    Node,
    RaftRole,
)
from quorumshift.domain.cluster.state import (
    MAX_OBSERVED_NODES,
    SAME_PROBLEM_SECONDS,
    ClusterState,
    find_lost_quorum,
    fingerprint,
    format_log_position,
    parse_cluster_state,
)
from quorumshift.domain.serialization import to_json
from tests.domain.cluster.lost_quorum import lost, without_quorum
from tests.domain.strategies import fleet


def addresses(nodes: tuple[Node, ...]) -> str:
    return " ".join(node.address for node in nodes)


def test_the_living_are_told_from_the_silent_and_the_gone() -> None:
    found = lost(without_quorum(5, silent="b2", gone="b3 b4"))
    assert (found.quorum, found.voters) == (3, 5)
    assert addresses(found.answering) == "b1 b5"
    assert addresses(found.unreachable) == "b2"
    assert addresses(found.gone) == "b3 b4"


@pytest.mark.parametrize(
    ("logs", "order"),
    [
        ({"b1": (7, 1000), "b2": (7, 1001)}, "b2 b1"),
        ({"b1": (8, 5), "b2": (7, 1001)}, "b1 b2"),
        ({"b1": (7, 5), "b2": (7, 5)}, "b1 b2"),
    ],
)
def test_the_longest_log_comes_first_by_term_and_then_by_index(
    logs: dict[str, tuple[int, int]], order: str
) -> None:
    assert addresses(lost(without_quorum(5, gone="b3 b4 b5", logs=logs)).answering) == order


def test_an_election_is_no_loss() -> None:
    assert find_lost_quorum(without_quorum(3, silent="b3")) is None


def test_a_list_that_a_quorum_confirmed_proves_that_there_is_one() -> None:
    """Two of three were late with their own answer."""
    seen = without_quorum(3, silent="b2 b3")
    assert find_lost_quorum(replace(seen, membership=MemberListSource.CONFIRMED)) is None


def test_nobody_knows_what_is_lost_if_no_node_tells_who_votes() -> None:
    seen = fleet(3, 0, voters="")
    assert find_lost_quorum(replace(seen, membership=MemberListSource.UNKNOWN)) is None


@pytest.mark.parametrize(
    ("silent", "gone", "may"), [("b2 b3", "", True), ("b2", "b3", True), ("", "b2 b3", False)]
)
def test_only_voters_with_a_task_may_come_back(silent: str, gone: str, may: bool) -> None:
    assert lost(without_quorum(3, silent=silent, gone=gone)).may_come_back is may


def test_a_task_that_was_told_to_stop_may_still_answer() -> None:
    seen = without_quorum(3, gone="b2 b3")
    nodes = tuple(replace(node, stopping=node.address == "b2") for node in seen.nodes)
    found = lost(replace(seen, nodes=nodes))
    assert (addresses(found.unreachable), addresses(found.gone)) == ("b2", "b3")


def test_the_end_of_a_log_is_known_only_of_a_node_that_answers() -> None:
    nodes = without_quorum(2, silent="b2").nodes
    assert [format_log_position(node) for node in nodes] == ["term 7, index 1,000", "?"]


# The same loss has the same name


def named(seen: ClusterObservation) -> str:
    return fingerprint(seen, SAME_PROBLEM_SECONDS)


def test_tasks_that_come_and_go_beside_the_voters_are_the_same_loss() -> None:
    seen = without_quorum(3, gone="b2 b3")
    more = fleet(5, 0).nodes[3:]
    outside = tuple(replace(node, role=fleet(1, 0, voters="").nodes[0].role) for node in more)
    assert named(replace(seen, nodes=(*seen.nodes, *outside))) == named(seen)


def test_another_loss_has_another_name() -> None:
    seen = without_quorum(5, silent="b2", gone="b3 b4")
    later = replace(seen, at=seen.at + SAME_PROBLEM_SECONDS)
    more = without_quorum(5, gone="b2 b3 b4")
    again = without_quorum(5, silent="b2", gone="b3 b4", logs={"b1": (8, 1003), "b5": (8, 1003)})
    assert len({named(each) for each in (seen, later, more, again)}) == 4


def test_one_late_reply_makes_no_other_loss() -> None:
    once = without_quorum(5, silent="b2", gone="b3 b4")
    assert named(without_quorum(5, silent="b2 b5", gone="b3 b4")) == named(once)


# Which looks from a file or a function's answer can be planned for.


def many(count: int) -> ClusterObservation:
    nodes = tuple(Node(f"n{at}", Colour.BLUE, RaftRole.NON_MEMBER) for at in range(count))
    return replace(fleet(0, 0, voters=""), nodes=nodes)


def test_a_look_can_be_read_and_so_can_a_cluster_alone() -> None:
    look = ClusterState(fleet(3, 3), stopped=True, busy="d-2", superseded="d-2 has followed")
    assert parse_cluster_state(to_json(look)) == look
    assert parse_cluster_state(to_json(look.cluster)) == ClusterState(look.cluster, stopped=False)


@pytest.mark.parametrize(
    ("seen", "says"),
    [
        (replace(many(2), nodes=many(1).nodes * 2), "two nodes have the same address, 'n0'"),
        (many(MAX_OBSERVED_NODES + 1), "at most 36 tasks"),
        (replace(many(1), desired=MAX_OBSERVED_NODES + 1), "at most 36 tasks"),
        (replace(many(1), desired=-1), "at most 36 tasks"),
    ],
)
def test_a_look_that_cannot_be_planned_for_is_refused(seen: ClusterObservation, says: str) -> None:
    with pytest.raises(ValueError, match=says):
        parse_cluster_state(to_json(seen))


def test_a_raft_id_appears_once_but_many_nodes_may_have_none() -> None:
    seen = many(3)
    assert parse_cluster_state(to_json(seen)).cluster == seen
    twins = tuple(replace(node, raft_id="7") for node in seen.nodes[:2])
    with pytest.raises(ValueError, match="two nodes have the same raftId, '7'"):
        parse_cluster_state(to_json(replace(seen, nodes=twins)))


@pytest.mark.parametrize("desired", [0, MAX_OBSERVED_NODES])
def test_the_largest_service_and_an_empty_one_can_be_read(desired: int) -> None:
    seen = replace(many(MAX_OBSERVED_NODES), desired=desired)
    assert parse_cluster_state(to_json(seen)).cluster == seen


@pytest.mark.parametrize("value", [None, [], {}, {"cluster": None}])
def test_any_other_value_is_refused(value: Any) -> None:
    with pytest.raises(ValueError, match=r"^(ClusterObservation|ClusterState)"):
        parse_cluster_state(value)


def test_after_a_stop_blue_is_the_goal_if_it_exists() -> None:
    assert ClusterState(fleet(3, 3), stopped=False).goal is Colour.GREEN
    assert ClusterState(fleet(3, 3), stopped=True).goal is Colour.BLUE
    assert (
        ClusterState(fleet(0, 3, voters="g1 g2 g3", leader="g1"), stopped=True).goal is Colour.GREEN
    )


# The same cluster has the same name, and another one has another.


WELL = fleet(3, 1)
LOST = replace(fleet(5, 0, gone="b3 b4", silent="b5"), membership=MemberListSource.LOCAL)


@pytest.mark.parametrize("seen", [WELL, LOST])
def test_the_name_is_short_and_the_same_in_any_order_of_the_nodes(seen: ClusterObservation) -> None:
    assert re.fullmatch("[0-9a-f]{16}", fingerprint(seen))
    assert fingerprint(replace(seen, nodes=seen.nodes[::-1])) == fingerprint(seen)


@pytest.mark.parametrize(
    ("seen", "changed"),
    [
        (WELL, {"raft_id": "other"}),
        (WELL, {"task": "other"}),
        (WELL, {"report": None}),
        (WELL, {"role": RaftRole.LEARNER}),
        (LOST, {"raft_id": "other"}),
    ],
)
def test_one_changed_voter_changes_the_name(
    seen: ClusterObservation, changed: dict[str, Any]
) -> None:
    first, *others = seen.nodes
    other = replace(seen, nodes=(replace(first, **changed), *others))
    assert fingerprint(other) != fingerprint(seen)


def test_it_counts_which_voters_are_gone_and_not_only_how_many() -> None:
    other = replace(LOST, nodes=fleet(5, 0, gone="b3 b5", silent="b4").nodes)
    assert fingerprint(other) != fingerprint(LOST)
