"""Tests the decisions for declared servers, whose readiness checks may cover the whole cluster.

While one node is down, all the others may therefore report that they're not ready. The ``spare``
check reports whether a node is safe to stop.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names. Nodes are named n0, n1 and so on in task
order, and n0 leads. Each is a healthy, locked voter unless an override such as ``n1=DOWN`` changes
that; see ``observations``. ``known`` is the deployment's record.
"""

from dataclasses import replace

import pytest

from quorumshift.domain.cluster.observation import Colour, MemberListSource
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.rules import DueNode, Gate, ReplacementReason, Rule
from quorumshift.guard.decisions import node_history
from quorumshift.guard.decisions.advice import advise_if_held, next_step
from quorumshift.guard.decisions.outage import may_be_cluster_wide_unreadiness
from quorumshift.guard.decisions.verdict import awaits_spare
from quorumshift.guard.model.poll_state import UnhealthyPeriod
from quorumshift.guard.model.services import (
    can_tasks_overlap,
    may_have_twins,
    split_into_nodes,
    why_twins,
)
from quorumshift.guard.model.unlocking import Unlock
from tests.guard import sample_decisions, sample_histories
from tests.guard.observations import DEAD, DOWN, UNLOCKED, observation, says
from tests.guard.sample_advice import FIVE
from tests.guard.sample_decisions import BEGUN, ONE, STATIC, decided, three, turned
from tests.guard.sample_moves import BAKING, DECLARED, OLD, PINNED, STEADY, SWAP, flags, moved, rule
from tests.guard.sample_outages import DECLARED as CLUSTER
from tests.guard.situations import each, version

NO = says(unhealthy_reason="is not ready")
STARTS = NO | UNLOCKED
BESIDE = {"n3": UNLOCKED}
"""A new node is ready beside the three old ones."""
ECHO = {"n0": NO, "n1": NO, "n2": DOWN}
ALL_NO = {f"n{n}": NO for n in range(5)}
CONDEMNED = Gate(Rule.BAD_VERSION, "")
BAD = {"service": {"unproven": "n0 n1 n2"}}
SOME_BAD, ALL_BAD = "good0 | new1 > good2 | new1 > good2", " | ".join(["new1 > good2"] * 3)


def turn(text, gate=None, **keys):
    """Return the step, or else the rule that blocks the next node, or else the reason to wait."""
    move = moved(text, gate, **DECLARED | keys)
    if move.step:
        return f"{move.step.kind} {move.step.address}"
    return (move.due and move.due[0].rule) or move.reason


@pytest.mark.parametrize(
    ("text", "keys", "then"),
    [
        (SWAP, BESIDE, "release n0"),
        (OLD, {}, Rule.SUCCESSOR_NOT_READY),
        (SWAP, {"n3": STARTS}, Rule.SUCCESSOR_NOT_READY),
        ("good0 good0 new1 new1 > new1", {"n3": STARTS}, Rule.SUCCESSOR_NOT_READY),
        (OLD, {"service": {"surges": False}}, "release n0"),
        (OLD, {"n1": NO}, "release n1"),
        (OLD, {"n1": UNLOCKED}, "Waiting for ECS to stop n1."),
    ],
)
def test_in_one_service_a_ready_node_waits_for_its_successor(text, keys, then):
    assert turn(text, **keys) == then


def test_only_a_new_task_beyond_the_desired_count_is_a_successor():
    assert rule("good0 good0 new1 > new1", n2=UNLOCKED, **DECLARED) is Rule.SUCCESSOR_NOT_READY
    assert rule(SWAP, n1=DOWN, n2=STARTS, n3=STARTS, **DECLARED) is Rule.QUORUM_NEEDS_IT


def test_wait_for_a_successor_reports_the_service_name():
    assert moved(OLD, **DECLARED).reason == "Waiting for a new task in s0 to become ready."


