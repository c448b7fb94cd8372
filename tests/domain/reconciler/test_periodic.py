"""Tests which actions the periodic reconciler chooses for a blue/green service.

``PeriodicObservation`` takes the cluster and quorumshift's latest deployment. ``followed`` (the
default) means that an execution is monitoring that deployment, ``other`` is another running
deployment, and ``suspended_for`` is the deployment that suspended auto scaling. The ``ANSWER``
action reports a hook's result, and ``CLEAN_UP`` resumes auto scaling.
"""

from dataclasses import replace

import pytest

from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberListSource,
    Node,
    RaftRole,
    Replacement,
)
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.replacement import REPLACEMENT_TIMEOUT_SECONDS
from quorumshift.domain.deployment.appspec import HANDOVER_STAGE
from quorumshift.domain.deployment.progress import (
    Deployment,
    DeploymentStage,
    DeploymentStatus,
    StageStatus,
)
from quorumshift.domain.deployment.rollback import MAX_REVERSE_HANDOVERS
from quorumshift.domain.reconciler.periodic import (
    RECONCILER_INTERVAL_SECONDS,
    RENEW_BELOW,
    PeriodicAction,
    PeriodicObservation,
    choose_periodic_actions,
    list_releasable_locks,
    needs_renewal,
)
from tests.domain.cluster.lost_quorum import build_leaderless_cluster
from tests.domain.strategies import LATER, fleet

POLICY = Policy()
LOCK_SECONDS = POLICY.lock_minutes * 60
IN_HANDOVER_STAGE = (DeploymentStage(HANDOVER_STAGE, StageStatus.RUNNING),)
RUNNING = Deployment("d-1", DeploymentStatus.RUNNING, IN_HANDOVER_STAGE)
STOPPED = Deployment("d-1", DeploymentStatus.STOPPED)
SUCCEEDED = Deployment("d-1", DeploymentStatus.SUCCEEDED)


def build_cluster(
    *green: str, left: float = POLICY.lock_minutes * 60, known: bool = True
) -> ClusterObservation:
    """Build a cluster in which the blue tasks b1 to b3 and the ``green`` tasks all vote.

    Their locks expire in ``left`` seconds. ``known`` is whether the member list could be read.
    """
    nodes = tuple(
        Node(
            address=address,
            raft_id=str(number),
            role=RaftRole.VOTER,
            task=f"arn:{address}",
            ready=True,
            colour=Colour.BLUE if address.startswith("b") else Colour.GREEN,
            locked_until=1000 + left,
        )
        for number, address in enumerate(("b1", "b2", "b3", *green))
    )
    membership = MemberListSource.CONFIRMED if known else MemberListSource.UNKNOWN
    return ClusterObservation(at=1000, nodes=nodes, desired=3, membership=membership)


RECONCILE_OFF = replace(POLICY, reconcile=False)
"""A policy that doesn't manage the voters between deployments."""


def choose_actions(
    observation: PeriodicObservation, policy: Policy = POLICY
) -> set[PeriodicAction]:
    return set(choose_periodic_actions(observation, policy))


@pytest.mark.parametrize("ours", [RUNNING, STOPPED, SUCCEEDED, None])
@pytest.mark.parametrize("green", [(), ("g1",)])
def test_reconciler_only_renews_locks_during_an_execution_or_another_deployment(
    ours: Deployment | None, green: tuple[str, ...]
) -> None:
    seen = PeriodicObservation(build_cluster(*green), ours, suspended_for="d-1")
    for live in (
        replace(seen, followed=True),
        replace(seen, followed=False, handover_running=True),
        replace(seen, followed=False, other="d-2"),
    ):
        assert choose_actions(live) == set()
        short = replace(
            live, cluster=build_cluster(*green, left=POLICY.lock_minutes * 60 * RENEW_BELOW)
        )
        at_stake = green or live.own_deployment_running or live.other
        assert choose_actions(short) == {PeriodicAction.RENEW}
        assert choose_actions(short, RECONCILE_OFF) == (
            {PeriodicAction.RENEW} if at_stake else set()
        )


