"""Tests how an operator's replacement of a single node is recorded and tracked.

``Replacement("2", 3, 0.0)`` replaces task 2, ends with three tasks, and began at time 0. Its
progress is ``MOVING`` (in progress), ``LEFT`` (complete) or ``LATE`` (timed out).
"""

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


def test_replacement_round_trips_through_the_service_tag() -> None:
    found = Replacement("0123abcd", 3, 1790000000.9)
    assert format_replacement_tag(found) == "task:0123abcd tasks:3 since:1790000000"
    assert parse_replacement_tag(format_replacement_tag(found)) == replace(
        found, since=1790000000.0
    )
    assert TAG == "quorumshift:replace"  # running services already carry this tag


@pytest.mark.parametrize("text", [None, "", "yes", "task: tasks:3 since:1", "task:a tasks:3"])
def test_missing_or_malformed_replacement_tag_is_ignored(text: str | None) -> None:
    assert parse_replacement_tag(text) is None


def test_arn_suffix_returns_the_task_id_or_an_empty_string() -> None:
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
def test_task_is_marked_as_leaving_once_enough_other_blue_tasks_are_ready(
    fourth: Task | None, leaves: bool
) -> None:
    tasks = [task("1"), task("2"), task("3"), *([fourth] if fourth else [])]
    marked = mark_leaving(tasks, Replacement("2", 3, 0.0))
    assert [one.address for one in marked if one.leaving] == (["10.0.0.2"] if leaves else [])
    assert len(marked) == len(tasks)


def observe_replacement(seconds: float = 60.0, **changed: Any) -> ClusterObservation:
    """Observe three voters and b4, whose replacement began ``seconds`` ago. b4 is an unlocked
    non-member, unless ``changed`` overrides its fields."""
    observation = fleet(4, 0)
    b4_fields: dict[str, Any] = {
        "task": f"{CLUSTER}/4",
        "leaving": True,
        "role": RaftRole.NON_MEMBER,
    }
    b4_fields |= {"locked_until": None, "foreign_until": None} | changed
    nodes = (*observation.nodes[:-1], replace(observation.nodes[-1], **b4_fields))
    return replace(
        observation, nodes=nodes, replacement=Replacement("4", 3, observation.at - seconds)
    )


def assess_progress(observation: ClusterObservation) -> ReplacementProgress:
    assert observation.replacement is not None
    return assess_replacement(observation.replacement, observation, POLICY)


def test_replacement_is_complete_when_the_node_has_neither_a_vote_nor_a_lock() -> None:
    assert assess_progress(observe_replacement()) is ReplacementProgress.LEFT
    assert (
        assess_progress(replace(observe_replacement(), nodes=observe_replacement().nodes[:-1]))
        is ReplacementProgress.LEFT
    )


@pytest.mark.parametrize(
    "changed",
    [
        {"role": RaftRole.VOTER},
        {"role": RaftRole.LEARNER},
        {"locked_until": 1e12},
        {"leaving": False},  # too few others are ready
    ],
)
def test_replacement_of_a_node_still_in_use_stays_in_progress_until_the_timeout(
    changed: dict[str, Any],
) -> None:
    assert assess_progress(observe_replacement(**changed)) is ReplacementProgress.MOVING
    assert (
        assess_progress(observe_replacement(REPLACEMENT_TIMEOUT_SECONDS, **changed))
        is ReplacementProgress.MOVING
    )
    assert (
        assess_progress(observe_replacement(REPLACEMENT_TIMEOUT_SECONDS + 1, **changed))
        is ReplacementProgress.LATE
    )


def test_external_task_protection_does_not_delay_completion() -> None:
    """``foreign_until`` is the expiry of protection that was set outside quorumshift."""
    assert (
        assess_progress(observe_replacement(locked_until=1e12, foreign_until=1e12))
        is ReplacementProgress.LEFT
    )


def test_replacement_stays_in_progress_while_the_member_list_is_unconfirmed() -> None:
    doubted = replace(observe_replacement(), membership=MemberListSource.LOCAL)
    assert assess_progress(doubted) is ReplacementProgress.MOVING


def test_find_leaving_node_returns_the_node_being_replaced() -> None:
    node = find_leaving_node(observe_replacement())
    assert node is not None
    assert node.address == "b4"
    assert find_leaving_node(replace(observe_replacement(), replacement=None)) is None
