"""Tests which tasks are locked, and when their locks are renewed and released.

ECS protects at most the desired count of tasks, so a service has that many lock *slots*.
``foreign_until`` is the expiry of protection that was set outside quorumshift.

``fleet(3, 1, silent="b3")`` (see ``tests/domain/strategies.py``) is an observation of three blue
tasks, b1 to b3, and one green task, g1. By default, the blue tasks vote, b1 leads and nothing is
locked. A ``silent`` node doesn't respond, a ``gone`` member's task has stopped, and a member that
is ``behind`` has an empty log. The desired count defaults to the size of the larger colour.
"""

from dataclasses import replace

import pytest

from quorumshift.domain.cluster.observation import ClusterObservation, MemberListSource, RaftRole
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.budgets import EVENTS_PER_POLL, choose_poll_seconds
from quorumshift.domain.handover.locks import (
    MIN_LOCK_MINUTES,
    RENEWALS_PER_LOCK,
    explain_unlocked_voters,
    has_external_protection,
    is_locked,
    list_unneeded_locks,
    plan_lock_renewal,
    plan_locking_all_voters,
    plan_quorum_lock,
)
from quorumshift.domain.handover.planner import plan_handover
from quorumshift.domain.handover.steps import LONGEST_SECONDS, Goal, PlanDecision, StepKind
from quorumshift.domain.request.request import BUILD_DEADLINE_SECONDS
from tests.domain.strategies import ETCD, NOW, fleet

POLICY = Policy(lock_minutes=120)
EMPTY_GOAL: frozenset[str] = frozenset()
"""No node is about to become a voter."""


def expire_locks_in(observation: ClusterObservation, seconds: float) -> ClusterObservation:
    nodes = (
        replace(node, locked_until=NOW + seconds if node.locked_until else None)
        for node in observation.nodes
    )
    return replace(observation, nodes=tuple(nodes))


def test_node_is_locked_only_with_a_task_and_unexpired_protection() -> None:
    (node, *_) = fleet(3, 0, locked="b1").nodes
    assert is_locked(node, NOW)
    assert not is_locked(replace(node, locked_until=NOW), NOW)
    assert not is_locked(replace(node, task=None), NOW)
    assert not is_locked(replace(node, locked_until=None), NOW)


def test_locked_quorum_includes_the_leader() -> None:
    step = plan_quorum_lock(fleet(5, 0, leader="b4"), POLICY)
    assert step is not None
    assert (step.kind, step.tasks) == (StepKind.LOCK, ("task/b1", "task/b2", "task/b4"))


def test_only_the_locks_missing_from_a_quorum_are_added() -> None:
    step = plan_quorum_lock(fleet(3, 0, locked="b3"), POLICY)
    assert step is not None
    assert step.tasks == ("task/b1",)
    assert plan_quorum_lock(fleet(3, 0, locked="b1 b3"), POLICY) is None


def test_lock_on_an_unresponsive_voter_does_not_count_toward_the_quorum() -> None:
    step = plan_quorum_lock(fleet(3, 0, locked="b1 b2", silent="b2"), POLICY)
    assert step is not None
    assert (step.kind, step.tasks) == (StepKind.LOCK, ("task/b3",))


def test_non_voters_are_released_first_to_free_lock_slots() -> None:
    step = plan_quorum_lock(fleet(3, 3, locked="g1 g2 g3"), POLICY)
    assert step is not None
    assert (step.kind, step.tasks) == (StepKind.RELEASE, ("task/g1", "task/g2", "task/g3"))


def test_no_lock_is_released_while_the_member_list_is_unknown() -> None:
    """If no node responds just before blue stops, the green voters look like non-members. Releasing
    them would let a rollback stop all three."""
    known = fleet(3, 3, voters="g1 g2 g3", locked="g1 g2 g3")
    silent = [replace(n, role=RaftRole.NON_MEMBER, report=None) for n in known.nodes]
    assert (
        plan_quorum_lock(
            replace(known, nodes=tuple(silent), membership=MemberListSource.UNKNOWN), POLICY
        )
        is None
    )


def test_unresponsive_voters_are_released_only_to_free_a_needed_slot() -> None:
    """Two silent voters may answer again in a minute, and need their locks then."""
    seen = fleet(5, 0, locked="b1 b2 b3 b4", silent="b3 b4", desired=4)
    step = plan_quorum_lock(seen, POLICY)
    assert step is not None
    assert (step.kind, step.tasks) == (StepKind.RELEASE, ("task/b3",))
    assert plan_quorum_lock(fleet(3, 0, locked="b1 b2 b3", silent="b1 b2 b3"), POLICY) is None


