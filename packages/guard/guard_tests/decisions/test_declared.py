"""Tests the decisions for declared servers, whose readiness checks may cover the whole cluster.

While one node is down, all the others may therefore report that they're not ready. The ``spare``
check reports whether a node is safe to stop.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names. Nodes are named n0, n1 and so on in task
order, and n0 leads. Each is a healthy, locked voter unless an override such as ``n1=DOWN`` changes
that; see ``observations``. ``known`` is the deployment's record.

``CLUSTER`` makes the server a declared one, and ``"cluster": {}`` undoes that. ``may_retire=False``
marks the new version as bad, and ``unproven`` lists outdated nodes of a bad version. In a shared
service, a node is named by its task ID, which is its position.
"""

from dataclasses import replace

import pytest

from guard_tests.decisions import sample_decisions, sample_histories
from guard_tests.decisions.sample_advice import FIVE_SERVICE_RECORD
from guard_tests.decisions.sample_decisions import (
    NONE_REPLACED,
    ONE_REPLACED,
    STATIC,
    decide_next,
    rolling_back_record,
    three_service_record,
)
from guard_tests.decisions.sample_moves import (
    BAKING,
    DECLARED,
    PROTECTED_EXTERNALLY,
    STEADY,
    THREE_OLD_ONE_NEW,
    THREE_OUTDATED,
    choose_move,
    find_blocking_rule,
    list_move_flags,
)
from guard_tests.decisions.sample_outages import DECLARED as CLUSTER
from guard_tests.observations import DEAD, DOWN, UNLOCKED, build_observation, reporting
from guard_tests.situations import per_service, version
from quorumshift.domain.cluster.observation import Colour, MemberListSource
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.rules import DueNode, Gate, ReplacementReason, Rule
from quorumshift.domain.unlock import Unlock
from quorumshift_guard.decisions import node_history
from quorumshift_guard.decisions.advice import advise_if_held, next_step
from quorumshift_guard.decisions.outage import may_be_cluster_wide_unreadiness
from quorumshift_guard.decisions.verdict import awaits_spare
from quorumshift_guard.model.poll_state import UnhealthyPeriod
from quorumshift_guard.model.services import (
    can_tasks_overlap,
    may_have_twins,
    split_into_nodes,
    why_twins,
)

NOT_READY = reporting(unhealthy_reason="is not ready")
STARTING = NOT_READY | UNLOCKED
SUCCESSOR_READY = {"n3": UNLOCKED}
"""A new node is ready beside the three old ones."""
ONE_DOWN_OTHERS_UNREADY = {"n0": NOT_READY, "n1": NOT_READY, "n2": DOWN}
NONE_READY = {f"n{n}": NOT_READY for n in range(5)}
CONDEMNED = Gate(Rule.BAD_VERSION, "")
BAD = {"service": {"unproven": "n0 n1 n2"}}
SOME_BAD, ALL_BAD = "good0 | new1 > good2 | new1 > good2", " | ".join(["new1 > good2"] * 3)


def describe_move(text, gate=None, **keys):
    """Return the step, or else the rule that blocks the next node, or else the reason to wait."""
    move = choose_move(text, gate, **DECLARED | keys)
    if move.step:
        return f"{move.step.kind} {move.step.address}"
    return (move.due and move.due[0].rule) or move.reason


@pytest.mark.parametrize(
    ("text", "keys", "then"),
    [
        pytest.param(THREE_OLD_ONE_NEW, SUCCESSOR_READY, "release n0", id="the successor is ready"),
        pytest.param(THREE_OUTDATED, {}, Rule.SUCCESSOR_NOT_READY, id="there is no successor yet"),
        pytest.param(
            THREE_OLD_ONE_NEW,
            {"n3": STARTING},
            Rule.SUCCESSOR_NOT_READY,
            id="the successor is starting",
        ),
        pytest.param(
            "good0 good0 new1 new1 > new1",
            {"n3": STARTING},
            Rule.SUCCESSOR_NOT_READY,
            id="the second successor is starting",
        ),
        pytest.param(
            THREE_OUTDATED,
            {"service": {"surges": False}},
            "release n0",
            id="the service cannot start an extra task",
        ),
        pytest.param(
            THREE_OUTDATED, {"n1": NOT_READY}, "release n1", id="an old node is not ready"
        ),
        pytest.param(
            THREE_OUTDATED,
            {"n1": UNLOCKED},
            "Waiting for ECS to stop n1.",
            id="an old node is already released",
        ),
    ],
)
def test_in_one_service_a_ready_node_waits_for_its_successor(text, keys, then):
    assert describe_move(text, **keys) == then