@pytest.mark.parametrize(
    ("text", "gate", "keys", "then"),
    [
        (SWAP, BAKING, {**BESIDE, "n1": NO}, "release n1"),
        (SWAP, CONDEMNED, {**BESIDE, "n1": NO, "service": {"may_retire": False}}, "release n1"),
        (SWAP, None, {**BESIDE, "service": {"may_retire": False}}, Rule.BAD_VERSION),
        (SWAP, Gate(Rule.PAUSED, ""), {**BESIDE, "n1": NO}, Rule.PAUSED),
        (SWAP, BAKING, BESIDE, Rule.BAKING),
        (SWAP, BAKING, {"n1": NO, "n3": STARTS}, Rule.BAKING),
        (OLD, BAKING, {"n1": NO}, Rule.BAKING),
    ],
)
def test_unready_node_is_released_for_a_ready_successor_despite_a_bake_or_bad_version(
    text, gate, keys, then
):
    assert turn(text, gate, **keys) == then


@pytest.mark.parametrize(
    ("text", "desired", "then"),
    [
        (STEADY, 3, ""),
        (STEADY, 2, "release n0"),
        ("good0 good0 good0 | good0 good0", 2, "release n0"),
        ("good0 good0 new1 > new1 | good0 good0", 2, Rule.TWINS),
        ("good0 good0 | good0", 1, Rule.TWINS),
    ],
)
def test_extra_task_is_treated_as_a_scale_in_or_a_twin(text, desired, then):
    assert turn(text, desired=desired) == then


def test_scale_in_drains_the_node_without_a_deployment():
    nobody = {"deployment": Deployment("", DeploymentStatus.RUNNING)}
    settings = replace(STATIC, requests=frozenset({StepKind.DRAIN}))
    found = decided(STEADY, settings=settings, poll=nobody, desired=2, **CLUSTER)
    assert sample_decisions.step(found) == "drain n0"


@pytest.mark.parametrize(
    ("text", "keys", "then"),
    [
        ("new1 | new1 | good0 > new1", ECHO, "release n2"),
        (BEGUN, {**ECHO, "n2": DOWN | PINNED}, Rule.QUORUM_NEEDS_IT),
        (ONE, {"n2": NO}, Rule.ONE_AT_A_TIME),
        (ONE, ECHO, Rule.ONE_AT_A_TIME),
        (ONE, {**ECHO, "n2": STARTS}, Rule.ONE_AT_A_TIME),
        (BEGUN, {"n1": NO, "n2": NO}, Rule.QUORUM_NEEDS_IT),
        (BEGUN, {"n1": STARTS, "n2": NO}, "Waiting for ECS to stop n1."),
        (SWAP, {**BESIDE, "n1": DOWN, "n2": NO}, "release n1"),
        (SOME_BAD, {"n1": NO, "n2": NO, **BAD}, "release n1"),
        (ALL_BAD, {**ECHO, "n2": NO, **BAD}, Rule.QUORUM_NEEDS_IT),
        (ALL_BAD, {**ECHO, "n1": DOWN, **BAD}, "release n1"),
        (ALL_BAD, {"n0": NO, "n1": DOWN, "n2": STARTS, **BAD}, Rule.QUORUM_NEEDS_IT),
    ],
)
def test_only_a_known_broken_node_is_released_while_several_are_unready(text, keys, then):
    assert turn(text, **keys) == then


@pytest.mark.parametrize(
    ("text", "keys", "locks"),
    [
        (ONE, {"n2": STARTS}, False),
        ("new1 | new1 | new1", {"n2": STARTS | {"colour": Colour.GREEN}}, False),
        (ONE, {"n1": STARTS, "n2": STARTS}, True),
        (BEGUN, {"n1": STARTS, "n2": STARTS}, False),  # ECS is stopping the first one
        (ONE, {"n2": UNLOCKED}, True),
        ("good0 | good0 | good0", {"n2": STARTS}, True),
        ("> new1 | good0 > new1 | new1", {"n1": STARTS}, True),
        ("good0 > new1 | new1 | new1", {"n1": STARTS, "n2": STARTS}, True),
    ],
)
def test_the_node_that_was_taken_down_gets_its_lock_only_when_it_is_ready(text, keys, locks):
    assert turn(text, **keys).startswith("lock ") is locks


@pytest.mark.parametrize(
    ("membership", "incomplete", "pending"),
    [
        (MemberListSource.DECLARED, ("A task stops.",), True),
        (MemberListSource.DECLARED, (), False),
        (MemberListSource.CONFIRMED, ("A stream lags.",), False),
    ],
)
def test_move_is_pending_while_a_declared_cluster_has_a_stopping_task(
    membership, incomplete, pending
):
    cluster = {"membership": membership, "incomplete": incomplete}
    assert ("pending" in flags(STEADY, managed=False, cluster=cluster)) is pending


