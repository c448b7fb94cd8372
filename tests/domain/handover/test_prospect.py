"""A whole handover, seen from now."""

from __future__ import annotations

import pytest

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover.planner import goal_for, plan
from quorumshift.domain.handover.prospect import imagine_replacement, preview_handover
from tests.domain.handover import lessons
from tests.domain.strategies import ETCD, fleet


@pytest.mark.parametrize("rule", lessons.rules("prospect"))
def test_lesson(rule: str) -> None:
    lessons.check("prospect", rule)


def test_blue_is_not_kept_unless_the_command_says_so() -> None:
    assert preview_handover(fleet(3, 3), Colour.GREEN, ETCD, Policy()).bake_minutes == 0


def test_a_replacement_is_one_ready_task_more_that_takes_the_vote() -> None:
    policy = Policy(voters="odd")
    seen = imagine_replacement(fleet(3, 0, locked="b1 b2 b3"), "b2", policy)
    assert (seen.desired, seen.desired_voters) == (4, 3)
    found = preview_handover(seen, Colour.BLUE, ETCD, policy).plan
    assert found.step == found.path[1].step
    assert found.path[-1].voters == ("a new task", "b1", "b3")


def test_the_plan_is_that_of_the_handover_also_if_it_locks_during_a_wait() -> None:
    seen = fleet(3, 3, unready="g1")
    expected = plan(seen, goal_for(seen, Colour.GREEN), ETCD, Policy())
    assert preview_handover(seen, Colour.GREEN, ETCD, Policy()).plan == expected
