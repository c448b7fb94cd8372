"""Tests the handover search's vote counting, and its encoding of a state as an integer.

``count_votes([(BLUE, 2), (GREEN, 1)], 3)`` counts two healthy blue voters that should leave and one
green voter that should stay, with a budget of three locks.
"""

import re
from dataclasses import replace
from itertools import combinations, permutations

import pytest

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.handover.search.problem import (
    Counts,
    Layout,
    Move,
    NodeGroup,
    Operation,
    Tally,
    count_votes,
)
from quorumshift.domain.handover.search.space import Space
from quorumshift.domain.handover.steps import LockCover
from tests.domain.handover.search.sample_problem import BLUE, GREEN, PROBLEM


@pytest.mark.parametrize(
    ("blue", "green"), [(3, 0), (0, 3), (1, 1), (4, 1), (1, 4), (3, 3), (4, 3)]
)
def test_minimum_lock_shortfall_matches_the_best_brute_force_lock_placement(
    blue: int, green: int
) -> None:
    """The shortfall is how many votes a quorum lacks if all unlocked tasks stop (``QUORUM``), or if
    those of either colour do (``EITHER``)."""
    voters = "b" * blue + "g" * green
    needed = (len(voters) + 1) // 2 + 1  # one more votes, and is silent
    groups = [(BLUE, blue), (GREEN, green), (replace(BLUE, healthy=False), 1)]
    for budget in range(len(voters) + 1):
        left = max(
            min(blue + locks.count("g"), green + locks.count("b"))
            for locks in combinations(voters, budget)
        )
        assert count_votes(groups, budget).min_shortfall == {
            LockCover.QUORUM: max(0, needed - budget),
            LockCover.EITHER: max(0, needed - left),
            LockCover.NONE: 0,
        }


@pytest.mark.parametrize(
    ("blue", "green", "may_vanish"), [(2, 1, [Colour.GREEN]), (2, 2, []), (1, 2, [Colour.BLUE])]
)
def test_votes_are_mixed_if_the_quorum_needs_both_colours(
    blue: int, green: int, may_vanish: list[Colour]
) -> None:
    votes = count_votes([(BLUE, blue), (GREEN, green)], 3)
    assert [colour for colour in Colour if votes.quorum_without(colour)] == may_vanish
    assert votes.mixed is (not may_vanish)


@pytest.mark.parametrize(
    ("budget", "pinned_voters", "unlockable"),
    [(1, 0, 2), (2, 0, 2), (3, 0, 1), (5, 0, 0), (2, 1, 1), (2, 2, 0)],
)
def test_external_protection_uses_lock_slots_and_helps_the_quorum_only_on_voters(
    budget: int, pinned_voters: int, unlockable: int
) -> None:
    """Both tasks of the green group are externally protected, and ``pinned_voters`` of them vote.
    ``unlockable`` is how many of the quorum's two votes can't be locked."""
    groups = [(replace(GREEN, externally_protected=True), pinned_voters), (BLUE, 3 - pinned_voters)]
    assert count_votes(groups, budget).unlockable == unlockable


def test_stopped_voter_is_detected_alongside_an_unhealthy_voter_in_any_order() -> None:
    silent = (replace(GREEN, healthy=False), 1)
    dead = (replace(BLUE, healthy=False, colour=Colour.NONE), 1)
    for groups in ([silent], *permutations([silent, dead])):
        votes = count_votes(groups, 3)
        assert votes.has_stopped_voter is votes.unhealthy_leaving is (dead in groups)


# The votes in the middle of an operation.


def test_election_tally_subtracts_the_stopped_leader_from_its_own_colour() -> None:
    """``Tally(3, 4)`` is a quorum of three, with four healthy voters left."""
    five = replace(count_votes((), 3), total=5, quorum=3, healthy=5, blue=2, green=3)
    assert five.while_electing(Colour.BLUE) == Tally(3, 4, blue=1, green=3)
    assert five.while_electing(Colour.GREEN) == Tally(3, 4, blue=2, green=2)


def test_learner_count_drops_as_a_group_of_three_learners_is_promoted() -> None:
    # Healthy green learners.
    three = NodeGroup(True, Colour.GREEN, True, True, False, True, (), False, size=3)
    assert [count_votes([(three, voting)], 3).learners for voting in range(4)] == [3, 2, 1, 0]


B1_AND_G1_VOTE = [Counts(voters=1, locked=1, others=0), Counts(voters=1, locked=1, others=1)]


def parse_documented_states() -> tuple[int, int]:
    """Return the packed states before and after the promotion in ``Layout``'s docstring table."""
    rows = re.findall(r"^ *(\d+)-(\d+) .* (\d+) +(\d+)$", Layout.__doc__ or "", re.MULTILINE)
    bits = [bit for first, last, *_ in rows for bit in range(int(first), int(last) + 1)]
    # The example's packed state has 75 bits.
    assert bits == list(range(75)), "each bit stands in the table once"
    before, after = (sum(int(row[column]) << int(row[0]) for row in rows) for column in (2, 3))
    return before, after


def test_packed_state_matches_the_layout_docstring() -> None:
    before, _ = parse_documented_states()
    assert Space(PROBLEM).pack(B1_AND_G1_VOTE) == before
    assert f"= {before}." in (Layout.__doc__ or "")


def test_packed_state_after_a_promotion_matches_the_layout_docstring() -> None:
    before, after = parse_documented_states()
    reached = {operation: state for operation, state, _ in Space(PROBLEM).list_edges(before, 0)}
    assert reached[Operation(Move.PROMOTE, 1, locked=True)] == after  # group 1 is green
