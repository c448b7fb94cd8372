"""Tests the rules for bootstrapping a new cluster that the simulations in tests/crash don't reach.

The stored ``BootstrapRecord(version, state, since)`` goes from WAITING through NAMED (the first
voters are chosen) to RUNNING. Each of the tasks a, b and c reports a ``TaskStatus``: its process
ID, whether it has Raft ``data``, and whether it's ``fresh`` (has never seen a cluster). ``None``
means no response. A step may ``write`` a record, and sends the bootstrap request to the tasks in
``send_to``.
"""

from dataclasses import replace

import pytest

from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberListSource,
    Node,
    RaftRole,
)
from quorumshift.domain.reconciler.bootstrap import (
    BootstrapRecord,
    BootstrapState,
    TaskStatus,
    build_scaled_to_zero_record,
    decide_bootstrap_step,
    name_bootstrap_nodes,
    plan_bootstrap,
)
from quorumshift.domain.recovery.quorum_recovery import RecoveryDecision, plan_recovery

NODES = tuple(Node(name, Colour.BLUE, RaftRole.NON_MEMBER, task=name) for name in "abc")
OBSERVATION = ClusterObservation(0, NODES, 3, MemberListSource.UNKNOWN)
FRESH = {name: TaskStatus(f"id-{name}", data=False, fresh=True) for name in "abc"}
WAITING = BootstrapRecord(1, BootstrapState.WAITING, 0)
NAMED = name_bootstrap_nodes(2, OBSERVATION, FRESH)
RUNNING = replace(NAMED, version=3, state=BootstrapState.RUNNING)


def change_node_c(**changes):
    return replace(OBSERVATION, nodes=(*NODES[:2], replace(NODES[2], **changes)))


@pytest.mark.parametrize(
    ("seen", "tasks"),
    [
        (OBSERVATION, FRESH | {"c": TaskStatus("id-c", data=True, fresh=True)}),
        (OBSERVATION, FRESH | {"c": TaskStatus("id-c", data=False, fresh=False)}),
        (change_node_c(role=RaftRole.VOTER, raft_id="3"), dict.fromkeys("abc")),
        (change_node_c(other_cluster="leads its own"), FRESH),
    ],
)
def test_an_existing_cluster_without_a_record_is_recorded_as_running(seen, tasks):
    assert decide_bootstrap_step(None, seen, tasks).write == BootstrapRecord(
        1, BootstrapState.RUNNING, 0
    )


@pytest.mark.parametrize(
    ("seen", "tasks", "says"),
    [
        (
            replace(OBSERVATION, desired=5),
            FRESH,
            "needs 5 tasks on the same revision, and the service is running 3",
        ),
        (replace(OBSERVATION, desired=0, nodes=()), {}, "desired count is 0"),
        (change_node_c(colour=Colour.GREEN), FRESH, "on the same revision"),
        # A fourth task that doesn't respond.
        (OBSERVATION, FRESH | {"stopping": None}, "from stopping"),
    ],
)
def test_first_voters_are_not_chosen_until_all_tasks_run_one_revision_and_respond(
    seen, tasks, says
):
    step = decide_bootstrap_step(WAITING, seen, tasks)
    assert (step.write, step.send_to) == (None, ())
    assert says in step.reason


def test_a_chosen_node_is_not_started_if_too_few_others_remain_for_a_quorum():
    """Tasks a and b now run other processes than the chosen ones, so only c is left. Sending c the
    record would start a member that never gets a quorum."""
    tasks = FRESH | {name: TaskStatus("another", data=False, fresh=True) for name in "ab"}
    assert decide_bootstrap_step(NAMED, OBSERVATION, tasks).send_to == ("a", "b")


@pytest.mark.parametrize(
    ("record", "tasks", "has_snapshot", "decision"),
    [
        (RUNNING, FRESH, False, RecoveryDecision.BOOTSTRAP),
        (RUNNING, FRESH, True, RecoveryDecision.BY_HAND),
        (RUNNING, FRESH | {"c": None}, False, RecoveryDecision.WAIT),
        (RUNNING, FRESH | {"c": TaskStatus("id-c", True, False)}, False, RecoveryDecision.BY_HAND),
        (NAMED, FRESH, True, RecoveryDecision.WAIT),
        (WAITING, FRESH, False, RecoveryDecision.WAIT),
        (None, FRESH, True, RecoveryDecision.WAIT),
    ],
)
def test_recovery_bootstraps_an_empty_cluster_only_if_no_data_or_snapshot_is_left(
    record, tasks, has_snapshot, decision
):
    found = plan_recovery(OBSERVATION, None)
    plan = plan_bootstrap(found, record, OBSERVATION, tasks, has_snapshot=has_snapshot)
    assert plan.decision is decision
    # The key that the operator confirms contains the next record's version: RUNNING's 3, plus one.
    assert plan.confirmation_key == (
        "bootstrap-4" if decision is RecoveryDecision.BOOTSTRAP else ""
    )


def test_a_cluster_scaled_to_zero_is_bootstrapped_again_with_a_restarted_timeout():
    record, later = build_scaled_to_zero_record(RUNNING, 5), replace(OBSERVATION, at=9000)
    assert (record.version, record.state, record.since) == (4, BootstrapState.WAITING, 5)
    assert build_scaled_to_zero_record(record, 6) is build_scaled_to_zero_record(None, 6) is None
    asleep = decide_bootstrap_step(record, replace(later, nodes=(), desired=0), {})
    assert (asleep.write, asleep.alert) == (None, "")
    starting = decide_bootstrap_step(record, later, dict.fromkeys("abc"))
    assert starting.write == BootstrapRecord(5, BootstrapState.WAITING, 9000)
    assert decide_bootstrap_step(record, later, FRESH).write.state is BootstrapState.NAMED
