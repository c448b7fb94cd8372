"""Tests the decisions after each poll of a blue/green rollback, and after a handover dies.

``cluster()`` is an observation of the healthy blue voters b1 to b3, and g1, g2 and so on are green
tasks (see tests/domain/cluster_builder.py). ``fleet(3, 3)`` also has three green tasks, and its
``limited`` nodes can't remove members (see tests/domain/strategies.py).
"""

from dataclasses import replace
from typing import Any

import pytest

from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.appspec import HANDOVER_STAGE
from quorumshift.domain.deployment.progress import (
    Deployment,
    DeploymentStage,
    DeploymentStatus,
    StageStatus,
)
from quorumshift.domain.deployment.rollback import (
    MAX_REVERSE_HANDOVERS,
    ROLLBACK_START_SECONDS,
    EndedHandover,
    Recovery,
    ReverseHandovers,
    RollbackDecision,
    RollbackObservation,
    assess_rollback,
    choose_handover_recovery,
    list_handover_names,
    list_non_blue_members,
)
from quorumshift.domain.handover.leftovers import has_leftover_members_or_locks
from tests.domain.cluster_builder import cluster
from tests.domain.strategies import fleet

STOPPED = Deployment("d-1", DeploymentStatus.STOPPED, undone_by="d-2")
FINISHED_ROLLBACK = Deployment("d-2", DeploymentStatus.SUCCEEDED, undoes="d-1")
GREEN = ("g1", "g2", "g3")


def build_rollback_poll(**changes: Any) -> RollbackObservation:
    """Build a poll at which d-1 is stopped, its rollback d-2 (``undo``) has succeeded, and blue
    votes."""
    base = RollbackObservation(
        waited=15,
        deadline=3600,
        deployment=STOPPED,
        undo=FINISHED_ROLLBACK,
        cluster=cluster(),
        reverse_handovers=ReverseHandovers(running=False),
        minimum_voters=3,
    )
    return replace(base, **changes)


STOPPED_WITHOUT_ROLLBACK = replace(STOPPED, undone_by=None)


@pytest.mark.parametrize(
    ("changes", "decision", "says"),
    [
        ({}, "done", "d-2 succeeded"),
        (
            {"undo": replace(FINISHED_ROLLBACK, progress=DeploymentStatus.RUNNING)},
            "wait",
            "in progress",
        ),
        (
            {"undo": replace(FINISHED_ROLLBACK, progress=DeploymentStatus.FAILED)},
            "failed",
            "d-2 ended with status failed",
        ),
        (
            {"deployment": replace(STOPPED, progress=DeploymentStatus.RUNNING)},
            "wait",
            "being stopped",
        ),
        ({"deployment": STOPPED_WITHOUT_ROLLBACK, "undo": None}, "done", "nothing to roll back"),
        # A rollback can take 10 s to be listed (ROLLBACK_VISIBLE_SECONDS).
        (
            {"deployment": STOPPED_WITHOUT_ROLLBACK, "undo": None, "waited": 10},
            "done",
            "nothing to roll back",
        ),
        (
            {"deployment": STOPPED_WITHOUT_ROLLBACK, "undo": None, "waited": 9},
            "wait",
            "rollback has not started yet",
        ),
        (
            {
                "deployment": replace(STOPPED_WITHOUT_ROLLBACK, replaced_by="d-3"),
                "cluster": cluster(green=GREEN),
            },
            "done",
            "d-3 superseded this one",
        ),
        (
            {"deployment": STOPPED_WITHOUT_ROLLBACK, "undo": None, "cluster": cluster(green=GREEN)},
            "wait",
            "the rollback has not started",
        ),
        (
            {
                "deployment": STOPPED_WITHOUT_ROLLBACK,
                "undo": None,
                "cluster": cluster(green=GREEN),
                "waited": ROLLBACK_START_SECONDS,
            },
            "failed",
            "3 green tasks are still running",
        ),
        (
            {"deployment": Deployment("d-1", DeploymentStatus.RUNNING, unstoppable=True)},
            "wait",
            "blue tasks are terminating",
        ),
        ({"reverse_handovers": ReverseHandovers(running=True)}, "wait", "handed back"),
        (
            {"cluster": cluster(membership=MemberListSource.LOCAL)},
            "wait",
            "not confirmed by a quorum",
        ),
        (
            {"cluster": cluster(membership=MemberListSource.UNKNOWN)},
            "wait",
            "not confirmed by a quorum",
        ),
        (
            {"cluster": cluster(membership=MemberListSource.UNKNOWN), "waited": 3600},
            "failed",
            "after 60 minutes: the member list is not confirmed by a quorum",
        ),
    ],
)
def test_rollback_is_assessed_as_done_waiting_or_failed_with_a_reason(
    changes: dict[str, Any], decision: str, says: str
) -> None:
    meaning = assess_rollback(build_rollback_poll(**changes))
    assert meaning.decision.value == decision, meaning
    assert says in meaning.reason, meaning