def test_only_a_new_task_beyond_the_desired_count_is_a_successor():
    assert (
        find_blocking_rule("good0 good0 new1 > new1", n2=UNLOCKED, **DECLARED)
        is Rule.SUCCESSOR_NOT_READY
    )
    assert (
        find_blocking_rule(THREE_OLD_ONE_NEW, n1=DOWN, n2=STARTING, n3=STARTING, **DECLARED)
        is Rule.QUORUM_NEEDS_IT
    )


def test_wait_for_a_successor_reports_the_service_name():
    assert (
        choose_move(THREE_OUTDATED, **DECLARED).reason
        == "Waiting for a new task in s0 to become ready."
    )


@pytest.mark.parametrize(
    ("text", "gate", "keys", "then"),
    [
        pytest.param(
            THREE_OLD_ONE_NEW,
            BAKING,
            {**SUCCESSOR_READY, "n1": NOT_READY},
            "release n1",
            id="during a bake",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            CONDEMNED,
            {**SUCCESSOR_READY, "n1": NOT_READY, "service": {"may_retire": False}},
            "release n1",
            id="the version is bad",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            None,
            {**SUCCESSOR_READY, "service": {"may_retire": False}},
            Rule.BAD_VERSION,
            id="the version is bad and all nodes are ready",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            Gate(Rule.PAUSED, ""),
            {**SUCCESSOR_READY, "n1": NOT_READY},
            Rule.PAUSED,
            id="the deployment is paused",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            BAKING,
            SUCCESSOR_READY,
            Rule.BAKING,
            id="all nodes are ready during a bake",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            BAKING,
            {"n1": NOT_READY, "n3": STARTING},
            Rule.BAKING,
            id="the successor is still starting",
        ),
        pytest.param(
            THREE_OUTDATED, BAKING, {"n1": NOT_READY}, Rule.BAKING, id="there is no successor"
        ),
    ],
)
def test_unready_node_is_released_for_a_ready_successor_despite_a_bake_or_bad_version(
    text, gate, keys, then
):
    assert describe_move(text, gate, **keys) == then


@pytest.mark.parametrize(
    ("text", "desired", "then"),
    [
        pytest.param(STEADY, 3, "", id="no extra task"),
        pytest.param(STEADY, 2, "release n0", id="a shared service scales in"),
        pytest.param(
            "good0 good0 good0 | good0 good0",
            2,
            "release n0",
            id="one of two shared services scales in",
        ),
        pytest.param(
            "good0 good0 new1 > new1 | good0 good0",
            2,
            Rule.TWINS,
            id="one of two shared services has an extra new task",
        ),
        pytest.param(
            "good0 good0 | good0", 1, Rule.TWINS, id="a single-node service has two tasks"
        ),
    ],
)
def test_extra_task_is_treated_as_a_scale_in_or_a_twin(text, desired, then):
    assert describe_move(text, desired=desired) == then


def test_scale_in_drains_the_node_without_a_deployment():
    nobody = {"deployment": Deployment("", DeploymentStatus.RUNNING)}
    settings = replace(STATIC, requests=frozenset({StepKind.DRAIN}))
    found = decide_next(STEADY, settings=settings, poll=nobody, desired=2, **CLUSTER)
    assert sample_decisions.get_step_or_rule(found) == "drain n0"


