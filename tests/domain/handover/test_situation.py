"""What the search is told about the nodes."""

from __future__ import annotations

import pytest

from quorumshift.domain.cluster.health import health_of
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover.path import present_row
from quorumshift.domain.handover.situation import Situation, is_forward, last_removal_impossible
from quorumshift.domain.handover.steps import Goal
from tests.domain.handover import lessons
from tests.domain.strategies import ETCD, fleet


@pytest.mark.parametrize("rule", lessons.rules("situation"))
def test_lesson(rule: str) -> None:
    lessons.check("situation", rule)


def situation(goal: str, leader: str = "b1") -> Situation:
    seen = fleet(3, 3, leader=leader)
    return Situation(seen, health_of(seen, Policy()), Goal(frozenset(goal.split())), ETCD, Policy())


def test_a_path_needs_a_leader() -> None:
    with pytest.raises(ValueError, match="a path needs a leader: No node leads"):
        present_row(situation("g1 g2 g3", leader=""))


def test_one_green_node_in_the_goal_makes_it_the_way_forward() -> None:
    assert is_forward(situation("b1 b2 g1"))
    assert not is_forward(situation(""))


def test_tasks_that_do_not_exist_yet_are_not_taken_for_limited() -> None:
    assert not last_removal_impossible(fleet(3, 0), Goal(frozenset()))
