"""Vote locks: taken, renewed and given back."""

from __future__ import annotations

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
NOBODY: frozenset[str] = frozenset()


def ending(observation: ClusterObservation, seconds: float) -> ClusterObservation:
    """The observation with ``seconds`` left of every lock."""
    nodes = (
        replace(node, locked_until=NOW + seconds if node.locked_until else None)
        for node in observation.nodes
    )
    return replace(observation, nodes=tuple(nodes))


def test_a_lock_counts_until_it_ends_and_only_with_a_task() -> None:
    (node, *_) = fleet(3, 0, locked="b1").nodes
    assert is_locked(node, NOW)
    assert not is_locked(replace(node, locked_until=NOW), NOW)
    assert not is_locked(replace(node, task=None), NOW)
    assert not is_locked(replace(node, locked_until=None), NOW)


def test_a_quorum_is_locked_the_leader_first() -> None:
    step = plan_quorum_lock(fleet(5, 0, leader="b4"), POLICY)
    assert step is not None
    assert (step.kind, step.tasks) == (StepKind.LOCK, ("task/b1", "task/b2", "task/b4"))


def test_missing_locks_are_added_and_then_there_is_no_step() -> None:
    step = plan_quorum_lock(fleet(3, 0, locked="b3"), POLICY)
    assert step is not None
    assert step.tasks == ("task/b1",)
    assert plan_quorum_lock(fleet(3, 0, locked="b1 b3"), POLICY) is None


def test_a_lock_on_a_silent_voter_does_not_count() -> None:
    step = plan_quorum_lock(fleet(3, 0, locked="b1 b2", silent="b2"), POLICY)
    assert step is not None
    assert (step.kind, step.tasks) == (StepKind.LOCK, ("task/b3",))


def test_locks_in_the_way_are_given_back_first() -> None:
    step = plan_quorum_lock(fleet(3, 3, locked="g1 g2 g3"), POLICY)
    assert step is not None
    assert (step.kind, step.tasks) == (StepKind.RELEASE, ("task/g1", "task/g2", "task/g3"))


def test_no_lock_is_given_back_while_it_is_unknown_who_votes() -> None:
    """A look got no answer while blue was about to end. Three locks were given back, and a rollback
    that somebody started ended three votes."""
    known = fleet(3, 3, voters="g1 g2 g3", locked="g1 g2 g3")
    silent = [replace(n, role=RaftRole.NON_MEMBER, report=None) for n in known.nodes]
    assert (
        plan_quorum_lock(
            replace(known, nodes=tuple(silent), membership=MemberListSource.UNKNOWN), POLICY
        )
        is None
    )


def test_only_as_many_locks_are_given_back_as_needed() -> None:
    """Two silent voters may answer again in a minute, and need their locks then."""
    seen = fleet(5, 0, locked="b1 b2 b3 b4", silent="b3 b4", desired=4)
    step = plan_quorum_lock(seen, POLICY)
    assert step is not None
    assert (step.kind, step.tasks) == (StepKind.RELEASE, ("task/b3",))
    assert plan_quorum_lock(fleet(3, 0, locked="b1 b2 b3", silent="b1 b2 b3"), POLICY) is None


def test_never_more_tasks_are_locked_than_the_service_wants() -> None:
    step = plan_quorum_lock(fleet(5, 0, desired=2), POLICY)
    assert step is not None
    assert len(step.tasks) == 2
    assert plan_quorum_lock(fleet(5, 0, desired=2, locked="b1 b2"), POLICY) is None


def test_without_a_leader_voters_that_answer_are_locked() -> None:
    step = plan_quorum_lock(fleet(3, 0, leader="", silent="b1"), POLICY)
    assert step is not None
    assert step.tasks == ("task/b2", "task/b3")


def test_a_lock_with_little_time_left_is_renewed() -> None:
    observation = fleet(3, 3, locked="b1 b2")
    assert plan_lock_renewal(ending(observation, 1801), NOBODY, POLICY) is None
    step = plan_lock_renewal(ending(observation, 1800), NOBODY, POLICY)
    assert step is not None
    assert (step.kind, step.tasks) == (StepKind.LOCK, ("task/b1", "task/b2"))
    assert plan_quorum_lock(ending(observation, 60), POLICY) == plan_lock_renewal(
        ending(observation, 60), NOBODY, POLICY
    )


def test_a_lock_without_a_vote_is_not_renewed() -> None:
    silent = fleet(3, 3, locked="b3 g1", silent="b3")
    assert plan_lock_renewal(ending(silent, 60), NOBODY, POLICY) is None
    step = plan_lock_renewal(ending(silent, 60), frozenset({"g1"}), POLICY)
    assert step is not None
    assert step.tasks == ("task/g1",)


def test_a_plan_renews_before_anything_else_even_during_an_election() -> None:
    observation = ending(fleet(3, 3, locked="b1 b2", leader=""), 60)
    found = plan_handover(observation, Goal(frozenset({"g1", "g2", "g3"})), ETCD, POLICY)
    assert found.decision is PlanDecision.STEP
    assert found.step is not None
    assert found.step.kind is StepKind.LOCK


@pytest.mark.parametrize(("desired", "expected"), [(3, {"b3"}), (2, set()), (5, {"b3"})])
def test_all_voters_are_locked_as_far_as_there_is_room(desired: int, expected: set[str]) -> None:
    seen = fleet(3, 0, desired=desired, locked="b1 b2")
    step = plan_locking_all_voters(seen, POLICY)
    assert (set(step.tasks) if step else set()) == {f"task/{at}" for at in expected}