@pytest.mark.parametrize(
    ("text", "keys", "then"),
    [
        pytest.param(
            "new1 | new1 | good0 > new1",
            ONE_DOWN_OTHERS_UNREADY,
            "release n2",
            id="the last old node is down",
        ),
        pytest.param(
            NONE_REPLACED,
            {**ONE_DOWN_OTHERS_UNREADY, "n2": DOWN | PROTECTED_EXTERNALLY},
            Rule.QUORUM_NEEDS_IT,
            id="the node that is down is protected externally",
        ),
        pytest.param(
            ONE_REPLACED, {"n2": NOT_READY}, Rule.ONE_AT_A_TIME, id="only the new node is not ready"
        ),
        pytest.param(
            ONE_REPLACED,
            ONE_DOWN_OTHERS_UNREADY,
            Rule.ONE_AT_A_TIME,
            id="the new node is down and the others are not ready",
        ),
        pytest.param(
            ONE_REPLACED,
            {**ONE_DOWN_OTHERS_UNREADY, "n2": STARTING},
            Rule.ONE_AT_A_TIME,
            id="the new node is starting and the others are not ready",
        ),
        pytest.param(
            NONE_REPLACED,
            {"n1": NOT_READY, "n2": NOT_READY},
            Rule.QUORUM_NEEDS_IT,
            id="two old nodes are not ready",
        ),
        pytest.param(
            NONE_REPLACED,
            {"n1": STARTING, "n2": NOT_READY},
            "Waiting for ECS to stop n1.",
            id="one of two unready nodes is already released",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            {**SUCCESSOR_READY, "n1": DOWN, "n2": NOT_READY},
            "release n1",
            id="one node is down and a successor is ready",
        ),
        pytest.param(
            SOME_BAD,
            {"n1": NOT_READY, "n2": NOT_READY, **BAD},
            "release n1",
            id="two nodes of the bad version are not ready",
        ),
        pytest.param(
            ALL_BAD,
            {**ONE_DOWN_OTHERS_UNREADY, "n2": NOT_READY, **BAD},
            Rule.QUORUM_NEEDS_IT,
            id="no node of the bad version is ready",
        ),
        pytest.param(
            ALL_BAD,
            {**ONE_DOWN_OTHERS_UNREADY, "n1": DOWN, **BAD},
            "release n1",
            id="two nodes of the bad version are down",
        ),
        pytest.param(
            ALL_BAD,
            {"n0": NOT_READY, "n1": DOWN, "n2": STARTING, **BAD},
            Rule.QUORUM_NEEDS_IT,
            id="one bad node is down and another is already released",
        ),
    ],
)
def test_only_a_known_broken_node_is_released_while_several_are_unready(text, keys, then):
    assert describe_move(text, **keys) == then


@pytest.mark.parametrize(
    ("text", "keys", "locks"),
    [
        pytest.param(ONE_REPLACED, {"n2": STARTING}, False, id="the new node is starting"),
        pytest.param(
            "new1 | new1 | new1",
            {"n2": STARTING | {"colour": Colour.GREEN}},
            False,
            id="the last new node is starting",
        ),
        pytest.param(
            ONE_REPLACED,
            {"n1": STARTING, "n2": STARTING},
            True,
            id="an old node is unlocked and unready too",
        ),
        pytest.param(
            NONE_REPLACED,
            {"n1": STARTING, "n2": STARTING},
            False,
            id="ECS is stopping the first of two unlocked old nodes",
        ),
        pytest.param(ONE_REPLACED, {"n2": UNLOCKED}, True, id="the new node is ready"),
        pytest.param(
            "good0 | good0 | good0", {"n2": STARTING}, True, id="a node is starting at rest"
        ),
        pytest.param(
            "> new1 | good0 > new1 | new1",
            {"n1": STARTING},
            True,
            id="an old node is unready while another has no task",
        ),
        pytest.param(
            "good0 > new1 | new1 | new1",
            {"n1": STARTING, "n2": STARTING},
            True,
            id="two new nodes are starting",
        ),
    ],
)
def test_the_node_that_was_taken_down_gets_its_lock_only_when_it_is_ready(text, keys, locks):
    assert describe_move(text, **keys).startswith("lock ") is locks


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
    assert ("pending" in list_move_flags(STEADY, managed=False, cluster=cluster)) is pending


