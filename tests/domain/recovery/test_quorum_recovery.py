"""Tests how ``quorumshift recover`` plans the recovery from a lost quorum.

It can restart one voter as a single-node cluster, restore a snapshot, wait, or ask for manual
recovery (``BY_HAND``). A plan's ``costs`` are its warnings about data loss.
``build_leaderless_cluster(3, silent="b2", gone="b3")`` has the voters b1 to b3, of which b2 doesn't
respond and b3's task has stopped.
"""

from dataclasses import replace
from typing import Any

import pytest

from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberListSource,
    MemberStatus,
)
from quorumshift.domain.recovery.quorum_recovery import (
    RecoveryDecision,
    RecoveryPlan,
    plan_recovery,
    plan_restore,
)
from quorumshift.domain.snapshots.occasions import Occasion, build_snapshot_name
from quorumshift.domain.snapshots.retention import SavedSnapshot
from tests.domain.cluster.lost_quorum import build_leaderless_cluster
from tests.domain.strategies import fleet

LOGS = {"b1": (7, 1000), "b5": (7, 1003)}
"""The term and last index of each surviving voter's log."""


def with_new_tasks(observation: ClusterObservation, *addresses: str) -> ClusterObservation:
    """Add tasks that ECS started to replace the lost ones. They aren't members."""
    non_member = fleet(1, 0, voters="").nodes[0]
    new_nodes = [
        replace(non_member, address=address, task=f"task/{address}") for address in addresses
    ]
    return replace(observation, nodes=(*observation.nodes, *new_nodes))


LOST = with_new_tasks(build_leaderless_cluster(5, gone="b2 b3 b4", logs=LOGS), "b6", "b7")
HAS_DATA = {"b1": True, "b5": True, "b6": False, "b7": False}


def plan_with_data(observation: ClusterObservation, **has_data: bool | None) -> RecoveryPlan:
    """Plan a recovery. ``b6=True`` means that task b6 reports having Raft data, and ``b6=None``
    that it doesn't respond."""
    return plan_recovery(observation, {**HAS_DATA, **has_data})


def test_voter_with_the_longest_log_is_restarted_as_a_single_node_cluster() -> None:
    found = plan_with_data(LOST)
    assert found.decision is RecoveryDecision.RESTART
    assert (found.address, found.raft_id) == ("b5", "id-b5")
    lost, others = found.costs
    assert "Writes that reached only b2, b3 and b4 will be permanently lost" in lost
    assert "b5 has everything up to term 7, index 1,003" in lost
    assert others == "b1 will discard its data and rejoin."


def with_last_terms(**last_terms: int) -> ClusterObservation:
    """Return ``LOST`` after a failed election, in which b1 and b5 both reached term 7."""
    nodes = tuple(
        replace(node, report=replace(node.report, last_term=last_terms.get(node.address)))
        if node.report
        else node
        for node in LOST.nodes
    )
    return replace(LOST, nodes=nodes)


def test_survivor_with_the_latest_entry_is_preferred_to_a_deposed_leaders_longer_log() -> None:
    """b5 appended entries in term 5 that were never committed. b1 has those of term 6."""
    found = plan_with_data(with_last_terms(b1=6, b5=5))
    assert found.address == "b1"
    lost, others = found.costs
    assert "b1 has everything up to term 6, index 1,000" in lost
    assert others == "b5 will discard its data and rejoin."


def test_last_terms_count_only_if_every_survivor_reports_one() -> None:
    """A current term is usually higher than a last entry's, so the two can't be compared."""
    found = plan_with_data(with_last_terms(b5=6))
    assert (found.address, len(found.costs)) == ("b5", 2)


def test_a_stopping_voter_is_restarted_only_if_no_other_survives() -> None:
    nodes = tuple(replace(node, stopping=node.address == "b5") for node in LOST.nodes)
    found = plan_with_data(replace(LOST, nodes=nodes))
    assert found.address == "b1"
    assert (
        "b5 has a longer log, up to term 7, index 1,003, but AWS is stopping its task."
        in found.costs
    )
    last = build_leaderless_cluster(gone="b2 b3").nodes
    alone = tuple(replace(node, stopping=node.address == "b1") for node in last)
    assert plan_with_data(replace(LOST, nodes=alone)).address == "b1", "better than to lose it all"


