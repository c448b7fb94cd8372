"""Tests detecting a lost quorum, parsing a saved cluster state, and fingerprinting a cluster.

The fingerprint prevents duplicate alerts and executions for the same problem.

``fleet(3, 1, silent="b3")`` (see ``tests/domain/strategies.py``) is an observation of three blue
tasks, b1 to b3, and one green task, g1. By default, the blue tasks vote, b1 leads and nothing is
locked. A ``silent`` node doesn't respond, a ``gone`` member's task has stopped, and a member that
is ``behind`` has an empty log.

``build_leaderless_cluster(5)`` has the voters b1 to b5 and no leader. Its ``logs`` map a node to
its (term, last index), which defaults to (7, 1000).
"""

import re
from dataclasses import replace
from typing import Any

import pytest

from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberListSource,
    Node,
    RaftRole,
)
from quorumshift.domain.cluster.state import (
    MAX_OBSERVED_NODES,
    SAME_PROBLEM_SECONDS,
    ClusterState,
    find_lost_quorum,
    fingerprint,
    format_log_position,
    parse_cluster_state,
)
from quorumshift.domain.serialization import to_json
from tests.domain.cluster.lost_quorum import build_leaderless_cluster, require_lost_quorum
from tests.domain.strategies import fleet


def join_addresses(nodes: tuple[Node, ...]) -> str:
    return " ".join(node.address for node in nodes)


def test_lost_quorum_groups_voters_into_responding_unreachable_and_stopped() -> None:
    found = require_lost_quorum(build_leaderless_cluster(5, silent="b2", gone="b3 b4"))
    assert (found.quorum, found.voters) == (3, 5)
    assert join_addresses(found.answering) == "b1 b5"
    assert join_addresses(found.unreachable) == "b2"
    assert join_addresses(found.gone) == "b3 b4"


@pytest.mark.parametrize(
    ("logs", "order"),
    [
        pytest.param({"b1": (7, 1000), "b2": (7, 1001)}, "b2 b1", id="same term and a longer log"),
        pytest.param(
            {"b1": (8, 5), "b2": (7, 1001)}, "b1 b2", id="a higher term and a shorter log"
        ),
        pytest.param({"b1": (7, 5), "b2": (7, 5)}, "b1 b2", id="identical logs"),
    ],
)
def test_surviving_voters_are_sorted_by_highest_term_then_log_index(
    logs: dict[str, tuple[int, int]], order: str
) -> None:
    assert (
        join_addresses(
            require_lost_quorum(build_leaderless_cluster(5, gone="b3 b4 b5", logs=logs)).answering
        )
        == order
    )


def test_election_with_a_responding_majority_is_not_a_lost_quorum() -> None:
    assert find_lost_quorum(build_leaderless_cluster(3, silent="b3")) is None


def test_quorum_is_not_lost_if_a_quorum_confirmed_the_member_list() -> None:
    """Two of the three voters were too slow to report their own status."""
    seen = build_leaderless_cluster(3, silent="b2 b3")
    assert find_lost_quorum(replace(seen, membership=MemberListSource.CONFIRMED)) is None


def test_lost_quorum_is_not_reported_without_a_member_list() -> None:
    seen = fleet(3, 0, voters="")
    assert find_lost_quorum(replace(seen, membership=MemberListSource.UNKNOWN)) is None


@pytest.mark.parametrize(
    ("silent", "gone", "may"),
    [
        pytest.param("b2 b3", "", True, id="two voters are silent"),
        pytest.param("b2", "b3", True, id="one voter is silent and one is gone"),
        pytest.param("", "b2 b3", False, id="two voters are gone"),
    ],
)
def test_quorum_can_recover_only_if_a_majority_of_voters_still_have_tasks(
    silent: str, gone: str, may: bool
) -> None:
    assert (
        require_lost_quorum(build_leaderless_cluster(3, silent=silent, gone=gone)).may_come_back
        is may
    )


def test_stopping_voter_counts_as_unreachable_rather_than_gone() -> None:
    seen = build_leaderless_cluster(3, gone="b2 b3")
    nodes = tuple(replace(node, stopping=node.address == "b2") for node in seen.nodes)
    found = require_lost_quorum(replace(seen, nodes=nodes))
    assert (join_addresses(found.unreachable), join_addresses(found.gone)) == ("b2", "b3")


def test_log_position_is_a_question_mark_for_an_unresponsive_node() -> None:
    nodes = build_leaderless_cluster(2, silent="b2").nodes
    assert [format_log_position(node) for node in nodes] == ["term 7, index 1,000", "?"]


# Fingerprints of a lost quorum.


def fingerprint_problem(observation: ClusterObservation) -> str:
    return fingerprint(observation, SAME_PROBLEM_SECONDS)


def test_lost_quorum_fingerprint_ignores_non_member_tasks() -> None:
    seen = build_leaderless_cluster(3, gone="b2 b3")
    more = fleet(5, 0).nodes[3:]
    # The role is NON_MEMBER.
    outside = tuple(replace(node, role=fleet(1, 0, voters="").nodes[0].role) for node in more)
    assert fingerprint_problem(replace(seen, nodes=(*seen.nodes, *outside))) == fingerprint_problem(
        seen
    )