def test_an_unmonitored_deployment_is_stopped_and_its_handover_is_reversed() -> None:
    seen = PeriodicObservation(build_cluster("g1"), RUNNING, followed=False, suspended_for="d-1")
    assert choose_actions(seen) == {
        PeriodicAction.LOCK_QUORUM,
        PeriodicAction.STOP,
        PeriodicAction.REVERSE_HANDOVER,
    }
    undone = replace(seen, own_deployment=STOPPED, rollback_running=True)
    assert choose_actions(undone) == {PeriodicAction.LOCK_QUORUM, PeriodicAction.REVERSE_HANDOVER}
    assert choose_actions(replace(undone, cluster=build_cluster())) == {PeriodicAction.LOCK_QUORUM}
    assert choose_actions(replace(undone, reverse_handovers=MAX_REVERSE_HANDOVERS)) == {
        PeriodicAction.LOCK_QUORUM
    }


def test_scaling_resumes_after_a_stopped_deployment_once_only_blue_votes() -> None:
    seen = PeriodicObservation(build_cluster(), STOPPED, followed=False, suspended_for="d-1")
    assert choose_actions(seen) == {PeriodicAction.CLEAN_UP, PeriodicAction.RECONCILE}
    assert choose_actions(seen, RECONCILE_OFF) == {PeriodicAction.CLEAN_UP}
    home = {PeriodicAction.LOCK_QUORUM, PeriodicAction.REVERSE_HANDOVER}
    assert choose_actions(replace(seen, cluster=build_cluster("g1"))) == home
    assert choose_actions(replace(seen, suspended_for=None), RECONCILE_OFF) == set()


def test_node_replacement_is_finished_when_idle_once_the_node_has_left_or_timed_out() -> None:
    here = replace(build_cluster(), replacement=Replacement("b1", 3, since=1000))
    seen = PeriodicObservation(here, None, followed=False, suspended_for="replace-b1")
    finish = PeriodicAction.FINISH_REPLACEMENT
    assert finish in choose_actions(seen), "its task has ended"
    assert PeriodicAction.CLEAN_UP not in choose_actions(seen), "this restores the scaling too"
    assert finish not in choose_actions(replace(seen, handover_running=True))
    assert finish not in choose_actions(replace(seen, other="d-1"))
    # With these ARNs, the task ID b1 matches a running task. With "arn:b1" above, it matched none.
    nodes = tuple(replace(node, task=f"arn/{node.address}") for node in here.nodes)
    votes = replace(seen, cluster=replace(here, nodes=nodes))
    assert choose_actions(votes) == {PeriodicAction.RECONCILE}, (
        "it still votes, and scaling must wait"
    )
    late = replace(votes.cluster, at=1000 + REPLACEMENT_TIMEOUT_SECONDS + 1)
    assert finish in choose_actions(replace(votes, cluster=late))


def test_a_successful_deployment_is_never_rolled_back() -> None:
    seen = PeriodicObservation(build_cluster("g1"), SUCCEEDED, followed=False)
    assert choose_actions(seen) == {PeriodicAction.LOCK_QUORUM, PeriodicAction.RECONCILE}


def test_reconciler_answers_the_hook_of_a_handover_that_died() -> None:
    seen = PeriodicObservation(build_cluster(), RUNNING, unanswered_hook="hook-1")
    assert choose_actions(seen) == {PeriodicAction.ANSWER}
    assert choose_actions(replace(seen, handover_running=True)) == set()
    assert (
        choose_actions(replace(seen, own_deployment=Deployment("d-1", DeploymentStatus.RUNNING)))
        == set()
    )


def test_with_reconcile_off_a_leftover_green_voter_is_handled_only_if_its_task_runs() -> None:
    seen = PeriodicObservation(build_cluster("g1"), SUCCEEDED, followed=False)
    assert PeriodicAction.RECONCILE in choose_actions(seen, RECONCILE_OFF)
    dead = tuple(
        replace(node, task=None) if node.address == "g1" else node for node in seen.cluster.nodes
    )
    gone = replace(seen, cluster=replace(seen.cluster, nodes=dead))
    assert PeriodicAction.RECONCILE not in choose_actions(gone, RECONCILE_OFF)
    assert PeriodicAction.RECONCILE in choose_actions(gone)