@pytest.mark.parametrize(
    ("keys", "echoes"),
    [
        (ONE_DOWN_OTHERS_UNREADY, True),
        ({**ONE_DOWN_OTHERS_UNREADY, "n2": STARTING}, True),
        ({**ONE_DOWN_OTHERS_UNREADY, "cluster": {}}, False),
        ({**ONE_DOWN_OTHERS_UNREADY, "n2": NOT_READY}, False),
        ({**ONE_DOWN_OTHERS_UNREADY, "n1": DOWN}, False),
        ({**ONE_DOWN_OTHERS_UNREADY, "n1": {}}, False),
    ],
)
def test_unreadiness_may_be_cluster_wide_if_one_node_is_away_and_all_others_are_unready(
    keys, echoes
):
    assert (
        may_be_cluster_wide_unreadiness(
            build_observation(STEADY, **CLUSTER | keys).analysis.observation
        )
        is echoes
    )


def test_cluster_wide_unreadiness_does_not_restart_stabilization():
    assert sample_histories.diff_cluster_history(
        sample_histories.build_last_poll(), **ONE_DOWN_OTHERS_UNREADY, **CLUSTER
    ) == {"none_ready_since": 1000.0}


@pytest.mark.parametrize(
    ("keys", "counts"),
    [
        ({"n2": NOT_READY}, True),
        ({"n2": NOT_READY, "n1": UNLOCKED}, True),
        ({"n2": NOT_READY, "n1": DOWN}, True),
        ({"n2": NOT_READY, "n1": STARTING}, False),
        ({"n2": DOWN, "n1": STARTING}, True),
        ({"n2": NOT_READY, "n1": DOWN | UNLOCKED, "cluster": {}}, True),
        ({"n2": NOT_READY, "n1": NOT_READY}, False),
    ],
)
def test_new_nodes_unreadiness_is_ignored_while_another_node_is_starting_or_unready(keys, counts):
    """n2 is the new node. The diff has ``missed`` if its unreadiness was counted."""
    assert ("missed" in sample_histories.diff_version_history(**CLUSTER | keys)) is counts


def test_a_new_nodes_failures_are_forgotten_while_another_node_is_away_unless_it_is_unresponsive():
    """The diff only has changed fields, so a missing key means that the failures were kept."""
    before = {"unhealthy_periods": {sample_histories.NEW_TASK: UnhealthyPeriod(5.0, 1, 999.0)}}
    assert sample_histories.diff_version_history(before, n1=STARTING, n2=NOT_READY, **CLUSTER) == {
        "unhealthy_periods": {}
    }
    assert "unhealthy_periods" not in sample_histories.diff_version_history(
        before, n1=STARTING, n2=DOWN, **CLUSTER
    )


@pytest.mark.parametrize(("keys", "applied"), [({}, {"s2/new1/0": 100}), (CLUSTER, {})])
def test_log_loading_progress_is_not_tracked_for_declared_servers(keys, applied):
    """Every sample node reports an applied index of 100."""
    seen = build_observation(ONE_REPLACED, n2=NOT_READY, term=0, **keys)
    assert node_history.remember_loading(sample_histories.STEADY, seen).applied == applied


def test_overlapping_tasks_are_twins_unless_one_service_runs_all_nodes():
    assert [*map(can_tasks_overlap, (["a"], ["a", "b"], []))] == [True, False, False]
    for text, desired, twins in (
        (THREE_OLD_ONE_NEW, 3, False),
        ("good0 new1 > new1 | good0", 1, True),
    ):
        seen = build_observation(text, desired=desired)
        assert may_have_twins(seen.services) is bool(why_twins(seen.tasks)) is twins


