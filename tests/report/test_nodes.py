"""Tests the node table that ``quorumshift status`` and ``quorumshift plan`` print.

``fleet(3, 0, locked="b1")`` observes three blue voters at the addresses b1 to b3, and no green
tasks (see tests/domain/strategies.py). The table assigns its own short names, which start with b
for blue, g for green, and x for a member without a task.
"""

from dataclasses import replace
from typing import Any

import pytest

from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Node, RaftRole
from quorumshift.domain.cluster.policy import Policy
from quorumshift.report.model.nodes import NodeNames
from quorumshift.report.read.nodes import build_node_rows, format_task_counts
from quorumshift.report.render.nodes import describe_unusual_locks, format_node_table
from tests.domain.strategies import fleet


def change_node(
    observation: ClusterObservation, address: str, **changes: Any
) -> ClusterObservation:
    nodes = (
        replace(node, **changes) if node.address == address else node for node in observation.nodes
    )
    return replace(observation, nodes=tuple(nodes))


def render_table(observation: ClusterObservation) -> list[str]:
    return format_node_table(build_node_rows(observation, Policy(), deploying=False))


def test_each_node_has_a_line_with_zone_vote_and_lock() -> None:
    """``fleet``'s locks expire two hours after its observation time of 1,000,000 epoch seconds."""
    observation = replace(
        fleet(5, 0, voters="b1 b2 b3 b4", locked="b1", unready="b5"), at=1_000_000.0
    )
    observation = change_node(observation, "b1", zone="eu-west-1a")
    observation = change_node(observation, "b2", task=None, colour=Colour.NONE, stopping=True)
    observation = change_node(observation, "b4", task=None, colour=Colour.NONE)
    assert render_table(observation) == [
        "node  address  zone        raft    task",
        "b1    b1       eu-west-1a  leader  locked until 1970-01-12 15:46Z",
        "b2    b3       -           voter   running",
        "b3    b5       -           -       not ready",
        "x1    b2       -           voter   stopping",
        "x2    b4       -           voter   stopped",
    ]


def test_table_fits_80_columns_with_a_long_address_and_zone() -> None:
    first = fleet(1, 0, locked="b1").nodes[0]
    long = replace(first, address="100.100.100.100", zone="ap-southeast-1a", role=RaftRole.VOTER)
    observation = replace(fleet(1, 0, locked="b1"), nodes=(long,))
    assert max(map(len, render_table(observation))) <= 80


def test_unlocked_voters_are_grouped_by_reason() -> None:
    rows = build_node_rows(fleet(4, 0, locked="b1", silent="b4"), Policy(), deploying=False)
    assert describe_unusual_locks(rows) == [
        "b2, b3 are not locked: the periodic reconciler will lock this voter within ten minutes.",
        "b4 is not locked: only healthy voters are locked, and b4 did not respond.",
    ]


def test_task_protection_set_by_another_tool_is_reported() -> None:
    observation = fleet(3, 0, locked="b1 b2 b3")
    observation = change_node(observation, "b2", foreign_until=observation.nodes[1].locked_until)
    assert describe_unusual_locks(build_node_rows(observation, Policy(), deploying=False)) == [
        "b2 is under scale-in protection that quorumshift did not set."
    ]


def test_task_counts_include_the_actual_and_target_number_of_voters() -> None:
    assert format_task_counts(fleet(3, 0)) == "3 tasks, 3 voting (target 3)"
    four = replace(fleet(4, 0, voters="b1 b2 b3"), wanted_voters=3)
    assert format_task_counts(four) == "4 tasks, 3 voting (target 3)"
    copied = replace(fleet(3, 0), read_replicas=("e1", "e2"))
    assert format_task_counts(copied).endswith(
        "; learners outside the service (left unchanged): e1 and e2"
    )
    assert format_task_counts(fleet(5, 0, desired=3)) == "5 tasks (3 desired), 5 voting (target 3)"
    assumed = replace(fleet(3, 0), nodes=(*fleet(3, 0).nodes, _make_placeholder_node()))
    assert format_task_counts(assumed, ["green-1"]) == "3 tasks, 3 voting (target 3)"


def test_task_counts_explain_that_new_voters_are_delayed_after_a_scale_in() -> None:
    # 36,600 epoch seconds is 10:10 UTC.
    observation = replace(fleet(5, 0, voters="b1 b2 b3"), wanted_voters=3, more_votes_at=36_600.0)
    assert format_task_counts(observation) == (
        "5 tasks, 3 voting (target 3); no more voters are added until 10:10Z, because the "
        "service was scaled in"
    )


def _make_placeholder_node() -> Node:
    return Node("green-1", Colour.GREEN, RaftRole.NON_MEMBER, "green-1", ready=True)


# Short names across several observations


def test_short_names_stay_unique_when_an_address_is_reused() -> None:
    """A blue task takes over a green task's address, and then another green task starts."""
    first = fleet(1, 3)
    names = NodeNames(first)
    blue, one, two, three = first.nodes
    reused = replace(one, colour=Colour.BLUE)
    names = NodeNames(replace(first, nodes=(blue, reused, two, three)), names)
    another = replace(three, address="another")
    observation = replace(first, nodes=(blue, reused, two, three, another))
    names = NodeNames(observation, names)
    assert [names[node.address] for node in observation.nodes] == ["b1", "b2", "g2", "g3", "g4"]


@pytest.mark.parametrize("service", ["zk", "orders-etcd", "production-orders-zookeeper" * 2])
def test_table_fits_80_columns_without_truncating_node_names_or_addresses(service):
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