@pytest.mark.parametrize(
    ("keys", "echoes"),
    [
        (ECHO, True),
        ({**ECHO, "n2": STARTS}, True),
        ({**ECHO, "cluster": {}}, False),
        ({**ECHO, "n2": NO}, False),
        ({**ECHO, "n1": DOWN}, False),
        ({**ECHO, "n1": {}}, False),
    ],
)
def test_unreadiness_may_be_cluster_wide_if_one_node_is_away_and_all_others_are_unready(
    keys, echoes
):
    assert (
        may_be_cluster_wide_unreadiness(observation(STEADY, **CLUSTER | keys).analysis.observation)
        is echoes
    )


def test_cluster_wide_unreadiness_does_not_restart_stabilization():
    assert sample_histories.of_cluster(sample_histories.poll(), **ECHO, **CLUSTER) == {
        "none_ready_since": 1000.0
    }


@pytest.mark.parametrize(
    ("keys", "counts"),
    [
        ({"n2": NO}, True),
        ({"n2": NO, "n1": UNLOCKED}, True),
        ({"n2": NO, "n1": DOWN}, True),
        ({"n2": NO, "n1": STARTS}, False),
        ({"n2": DOWN, "n1": STARTS}, True),
        ({"n2": NO, "n1": DOWN | UNLOCKED, "cluster": {}}, True),
        ({"n2": NO, "n1": NO}, False),
    ],
)
def test_new_nodes_unreadiness_is_ignored_while_another_node_is_starting_or_unready(keys, counts):
    assert ("missed" in sample_histories.of_version(**CLUSTER | keys)) is counts


def test_a_new_nodes_failures_are_forgotten_while_another_node_is_away_unless_it_is_unresponsive():
    before = {"unhealthy_periods": {sample_histories.NEW: UnhealthyPeriod(5.0, 1, 999.0)}}
    assert sample_histories.of_version(before, n1=STARTS, n2=NO, **CLUSTER) == {
        "unhealthy_periods": {}
    }
    assert "unhealthy_periods" not in sample_histories.of_version(
        before, n1=STARTS, n2=DOWN, **CLUSTER
    )


@pytest.mark.parametrize(("keys", "applied"), [({}, {"s2/new1/0": 100}), (CLUSTER, {})])
def test_log_loading_progress_is_not_tracked_for_declared_servers(keys, applied):
    seen = observation(ONE, n2=NO, term=0, **keys)
    assert node_history.remember_loading(sample_histories.STEADY, seen).applied == applied


def test_overlapping_tasks_are_twins_unless_one_service_runs_all_nodes():
    assert [*map(can_tasks_overlap, (["a"], ["a", "b"], []))] == [True, False, False]
    for text, desired, twins in ((SWAP, 3, False), ("good0 new1 > new1 | good0", 1, True)):
        seen = observation(text, desired=desired)
        assert may_have_twins(seen.services) is bool(why_twins(seen.tasks)) is twins


def test_shared_service_is_split_into_one_entry_per_desired_node():
    def nodes(text, desired, up=()):
        found = split_into_nodes(observation(text, desired=desired).tasks, up)
        return [(one.name, one.desired, len(one.tasks), len(one.outdated)) for one in found]

    assert nodes("new1 good0 > new1", 3) == [("1", 1, 1, 1), ("0", 1, 1, 0), ("s0", 1, 0, 0)]
    assert nodes("good0 > new1", 2) == [("0", 1, 1, 1), ("s0", 1, 0, 0)]
    kept = nodes("new1 good0 good0 > new1", 2, ["s0/new1/0"])
    assert [name for name, *_ in kept] == ["0", "1"]


