"""After a scale-in new tasks wait for their votes, and nothing else waits."""

from __future__ import annotations

from dataclasses import replace

import pytest

from quorumshift.domain.cluster.matching import CALM_SECONDS, wait_after_scale_in
from quorumshift.domain.cluster.observation import Replacement
from quorumshift.domain.cluster.policy import Policy
from tests.domain.strategies import fleet

POLICY = Policy()


@pytest.mark.parametrize(
    ("voters", "wanted", "seats"),
    [
        (3, 7, 3),  # the new tasks wait
        (5, 7, 5),
        (7, 3, 3),  # votes leave at once
        (5, 5, 5),
        (2, 7, 3),  # the policy requires three
        (1, 2, 2),
    ],
)
def test_how_many_should_vote_after_a_scale_in(voters: int, wanted: int, seats: int) -> None:
    names = " ".join(f"b{number}" for number in range(1, voters + 1))
    seen = fleet(max(voters, wanted), 0, voters=names, desired=wanted)
    assert seen.desired_voters == wanted
    found = wait_after_scale_in(seen, seen.at - 60, POLICY)
    assert found.desired_voters == seats
    assert found.more_votes_at == (seen.at - 60 + CALM_SECONDS if seats < wanted else None)


def test_a_calm_service_and_a_replacement_do_not_wait() -> None:
    seen = fleet(7, 0, voters="b1 b2 b3")
    assert wait_after_scale_in(seen, None, POLICY) == seen
    assert wait_after_scale_in(seen, seen.at - CALM_SECONDS, POLICY) == seen
    replaced = replace(seen, replacement=Replacement("t", 6, seen.at))
    assert wait_after_scale_in(replaced, seen.at, POLICY) == replaced


def test_a_policy_that_tolerates_more_gets_its_voters_at_once() -> None:
    seen = fleet(7, 0, voters="b1 b2 b3")
    assert wait_after_scale_in(seen, seen.at, replace(POLICY, tolerance=2)).desired_voters == 5
