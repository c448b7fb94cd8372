"""Who leads, and what is wrong with a member."""

from __future__ import annotations

from dataclasses import replace

import pytest

from quorumshift.domain.cluster.health import (
    ClusterHealth,
    claimants,
    complaint,
    foreign_nodes_text,
    health_of,
    lag_of,
    membership_problems,
    never_confirmable,
)
from quorumshift.domain.cluster.observation import Membership, RaftRole
from quorumshift.domain.cluster.policy import Policy
from tests.domain.strategies import TERM, fleet, node

POLICY = Policy()
WELL = fleet(3, 0)
LEADER, FOLLOWER, _ = WELL.nodes
SILENT = replace(FOLLOWER, report=None)


def test_a_healthy_cluster_leaves_no_doubt() -> None:
    assert health_of(WELL, POLICY) == ClusterHealth(TERM, LEADER, "", WELL.nodes, {})


def test_a_learner_is_no_leader_even_if_all_voters_follow_it() -> None:
    assert health_of(fleet(3, 1, learners="g1", leader="g1"), POLICY).leader is None


def test_a_claim_from_an_earlier_term_does_not_count() -> None:
    stale = node("b3", RaftRole.VOTER, leader="b3", term=TERM - 1)
    assert claimants(replace(WELL, nodes=(LEADER, FOLLOWER, stale))) == (LEADER,)


@pytest.mark.parametrize(
    ("role", "said"),
    [(RaftRole.LEARNER, ""), (RaftRole.VOTER, "does not know yet that it votes")],
)
def test_only_a_learner_may_believe_that_it_learns(role: RaftRole, said: str) -> None:
    member = node("b2", role, leader="b1", learns=True)
    assert complaint(member, LEADER, WELL.voters, POLICY) == said


@pytest.mark.parametrize(
    ("known", "said"),
    [("id-b1 id-b2 id-b3", ""), ("id-b1 id-b2", "knows other voters than the member list has")],
)
def test_a_member_must_know_the_voters_of_the_list(known: str, said: str) -> None:
    assert FOLLOWER.report
    member = replace(FOLLOWER, report=replace(FOLLOWER.report, voters=frozenset(known.split())))
    assert complaint(member, LEADER, WELL.voters, POLICY) == said


def test_a_node_of_another_cluster_is_not_called_silent() -> None:
    foreign = replace(SILENT, other_cluster="founded a cluster")
    assert complaint(foreign, LEADER, WELL.voters, POLICY) == "founded a cluster"
    assert foreign_nodes_text([LEADER, foreign]) == "b2 founded a cluster"


def test_nobody_is_measured_against_a_silent_node() -> None:
    with pytest.raises(ValueError, match="b2 leads without a report"):
        complaint(LEADER, SILENT, WELL.voters, POLICY)
    for pair in ((SILENT, LEADER), (LEADER, SILENT)):
        with pytest.raises(ValueError, match="did not answer"):
            lag_of(*pair)


def test_limited_nodes_are_not_blamed_for_a_list_that_a_member_told() -> None:
    seen = replace(fleet(3, 0, limited="b1"), membership=Membership.LOCAL)
    assert not never_confirmable(seen, health_of(seen, POLICY), POLICY)
    assert membership_problems(seen, POLICY) == (
        "The member list was not confirmed by a quorum: it is one member's own view, which may be "
        "old.",
    )
