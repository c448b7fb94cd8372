"""What a turn decides besides the plan. Whole handovers: tests/usecases/test_turns.py."""

from __future__ import annotations

import pytest

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.handover.steps import Plan, PlanDecision
from quorumshift.domain.handover.turns import next_iteration
from tests.domain.handover import lessons
from tests.domain.strategies import ETCD, fleet


@pytest.mark.parametrize("rule", lessons.rules("turns"))
def test_lesson(rule: str) -> None:
    lessons.check("turns", rule)


def test_a_handover_that_is_overtaken_plans_nothing() -> None:
    look = ClusterState(fleet(3, 3), stopped=False, overtaken="d-2 is under way")
    turn = next_iteration(look, Colour.GREEN, None, None, ETCD, Policy())
    assert turn.plan == Plan(PlanDecision.WAIT, None, look.overtaken, "", (), crossed=False)


def test_no_lock_is_planned_for_votes_that_belong_to_a_deployment() -> None:
    look = ClusterState(fleet(3, 0, locked="b1 b2"), stopped=False, busy="d-2")
    turn = next_iteration(look, Colour.BLUE, None, None, ETCD, Policy(), between_deployments=True)
    assert turn.plan.step is None