def test_a_surviving_voter_outside_the_service_requires_manual_recovery() -> None:
    """That voter may have the longest log, but quorumshift can only restart the service's tasks."""
    nodes = tuple(
        replace(node, task=None, colour=Colour.NONE) if node.address == "b5" else node
        for node in LOST.nodes
    )
    found = plan_with_data(replace(LOST, nodes=nodes))
    assert found.decision is RecoveryDecision.BY_HAND
    assert found.reason.startswith("b5 is a running voter outside this ECS service")


@pytest.mark.parametrize(
    ("seen", "data"),
    [
        pytest.param(build_leaderless_cluster(3, silent="b2 b3"), {}, id="their-tasks-run"),
        pytest.param(build_leaderless_cluster(3, silent="b2", gone="b3"), {}, id="one-task-runs"),
        pytest.param(
            build_leaderless_cluster(5, silent="b2", gone="b3 b4"), {}, id="one-is-enough"
        ),
        pytest.param(LOST, {"b6": None}, id="a-new-task-is-silent"),
        pytest.param(LOST, {"b6": True}, id="a-task-has-data-of-a-member-that-nobody-lists"),
        pytest.param(
            build_leaderless_cluster(5, silent="b1", gone="b2 b3 b4"),
            {},
            id="a-longer-log-may-be-silent",
        ),
    ],
)
def test_recovery_waits_while_a_quorum_may_exist_or_return(
    seen: ClusterObservation, data: dict[str, bool | None]
) -> None:
    found = plan_with_data(seen, **data)
    assert found.decision is RecoveryDecision.WAIT
    assert found.raft_id == ""
    assert "The quorum may be intact" in found.reason


@pytest.mark.parametrize(
    ("named", "b1_follows", "decision"),
    [
        pytest.param("id-b2", None, RecoveryDecision.RESTART, id="its-leader-is-gone"),
        pytest.param("id-b1", None, RecoveryDecision.RESTART, id="its-leader-stepped-down"),
        pytest.param("id-b1", "id-b1", RecoveryDecision.WAIT, id="its-leader-leads"),
    ],
)
def test_a_learner_delays_recovery_only_if_its_leader_is_still_leading(
    named: str, b1_follows: str | None, decision: RecoveryDecision
) -> None:
    """A learner has data, and keeps reporting its last leader (``named``) indefinitely."""
    report = MemberStatus("id-g1", 7, named, 990, 990)
    learner = replace(fleet(1, 1, learners="g1").nodes[1], report=report)
    b1, *others = LOST.nodes
    assert b1.report is not None
    b1 = replace(b1, report=replace(b1.report, leader=b1_follows))
    found = plan_with_data(replace(LOST, nodes=(b1, *others, learner)), g1=True)
    assert found.decision is decision
    if decision is RecoveryDecision.RESTART:
        assert found.address == "b5"
        assert not any("longer log" in cost for cost in found.costs)
        ahead = replace(learner, report=replace(report, last_index=1004))
        more = plan_with_data(replace(LOST, nodes=(b1, *others, ahead)), g1=True)
        assert "Learner g1 has a longer log, up to term 7, index 1,004." in " ".join(more.costs)
        assert "b1 and g1 will discard their data and rejoin." in found.costs


def test_no_recovery_is_planned_while_the_cluster_has_a_quorum() -> None:
    for seen in (fleet(3, 0), build_leaderless_cluster(3, silent="b3")):
        assert plan_with_data(seen).decision is RecoveryDecision.NOTHING


def test_a_service_without_a_recovery_port_is_referred_to_manual_recovery() -> None:
    found = plan_recovery(LOST, None)
    assert found.decision is RecoveryDecision.BY_HAND
    assert found.reason.endswith("see docs/guides/recovery.md.")
    assert found.lost is not None


@pytest.mark.parametrize(
    "seen",
    [
        build_leaderless_cluster(3, gone="b1 b2 b3"),
        replace(fleet(0, 0), membership=MemberListSource.UNKNOWN),
    ],
    ids=["listed", "unknown"],
)
def test_plan_recommends_a_snapshot_if_no_voter_survives(seen: ClusterObservation) -> None:
    found = plan_with_data(seen)
    assert (found.decision, found.all_lost) == (RecoveryDecision.BY_HAND, True)
    assert "restore from a snapshot" in found.reason.lower()