def test_without_a_member_list_locks_are_renewed_and_no_handover_starts() -> None:
    seen = PeriodicObservation(build_cluster(left=60, known=False), RUNNING, followed=False)
    assert choose_actions(seen) == {PeriodicAction.RENEW, PeriodicAction.STOP}


AGED_LOCK_SECONDS = float(LOCK_SECONDS - RECONCILER_INTERVAL_SECONDS)
"""The time left on a lock that was taken one reconciler interval ago."""


def add_locked_non_members(
    observation: ClusterObservation, *addresses: str, left: float = AGED_LOCK_SECONDS
) -> ClusterObservation:
    """Add green tasks that aren't members, and whose locks expire in ``left`` seconds."""
    non_members = tuple(
        Node(
            address,
            Colour.GREEN,
            RaftRole.NON_MEMBER,
            f"arn:{address}",
            locked_until=observation.at + left,
        )
        for address in addresses
    )
    return replace(observation, nodes=(*observation.nodes, *non_members))


def find_released_addresses(
    observation: PeriodicObservation, policy: Policy = RECONCILE_OFF
) -> set[str]:
    released = list_releasable_locks(observation, policy)
    assert (PeriodicAction.RELEASE in choose_actions(observation, policy)) is bool(released)
    return {node.address for node in released}


@pytest.mark.parametrize("ours", [STOPPED, SUCCEEDED, None])
def test_with_reconcile_off_old_locks_are_released_once_the_cluster_is_idle(
    ours: Deployment | None,
) -> None:
    seen = PeriodicObservation(build_cluster(left=AGED_LOCK_SECONDS), ours, followed=False)
    assert find_released_addresses(seen) == {"b1", "b2", "b3"}
    assert find_released_addresses(seen, POLICY) == set(), "a vote stays locked"
    assert (
        find_released_addresses(replace(seen, cluster=build_cluster(left=AGED_LOCK_SECONDS + 1)))
        == set()
    ), "somebody has just begun"
    for owned in (
        replace(seen, followed=True),
        replace(seen, handover_running=True),
        replace(seen, other="d-2"),
        replace(seen, rollback_running=True),
        replace(seen, cluster=build_cluster("g1", left=AGED_LOCK_SECONDS)),
        replace(seen, cluster=build_cluster(left=AGED_LOCK_SECONDS, known=False)),
    ):
        assert find_released_addresses(owned) == set()
    missing = replace(seen.cluster, nodes=seen.cluster.nodes[:2])
    astray = (*missing.nodes, replace(seen.cluster.nodes[2], role=RaftRole.LEARNER))
    assert find_released_addresses(replace(seen, cluster=replace(missing, nodes=astray))) == set()


def test_protection_set_outside_quorumshift_is_never_released() -> None:
    """b1's protection is entirely external. On b2 and b3, our locks outlast the external expiry
    (``foreign_until``), so they can be released."""
    nodes = tuple(
        replace(node, foreign_until=node.locked_until if node.address == "b1" else 1060)
        for node in build_cluster(left=AGED_LOCK_SECONDS).nodes
    )
    seen = PeriodicObservation(replace(build_cluster(), nodes=nodes), STOPPED, followed=False)
    assert find_released_addresses(seen) == {"b2", "b3"}


@pytest.mark.parametrize("followed", [True, False])
@pytest.mark.parametrize("ours", [RUNNING, STOPPED])
def test_an_old_lock_on_a_non_voter_is_released_unless_a_handover_is_running(
    ours: Deployment, followed: bool
) -> None:
    """Otherwise the leftover lock would keep CodeDeploy from stopping the task."""
    seen = PeriodicObservation(
        add_locked_non_members(build_cluster(), "g1", "g2"), ours, followed=followed
    )
    assert find_released_addresses(seen) == {"g1", "g2"}
    assert find_released_addresses(replace(seen, handover_running=True)) == set()
    assert (
        find_released_addresses(
            replace(
                seen,
                cluster=add_locked_non_members(build_cluster(), "g1", left=AGED_LOCK_SECONDS + 1),
            )
        )
        == set()
    )
    assert (
        find_released_addresses(
            replace(seen, cluster=add_locked_non_members(build_cluster(known=False), "g1"))
        )
        == set()
    )