def test_locks_never_exceed_the_desired_count() -> None:
    step = plan_quorum_lock(fleet(5, 0, desired=2), POLICY)
    assert step is not None
    assert len(step.tasks) == 2
    assert plan_quorum_lock(fleet(5, 0, desired=2, locked="b1 b2"), POLICY) is None


def test_without_a_leader_voters_that_answer_are_locked() -> None:
    step = plan_quorum_lock(fleet(3, 0, leader="", silent="b1"), POLICY)
    assert step is not None
    assert step.tasks == ("task/b2", "task/b3")


def test_a_lock_with_little_time_left_is_renewed() -> None:
    """Locks are renewed with a quarter of their 120 minutes left, which is 1800 s."""
    observation = fleet(3, 3, locked="b1 b2")
    assert plan_lock_renewal(expire_locks_in(observation, 1801), EMPTY_GOAL, POLICY) is None
    step = plan_lock_renewal(expire_locks_in(observation, 1800), EMPTY_GOAL, POLICY)
    assert step is not None
    assert (step.kind, step.tasks) == (StepKind.LOCK, ("task/b1", "task/b2"))
    assert plan_quorum_lock(expire_locks_in(observation, 60), POLICY) == plan_lock_renewal(
        expire_locks_in(observation, 60), EMPTY_GOAL, POLICY
    )


def test_lock_without_a_healthy_vote_is_renewed_only_for_a_future_voter() -> None:
    silent = fleet(3, 3, locked="b3 g1", silent="b3")
    assert plan_lock_renewal(expire_locks_in(silent, 60), EMPTY_GOAL, POLICY) is None
    step = plan_lock_renewal(expire_locks_in(silent, 60), frozenset({"g1"}), POLICY)
    assert step is not None
    assert step.tasks == ("task/g1",)


def test_a_plan_renews_before_anything_else_even_during_an_election() -> None:
    observation = expire_locks_in(fleet(3, 3, locked="b1 b2", leader=""), 60)
    found = plan_handover(observation, Goal(frozenset({"g1", "g2", "g3"})), ETCD, POLICY)
    assert found.decision is PlanDecision.STEP
    assert found.step is not None
    assert found.step.kind is StepKind.LOCK


@pytest.mark.parametrize(("desired", "expected"), [(3, {"b3"}), (2, set()), (5, {"b3"})])
def test_remaining_voters_are_locked_up_to_the_desired_count(
    desired: int, expected: set[str]
) -> None:
    seen = fleet(3, 0, desired=desired, locked="b1 b2")
    step = plan_locking_all_voters(seen, POLICY)
    assert (set(step.tasks) if step else set()) == {f"task/{at}" for at in expected}


def test_locking_all_voters_skips_an_unresponsive_voter() -> None:
    assert plan_locking_all_voters(fleet(3, 0, locked="b1 b2", silent="b3"), POLICY) is None


NO_RECONCILE = replace(POLICY, reconcile=False)


def find_releasable_addresses(
    observation: ClusterObservation, policy: Policy = NO_RECONCILE
) -> set[str]:
    return {node.address for node in list_unneeded_locks(observation, policy)}


def test_voters_stay_locked_after_a_deployment_only_if_reconcile_is_on() -> None:
    observation = fleet(3, 3, locked="b2 g1")
    assert find_releasable_addresses(observation, POLICY) == {"g1"}
    assert find_releasable_addresses(observation) == {"b2", "g1"}
    assert find_releasable_addresses(fleet(3, 3)) == set()
    assert find_releasable_addresses(expire_locks_in(observation, -1)) == set()


def test_too_few_locks_are_spread_over_both_colours() -> None:
    """The quorum is four of six votes, and ECS locks three tasks. One of them must be green's: else
    a rollback, which ends green, would leave three votes."""
    step = plan_quorum_lock(fleet(3, 3, voters="b1 b2 b3 g1 g2 g3", locked="b1 b2"), POLICY)
    assert step is not None
    assert (step.kind, step.tasks) == (StepKind.LOCK, ("task/g1",))