@pytest.mark.parametrize("waited", [15, 3600])
def test_a_deployment_that_has_succeeded_is_not_rolled_back(waited: int) -> None:
    """The blue tasks are gone, so the votes can't return to them."""
    gone = cluster(blue=(), green=GREEN, voters=GREEN)
    deployment = replace(STOPPED, progress=DeploymentStatus.SUCCEEDED, undone_by=None)
    meaning = assess_rollback(
        build_rollback_poll(deployment=deployment, undo=None, cluster=gone, waited=waited)
    )
    assert meaning.decision is RollbackDecision.SUCCEEDED


def test_no_reverse_handover_starts_once_another_deployment_has_started() -> None:
    voting = cluster(green=GREEN, voters=("b1", "b2", "g1"))
    meaning = assess_rollback(build_rollback_poll(cluster=voting, superseded="d-9 is in progress"))
    assert meaning.decision is RollbackDecision.DONE


def test_a_green_voter_triggers_a_reverse_handover() -> None:
    voting = cluster(green=GREEN, voters=("b1", "b2", "g1"))
    meaning = assess_rollback(build_rollback_poll(cluster=voting))
    assert meaning.decision is RollbackDecision.REVERSE_HANDOVER
    assert "g1" in meaning.reason


def test_a_voter_without_a_task_triggers_a_reverse_handover() -> None:
    gone = cluster(voters=("b1", "b2", "b3", "g1"), down=("g1",))
    assert (
        assess_rollback(build_rollback_poll(cluster=gone)).decision
        is RollbackDecision.REVERSE_HANDOVER
    )


def test_rollback_fails_after_the_maximum_number_of_reverse_handovers() -> None:
    voting = cluster(green=GREEN, voters=("b1", "g1", "g2"))
    spent = ReverseHandovers(
        running=False, ended=MAX_REVERSE_HANDOVERS, why="no blue task is ready"
    )
    meaning = assess_rollback(build_rollback_poll(cluster=voting, reverse_handovers=spent))
    assert meaning.decision is RollbackDecision.FAILED
    assert "no blue task is ready" in meaning.reason


def test_a_learner_that_cannot_be_removed_is_ignored() -> None:
    """Losing a learner costs no quorum, and nothing can remove it."""
    old = "b1 b2 b3"
    assert list_non_blue_members(fleet(3, 3, learners="g1")) == ("g1",)
    assert list_non_blue_members(fleet(3, 3, learners="g1", limited=old)) == ()
    assert list_non_blue_members(fleet(3, 3, learners="g1", limited=old, leader="")) == ("g1",)
    assert list_non_blue_members(fleet(3, 3, voters=f"{old} g1", limited=old)) == ("g1",)


def test_a_green_learner_counts_if_either_of_two_claimed_leaders_can_remove_it() -> None:
    both = fleet(3, 3, learners="g1", limited="b1")
    second = both.nodes[1]
    assert second.report is not None
    claims = replace(second, report=replace(second.report, leader=second.raft_id))
    torn = replace(both, nodes=(both.nodes[0], claims, *both.nodes[2:]))
    assert list_non_blue_members(both) == ()
    assert list_non_blue_members(torn) == ("g1",)


def test_green_voters_and_unneeded_locks_count_as_leftovers() -> None:
    policy = Policy()
    assert not has_leftover_members_or_locks(fleet(3, 3), policy)
    assert has_leftover_members_or_locks(fleet(3, 3, voters="b1 b2 b3 g1"), policy)
    assert has_leftover_members_or_locks(fleet(3, 3, locked="g1"), policy)
    assert not has_leftover_members_or_locks(fleet(3, 3, locked="b1"), policy)
    assert has_leftover_members_or_locks(fleet(3, 3, locked="b1"), replace(policy, reconcile=False))


def test_each_handover_of_a_deployment_has_a_name_of_its_own() -> None:
    """There is one handover to green, and up to three reverse handovers."""
    assert list_handover_names("d-1") == ["d-1-green", "d-1-blue-1", "d-1-blue-2", "d-1-blue-3"]