@pytest.mark.parametrize("minutes", [60, 360, 2880])
def test_locks_are_renewed_before_half_of_their_duration_has_passed(minutes: int) -> None:
    policy = Policy(lock_minutes=minutes)
    assert not needs_renewal(build_cluster(left=minutes * 60), policy)
    before_half = minutes * 30 + RECONCILER_INTERVAL_SECONDS  # the next call would come too late
    assert needs_renewal(build_cluster(left=before_half), policy)


def test_a_lost_quorum_triggers_reconciliation_unless_a_deployment_or_handover_runs() -> None:
    """Reconciliation sends the alert, even if every event was missed."""
    seen = build_leaderless_cluster(3, gone="b2 b3")
    for policy in (POLICY, RECONCILE_OFF):
        facts = PeriodicObservation(seen, SUCCEEDED, followed=False)
        assert PeriodicAction.RECONCILE in choose_actions(facts, policy)
        assert PeriodicAction.RECONCILE not in choose_actions(
            replace(facts, handover_running=True), policy
        )
        assert PeriodicAction.RECONCILE not in choose_actions(
            replace(facts, own_deployment=RUNNING), policy
        )


def test_an_unmonitored_irreversible_deployment_is_not_stopped_after_its_handover() -> None:
    done = (DeploymentStage(HANDOVER_STAGE, StageStatus.DONE),)
    final = replace(RUNNING, stages=done, irreversible=True)
    seen = PeriodicObservation(build_cluster("g1"), final, followed=False, suspended_for="d-1")
    assert choose_actions(seen) == {PeriodicAction.LOCK_QUORUM}
    undone = replace(seen, own_deployment=replace(final, irreversible=False))
    assert choose_actions(undone) == {
        PeriodicAction.LOCK_QUORUM,
        PeriodicAction.STOP,
        PeriodicAction.REVERSE_HANDOVER,
    }


def test_an_unconfirmed_member_list_renews_locks_and_postpones_the_cleanup() -> None:
    unknown = replace(fleet(3, 0, locked="b1"), membership=MemberListSource.LOCAL)
    ending = replace(unknown, at=LATER - 60)  # fleet()'s locks expire at LATER
    seen = PeriodicObservation(ending, STOPPED, followed=False, suspended_for="d-1")
    assert choose_actions(seen, RECONCILE_OFF) == {PeriodicAction.RENEW}


@pytest.mark.parametrize(
    ("left", "renewed"),
    [
        (LOCK_SECONDS * RENEW_BELOW + 1, False),
        (LOCK_SECONDS * RENEW_BELOW, True),
        (1, True),
        (0, False),
    ],
)
def test_renewal_depends_on_the_earliest_lock_that_has_not_expired(
    left: float, renewed: bool
) -> None:
    nodes = (build_cluster(left=left).nodes[0], *build_cluster().nodes[1:])
    assert needs_renewal(replace(build_cluster(), nodes=nodes), POLICY) is renewed


def test_without_a_member_list_every_lock_of_ours_is_renewed() -> None:
    unlisted = add_locked_non_members(replace(build_cluster(), nodes=()), "b1", "b2", "b3", left=60)
    assert not needs_renewal(unlisted, POLICY)
    unknown = replace(unlisted, membership=MemberListSource.UNKNOWN)
    assert needs_renewal(unknown, POLICY)
    theirs = tuple(replace(one, foreign_until=one.locked_until) for one in unknown.nodes)
    assert not needs_renewal(replace(unknown, nodes=theirs), POLICY)


def test_the_hook_of_a_stopped_deployment_is_not_answered() -> None:
    seen = PeriodicObservation(
        build_cluster(), replace(STOPPED, stages=IN_HANDOVER_STAGE), unanswered_hook="hook-1"
    )
    assert choose_actions(seen) == set()


def test_must_finish_is_false_without_a_deployment() -> None:
    assert not PeriodicObservation(build_cluster()).must_finish
