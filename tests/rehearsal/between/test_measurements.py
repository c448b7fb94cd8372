"""Tests the measurements of a ``rehearse --between`` scenario. Times are in seconds, and write
stalls in milliseconds."""

import math

from quorumshift_rehearsal.between_deployments.scenario_run import (
    find_longest_stall_ms,
    seconds_to_last_voter_removal,
)
from quorumshift_rehearsal.observer import VotersAt


def test_last_vote_left_is_the_time_from_the_trigger_to_the_last_voter_removal() -> None:
    voters = (
        VotersAt(1.0, ("a", "b")),
        VotersAt(2.0, ("a",)),  # before the scenario's trigger at 4.0
        VotersAt(5.0, ("a", "c", "d")),
        VotersAt(6.5, ("a", "c")),
        VotersAt(7.25, ("c",)),
        VotersAt(9.0, ("c", "e")),  # nobody left
    )
    assert seconds_to_last_voter_removal(voters, 4.0) == 3.25
    assert seconds_to_last_voter_removal(voters, 8.0) is None
    assert seconds_to_last_voter_removal((), 0.0) is None


def test_longest_stall_counts_only_the_writes_within_the_time_window() -> None:
    stalls = (900.0, 20.0, 70.0, 60.0, 800.0)
    assert find_longest_stall_ms(stalls, 1.6, 3.9) == 70.0
    assert find_longest_stall_ms(stalls, 1.6, math.inf) == 800.0
    assert find_longest_stall_ms((), 1.6, 3.9) == 0.0
