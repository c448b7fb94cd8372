"""Why a handover cannot go on, and what it does meanwhile."""

from __future__ import annotations

from dataclasses import replace

import pytest

from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover.planner import plan
from quorumshift.domain.handover.steps import Goal
from tests.domain.handover import lessons
from tests.domain.handover.sketch import Sketch
from tests.domain.strategies import ETCD, fleet


@pytest.mark.parametrize("rule", lessons.rules("obstacles"))
def test_lesson(rule: str) -> None:
    lessons.check("obstacles", rule)


def test_all_ended_tasks_of_the_goal_are_named_in_order() -> None:
    goal = Goal(frozenset(f"g{at}" for at in range(1, 10)))
    found = plan(fleet(3, 2, learners="g2", gone="g2"), goal, ETCD, Policy())
    assert found.reason == "The tasks of g2, g3, g4, g5, g6, g7, g8, g9 have ended."


def test_an_alarm_blocks_a_goal_with_a_single_green_voter() -> None:
    found = plan(Sketch("ringing b1").seen, Goal(frozenset({"b1", "b2", "g1"})), ETCD, Policy())
    assert found.advice == "Clear it, then start again."


def test_nobody_is_told_to_stop_a_task_that_has_ended() -> None:
    seen = fleet(3, 3, locked="b1 b2")
    seen = replace(seen, nodes=(*seen.nodes[:-1], replace(seen.nodes[-1], task=None)))
    found = plan(seen, Goal(frozenset({"g1", "g2"})), ETCD, Policy())
    assert found.reason == "Only 2 of 3 green tasks exist; ECS is starting the others."
