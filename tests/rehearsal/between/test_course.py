"""What is measured of a scenario, and when its end has come."""

from __future__ import annotations

import math

from quorumshift_rehearsal.between_deployments.course import last_vote_left, longest_stall
from quorumshift_rehearsal.load import Second
from quorumshift_rehearsal.observer import VotersAt


def test_the_last_vote_that_left_since_it_happened() -> None:
    voters = (
        VotersAt(1.0, ("a", "b")),
        VotersAt(2.0, ("a",)),  # before it happened
        VotersAt(5.0, ("a", "c", "d")),
        VotersAt(6.5, ("a", "c")),
        VotersAt(7.25, ("c",)),
        VotersAt(9.0, ("c", "e")),  # nobody left
    )
    assert last_vote_left(voters, 4.0) == 3.25
    assert last_vote_left(voters, 8.0) is None
    assert last_vote_left((), 0.0) is None


def test_a_stall_counts_from_what_happened_until_the_vote_has_left() -> None:
    writes = enumerate((900.0, 20.0, 70.0, 60.0, 800.0))
    timeline = tuple(Second(at, 100, 0, {}, longest) for at, longest in writes)
    assert longest_stall(timeline, 1.6, 3.9) == 70.0
    assert longest_stall(timeline, 1.6, math.inf) == 800.0
    assert longest_stall((), 1.6, 3.9) == 0.0
