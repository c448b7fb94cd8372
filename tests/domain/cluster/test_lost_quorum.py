"""When the quorum is lost, and what is left then."""

from __future__ import annotations

from dataclasses import replace

import pytest

from quorumshift.domain.cluster.observation import ClusterObservation, Membership, Node
from quorumshift.domain.cluster.state import (
    SAME_PROBLEM_SECONDS,
    LostQuorum,
    find_lost_quorum,
    fingerprint,
    log_end,
)
from tests.domain.strategies import fleet


def without_quorum(
    size: int = 3,
    *,
    silent: str = "",
    gone: str = "",
    logs: dict[str, tuple[int, int]] | None = None,
) -> ClusterObservation:
    """Only one node's own member list is known. ``logs``: address → term and index."""
    seen = fleet(size, 0, silent=silent, gone=gone, leader="")

    def with_log(node: Node) -> Node:
        term, index = (logs or {}).get(node.address, (7, 1000))
        report = node.report and replace(node.report, term=term, last_index=index)
        return replace(node, report=report)

    nodes = tuple(with_log(node) for node in seen.nodes)
    return replace(seen, nodes=nodes, membership=Membership.LOCAL)


def lost(seen: ClusterObservation) -> LostQuorum:
    found = find_lost_quorum(seen)
    assert found is not None
    return found


def addresses(nodes: tuple[Node, ...]) -> str:
    return " ".join(node.address for node in nodes)


def test_the_living_are_told_from_the_silent_and_the_gone() -> None:
    found = lost(without_quorum(5, silent="b2", gone="b3 b4"))
    assert (found.quorum, found.voters) == (3, 5)
    assert addresses(found.answering) == "b1 b5"
    assert addresses(found.silent) == "b2"
    assert addresses(found.gone) == "b3 b4"


@pytest.mark.parametrize(
    ("logs", "order"),
    [
        ({"b1": (7, 1000), "b2": (7, 1001)}, "b2 b1"),
        ({"b1": (8, 5), "b2": (7, 1001)}, "b1 b2"),
        ({"b1": (7, 5), "b2": (7, 5)}, "b1 b2"),
    ],
)
def test_the_longest_log_comes_first_by_term_and_then_by_index(
    logs: dict[str, tuple[int, int]], order: str
) -> None:
    assert addresses(lost(without_quorum(5, gone="b3 b4 b5", logs=logs)).answering) == order


def test_an_election_is_no_loss() -> None:
    assert find_lost_quorum(without_quorum(3, silent="b3")) is None


def test_a_list_that_a_quorum_confirmed_proves_that_there_is_one() -> None:
    """Two of three were late with their own answer."""
    seen = without_quorum(3, silent="b2 b3")
    assert find_lost_quorum(replace(seen, membership=Membership.CONFIRMED)) is None


def test_nobody_knows_what_is_lost_if_no_node_tells_who_votes() -> None:
    seen = fleet(3, 0, voters="")
    assert find_lost_quorum(replace(seen, membership=Membership.UNKNOWN)) is None


@pytest.mark.parametrize(
    ("silent", "gone", "may"), [("b2 b3", "", True), ("b2", "b3", True), ("", "b2 b3", False)]
)
def test_only_voters_with_a_task_may_come_back(silent: str, gone: str, may: bool) -> None:
    assert lost(without_quorum(3, silent=silent, gone=gone)).may_come_back is may


def test_a_task_that_was_told_to_stop_may_still_answer() -> None:
    seen = without_quorum(3, gone="b2 b3")
    nodes = tuple(replace(node, stopping=node.address == "b2") for node in seen.nodes)
    found = lost(replace(seen, nodes=nodes))
    assert (addresses(found.silent), addresses(found.gone)) == ("b2", "b3")


def test_the_end_of_a_log_is_known_only_of_a_node_that_answers() -> None:
    nodes = without_quorum(2, silent="b2").nodes
    assert [log_end(node) for node in nodes] == ["term 7, index 1,000", "?"]


# The same loss has the same name


def named(seen: ClusterObservation) -> str:
    return fingerprint(seen, SAME_PROBLEM_SECONDS)


def test_tasks_that_come_and_go_beside_the_voters_are_the_same_loss() -> None:
    seen = without_quorum(3, gone="b2 b3")
    more = fleet(5, 0).nodes[3:]
    outside = tuple(replace(node, role=fleet(1, 0, voters="").nodes[0].role) for node in more)
    assert named(replace(seen, nodes=(*seen.nodes, *outside))) == named(seen)


def test_another_loss_has_another_name() -> None:
    seen = without_quorum(5, silent="b2", gone="b3 b4")
    later = replace(seen, at=seen.at + SAME_PROBLEM_SECONDS)
    more = without_quorum(5, gone="b2 b3 b4")
    again = without_quorum(5, silent="b2", gone="b3 b4", logs={"b1": (8, 1003), "b5": (8, 1003)})
    assert len({named(each) for each in (seen, later, more, again)}) == 4


def test_one_late_reply_makes_no_other_loss() -> None:
    once = without_quorum(5, silent="b2", gone="b3 b4")
    assert named(without_quorum(5, silent="b2 b5", gone="b3 b4")) == named(once)
