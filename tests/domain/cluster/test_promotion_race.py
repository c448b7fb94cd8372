"""Tests the health verdict when g1 is promoted in the middle of a poll.

A poll reads the nodes and the member list separately, so they can disagree about who votes.
"""

from dataclasses import replace

import pytest

from quorumshift.domain.cluster.health import Decision, assess_health
from quorumshift.domain.cluster.policy import Policy
from tests.domain.cluster_builder import cluster

BEFORE, AFTER = ("b1", "b2", "b3"), ("b1", "b2", "b3", "g1")


def assess_poll(listed, reported, down=(), behind=()):
    """Assess a poll in which the member list has the voters ``listed``, and the nodes report the
    voters ``reported``."""

    def polled(node):
        report = node.report and replace(
            node.report,
            voters=frozenset(f"id-{name}" for name in reported),
            learns=node.address not in reported,
            last_index=0 if node.address in behind else 1_000_000,
        )
        return replace(node, report=report)

    observation = cluster(green=("g1",), voters=listed, down=down)
    return assess_health(
        replace(observation, nodes=tuple(map(polled, observation.nodes))), Policy()
    )


@pytest.mark.parametrize(("listed", "reported"), [(AFTER, BEFORE), (BEFORE, AFTER)])
def test_a_promotion_during_a_poll_is_not_a_lost_quorum(listed, reported):
    found = assess_poll(listed, reported)
    assert "quorum is lost" not in found.sentence
    assert "membership change" in found.sentence
    assert found.decision is Decision.WAIT


def test_a_voter_that_is_down_during_a_promotion_is_still_reported():
    found = assess_poll(AFTER, BEFORE, down=("b3",))
    assert "b3 did not respond" in found.sentence
    assert found.decision is Decision.ABORT


def test_real_quorum_loss_during_a_promotion_is_still_reported():
    assert "quorum is lost" in assess_poll(AFTER, BEFORE, behind=("b2", "b3")).sentence
    assert assess_poll(AFTER, BEFORE, down=("b2", "b3")).decision is Decision.ABORT


def test_a_majority_of_only_the_older_member_list_is_not_enough():
    """b1 and b2 are a majority of the three listed voters, but not of the four reported ones."""
    assert "quorum is lost" in assess_poll(BEFORE, AFTER, down=("b3",)).sentence