def test_shared_service_is_split_into_one_entry_per_desired_node():
    def nodes(text, desired, up=()):
        found = split_into_nodes(build_observation(text, desired=desired).tasks, up)
        return [(one.name, one.desired, len(one.tasks), len(one.outdated)) for one in found]

    assert nodes("new1 good0 > new1", 3) == [("1", 1, 1, 1), ("0", 1, 1, 0), ("s0", 1, 0, 0)]
    assert nodes("good0 > new1", 2) == [("0", 1, 1, 1), ("s0", 1, 0, 0)]
    kept = nodes("new1 good0 good0 > new1", 2, ["s0/new1/0"])
    assert [name for name, *_ in kept] == ["0", "1"]


@pytest.mark.parametrize(
    ("keys", "volumes", "said"),
    [
        pytest.param(
            NONE_READY,
            "s0 s1 s2 s3 s4",
            "`quorumshift unlock s0`",
            id="no node is ready, so only one is unlocked",
        ),
        pytest.param(
            NONE_READY,
            "s0 s1 s2 s3 s4",
            "wait for the replacement to start",
            id="no node is ready, so the operator waits for the replacement",
        ),
        pytest.param(
            {**NONE_READY, "n1": DOWN, "n2": DOWN},
            "s0 s1 s2 s3 s4",
            "`quorumshift unlock s1 s2`",
            id="no node is ready and two are down",
        ),
        pytest.param(
            {"n1": NOT_READY, "n2": NOT_READY, "n3": NOT_READY},
            "s0 s1 s2 s3 s4",
            "`quorumshift unlock s1`",
            id="three nodes are not ready",
        ),
        pytest.param(
            NONE_READY,
            "s0",
            "leave all tasks running, because stopping a task deletes its data",
            id="no node is ready and only one has a volume",
        ),
        pytest.param(
            {"n1": NOT_READY, "n2": NOT_READY},
            "",
            "`quorumshift unlock s1`",
            id="two nodes without volumes are not ready",
        ),
        pytest.param(
            {**NONE_READY, "n1": DOWN, "n2": DOWN},
            "",
            "`quorumshift unlock s1 s2`",
            id="no node is ready and two without volumes are down",
        ),
        pytest.param(
            {"n1": NOT_READY, "n2": NOT_READY, "n3": NOT_READY},
            "",
            "leave all tasks running",
            id="three nodes without volumes are not ready",
        ),
        pytest.param(
            {**NONE_READY, "n0": DEAD, "n1": DOWN, "n2": DOWN},
            "",
            "leave all tasks running",
            id="one node without a volume is dead and two are down",
        ),
        pytest.param(
            {**NONE_READY, "n0": {**NOT_READY, "task": None}, "n1": DOWN, "n2": DOWN},
            "",
            "leave all tasks running",
            id="one node without a volume has no task and two are down",
        ),
        pytest.param(
            {**dict.fromkeys(NONE_READY, reporting(leader=None)), "cluster": {}},
            "",
            "`quorumshift unlock s0 s1 s2 s3 s4`",
            id="no node of a built-in server has a leader",
        ),
    ],
)
def test_unlock_advice_never_risks_two_responding_nodes_or_a_majoritys_data(keys, volumes, said):
    """``volumes`` lists the services whose data outlives a task. ``said`` is part of the advice."""

    def stored(service):
        keeps = service.name in volumes
        return replace(service, planned=replace(service.planned, keeps_data=keeps))

    seen = build_observation(
        " | ".join(["good0 > new1"] * 5), FIVE_SERVICE_RECORD, desired=1, **CLUSTER | keys
    )
    assert said in next_step(replace(seen, services=tuple(map(stored, seen.services))), STATIC)


def test_replace_is_advised_only_if_a_single_node_is_at_fault():
    def advice(text, **keys):
        return next_step(build_observation(text, **CLUSTER | keys), STATIC)

    assert "`quorumshift replace 1`" in advice("good0 good0", n1=NOT_READY)
    assert "`quorumshift replace 2`" in advice(STEADY, **ONE_DOWN_OTHERS_UNREADY)
    assert "replace" not in advice(STEADY, n1=NOT_READY, n2=DOWN)