@pytest.mark.parametrize(
    ("keys", "volumes", "said"),
    [
        (ALL_NO, "s0 s1 s2 s3 s4", "`quorumshift unlock s0`"),
        (ALL_NO, "s0 s1 s2 s3 s4", "wait for the replacement to start"),
        ({**ALL_NO, "n1": DOWN, "n2": DOWN}, "s0 s1 s2 s3 s4", "`quorumshift unlock s1 s2`"),
        ({"n1": NO, "n2": NO, "n3": NO}, "s0 s1 s2 s3 s4", "`quorumshift unlock s1`"),
        (ALL_NO, "s0", "leave all tasks running, because stopping a task deletes its data"),
        ({"n1": NO, "n2": NO}, "", "`quorumshift unlock s1`"),
        ({**ALL_NO, "n1": DOWN, "n2": DOWN}, "", "`quorumshift unlock s1 s2`"),
        ({"n1": NO, "n2": NO, "n3": NO}, "", "leave all tasks running"),
        ({**ALL_NO, "n0": DEAD, "n1": DOWN, "n2": DOWN}, "", "leave all tasks running"),
        (
            {**ALL_NO, "n0": {**NO, "task": None}, "n1": DOWN, "n2": DOWN},
            "",
            "leave all tasks running",
        ),
        (
            {**dict.fromkeys(ALL_NO, says(leader=None)), "cluster": {}},
            "",
            "`quorumshift unlock s0 s1 s2 s3 s4`",
        ),
    ],
)
def test_unlock_advice_never_risks_two_responding_nodes_or_a_majoritys_data(keys, volumes, said):
    """``volumes`` lists the services whose data outlives a task. ``said`` is part of the advice."""

    def stored(service):
        keeps = service.name in volumes
        return replace(service, planned=replace(service.planned, keeps_data=keeps))

    seen = observation(" | ".join(["good0 > new1"] * 5), FIVE, desired=1, **CLUSTER | keys)
    assert said in next_step(replace(seen, services=tuple(map(stored, seen.services))), STATIC)


def test_replace_is_advised_only_if_a_single_node_is_at_fault():
    def advice(text, **keys):
        return next_step(observation(text, **CLUSTER | keys), STATIC)

    assert "`quorumshift replace 1`" in advice("good0 good0", n1=NO)
    assert "`quorumshift replace 2`" in advice(STEADY, **ECHO)
    assert "replace" not in advice(STEADY, n1=NO, n2=DOWN)


@pytest.mark.parametrize(
    ("text", "keys", "node"),
    [
        ("good0 good0 new1 > good0", {"n1": DOWN | UNLOCKED}, "1"),
        ("new1 good0 new1 > good0", {"n1": DOWN | UNLOCKED}, "1"),
        ("good0 new1 good0 > good0", {"n2": DOWN}, None),
        (STEADY, {"n0": DOWN}, None),
        ("good0 good0:sick new1 > good0", {"n0": DOWN, "n1": DOWN}, None),
        ("good0 good0 new1 > good0", {"n1": DOWN, "cluster": {}}, None),
    ],
)
def test_replace_is_advised_for_a_broken_old_task_that_a_rollback_made_current_again(
    text, keys, node
):
    said = advise_if_held(observation(text, desired=3, **CLUSTER | keys), STATIC)
    assert said.endswith(f"`quorumshift replace {node}`") if node else not said


NEEDED = says(needed="cannot be spared")
FIRST_DUE = (
    DueNode("n0", ReplacementReason.OUTDATED, Rule.QUORUM_NEEDS_IT),
    DueNode("n1", ReplacementReason.OUTDATED, None),
)


@pytest.mark.parametrize(
    ("known", "due", "keys", "waits"),
    [
        (three(), FIRST_DUE, {"n0": NEEDED}, True),
        (three(), FIRST_DUE, {}, False),
        (three(), FIRST_DUE, {"n0": DOWN}, False),
        (three(), FIRST_DUE, {"n0": NEEDED, "n2": NO}, False),
        (three(), FIRST_DUE[::-1], {"n0": NEEDED, "n1": NEEDED}, False),
        (turned(), FIRST_DUE, {"n0": NEEDED}, False),
    ],
)
def test_awaits_spare_is_true_only_if_the_spare_check_alone_blocks_the_next_node(
    known, due, keys, waits
):
    poll = replace(decided(ONE, known).poll, due=due)
    assert awaits_spare(poll, observation(ONE, known, **CLUSTER | keys)) is waits


