"""Tests which safety checks ``allowDegraded`` relaxes.

Clusters are tuples of model nodes (see ``handover/model/worlds.py``). A node's address is its
index, ``OUTSIDE`` means that it isn't a member, and the colour ``NONE`` means that its task has
stopped.
"""

import pytest

from quorumshift.domain.cluster.degraded import is_degraded, suggest_override
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover.cluster_analysis import analyse_cluster
from quorumshift.domain.handover.degraded import find_unfit_tasks, plan_repair
from quorumshift.domain.handover.steps import StepKind
from tests.domain.handover.model.worlds import (
    BLUE,
    ETCD,
    GREEN,
    LEARNER,
    LOCKED,
    NONE,
    OUTSIDE,
    VOTER,
    N,
    observe,
)

LEADER, FOLLOWER = N(BLUE, VOTER, leads=True, lock=LOCKED), N(BLUE, VOTER, lock=LOCKED)
HUNG, GONE, SPARE = N(BLUE, VOTER, alive=False), N(NONE, VOTER, alive=False), N(BLUE, OUTSIDE)


@pytest.mark.parametrize(
    ("nodes", "desired", "helps"),
    [
        pytest.param((LEADER, FOLLOWER), 3, True, id="a voter is missing"),
        pytest.param((LEADER, FOLLOWER, HUNG), 3, True, id="a blue voter is hung"),
        pytest.param((LEADER, FOLLOWER, FOLLOWER), 3, False, id="healthy"),
        pytest.param((LEADER, HUNG, GONE), 3, False, id="no quorum"),
        pytest.param((LEADER, FOLLOWER), 2, False, id="green would be too small"),
        pytest.param(
            (LEADER, FOLLOWER, N(GREEN, VOTER, alive=False)), 3, False, id="green is hung"
        ),
        pytest.param(
            (N(GREEN, VOTER, leads=True), N(GREEN, VOTER), GONE), 3, False, id="green crashed"
        ),
    ],
)
def test_the_override_is_applied_and_suggested_only_for_failed_old_nodes(nodes, desired, helps):
    seen = observe(nodes, desired)
    assert is_degraded(seen, Policy()) is helps
    assert ("--allow-degraded" in suggest_override("Refused.", seen, Policy())) is helps


@pytest.mark.parametrize(
    ("others", "kind"),
    [
        pytest.param((GONE,), StepKind.REMOVE, id="stopped voter"),
        pytest.param((SPARE,), StepKind.ADMIT, id="replacement"),
        pytest.param((N(BLUE, LEARNER),), StepKind.PROMOTE, id="learner"),
        pytest.param((HUNG, SPARE), None, id="the voter's task still runs"),
        pytest.param((GONE, N(GREEN, VOTER, lock=LOCKED)), None, id="the handover has begun"),
    ],
)
def test_the_repair_only_replaces_stopped_voters_before_the_handover(others, kind):
    step = plan_repair(analyse_cluster(observe((LEADER, FOLLOWER, *others), 3), ETCD, Policy()))
    assert (step and step.kind) is kind


def test_a_rollback_does_not_wait_for_tasks_that_fail_to_start_or_join():
    """Node 3 never became ready, and node 4 is a learner that failed to catch up."""
    seen = observe((LEADER, HUNG, SPARE, N(BLUE, OUTSIDE, alive=False), N(BLUE, LEARNER)), 3)
    assert find_unfit_tasks(seen, frozenset({"task/4"})) == {"3", "4"}