SNAPSHOT = SavedSnapshot("s3://kept/2026-12-21/one.db", "2026-12-21 04:00 UTC", 20_000)
ALL_LOST = with_new_tasks(build_leaderless_cluster(3, gone="b1 b2 b3"), "b4", "b5")


def plan_with_snapshot(
    observation: ClusterObservation = ALL_LOST,
    newest: SavedSnapshot | None = SNAPSHOT,
    **overrides: bool | None,
) -> RecoveryPlan:
    """Like ``plan_with_data``, but ``newest`` is the latest snapshot, and by default every voter is
    lost."""
    has_data: dict[str, bool | None] = {"b4": False, "b5": False} | overrides
    return plan_restore(plan_recovery(observation, has_data), observation, has_data, newest)


def test_if_no_voter_is_left_a_task_starts_from_the_last_snapshot() -> None:
    found = plan_with_snapshot()
    assert found.decision is RecoveryDecision.RESTORE
    assert (found.address, found.confirmation_key) == ("b4", SNAPSHOT.location)
    assert (
        "is s3://kept/2026-12-21/one.db (20,000 bytes), saved at 2026-12-21 04:00 UTC"
        in found.reason
    )
    cost = "All writes after 2026-12-21 04:00 UTC will be permanently lost."
    assert found.costs == (cost,)
    ends = tuple(replace(node, stopping=node.address == "b4") for node in ALL_LOST.nodes)
    assert plan_with_snapshot(replace(ALL_LOST, nodes=ends)).address == "b5", (
        "AWS ends the other one"
    )


def test_restore_plan_reports_whether_a_deployment_or_recover_saved_the_snapshot() -> None:
    reason = plan_with_snapshot().reason
    # The execution's name comes from the snapshot's file name, one.db.
    assert "It was saved before execution one deployed anything." in reason
    assert "was a rollback, the snapshot includes the bad version's changes" in reason
    assert build_snapshot_name(Occasion.RECOVERY, "040000", "b1") == "recover-040000-b1", (
        "as earlier versions saved it"
    )
    own = replace(SNAPSHOT, location="s3://kept/2026-12-21/recover-040000-b1.db")
    reason = plan_with_snapshot(newest=own).reason
    assert "It was saved by an earlier `quorumshift recover`." in reason
    assert "execution" not in reason


def test_recovery_is_manual_without_a_snapshot_or_a_task_to_restore_it_on() -> None:
    for found in (
        plan_with_snapshot(newest=None),
        plan_with_snapshot(build_leaderless_cluster(3, gone="b1 b2 b3")),
    ):
        assert (found.decision, found.confirmation_key) == (RecoveryDecision.BY_HAND, "")


def test_a_snapshot_is_not_used_before_every_task_has_answered() -> None:
    found = plan_with_snapshot(b5=None)
    assert (found.decision, found.starting, found.confirmation_key) == (
        RecoveryDecision.WAIT,
        True,
        "",
    )
    assert "b5 does not report whether any Raft data is left" in found.reason


def test_a_snapshot_is_not_restored_while_a_task_still_has_data() -> None:
    """This applies even if the member list couldn't be read. The plan then reports why, since
    that's what needs fixing."""
    unread = replace(
        fleet(2, 0), nodes=(), membership=MemberListSource.UNKNOWN, unknown=("No secret.",)
    )
    seen = with_new_tasks(unread, "b4", "b5")
    for found in (
        plan_with_snapshot(b5=True),
        plan_with_snapshot(seen, b4=True, b5=True),
        plan_with_snapshot(b5=True, newest=None),
    ):
        assert found.confirmation_key == ""
        assert "still ha" in found.reason  # "has" or "have"
    assert "No secret." in plan_with_snapshot(seen, b4=True).reason


@pytest.mark.parametrize("has_data", [True, None])
def test_a_task_that_blocks_a_restore_is_named_as_the_last_resort(has_data: bool | None) -> None:
    found = plan_with_snapshot(b5=has_data)
    assert found.decision is RecoveryDecision.WAIT
    assert "Only if it cannot be recovered, stop task task/b5 in ECS" in found.reason


