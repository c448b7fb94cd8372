"""Tests how the periodic reconciler detects protection gaps and handles foreign deployments.

A *gap* is a situation in which the quorum isn't protected, and a *foreign* deployment is one that
quorumshift didn't start. ``fleet(3, 3, voters="b1 g1")`` is an observation of the blue tasks b1 to
b3 and the green tasks g1 to g3, in which b1 and g1 vote. By default the blue tasks vote and b1
leads (see tests/domain/strategies.py).
"""

from dataclasses import replace

import pytest

from quorumshift.domain.cluster.observation import ClusterObservation, MemberListSource
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus
from quorumshift.domain.deployment.rollback import MAX_REVERSE_HANDOVERS
from quorumshift.domain.reconciler.gaps import ProtectionGap, find_gaps, should_have_run_hooks
from quorumshift.domain.reconciler.periodic import (
    PeriodicAction,
    PeriodicObservation,
    choose_periodic_actions,
    find_periodic_gaps,
)
from tests.domain.cluster.lost_quorum import build_leaderless_cluster
from tests.domain.strategies import NOW, fleet

POLICY = Policy()
LOCK_SECONDS = POLICY.lock_minutes * 60
FOREIGN = Deployment("d-9", DeploymentStatus.RUNNING)
STOPPED = Deployment("d-9", DeploymentStatus.STOPPED)


def with_locks(
    observation: ClusterObservation, theirs: str = "", **seconds_left: float
) -> ClusterObservation:
    """Lock each address for its ``seconds_left``. ``theirs`` lists the addresses whose protection
    was set outside quorumshift."""
    nodes = [
        replace(node, locked_until=NOW + seconds_left[node.address])
        if node.address in seconds_left
        else node
        for node in observation.nodes
    ]
    protected_nodes = (
        replace(node, foreign_until=node.locked_until) if node.address in theirs else node
        for node in nodes
    )
    return replace(observation, nodes=tuple(protected_nodes))


def build_unresponsive_cluster(unready: str = "") -> ClusterObservation:
    return replace(fleet(3, 0, voters="", unready=unready), membership=MemberListSource.UNKNOWN)


def build_cluster_with_foreign_lock(green: int = 0, desired: int = 3) -> ClusterObservation:
    """Build a cluster in which voter b3 is unlocked, while someone else protects the non-voter b4.
    ECS protects at most ``desired`` tasks."""
    observation = fleet(4, green, desired=desired, voters="b1 b2 b3")
    return with_locks(observation, theirs="b4", b1=LOCK_SECONDS, b2=LOCK_SECONDS, b4=60)


CASES = {
    "all is well": (
        with_locks(fleet(3, 0), b1=LOCK_SECONDS, b2=LOCK_SECONDS / 2, b3=LOCK_SECONDS),
        [],
    ),
    "a scale-in that votes can follow": (fleet(5, 0, desired=3), []),
    "two tasks": (with_locks(fleet(3, 0, desired=2), b1=90, b2=60), [("too-few-tasks", 60)]),
    "no task, no lock": (fleet(3, 0, desired=0), [("too-few-tasks", None)]),
    "a service that is switched off": (fleet(0, 0), []),
    "an old lock": (  # less than half of its duration is left
        with_locks(fleet(3, 0), b1=LOCK_SECONDS, b2=LOCK_SECONDS / 2 - 1),
        [("not-renewed", LOCK_SECONDS / 2 - 1)],
    ),
    "a voter protects itself": (with_locks(fleet(3, 0), theirs="b1", b1=60), []),
    "others take a slot": (build_cluster_with_foreign_lock(), [("no-slots", None)]),
    "a slot is free": (build_cluster_with_foreign_lock(desired=4), []),
    "a deployment runs": (build_cluster_with_foreign_lock(green=3), []),
    "the quorum is lost": (build_leaderless_cluster(3, gone="b2 b3"), [("quorum-lost", None)]),
    "no node answers": (
        with_locks(build_unresponsive_cluster(), b2=LOCK_SECONDS),
        [("membership-unknown", None)],
    ),
    "tasks are starting": (build_unresponsive_cluster("b1 b2 b3"), []),
}
"""Each scenario's observation, and the expected gaps as (code, seconds until the deadline)."""