@pytest.mark.parametrize(
    ("voters", "ended", "decision"),
    [(1, 0, "handBack"), (2, 0, "handBack"), (3, 0, "done"), (1, 1, "done")],
)
def test_too_few_blue_voters_trigger_only_one_reverse_handover(
    voters: int, ended: int, decision: str
) -> None:
    """This happens if the cluster was recovered from one node before the handover began. ``ended``
    counts earlier reverse handovers, and ``handBack`` starts one."""
    left = cluster(voters=("b1", "b2", "b3")[:voters])
    found = assess_rollback(
        build_rollback_poll(cluster=left, reverse_handovers=ReverseHandovers(False, ended))
    )
    assert found.decision == decision


# A handover execution that ended before it reported the hook's result is either resumed (RESUME),
# or the result is reported on its behalf (ANSWER).


MAX_HANDOVER_SECONDS = 2400.0
ABORTED = EndedHandover("arn:d-1-green", "ABORTED", stopped=True, resumed=0, age=600.0)
ENDED_HANDOVERS = {
    "stopped": ABORTED,
    "stopped again": replace(ABORTED, resumed=1),
    "stopped late": replace(ABORTED, age=MAX_HANDOVER_SECONDS + 1),
    "timed out": replace(ABORTED, status="TIMED_OUT", stopped=False),
    "failed": replace(ABORTED, status="FAILED", stopped=False),
}


def build_deployment(progress: DeploymentStatus, stage: StageStatus) -> Deployment:
    """Build a deployment whose handover stage has the status ``stage``."""
    return Deployment("d-1", progress, stages=(DeploymentStage(HANDOVER_STAGE, stage),))


@pytest.mark.parametrize("stage", [StageStatus.RUNNING, StageStatus.PENDING])
@pytest.mark.parametrize("death", ENDED_HANDOVERS)
def test_a_pending_hook_is_answered_unless_the_handover_can_be_resumed(
    death: str, stage: StageStatus
) -> None:
    """Only an aborted handover is resumed, once, and only up to its maximum age."""
    found = choose_handover_recovery(
        ENDED_HANDOVERS[death],
        build_deployment(DeploymentStatus.RUNNING, stage),
        MAX_HANDOVER_SECONDS,
    )
    assert found is (Recovery.RESUME if death == "stopped" else Recovery.ANSWER)


@pytest.mark.parametrize("stage", [StageStatus.DONE, StageStatus.FAILED])
@pytest.mark.parametrize("death", ENDED_HANDOVERS)
def test_a_completed_hook_is_not_answered_again(death: str, stage: StageStatus) -> None:
    assert (
        choose_handover_recovery(
            ENDED_HANDOVERS[death],
            build_deployment(DeploymentStatus.RUNNING, stage),
            MAX_HANDOVER_SECONDS,
        )
        is Recovery.NOTHING
    )
    assert (
        choose_handover_recovery(
            ENDED_HANDOVERS[death],
            build_deployment(DeploymentStatus.SUCCEEDED, stage),
            MAX_HANDOVER_SECONDS,
        )
        is Recovery.NOTHING
    )


@pytest.mark.parametrize("progress", [DeploymentStatus.STOPPED, DeploymentStatus.FAILED])
def test_during_a_rollback_an_aborted_handover_is_resumed_but_a_failed_one_is_not(
    progress: DeploymentStatus,
) -> None:
    """The votes still have to return to blue."""
    for stage in (StageStatus.RUNNING, StageStatus.FAILED):
        assert (
            choose_handover_recovery(
                ABORTED, build_deployment(progress, stage), MAX_HANDOVER_SECONDS
            )
            is Recovery.RESUME
        )
    failed = ENDED_HANDOVERS["failed"]
    assert (
        choose_handover_recovery(
            failed, build_deployment(progress, StageStatus.RUNNING), MAX_HANDOVER_SECONDS
        )
        is Recovery.ANSWER
    )
    assert (
        choose_handover_recovery(
            failed, build_deployment(progress, StageStatus.FAILED), MAX_HANDOVER_SECONDS
        )
        is Recovery.NOTHING
    )


@pytest.mark.parametrize("death", ENDED_HANDOVERS)
def test_without_a_deployment_a_handover_may_be_resumed_but_no_hook_is_answered(death: str) -> None:
    found = choose_handover_recovery(ENDED_HANDOVERS[death], None, MAX_HANDOVER_SECONDS)
    assert found is (Recovery.RESUME if death == "stopped" else Recovery.NOTHING)


def test_a_handover_is_still_resumed_at_exactly_its_maximum_age() -> None:
    assert (
        choose_handover_recovery(
            replace(ABORTED, age=MAX_HANDOVER_SECONDS), None, MAX_HANDOVER_SECONDS
        )
        is Recovery.RESUME
    )