def test_no_task_is_named_for_stopping_if_the_fault_is_likely_ours() -> None:
    rejected = replace(ALL_LOST, unsupported=("b5 rejected the credentials.",))
    for found in (
        plan_with_snapshot(rejected, b5=True),
        plan_with_snapshot(b4=True, b5=True),
        plan_with_snapshot(b4=True, b5=None),
        plan_with_snapshot(b4=None, b5=None),
    ):
        assert (found.confirmation_key, "stop task" in found.reason) == ("", False)


def test_a_snapshot_is_restored_on_a_blue_task_in_preference_to_a_green_task() -> None:
    b4, b5 = ALL_LOST.nodes[-2:]
    green = replace(b4, colour=Colour.GREEN)
    assert plan_with_snapshot(replace(ALL_LOST, nodes=(green, b5))).address == "b5"


def change_node(observation: ClusterObservation, address: str, **fields: Any) -> ClusterObservation:
    nodes = (
        replace(node, **fields) if node.address == address else node for node in observation.nodes
    )
    return replace(observation, nodes=tuple(nodes))


def test_plan_does_not_warn_of_a_longer_log_when_the_logs_are_equal() -> None:
    found = plan_with_data(
        change_node(build_leaderless_cluster(5, gone="b2 b3 b4"), "b1", task=None, stopping=True)
    )
    assert found.address == "b5"
    # The first cost is always the warning about lost writes.
    assert found.costs[1:] == ("b1 will discard its data and rejoin.",)


def test_a_stopping_task_with_data_still_prevents_a_restart_or_restore() -> None:
    assert (
        plan_with_data(change_node(LOST, "b6", task=None, stopping=True), b6=True).decision
        is RecoveryDecision.WAIT
    )
    ending = change_node(ALL_LOST, "b5", task=None, stopping=True)
    found = plan_with_snapshot(ending, b5=True)
    assert found.decision is RecoveryDecision.WAIT
    assert "ECS is stopping b5. Wait for that" in found.reason


def test_plan_reports_starting_tasks_only_if_no_member_is_unresponsive() -> None:
    assert plan_with_data(LOST, b6=None).starting
    member = with_new_tasks(build_leaderless_cluster(5, silent="b1", gone="b2 b3 b4"), "b6")
    assert not plan_with_data(member, b6=None).starting


def test_a_snapshot_goes_to_a_task_that_is_ready() -> None:
    assert plan_with_snapshot(change_node(ALL_LOST, "b4", ready=False)).address == "b5"


def with_learner(observation: ClusterObservation, follows: str | None) -> ClusterObservation:
    """Add the learner g1, which reports ``follows`` as its leader. Its log is as long as the
    longest voter's."""
    report = MemberStatus("id-g1", 7, follows, 1003, 1003)
    learner = replace(fleet(1, 1, learners="g1").nodes[1], report=report)
    return replace(observation, nodes=(*observation.nodes, learner))


@pytest.mark.parametrize("follows", [None, "id-unlisted"])
def test_a_learner_without_a_known_leader_discards_its_data_and_rejoins(
    follows: str | None,
) -> None:
    found = plan_with_data(with_learner(LOST, follows), g1=True)
    assert found.costs[1:] == ("b1 and g1 will discard their data and rejoin.",)


def test_recovery_waits_if_a_learner_or_its_running_leader_is_unresponsive() -> None:
    seen = with_learner(build_leaderless_cluster(5, gone="b1 b2 b3 b4"), "id-b2")
    for unclear in (change_node(seen, "g1", report=None), change_node(seen, "b2", stopping=True)):
        assert plan_with_data(unclear, g1=True, b2=False).decision is RecoveryDecision.WAIT


def test_plan_reason_describes_the_nodes_in_the_correct_singular_or_plural() -> None:
    for found, says in (
        (
            plan_with_data(fleet(3, 0, silent="b3")),
            "The cluster has a quorum: 2 of 3 voters responded.",
        ),
        (plan_with_data(fleet(0, 0)), "Cannot read the member list. No node responded. If"),
        (plan_with_data(LOST, b6=None), "b6 is still running but not responding."),
        (plan_with_data(LOST, b6=None, b7=None), "b6 and b7 are still running but not responding."),
        (plan_with_snapshot(b4=None, b5=None), "b4 and b5 do not report"),
        (plan_with_snapshot(b4=None, b5=True), "Do not stop it."),
        (plan_with_snapshot(b4=True, b5=True), "Do not stop them."),
    ):
        assert says in found.reason