@pytest.mark.parametrize(
    ("text", "keys", "node"),
    [
        pytest.param(
            "good0 good0 new1 > good0",
            {"n1": DOWN | UNLOCKED},
            "1",
            id="an unlocked old task is down beside one new task",
        ),
        pytest.param(
            "new1 good0 new1 > good0",
            {"n1": DOWN | UNLOCKED},
            "1",
            id="an unlocked old task is down beside two new tasks",
        ),
        pytest.param(
            "good0 new1 good0 > good0",
            {"n2": DOWN},
            None,
            id="the old task that is down is still locked",
        ),
        pytest.param(STEADY, {"n0": DOWN}, None, id="a task is down at rest"),
        pytest.param(
            "good0 good0:sick new1 > good0",
            {"n0": DOWN, "n1": DOWN},
            None,
            id="two old tasks are down and one fails its health check",
        ),
        pytest.param(
            "good0 good0 new1 > good0",
            {"n1": DOWN, "cluster": {}},
            None,
            id="the server is not a declared one",
        ),
    ],
)
def test_replace_is_advised_for_a_broken_old_task_that_a_rollback_made_current_again(
    text, keys, node
):
    said = advise_if_held(build_observation(text, desired=3, **CLUSTER | keys), STATIC)
    assert said.endswith(f"`quorumshift replace {node}`") if node else not said


NEEDED = reporting(needed="cannot be spared")
FIRST_DUE = (
    DueNode("n0", ReplacementReason.OUTDATED, Rule.QUORUM_NEEDS_IT),
    DueNode("n1", ReplacementReason.OUTDATED, None),
)


@pytest.mark.parametrize(
    ("known", "due", "keys", "waits"),
    [
        (three_service_record(), FIRST_DUE, {"n0": NEEDED}, True),
        (three_service_record(), FIRST_DUE, {}, False),
        (three_service_record(), FIRST_DUE, {"n0": DOWN}, False),
        (three_service_record(), FIRST_DUE, {"n0": NEEDED, "n2": NOT_READY}, False),
        (three_service_record(), FIRST_DUE[::-1], {"n0": NEEDED, "n1": NEEDED}, False),
        (rolling_back_record(), FIRST_DUE, {"n0": NEEDED}, False),
    ],
)
def test_awaits_spare_is_true_only_if_the_spare_check_alone_blocks_the_next_node(
    known, due, keys, waits
):
    poll = replace(decide_next(ONE_REPLACED, known).poll, due=due)
    assert awaits_spare(poll, build_observation(ONE_REPLACED, known, **CLUSTER | keys)) is waits


@pytest.mark.parametrize(
    ("known", "keys", "waits"),
    [
        (three_service_record(), {}, True),
        (three_service_record(), {"n0": DOWN}, True),
        (three_service_record(), {"n2": NOT_READY}, False),
        (rolling_back_record(), {}, False),
    ],
)
def test_failing_spare_check_waits_for_the_deadline_instead_of_the_node_timeout(known, keys, waits):
    def error(deadline):
        poll = {"due": FIRST_DUE, "deadline": deadline}
        history = {"progress_at": 0.0, "awaited_since": 1.0}
        found = decide_next(
            ONE_REPLACED, known, history=history, poll=poll, **CLUSTER | {"n0": NEEDED} | keys
        )
        return found.poll.history.fault and found.poll.history.fault.error

    expected = [None, "DeadlinePassed"] if waits else ["NodeNotReplaced"] * 2
    assert [error(3600), error(60)] == expected