def test_lost_quorum_fingerprint_changes_with_time_stopped_voters_and_logs() -> None:
    seen = build_leaderless_cluster(5, silent="b2", gone="b3 b4")
    later = replace(seen, at=seen.at + SAME_PROBLEM_SECONDS)
    more = build_leaderless_cluster(5, gone="b2 b3 b4")
    again = build_leaderless_cluster(
        5, silent="b2", gone="b3 b4", logs={"b1": (8, 1003), "b5": (8, 1003)}
    )
    assert len({fingerprint_problem(each) for each in (seen, later, more, again)}) == 4


def test_lost_quorum_fingerprint_ignores_an_additional_unresponsive_voter() -> None:
    once = build_leaderless_cluster(5, silent="b2", gone="b3 b4")
    assert fingerprint_problem(
        build_leaderless_cluster(5, silent="b2 b5", gone="b3 b4")
    ) == fingerprint_problem(once)


# Parsing a cluster state from a file or a Lambda function's response.


def observe_non_members(count: int) -> ClusterObservation:
    nodes = tuple(Node(f"n{index}", Colour.BLUE, RaftRole.NON_MEMBER) for index in range(count))
    return replace(fleet(0, 0, voters=""), nodes=nodes)


def test_parser_accepts_a_cluster_state_or_a_bare_observation() -> None:
    look = ClusterState(fleet(3, 3), stopped=True, busy="d-2", superseded="d-2 has followed")
    assert parse_cluster_state(to_json(look)) == look
    assert parse_cluster_state(to_json(look.cluster)) == ClusterState(look.cluster, stopped=False)


@pytest.mark.parametrize(
    ("seen", "says"),
    [
        (
            replace(observe_non_members(2), nodes=observe_non_members(1).nodes * 2),
            "two nodes have the same address, 'n0'",
        ),
        (observe_non_members(MAX_OBSERVED_NODES + 1), "at most 36 tasks"),
        (replace(observe_non_members(1), desired=MAX_OBSERVED_NODES + 1), "at most 36 tasks"),
        (replace(observe_non_members(1), desired=-1), "at most 36 tasks"),
    ],
)
def test_parser_rejects_duplicate_addresses_and_out_of_range_task_counts(
    seen: ClusterObservation, says: str
) -> None:
    with pytest.raises(ValueError, match=says):
        parse_cluster_state(to_json(seen))


def test_parser_rejects_duplicate_raft_ids_but_allows_missing_ids() -> None:
    seen = observe_non_members(3)
    assert parse_cluster_state(to_json(seen)).cluster == seen
    twins = tuple(replace(node, raft_id="7") for node in seen.nodes[:2])
    with pytest.raises(ValueError, match="two nodes have the same raftId, '7'"):
        parse_cluster_state(to_json(replace(seen, nodes=twins)))


@pytest.mark.parametrize("desired", [0, MAX_OBSERVED_NODES])
def test_parser_accepts_the_maximum_node_count_and_both_desired_count_limits(desired: int) -> None:
    seen = replace(observe_non_members(MAX_OBSERVED_NODES), desired=desired)
    assert parse_cluster_state(to_json(seen)).cluster == seen


@pytest.mark.parametrize("value", [None, [], {}, {"cluster": None}])
def test_parser_rejects_json_of_the_wrong_shape(value: Any) -> None:
    with pytest.raises(ValueError, match=r"^(ClusterObservation|ClusterState)"):
        parse_cluster_state(value)


def test_stopped_deployment_hands_over_to_blue_if_blue_tasks_exist() -> None:
    assert ClusterState(fleet(3, 3), stopped=False).goal is Colour.GREEN
    assert ClusterState(fleet(3, 3), stopped=True).goal is Colour.BLUE
    assert (
        ClusterState(fleet(0, 3, voters="g1 g2 g3", leader="g1"), stopped=True).goal is Colour.GREEN
    )


# Fingerprints of any cluster.


HEALTHY_CLUSTER = fleet(3, 1)
LOST = replace(fleet(5, 0, gone="b3 b4", silent="b5"), membership=MemberListSource.LOCAL)


@pytest.mark.parametrize("seen", [HEALTHY_CLUSTER, LOST])
def test_fingerprint_is_16_hex_digits_and_independent_of_node_order(
    seen: ClusterObservation,
) -> None:
    assert re.fullmatch("[0-9a-f]{16}", fingerprint(seen))
    assert fingerprint(replace(seen, nodes=seen.nodes[::-1])) == fingerprint(seen)


@pytest.mark.parametrize(
    ("seen", "changed"),
    [
        (HEALTHY_CLUSTER, {"raft_id": "other"}),
        (HEALTHY_CLUSTER, {"task": "other"}),
        (HEALTHY_CLUSTER, {"report": None}),
        (HEALTHY_CLUSTER, {"role": RaftRole.LEARNER}),
        (LOST, {"raft_id": "other"}),
    ],
)
def test_fingerprint_changes_when_a_voter_changes(
    seen: ClusterObservation, changed: dict[str, Any]
) -> None:
    first, *others = seen.nodes
    other = replace(seen, nodes=(replace(first, **changed), *others))
    assert fingerprint(other) != fingerprint(seen)


def test_fingerprint_depends_on_which_voters_have_stopped() -> None:
    other = replace(LOST, nodes=fleet(5, 0, gone="b3 b5", silent="b4").nodes)
    assert fingerprint(other) != fingerprint(LOST)