def test_minimum_lock_duration_covers_three_of_the_slowest_polls() -> None:
    """A poll may take 110 s, and is tried three times with pauses (360 s in all). The next poll
    follows after 300 s, or later if that's needed to limit the execution's history."""
    longest = 7200 * 60  # a deadline of five days
    for asked, deadline in ((300, 180 * 60), (300, longest), (5, longest)):
        loops = [(each, EVENTS_PER_POLL) for each in (BUILD_DEADLINE_SECONDS, deadline, deadline)]
        apart = choose_poll_seconds(asked, loops) + 360
        assert RENEWALS_PER_LOCK * apart <= MIN_LOCK_MINUTES * 60


def test_the_shortest_lock_outlasts_a_handover() -> None:
    assert MIN_LOCK_MINUTES * 60 > LONGEST_SECONDS


def mark_externally_protected(
    observation: ClusterObservation, *addresses: str
) -> ClusterObservation:
    nodes = (
        replace(node, foreign_until=node.locked_until) if node.address in addresses else node
        for node in observation.nodes
    )
    return replace(observation, nodes=tuple(nodes))


def test_externally_protected_tasks_are_not_released() -> None:
    seen = mark_externally_protected(fleet(3, 3, locked="b1 b2 g1"), "b2", "g1")
    assert find_releasable_addresses(seen) == {"b1"}
    assert find_releasable_addresses(mark_externally_protected(seen, "b1", "b2", "g1")) == set()


def test_releasing_our_lock_on_an_externally_protected_task_frees_no_slot() -> None:
    seen = fleet(3, 3, locked="g1 g2 g3")
    over = tuple(replace(n, foreign_until=NOW + 60 if n.locked_until else None) for n in seen.nodes)
    assert find_releasable_addresses(replace(seen, nodes=over)) == {"g1", "g2", "g3"}
    assert plan_quorum_lock(replace(seen, nodes=over), POLICY) is None


def test_externally_protected_task_occupies_a_lock_slot() -> None:
    step = plan_quorum_lock(
        mark_externally_protected(fleet(3, 3, locked="g1 g2 g3"), "g1", "g3"), POLICY
    )
    assert step is not None
    assert (step.kind, step.tasks) == (StepKind.RELEASE, ("task/g2",))


@pytest.mark.parametrize(
    ("seen", "policy", "deploying", "why"),
    [
        pytest.param(
            fleet(3, 0, locked="b1 b3"),
            POLICY,
            False,
            "the periodic reconciler will lock this voter",
            id="at rest",
        ),
        pytest.param(
            fleet(3, 0, locked="b1 b3"),
            POLICY,
            True,
            "only a quorum of voters needs to be locked",
            id="during a deployment",
        ),
        pytest.param(
            fleet(3, 0, locked="b1 b3"),
            Policy(reconcile=False),
            False,
            "reconcile is false",
            id="the reconciler is disabled",
        ),
        pytest.param(
            fleet(3, 0, locked="b1 b3", silent="b2"),
            POLICY,
            False,
            "b2 did not respond",
            id="the voter is silent",
        ),
        pytest.param(
            fleet(3, 0, locked="b1 b3", gone="b2"),
            POLICY,
            False,
            "the task has stopped",
            id="its task has stopped",
        ),
        pytest.param(
            fleet(3, 0, locked="b1 b3", desired=2),
            POLICY,
            False,
            "(2), with 2 already protected",
            id="no protection slot is free",
        ),
    ],
)
def test_unlocked_voter_explanation_states_the_cause(
    seen: ClusterObservation, policy: Policy, deploying: bool, why: str
) -> None:
    (reason,) = explain_unlocked_voters(seen, policy, deploying=deploying).values()
    assert why in reason


def test_unlocked_voter_explanation_reports_that_aws_is_stopping_the_task() -> None:
    seen = fleet(3, 0, locked="b1 b3", gone="b2")
    nodes = tuple(replace(node, stopping=node.address == "b2") for node in seen.nodes)
    reasons = explain_unlocked_voters(replace(seen, nodes=nodes), POLICY)
    assert reasons == {"b2": "AWS is stopping the task, and a lock cannot prevent that"}


def test_external_protection_counts_only_while_unexpired_and_reported_by_ecs() -> None:
    node = replace(fleet(1, 0, locked="b1").nodes[0], foreign_until=NOW + 1)
    assert has_external_protection(node, NOW)
    assert not has_external_protection(node, NOW + 1)
    assert not has_external_protection(replace(node, locked_until=None), NOW)


def test_unlocked_voter_explanation_mentions_the_periodic_reconciler_by_default() -> None:
    assert (
        "periodic reconciler" in explain_unlocked_voters(fleet(3, 0, locked="b1 b2"), POLICY)["b3"]
    )
