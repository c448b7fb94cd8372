"""Tests quorum sizes, the number of voters, and the handling of nodes with limited capabilities.

``fleet(3, 1, silent="b3")`` (see ``tests/domain/strategies.py``) is an observation of three blue
tasks, b1 to b3, and one green task, g1. By default, the blue tasks vote, b1 leads and nothing is
locked. A ``silent`` node doesn't respond, a ``gone`` member's task has stopped, and a member that
is ``behind`` has an empty log.

A ``limited`` node can't list or remove members, or transfer leadership. Under a limited leader, the
member list is only *inferred* from the nodes' reports.
"""

from dataclasses import replace

import pytest

from quorumshift.domain.cluster.health import (
    Decision,
    assess_health,
    assess_termination,
    explain_missing_list,
    find_fully_capable_nodes,
    list_limited_nodes,
    list_membership_problems,
)
from quorumshift.domain.cluster.observation import (
    Colour,
    MemberListSource,
    quorum,
)
from quorumshift.domain.cluster.policy import LimitedContract, Policy
from quorumshift.domain.text import and_list
from quorumshift.servers.snaketron import KIND
from tests.domain.strategies import fleet


@pytest.mark.parametrize(
    ("voters", "majority"), [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3), (6, 4), (7, 4), (9, 5)]
)
def test_quorum_is_a_majority_of_the_voters(voters: int, majority: int) -> None:
    assert quorum(voters) == majority


@pytest.mark.parametrize("voters", range(1, 20))
def test_quorum_is_the_smallest_size_at_which_any_two_quorums_overlap(voters: int) -> None:
    assert 2 * quorum(voters) > voters
    assert 2 * (quorum(voters) - 1) <= voters


# How many of the tasks vote.


@pytest.mark.parametrize(
    ("voters", "wanted"),
    [("all", [None] * 7), ("odd", [0, 1, 1, 3, 3, 5, 5]), ("3", [0, 1, 2, 3, 3, 3, 3])],
)
def test_voters_setting_determines_the_voter_count_for_zero_to_six_tasks(
    voters: str, wanted: list[int | None]
) -> None:
    """``None`` means that every task votes."""
    assert [Policy(voters=voters).wanted_voters(tasks) for tasks in range(7)] == wanted


# Which nodes have limited capabilities, and how that is reported.


LIMITED_BLUE = fleet(3, 3, limited="b1 b2 b3")
FIRST_CONTRACT = KIND.capabilities().limited_contract
"""Describes the first version of SnakeTron's API, whose nodes are limited."""


def test_node_without_a_report_inherits_the_capabilities_of_its_colour() -> None:
    assert list_limited_nodes(LIMITED_BLUE) == ("b1", "b2", "b3")
    assert find_fully_capable_nodes(LIMITED_BLUE) == {"g1", "g2", "g3"}
    assert find_fully_capable_nodes(fleet(3, 3, limited="b1 b2 b3", silent="b3")) == {
        "g1",
        "g2",
        "g3",
    }
    assert (
        find_fully_capable_nodes(fleet(3, 3, limited="b1 b2 b3 g1", learners="g1")) == frozenset()
    )
    assert find_fully_capable_nodes(fleet(3, 3, limited="b1")) == {"b2", "b3", "g1", "g2", "g3"}


def test_nodes_that_never_answered_count_as_fully_capable() -> None:
    assert find_fully_capable_nodes(fleet(0, 2, voters="")) == {"g1", "g2"}


def test_missing_member_list_message_lists_the_limited_nodes_missing_calls_and_advice() -> None:
    reason, advice = explain_missing_list(LIMITED_BLUE, FIRST_CONTRACT)
    assert reason.startswith("b1, b2 and b3 use SnakeTron's first contract")
    assert "RequestRemoval, RequestLeadershipTransfer missing" in reason
    assert "cannot be verified" in reason
    assert "docs/servers/snaketron.md" in advice
    alone, _ = explain_missing_list(fleet(3, 3, limited="b1"), FIRST_CONTRACT)
    assert alone.startswith("b1 uses SnakeTron's first contract")
    # The server's name comes from the contract, and the default contract has none.
    assert "SnakeTron" not in " ".join(explain_missing_list(LIMITED_BLUE, LimitedContract()))


@pytest.mark.parametrize(("names", "text"), [("a", "a"), ("ab", "a and b"), ("abc", "a, b and c")])
def test_and_list_joins_names_with_commas_and_a_final_and(names: str, text: str) -> None:
    assert and_list(tuple(names)) == text


class TestLimitedNodesInTheVerdict:
    allowed = Policy(allow_inferred=True)

    def test_a_cluster_of_limited_nodes_is_refused_at_once_by_default(self) -> None:
        assert assess_health(LIMITED_BLUE, Policy(), FIRST_CONTRACT).decision is Decision.ABORT

    def test_health_check_waits_while_limited_nodes_have_no_leader(self) -> None:
        electing = replace(
            fleet(3, 0, limited="b1 b2 b3", leader=""), membership=MemberListSource.INFERRED
        )
        assert assess_health(electing, Policy()).decision is Decision.WAIT
        assert assess_health(electing, self.allowed).decision is Decision.WAIT

    def test_health_check_waits_for_a_capable_leader_to_confirm_the_member_list(self) -> None:
        led = fleet(3, 3, voters="b1 b2 b3 g1", leader="g1", limited="b1 b2 b3")
        assert (
            assess_health(replace(led, membership=MemberListSource.LOCAL), Policy()).decision
            is Decision.WAIT
        )

    def test_allow_inferred_allows_the_inferred_list_and_nothing_else(self) -> None:
        assert list_membership_problems(LIMITED_BLUE, self.allowed) == ()
        doubtful = replace(LIMITED_BLUE, unknown=("The table cannot be read.",))
        assert list_membership_problems(doubtful, self.allowed) == ("The table cannot be read.",)
        assert assess_health(doubtful, self.allowed).decision is Decision.WAIT
        for membership in (MemberListSource.LOCAL, MemberListSource.UNKNOWN):
            verdict = assess_health(replace(LIMITED_BLUE, membership=membership), self.allowed)
            assert verdict.decision is Decision.WAIT

    def test_blue_may_stop_on_an_inferred_member_list_only_with_allow_inferred(self) -> None:
        green = fleet(3, 3, voters="g1 g2 g3", leader="g1", limited="g1 g2 g3")
        assert assess_termination(green, Colour.BLUE, Policy()).decision is Decision.WAIT
        assert assess_termination(green, Colour.BLUE, self.allowed).decision is Decision.PROCEED
