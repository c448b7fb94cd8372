"""Whether every task of one colour may stop now: each reason against it, one at a time, and the
evidence."""

from __future__ import annotations

from dataclasses import replace

import pytest

from quorumshift.domain.cluster.health import Decision, termination_guard
from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Membership
from quorumshift.domain.cluster.policy import Policy
from tests.domain.strategies import fleet

HANDED_OVER = fleet(3, 3, voters="g1 g2 g3", leader="g1")
MIXED = "b1 b2 g1 g2 g3"


@pytest.mark.parametrize(
    ("seen", "policy", "says"),
    [
        pytest.param(
            fleet(3, 3, voters=MIXED, leader="g1"),
            Policy(tolerance=1, minimum_voters=3),
            "Without blue, 3 of 5 voters stay healthy (g1, g2, g3); the quorum is 3: tolerance "
            "would be 0, the policy requires 1.",
            id="tolerance",
        ),
        pytest.param(
            fleet(3, 3, voters="b1 b2 b3 g1 g2", leader="g1"),
            Policy(tolerance=0, minimum_voters=0),
            "Without blue, 2 of 5 voters stay healthy (g1, g2); the quorum is 3: it would be lost. "
            "Keep blue until its votes are handed over.",
            id="quorum",
        ),
        pytest.param(
            HANDED_OVER,
            Policy(tolerance=1, minimum_voters=4),
            "Without blue, 3 healthy voters are left, the policy requires at least 4.",
            id="minimum-voters",
        ),
        pytest.param(
            fleet(3, 3, voters=MIXED, leader="b1"),
            Policy(tolerance=0, minimum_voters=3),
            "b1 leads and is blue: move leadership first.",
            id="leader",
        ),
    ],
)
def test_each_reason_alone_keeps_blue(seen: ClusterObservation, policy: Policy, says: str) -> None:
    verdict = termination_guard(seen, Colour.BLUE, policy)
    assert (verdict.decision, verdict.reasons) == (Decision.ABORT, (says,))


@pytest.mark.parametrize(
    ("seen", "policy"),
    [
        pytest.param(
            fleet(3, 3, voters=MIXED, leader="g1"),
            Policy(tolerance=0, minimum_voters=3),
            id="as-much-as-is-asked",
        ),
        pytest.param(HANDED_OVER, Policy(tolerance=1, minimum_voters=3), id="handed-over"),
    ],
)
def test_what_the_policy_requires_is_enough(seen: ClusterObservation, policy: Policy) -> None:
    verdict = termination_guard(seen, Colour.BLUE, policy)
    assert verdict.decision is Decision.PROCEED
    assert verdict.sentence.endswith("blue may stop.")
    assert verdict.evidence is not None
    assert verdict.evidence.healthy == ("g1", "g2", "g3")
    assert verdict.evidence.tolerance == policy.tolerance


def test_the_evidence_counts_only_the_voters_that_stay() -> None:
    seen = fleet(3, 3, voters=MIXED, leader="g1")
    verdict = termination_guard(seen, Colour.GREEN, Policy())
    assert verdict.evidence is not None
    assert (verdict.evidence.healthy, verdict.evidence.tolerance) == (("b1", "b2"), -1)


def test_a_member_without_a_task_does_not_count() -> None:
    """It still answers, but it may stop at any moment."""
    first, *others = [node for node in HANDED_OVER.nodes if node.colour is Colour.GREEN]
    blue = [node for node in HANDED_OVER.nodes if node.colour is Colour.BLUE]
    seen = replace(HANDED_OVER, nodes=(*blue, first, replace(others[0], task=None), others[1]))
    verdict = termination_guard(seen, Colour.BLUE, Policy())
    assert verdict.decision is Decision.ABORT
    assert verdict.evidence is not None
    assert verdict.evidence.healthy == ("g1", "g3")


def test_a_doubt_about_the_members_comes_before_a_missing_leader() -> None:
    unsure = replace(HANDED_OVER, membership=Membership.LOCAL)
    verdict = termination_guard(unsure, Colour.BLUE, Policy())
    assert verdict.decision is Decision.WAIT
    assert "was not confirmed by a quorum" in verdict.sentence
    leaderless = fleet(3, 3, voters="g1 g2 g3", leader="")
    verdict = termination_guard(leaderless, Colour.BLUE, Policy())
    assert verdict.decision is Decision.WAIT
    assert verdict.sentence
    assert "was not confirmed by a quorum" not in verdict.sentence


def test_without_nodes_blue_may_not_end() -> None:
    verdict = termination_guard(replace(HANDED_OVER, nodes=()), Colour.BLUE, Policy())
    assert (verdict.decision, verdict.reasons) == (
        Decision.ABORT,
        ("No node of the service was found.",),
    )


def test_an_unworkable_cluster_stops() -> None:
    seen = replace(HANDED_OVER, unsupported=("Its names are numbers.",))
    verdict = termination_guard(seen, Colour.BLUE, Policy())
    assert (verdict.decision, verdict.reasons) == (Decision.ABORT, seen.unsupported)