@pytest.mark.parametrize("case", CASES)
def test_each_protection_gap_is_found_with_its_deadline(case: str) -> None:
    seen, expected = CASES[case]
    found = [(gap.code, gap.deadline and gap.deadline - NOW) for gap in find_gaps(seen, POLICY)]
    assert found == expected


@pytest.mark.parametrize("case", ["an old lock", "others take a slot"])
def test_missing_or_stale_locks_are_not_gaps_when_reconcile_is_off(case: str) -> None:
    assert find_gaps(CASES[case][0], Policy(reconcile=False)) == ()


def test_gap_message_includes_the_fix_and_the_deadline() -> None:
    assert ProtectionGap("x", "It broke", "mend it").sentence == "It broke. Act now: mend it."
    assert ProtectionGap("x", "It broke", "mend it", 90_000).sentence == (
        "It broke. Act before the first lock expires at 1970-01-02 01:00 UTC: mend it."
    )


@pytest.mark.parametrize(
    ("deployment", "green", "needed"),
    [
        (FOREIGN, 1, True),
        (FOREIGN, 0, False),
        (STOPPED, 1, False),
        (replace(FOREIGN, revision=12), 1, False),  # only our own deployments have a revision
        (replace(FOREIGN, undoes="d-8"), 1, False),  # a rollback
        (replace(FOREIGN, creates_service=True), 1, False),
    ],
)
def test_hooks_are_expected_of_a_foreign_deployment_that_has_tasks(
    deployment: Deployment, green: int, needed: bool
) -> None:
    assert should_have_run_hooks(deployment, fleet(3, green)) is needed


def test_a_deployment_without_hooks_is_stopped_only_if_that_is_safe_and_possible() -> None:
    """``unguarded`` is the ID of a deployment that runs without our hooks."""
    facts = PeriodicObservation(fleet(3, 3), other="d-9", foreign=FOREIGN, unguarded="d-9")
    assert choose_periodic_actions(facts, POLICY) == (PeriodicAction.STOP_UNGUARDED,)
    assert choose_periodic_actions(replace(facts, unguarded=""), POLICY) == ()
    for left in (
        replace(facts, cluster=fleet(3, 3, voters="b1 b2 b3 g1")),
        replace(facts, cluster=replace(facts.cluster, membership=MemberListSource.LOCAL)),
        replace(facts, foreign=replace(FOREIGN, unstoppable=True)),
        replace(facts, handover_running=True),
    ):
        assert choose_periodic_actions(left, POLICY) == ()
        assert "no-hooks-d-9" in [gap.code for gap in find_periodic_gaps(left, POLICY)]


def test_foreign_rollback_gets_reverse_handovers_up_to_the_limit_and_then_is_a_gap() -> None:
    seen = fleet(3, 3, voters="g1 g2 g3", leader="g1")
    facts = PeriodicObservation(
        seen, other="d-10", foreign=STOPPED, reverse_handovers=MAX_REVERSE_HANDOVERS - 1
    )
    assert (choose_periodic_actions(facts, POLICY), find_periodic_gaps(facts, POLICY)) == (
        (PeriodicAction.REVERSE_HANDOVER,),
        (),
    )
    assert choose_periodic_actions(replace(facts, cluster=fleet(3, 3)), POLICY) == ()
    given_up = replace(facts, reverse_handovers=MAX_REVERSE_HANDOVERS)
    assert choose_periodic_actions(given_up, POLICY) == ()
    for stuck in (
        given_up,
        PeriodicObservation(
            seen, STOPPED, rollback_running=True, reverse_handovers=MAX_REVERSE_HANDOVERS
        ),
    ):
        assert [gap.code for gap in find_periodic_gaps(stuck, POLICY)] == ["stranded-d-9"]
        assert find_periodic_gaps(replace(stuck, handover_running=True), POLICY) == ()