def test_a_silent_voter_is_not_locked_with_the_others() -> None:
    assert plan_locking_all_voters(fleet(3, 0, locked="b1 b2", silent="b3"), POLICY) is None


UNLOCKING = replace(POLICY, reconcile=False)


def given_back(observation: ClusterObservation, policy: Policy = UNLOCKING) -> set[str]:
    return {node.address for node in list_unneeded_locks(observation, policy)}


def test_after_a_deployment_votes_stay_locked_if_they_follow_the_tasks() -> None:
    observation = fleet(3, 3, locked="b2 g1")
    assert given_back(observation, POLICY) == {"g1"}
    assert given_back(observation) == {"b2", "g1"}
    assert given_back(fleet(3, 3)) == set()
    assert given_back(ending(observation, -1)) == set()


def test_too_few_locks_are_spread_over_both_colours() -> None:
    """The quorum is four of six votes, and ECS locks three tasks. One of them must be green's: else
    a rollback, which ends green, would leave three votes."""
    step = plan_quorum_lock(fleet(3, 3, voters="b1 b2 b3 g1 g2 g3", locked="b1 b2"), POLICY)
    assert step is not None
    assert (step.kind, step.tasks) == (StepKind.LOCK, ("task/g1",))


def test_the_shortest_lock_lasts_for_three_of_the_slowest_looks() -> None:
    """A look may take 110 s, and is tried three times with pauses. The next one follows after 300
    s, or later to save the execution's history."""
    longest = 7200 * 60
    for asked, deadline in ((300, 180 * 60), (300, longest), (5, longest)):
        loops = [(each, EVENTS_PER_POLL) for each in (BUILD_DEADLINE_SECONDS, deadline, deadline)]
        apart = choose_poll_seconds(asked, loops) + 360
        assert RENEWALS_PER_LOCK * apart <= MIN_LOCK_MINUTES * 60


def test_the_shortest_lock_outlasts_a_handover() -> None:
    assert MIN_LOCK_MINUTES * 60 > LONGEST_SECONDS


def protected(observation: ClusterObservation, *others: str) -> ClusterObservation:
    """The locks on ``others`` are not ours."""
    nodes = (
        replace(node, foreign_until=node.locked_until) if node.address in others else node
        for node in observation.nodes
    )
    return replace(observation, nodes=tuple(nodes))


def test_only_our_locks_are_given_back() -> None:
    seen = protected(fleet(3, 3, locked="b1 b2 g1"), "b2", "g1")
    assert given_back(seen) == {"b1"}
    assert given_back(protected(seen, "b1", "b2", "g1")) == set()


def test_giving_back_our_lock_on_a_task_that_others_protect_makes_no_room() -> None:
    seen = fleet(3, 3, locked="g1 g2 g3")
    over = tuple(replace(n, foreign_until=NOW + 60 if n.locked_until else None) for n in seen.nodes)
    assert given_back(replace(seen, nodes=over)) == {"g1", "g2", "g3"}
    assert plan_quorum_lock(replace(seen, nodes=over), POLICY) is None


def test_a_task_that_others_protect_takes_a_place() -> None:
    step = plan_quorum_lock(protected(fleet(3, 3, locked="g1 g2 g3"), "g1", "g3"), POLICY)
    assert step is not None
    assert (step.kind, step.tasks) == (StepKind.RELEASE, ("task/g2",))


@pytest.mark.parametrize(
    ("seen", "policy", "deploying", "why"),
    [
        (
            fleet(3, 0, locked="b1 b3"),
            POLICY,
            False,
            "the periodic reconciler will lock this voter",
        ),
        (fleet(3, 0, locked="b1 b3"), POLICY, True, "only a quorum of voters needs to be locked"),
        (fleet(3, 0, locked="b1 b3"), Policy(reconcile=False), False, "reconcile is false"),
        (fleet(3, 0, locked="b1 b3", silent="b2"), POLICY, False, "b2 did not respond"),
        (fleet(3, 0, locked="b1 b3", gone="b2"), POLICY, False, "the task has stopped"),
        (fleet(3, 0, locked="b1 b3", desired=2), POLICY, False, "(2), with 2 already protected"),
    ],
)
def test_why_a_vote_has_no_lock(
    seen: ClusterObservation, policy: Policy, deploying: bool, why: str
) -> None:
    (reason,) = explain_unlocked_voters(seen, policy, deploying=deploying).values()
    assert why in reason


def test_a_task_that_was_told_to_stop_needs_no_lock() -> None:
    seen = fleet(3, 0, locked="b1 b3", gone="b2")
    nodes = tuple(replace(node, stopping=node.address == "b2") for node in seen.nodes)
    reasons = explain_unlocked_voters(replace(seen, nodes=nodes), POLICY)
    assert reasons == {"b2": "AWS is stopping the task, and a lock cannot prevent that"}


def test_the_protection_of_somebody_else_counts_until_it_ends_and_only_while_ecs_shows_it() -> None:
    node = replace(fleet(1, 0, locked="b1").nodes[0], foreign_until=NOW + 1)
    assert has_external_protection(node, NOW)
    assert not has_external_protection(node, NOW + 1)
    assert not has_external_protection(replace(node, locked_until=None), NOW)


def test_without_a_deployment_an_open_vote_is_left_to_the_periodic_reconciler() -> None:
    assert (
        "periodic reconciler" in explain_unlocked_voters(fleet(3, 0, locked="b1 b2"), POLICY)["b3"]
    )