@pytest.mark.parametrize(
    ("text", "known", "keys", "stop"),
    [
        pytest.param(
            ONE_REPLACED,
            three_service_record(began=100.0),
            {},
            True,
            id="the deployment is 900 seconds old",
        ),
        pytest.param(
            ONE_REPLACED,
            three_service_record(began=101.0),
            {},
            False,
            id="the deployment is 899 seconds old",
        ),
        pytest.param(
            ONE_REPLACED,
            three_service_record(began=100.0),
            {"n1": {}},
            False,
            id="one old node can be spared",
        ),
        pytest.param(
            ONE_REPLACED,
            three_service_record(began=100.0),
            {"n1": DOWN},
            False,
            id="an old node is down",
        ),
        pytest.param(
            ONE_REPLACED,
            rolling_back_record(began=100.0),
            {},
            False,
            id="the deployment is rolling back",
        ),
        pytest.param(
            NONE_REPLACED,
            three_service_record(began=100.0),
            {"n2": NEEDED},
            False,
            id="no node is replaced yet",
        ),
        pytest.param(
            "new1 | new1 | new1",
            three_service_record(began=100.0),
            {},
            False,
            id="all nodes are replaced",
        ),
    ],
)
def test_a_failing_spare_check_lets_the_operator_judge_whether_a_new_node_is_the_cause(
    text, known, keys, stop
):
    """The advice appears once the deployment is 900 seconds old, which is the node timeout."""
    seen = build_observation(text, known, **{"n0": NEEDED, "n1": NEEDED, **CLUSTER} | keys)
    said = next_step(seen, STATIC)
    assert "run `quorumshift stop` if a new node" in said if stop else not said


def test_a_task_that_ends_between_two_reads_breaks_no_advice():
    keys = {**NONE_READY, "n3": {**NOT_READY, "task": "gone"}, **CLUSTER}
    seen = build_observation(f"good0 {THREE_OUTDATED}", desired=3, **keys)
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
    keys = {f"n{n}": NOT_READY for n in range(12)} | {"n12": DOWN | UNLOCKED}
    seen = build_observation("good0 " * 13, **keys, **CLUSTER)
    seen = replace(seen, state=replace(seen.state, unlock=Unlock(0, 1, tasks)))
    assert ("`quorumshift replace 12`" in next_step(seen, STATIC)) is replaces


@pytest.mark.parametrize(("fields", "locks"), [({}, False), (sample_decisions.RESTORING, True)])
def test_last_node_of_a_rollback_is_locked_even_if_not_ready(fields, locks):
    keys = {**ONE_DOWN_OTHERS_UNREADY, "n2": STARTING | {"colour": Colour.GREEN}, **CLUSTER}
    known = replace(three_service_record(**fields), versions=per_service(version, "new0 new0 new0"))
    found = decide_next(sample_decisions.ALL_NEW, known, **keys)
    assert (sample_decisions.get_step_or_rule(found) == "lock n2") is locks


def test_normal_release_takes_priority_over_an_outage_rescue():
    text, history = "good0 | new1 > good2 | new1:sick > good2", {"down_since": 900.0}
    found = decide_next(text, rolling_back_record(), history=history, n1=DOWN, n2=DOWN, **CLUSTER)
    assert sample_decisions.get_step_or_rule(found) == "release n1"


@pytest.mark.parametrize(
    ("keys", "since", "advises"),
    [
        ({"n2": STARTING}, 500, True),
        ({"n2": STARTING}, 499, False),
        ({"n2": UNLOCKED}, 500, False),
        ({"n2": DOWN | UNLOCKED}, 500, False),
        ({"n1": STARTING, "n2": NOT_READY}, 500, False),
    ],
    ids=["in vain", "of an earlier deployment", "it helped", "no answer yet", "not stopped yet"],
)
def test_the_next_unlock_is_advised_only_when_the_last_one_has_not_helped(keys, since, advises):
    seen = build_observation(
        ONE_REPLACED,
        three_service_record(began=500),
        desired=1,
        **CLUSTER | {"n0": NOT_READY, "n1": NOT_READY} | keys,
    )
    seen = replace(seen, state=replace(seen.state, unlock=Unlock(since, 600, {})))
    assert ("`quorumshift unlock s0`" in next_step(seen, STATIC)) is advises