@pytest.mark.parametrize(
    ("known", "keys", "waits"),
    [
        (three(), {}, True),
        (three(), {"n0": DOWN}, True),
        (three(), {"n2": NO}, False),
        (turned(), {}, False),
    ],
)
def test_failing_spare_check_waits_for_the_deadline_instead_of_the_node_timeout(known, keys, waits):
    def error(deadline):
        poll = {"due": FIRST_DUE, "deadline": deadline}
        history = {"progress_at": 0.0, "awaited_since": 1.0}
        found = decided(ONE, known, history=history, poll=poll, **CLUSTER | {"n0": NEEDED} | keys)
        return found.poll.history.fault and found.poll.history.fault.error

    expected = [None, "DeadlinePassed"] if waits else ["NodeNotReplaced"] * 2
    assert [error(3600), error(60)] == expected


@pytest.mark.parametrize(
    ("text", "known", "keys", "stop"),
    [
        (ONE, three(began=100.0), {}, True),
        (ONE, three(began=101.0), {}, False),
        (ONE, three(began=100.0), {"n1": {}}, False),
        (ONE, three(began=100.0), {"n1": DOWN}, False),
        (ONE, turned(began=100.0), {}, False),
        (BEGUN, three(began=100.0), {"n2": NEEDED}, False),
        ("new1 | new1 | new1", three(began=100.0), {}, False),
    ],
)
def test_a_failing_spare_check_lets_the_operator_judge_whether_a_new_node_is_the_cause(
    text, known, keys, stop
):
    seen = observation(text, known, **{"n0": NEEDED, "n1": NEEDED, **CLUSTER} | keys)
    said = next_step(seen, STATIC)
    assert "run `quorumshift stop` if a new node" in said if stop else not said


def test_a_task_that_ends_between_two_reads_breaks_no_advice():
    keys = {**ALL_NO, "n3": {**NO, "task": "gone"}, **CLUSTER}
    seen = observation(f"good0 {OLD}", desired=3, **keys)
    (service,) = seen.services
    service = replace(service, planned=replace(service.planned, keeps_data=False))
    assert next_step(replace(seen, services=(service,)), STATIC).startswith(
        "leave all tasks running"
    )


@pytest.mark.parametrize(
    ("tasks", "replaces"), [({"s0": ("1",)}, True), ({"s0": ("2",)}, False), ({}, False)]
)
def test_replace_is_advised_for_an_unresponsive_node_that_outlived_its_unlock(tasks, replaces):
    """An unlock stores the start of a task's id."""
    keys = {f"n{n}": NO for n in range(12)} | {"n12": DOWN | UNLOCKED}
    seen = observation("good0 " * 13, **keys, **CLUSTER)
    seen = replace(seen, state=replace(seen.state, unlock=Unlock(0, 1, tasks)))
    assert ("`quorumshift replace 12`" in next_step(seen, STATIC)) is replaces


@pytest.mark.parametrize(("fields", "locks"), [({}, False), (sample_decisions.RESTORING, True)])
def test_last_node_of_a_rollback_is_locked_even_if_not_ready(fields, locks):
    keys = {**ECHO, "n2": STARTS | {"colour": Colour.GREEN}, **CLUSTER}
    known = replace(three(**fields), versions=each(version, "new0 new0 new0"))
    found = decided(sample_decisions.ALL, known, **keys)
    assert (sample_decisions.step(found) == "lock n2") is locks


def test_normal_release_takes_priority_over_an_outage_rescue():
    text, history = "good0 | new1 > good2 | new1:sick > good2", {"down_since": 900.0}
    found = decided(text, turned(), history=history, n1=DOWN, n2=DOWN, **CLUSTER)
    assert sample_decisions.step(found) == "release n1"


@pytest.mark.parametrize(
    ("keys", "since", "advises"),
    [
        ({"n2": STARTS}, 500, True),
        ({"n2": STARTS}, 499, False),
        ({"n2": UNLOCKED}, 500, False),
        ({"n2": DOWN | UNLOCKED}, 500, False),
        ({"n1": STARTS, "n2": NO}, 500, False),
    ],
    ids=["in vain", "of an earlier deployment", "it helped", "no answer yet", "not stopped yet"],
)
def test_the_next_unlock_is_advised_only_when_the_last_one_has_not_helped(keys, since, advises):
    seen = observation(ONE, three(began=500), desired=1, **CLUSTER | {"n0": NO, "n1": NO} | keys)
    seen = replace(seen, state=replace(seen.state, unlock=Unlock(since, 600, {})))
    assert ("`quorumshift unlock s0`" in next_step(seen, STATIC)) is advises
