"""Which task leaves, and when a replacement is over."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberListSource,
    RaftRole,
    Replacement,
    Task,
)
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.replacement import (
    REPLACEMENT_TIMEOUT_SECONDS,
    TAG,
    ReplacementProgress,
    assess_replacement,
    find_leaving_node,
    format_replacement_tag,
    mark_leaving,
    parse_replacement_tag,
)
from tests.domain.strategies import fleet

POLICY = Policy()
CLUSTER = "arn:aws:ecs:us-east-1:123456789012:task/orders"


def test_the_record_survives_in_the_tag() -> None:
    found = Replacement("0123abcd", 3, 1790000000.9)
    assert format_replacement_tag(found) == "task:0123abcd tasks:3 since:1790000000"
    assert parse_replacement_tag(format_replacement_tag(found)) == replace(
        found, since=1790000000.0
    )
    assert TAG == "quorumshift:replace"  # what running services have on them


@pytest.mark.parametrize("text", [None, "", "yes", "task: tasks:3 since:1", "task:a tasks:3"])
def test_a_tag_of_somebody_else_is_no_record(text: str | None) -> None:
    assert parse_replacement_tag(text) is None


def test_a_task_has_one_id_and_a_member_without_a_task_has_none() -> None:
    assert [arn_suffix(arn) for arn in (f"{CLUSTER}/0a", "0a", None)] == ["0a", "0a", ""]


def task(name: str, colour: Colour = Colour.BLUE, ready: bool = True) -> Task:
    return Task(f"{CLUSTER}/{name}", f"10.0.0.{name}", colour, ready)


@pytest.mark.parametrize(
    ("fourth", "leaves"),
    [
        (task("4"), True),
        (task("4", ready=False), False),
        (task("4", Colour.GREEN), False),
        (None, False),
    ],
)
def test_a_task_leaves_once_enough_others_are_ready(fourth: Task | None, leaves: bool) -> None:
    tasks = [task("1"), task("2"), task("3"), *([fourth] if fourth else [])]
    marked = mark_leaving(tasks, Replacement("2", 3, 0.0))
    assert [one.address for one in marked if one.leaving] == (["10.0.0.2"] if leaves else [])
    assert len(marked) == len(tasks)


def seen(seconds: float = 60.0, **changed: Any) -> ClusterObservation:
    """Three voters and b4, which is replaced and has neither a vote nor a lock."""
    found = fleet(4, 0)
    last: dict[str, Any] = {"task": f"{CLUSTER}/4", "leaving": True, "role": RaftRole.NON_MEMBER}
    last |= {"locked_until": None, "foreign_until": None} | changed
    nodes = (*found.nodes[:-1], replace(found.nodes[-1], **last))
    return replace(found, nodes=nodes, replacement=Replacement("4", 3, found.at - seconds))


def progress(observation: ClusterObservation) -> ReplacementProgress:
    assert observation.replacement is not None
    return assess_replacement(observation.replacement, observation, POLICY)


def test_it_is_over_when_the_node_has_neither_a_vote_nor_a_lock() -> None:
    assert progress(seen()) is ReplacementProgress.LEFT
    assert progress(replace(seen(), nodes=seen().nodes[:-1])) is ReplacementProgress.LEFT


@pytest.mark.parametrize(
    "changed",
    [
        {"role": RaftRole.VOTER},
        {"role": RaftRole.LEARNER},
        {"locked_until": 1e12},
        {"leaving": False},  # too few others are ready
    ],
)
def test_a_node_stays_as_long_as_it_is_needed(changed: dict[str, Any]) -> None:
    assert progress(seen(**changed)) is ReplacementProgress.MOVING
    assert progress(seen(REPLACEMENT_TIMEOUT_SECONDS, **changed)) is ReplacementProgress.MOVING
    assert progress(seen(REPLACEMENT_TIMEOUT_SECONDS + 1, **changed)) is ReplacementProgress.LATE


def test_a_lock_of_somebody_else_does_not_hold_it() -> None:
    assert progress(seen(locked_until=1e12, foreign_until=1e12)) is ReplacementProgress.LEFT


def test_nobody_is_without_a_vote_while_the_member_list_is_in_doubt() -> None:
    doubted = replace(seen(), membership=MemberListSource.LOCAL)
    assert progress(doubted) is ReplacementProgress.MOVING


def test_which_node_is_replaced() -> None:
    node = find_leaving_node(seen())
    assert node is not None
    assert node.address == "b4"
    assert find_leaving_node(replace(seen(), replacement=None)) is None
