"""Which looks from a file or a function's answer can be planned for."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Node, RaftRole
from quorumshift.domain.cluster.state import MOST_NODES, ClusterState, parse_cluster_state
from quorumshift.domain.data import to_json
from tests.domain.strategies import fleet


def many(count: int) -> ClusterObservation:
    nodes = tuple(Node(f"n{at}", Colour.BLUE, RaftRole.NON_MEMBER) for at in range(count))
    return replace(fleet(0, 0, voters=""), nodes=nodes)


def test_a_look_can_be_read_and_so_can_a_cluster_alone() -> None:
    look = ClusterState(fleet(3, 3), stopped=True, busy="d-2", overtaken="d-2 has followed")
    assert parse_cluster_state(to_json(look)) == look
    assert parse_cluster_state(to_json(look.cluster)) == ClusterState(look.cluster, stopped=False)


@pytest.mark.parametrize(
    ("seen", "says"),
    [
        (replace(many(2), nodes=many(1).nodes * 2), "two nodes have the address 'n0'"),
        (many(MOST_NODES + 1), "at most 36 tasks"),
        (replace(many(1), desired=MOST_NODES + 1), "at most 36 tasks"),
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
    with pytest.raises(ValueError, match="two nodes have the raftId '7'"):
        parse_cluster_state(to_json(replace(seen, nodes=twins)))


@pytest.mark.parametrize("desired", [0, MOST_NODES])
def test_the_largest_service_and_an_empty_one_can_be_read(desired: int) -> None:
    seen = replace(many(MOST_NODES), desired=desired)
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
