"""The votes in the middle of an operation."""

from __future__ import annotations

from dataclasses import replace

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.handover.search.problem import NodeGroup
from quorumshift.domain.handover.search.votes import Tally, count


def test_a_leader_that_has_ended_is_missing_from_its_own_colour() -> None:
    five = replace(count((), 3), total=5, quorum=3, healthy=5, blue=2, green=3)
    assert five.while_electing(Colour.BLUE) == Tally(3, 4, blue=1, green=3)
    assert five.while_electing(Colour.GREEN) == Tally(3, 4, blue=2, green=2)


def test_a_learner_counts_as_one_until_it_votes() -> None:
    three = NodeGroup(True, Colour.GREEN, True, True, False, True, (), False, size=3)
    assert [count([(three, voting)], 3).learners for voting in range(4)] == [3, 2, 1, 0]
