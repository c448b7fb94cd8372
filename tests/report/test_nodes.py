"""The table of nodes that ``quorumshift status`` and ``quorumshift plan`` show."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Node, RaftRole
from quorumshift.domain.cluster.policy import Policy
from quorumshift.report.nodes import (
    NodeNames,
    build_node_rows,
    describe_unusual_locks,
    format_node_table,
    format_task_counts,
)
from tests.domain.strategies import fleet


def with_node(seen: ClusterObservation, address: str, **changes: Any) -> ClusterObservation:
    """The observation with one node changed."""
    nodes = (replace(node, **changes) if node.address == address else node for node in seen.nodes)
    return replace(seen, nodes=tuple(nodes))


def table(seen: ClusterObservation) -> list[str]:
    return format_node_table(build_node_rows(seen, Policy(), deploying=False))


def test_each_node_has_a_line_with_zone_vote_and_lock() -> None:
    seen = replace(fleet(5, 0, voters="b1 b2 b3 b4", locked="b1", unready="b5"), at=1_000_000.0)
    seen = with_node(seen, "b1", zone="eu-west-1a")
    seen = with_node(seen, "b2", task=None, colour=Colour.NONE, stopping=True)
    seen = with_node(seen, "b4", task=None, colour=Colour.NONE)
    assert table(seen) == [
        "node  address  zone        raft    task",
        "b1    b1       eu-west-1a  leader  locked until 1970-01-12 15:46Z",
        "b2    b3       -           voter   running",
        "b3    b5       -           -       not ready",
        "x1    b2       -           voter   stopping",
        "x2    b4       -           voter   stopped",
    ]


def test_the_longest_usual_names_fit_into_80_columns() -> None:
    first = fleet(1, 0, locked="b1").nodes[0]
    long = replace(first, address="100.100.100.100", zone="ap-southeast-1a", role=RaftRole.VOTER)
    seen = replace(fleet(1, 0, locked="b1"), nodes=(long,))
    assert max(map(len, table(seen))) <= 80


def test_votes_without_a_lock_are_named_once_for_each_reason() -> None:
    rows = build_node_rows(fleet(4, 0, locked="b1", silent="b4"), Policy(), deploying=False)
    assert describe_unusual_locks(rows) == [
        "b2, b3 are not locked: the periodic reconciler will lock this voter within ten minutes.",
        "b4 is not locked: only healthy voters are locked, and b4 did not respond.",
    ]


def test_a_lock_of_somebody_else_is_named() -> None:
    seen = fleet(3, 0, locked="b1 b2 b3")
    seen = with_node(seen, "b2", foreign_until=seen.nodes[1].locked_until)
    assert describe_unusual_locks(build_node_rows(seen, Policy(), deploying=False)) == [
        "b2 is under scale-in protection that quorumshift did not set."
    ]


def test_the_number_of_tasks_stands_beside_how_many_should_vote() -> None:
    assert format_task_counts(fleet(3, 0)) == "3 tasks, 3 voting (target 3)"
    four = replace(fleet(4, 0, voters="b1 b2 b3"), wanted_voters=3)
    assert format_task_counts(four) == "4 tasks, 3 voting (target 3)"
    copied = replace(fleet(3, 0), read_replicas=("e1", "e2"))
    assert format_task_counts(copied).endswith(
        "; learners outside the service (left unchanged): e1 and e2"
    )
    assert format_task_counts(fleet(5, 0, desired=3)) == "5 tasks (3 desired), 5 voting (target 3)"
    assumed = replace(fleet(3, 0), nodes=(*fleet(3, 0).nodes, _assumed()))
    assert format_task_counts(assumed, ["green-1"]) == "3 tasks, 3 voting (target 3)"


def test_it_is_said_why_new_tasks_do_not_vote_yet() -> None:
    seen = replace(fleet(5, 0, voters="b1 b2 b3"), wanted_voters=3, more_votes_at=36_600.0)
    assert format_task_counts(seen) == (
        "5 tasks, 3 voting (target 3); no more voters are added until 10:10Z, because the "
        "service was scaled in"
    )


def _assumed() -> Node:
    return Node("green-1", Colour.GREEN, RaftRole.NON_MEMBER, "green-1", ready=True)


# Short names over several looks.


def test_no_two_nodes_have_one_name() -> None:
    """Though a blue task gets the address of a green one, and another green task starts."""
    first = fleet(1, 3)
    names = NodeNames(first)
    blue, one, two, three = first.nodes
    reused = replace(one, colour=Colour.BLUE)
    names = NodeNames(replace(first, nodes=(blue, reused, two, three)), names)
    another = replace(three, address="another")
    seen = replace(first, nodes=(blue, reused, two, three, another))
    names = NodeNames(seen, names)
    assert [names[node.address] for node in seen.nodes] == ["b1", "b2", "g2", "g3", "g4"]


@pytest.mark.parametrize("service", ["zk", "orders-etcd", "production-orders-zookeeper" * 2])
def test_the_table_fits_80_columns_and_keeps_what_commands_take(service):
    rows = [
        replace(
            row,
            stable_name=f"{service}-{number}",
            address=f"172.131.200.20{number}",
            zone="ap-southeast-2a",
            revision=f"{service}-{number}:142",
        )
        for number, row in enumerate(
            build_node_rows(fleet(3, 0, locked="b1"), Policy(), deploying=False)
        )
    ]
    lines = format_node_table(rows, width=80)
    assert max(map(len, lines)) <= 80
    for part in (f"{service}-0", "172.131.200.200", "2a", ":142", "locked"):
        assert part in " ".join(lines)
    assert "ap-southeast-2a" in format_node_table(rows, width=250)[1]
