"""What follows from who votes, compared with trying every set of locks."""

from __future__ import annotations

from dataclasses import replace
from itertools import combinations, permutations

import pytest

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.handover.search.votes import count
from quorumshift.domain.handover.steps import LockCover
from tests.domain.handover.test_layout import BLUE, GREEN


@pytest.mark.parametrize(
    ("blue", "green"), [(3, 0), (0, 3), (1, 1), (4, 1), (1, 4), (3, 3), (4, 3)]
)
def test_the_floor_is_what_the_best_locks_leave_open(blue: int, green: int) -> None:
    voters = "b" * blue + "g" * green
    needed = (len(voters) + 1) // 2 + 1  # one more votes, and is silent
    groups = [(BLUE, blue), (GREEN, green), (replace(BLUE, healthy=False), 1)]
    for budget in range(len(voters) + 1):
        left = max(
            min(blue + locks.count("g"), green + locks.count("b"))
            for locks in combinations(voters, budget)
        )
        assert count(groups, budget).floors == {
            LockCover.QUORUM: max(0, needed - budget),
            LockCover.EITHER: max(0, needed - left),
            LockCover.NONE: 0,
        }


@pytest.mark.parametrize(
    ("blue", "green", "may_vanish"), [(2, 1, [Colour.GREEN]), (2, 2, []), (1, 2, [Colour.BLUE])]
)
def test_votes_are_mixed_if_no_colour_may_vanish(
    blue: int, green: int, may_vanish: list[Colour]
) -> None:
    votes = count([(BLUE, blue), (GREEN, green)], 3)
    assert [colour for colour in Colour if votes.may_vanish(colour)] == may_vanish
    assert votes.mixed is (not may_vanish)


@pytest.mark.parametrize(
    ("budget", "pinned_voters", "unlockable"),
    [(1, 0, 2), (2, 0, 2), (3, 0, 1), (5, 0, 0), (2, 1, 1), (2, 2, 0)],
)
def test_two_locks_of_others_take_places_and_count_only_on_votes(
    budget: int, pinned_voters: int, unlockable: int
) -> None:
    groups = [(replace(GREEN, pinned=True), pinned_voters), (BLUE, 3 - pinned_voters)]
    assert count(groups, budget).unlockable == unlockable


def test_one_dead_voter_is_noticed_among_silent_ones_that_stay() -> None:
    silent = (replace(GREEN, healthy=False), 1)
    dead = (replace(BLUE, healthy=False, colour=Colour.NONE), 1)
    for groups in ([silent], *permutations([silent, dead])):
        votes = count(groups, 3)
        assert votes.gone is votes.unhealthy_leaving is (dead in groups)
