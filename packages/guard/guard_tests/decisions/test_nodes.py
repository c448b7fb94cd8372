"""Tests the next step that ``next_move`` chooses, and the reason that it reports.

The model check covers safety at every moment of a deployment. These tests cover the choice between
safe steps, and the wording.

Membership is managed by default. A node is *due* if it needs replacing, a *gate* is a rule that
blocks the whole deployment, and a *swap* adds a new member and removes an old one. ``can`` is the
server's capabilities, and ``may_retire=False`` marks a service's new version as bad.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names. Nodes are named n0, n1 and so on in task
order, and n0 leads. Each is a healthy, locked voter unless an override such as ``n1=DOWN`` changes
that; see ``observations``.

The desired count defaults to 3 for a single service, and otherwise to 1. ``unproven`` lists
outdated nodes of a bad version, ``divergent_ids`` the members whose data differs, and ``surges``
lets ECS start a task before it stops one. ``DEAD`` is a member without a task. An ``end`` step
stops a task.
"""

import math
from dataclasses import replace

import pytest

from guard_tests.decisions.sample_moves import (
    BAKING,
    DECLARED,
    HELD,
    LAGS,
    PROTECTED_EXTERNALLY,
    STEADY,
    THREE_OLD_ONE_NEW,
    THREE_OLD_TWO_NEW,
    THREE_OUTDATED,
    choose_move,
    find_blocking_rule,
    list_move_flags,
)
from guard_tests.observations import (
    AS_LEARNER,
    DEAD,
    DOWN,
    FAR_FUTURE,
    NOT_A_MEMBER,
    UNLOCKED,
    build_observation,
    reporting,
)
from quorumshift.domain.cluster.observation import Colour, Replacement
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover.planner import plan_handover
from quorumshift.domain.rules import Gate, ReplacementReason, Rule
from quorumshift_guard.decisions import membership
from quorumshift_guard.decisions.nodes import next_move
from quorumshift_guard.model.observation import describe_cluster_health
from tests.domain.handover.model.worlds import ETCD

SERVICE_PER_NODE, EACH_STEADY = (
    "good0 > new1 | good0 > new1 | good0 > new1",
    "good0 | good0 | good0",
)
AUTO_PROMOTES = replace(ETCD, automatic_promotion=True, learners_at_a_time=0)
NO_TRANSFER = replace(ETCD, leadership_transfer=False)
VOTES_AT_ONCE = replace(ETCD, learners_at_a_time=0, joins_need_every_voter=False)
STABILISING = Gate(Rule.STABILISING, "")
STARTING = NOT_A_MEMBER | {"ready": False}
STATIC = {"managed": False}
UNSUPPORTED = {"cluster": {"unsupported": ("It is odd.",)}}
STOPPING = {"task": None, "stopping": True, "locked_until": None}


def describe_move(*arguments, **keys):
    """Return the step, such as ``release n1``, or else the reason to wait."""
    move = choose_move(*arguments, **keys)
    return f"{move.step.kind} {move.step.address}" if move.step else move.reason


def list_replacement_order(*arguments, **keys):
    return " ".join(node.address for node in choose_move(*arguments, **keys).due)


def describe_health(text, **keys):
    observed = build_observation(text, **keys)
    return describe_cluster_health(observed.analysis, observed.tasks)


def test_health_text_counts_healthy_voters_and_lists_failed_nodes():
    assert describe_health(STEADY) == "3 of 3 voters healthy (2 required)."
    assert describe_health(STEADY, desired=5) == "3 of 5 voters healthy (2 required)."
    assert describe_health(STEADY, n1=LAGS, n2=LAGS).startswith(
        "1 of 3 voters healthy (2 required)."
    )
    assert describe_health(STEADY, n2=DOWN).endswith(
        "2 of 3 voters healthy (2 required). n2 did not respond."
    )
    assert describe_health(SERVICE_PER_NODE, n2=DOWN).endswith(
        "2 of 3 voters healthy (2 required). s2 (n2) is unreachable."
    )
    assert describe_health("good0 good0 good0 | good0:failed").endswith(
        "voters healthy (2 required). s1 is down."
    )
    assert describe_health("good0 good0 good0 | good0 good0", n3=DOWN, n4=DOWN).endswith(
        "s1 (n3) is unreachable."
    )
    assert "It is odd" in describe_health(STEADY, **UNSUPPORTED)
    assert "there is no quorum" in describe_health(STEADY, n0=DOWN, n1=DOWN, n2=DOWN)
    assert "ready" in describe_health(STEADY, cluster=DECLARED["cluster"])


def test_the_health_text_lists_unresponsive_nodes_in_order():
    seen = build_observation(f"{STEADY} {STEADY}", n4=DOWN, n5=DOWN)
    turned = dict(reversed(seen.analysis.health.complaints.items()))
    facts = replace(seen.analysis, health=replace(seen.analysis.health, complaints=turned))
    assert describe_cluster_health(facts, seen.tasks).endswith(
        "n4 did not respond and n5 did not respond."
    )
    assert next_move(facts, seen.tasks, None, managed=False).reason.startswith("n4 ")


# Who is due, and in which order


@pytest.mark.parametrize(
    ("text", "keys", "due"),
    [
        pytest.param(STEADY, {}, {}, id="at rest"),
        pytest.param(
            THREE_OUTDATED,
            {"n1": DOWN},
            {
                "n0": ReplacementReason.OUTDATED,
                "n1": ReplacementReason.UNHEALTHY,
                "n2": ReplacementReason.OUTDATED,
            },
            id="one of three outdated nodes is down",
        ),
        pytest.param(
            "good0 new1 new1 > new1",
            {"n0": DOWN, "n1": DOWN},
            {"n0": ReplacementReason.OUTDATED},
            id="an old and a new node are down",
        ),
        pytest.param(
            "good0 new1 new1 > new1",
            {"service": {"due": {"n0": ReplacementReason.DRAINING}}},
            {"n0": ReplacementReason.DRAINING},
            id="an outdated node's instance is draining",
        ),
        pytest.param(
            "new1 new1 good0 new1 > new1",
            {"n2": NOT_A_MEMBER},
            {},
            id="an outdated task is not a member",
        ),
        pytest.param(
            "new1 new1 good0 > new1",
            {"n2": NOT_A_MEMBER, **STATIC},
            {"n2": ReplacementReason.UNHEALTHY},
            id="an outdated static node is not a member",
        ),
        pytest.param(
            f"{STEADY} good0", {}, {"n3": ReplacementReason.SURPLUS}, id="one voter too many"
        ),
        pytest.param(f"{STEADY} good0", STATIC, {}, id="an extra static node"),
        pytest.param(
            f"{STEADY} good0",
            {"n1": {"leaving": True}},
            {"n1": ReplacementReason.ASKED_FOR},
            id="an extra voter and a node that was asked to leave",
        ),
        pytest.param(
            f"{STEADY} good0",
            {"n1": {"other_cluster": "is elsewhere"}},
            {"n1": ReplacementReason.SURPLUS},
            id="an extra voter and a node of another cluster",
        ),
        pytest.param(
            f"{STEADY} good0",
            {"desired": 4, "policy": Policy(voters="odd")},
            {"n3": ReplacementReason.SURPLUS},
            id="four tasks when the voter count must be odd",
        ),
        pytest.param(
            f"{STEADY} good0",
            {"desired": 4, "cluster": {"wanted_voters": 3}},
            {"n3": ReplacementReason.SURPLUS},
            id="four tasks when three voters are wanted",
        ),
        pytest.param(
            f"{STEADY} good0",
            {"desired": 4, "cluster": {"replacement": Replacement("1", 3, 0)}},
            {"n3": ReplacementReason.SURPLUS},
            id="four tasks during a node replacement",
        ),
        pytest.param(STEADY, {"desired": 1}, {}, id="the desired count drops to one"),
        pytest.param(
            "good0 good0 | good0 | good0",
            {},
            {"n1": ReplacementReason.SURPLUS},
            id="a single-node service has two voters",
        ),
        pytest.param(EACH_STEADY, {"desired": 0}, {}, id="single-node services are scaled to zero"),
        pytest.param(
            "good0 good0 | good0 good0", {"desired": 2}, {}, id="two services with two nodes each"
        ),
        pytest.param(
            "good0 good0 | good0 | good0 > new1",
            {},
            {"n3": ReplacementReason.OUTDATED},
            id="a surplus node and an outdated one",
        ),
    ],
)
def test_each_due_node_has_the_matching_replacement_reason(text, keys, due):
    assert {one.address: one.due for one in choose_move(text, **keys).due} == due


FIVE = "good0 good0 good0 good0 good0 > new1"


@pytest.mark.parametrize(
    ("keys", "turns"),
    [
        pytest.param({}, "n1 n2 n3 n4 n0", id="all nodes are healthy"),
        pytest.param(
            {"n1": PROTECTED_EXTERNALLY}, "n2 n3 n4 n0 n1", id="a node is protected externally"
        ),
        pytest.param(
            {"n3": LAGS, "n4": DOWN}, "n4 n3 n1 n2 n0", id="one node is down and one lags"
        ),
        pytest.param({"n3": UNLOCKED}, "n3 n1 n2 n4 n0", id="a node is unlocked"),
        pytest.param(
            {"n0": reporting(damaged=("id-n4",)), "divergent_ids": ["id-n3"]},
            "n4 n3 n1 n2 n0",
            id="one node is corrupt and one has diverged",
        ),
        pytest.param(
            {"service": {"unproven": "n0", "due": {"n4": ReplacementReason.DRAINING}}},
            "n0 n4 n1 n2 n3",
            id="the leader has a bad version and a node is draining",
        ),
        pytest.param(
            {"n1": reporting(cannot_leave=True)}, "n2 n3 n4 n0 n1", id="a node cannot leave"
        ),
        pytest.param(
            {"n3": {"instance": "i-1"}, "n4": {"instance": "i-1"}, "n1": {"instance": "i-2"}},
            "n3 n4 n1 n2 n0",
            id="two nodes share an instance",
        ),
        pytest.param({"n1": {"zone": "a"}}, "n2 n3 n4 n0 n1", id="a node is alone in its zone"),
    ],
)
def test_replacement_order_puts_impaired_nodes_first_and_the_leader_late(keys, turns):
    assert list_replacement_order(FIVE, desired=5, **keys) == turns


ZONES = {"n0": {"zone": "a"}, "n1": {"zone": "b"}, "n2": {"zone": "c"}}


def test_a_new_voter_takes_the_place_of_the_old_one_in_its_zone_or_on_its_instance():
    assert (
        list_replacement_order(THREE_OLD_ONE_NEW, **ZONES, n3=NOT_A_MEMBER | {"zone": "c"})
        == "n2 n1 n0"
    )
    assert (
        list_replacement_order(
            THREE_OLD_TWO_NEW,
            **ZONES,
            n3=NOT_A_MEMBER | {"zone": "b"},
            n4=AS_LEARNER | {"zone": "c"},
        )
        == "n2 n1 n0"
    )
    assert (
        list_replacement_order(
            THREE_OLD_TWO_NEW, **ZONES, n3={"zone": "d"}, n4=NOT_A_MEMBER | {"zone": "c"}
        )
        == "n1 n2 n0"
    )
    assert (
        list_replacement_order(
            THREE_OLD_ONE_NEW, n2={"instance": "i-1"}, n3=AS_LEARNER | {"instance": "i-1"}
        )
        == "n2 n1 n0"
    )


def test_service_in_mid_swap_is_replaced_first_and_service_with_a_bad_version_last():
    text = "good0 > new1 | good0 > new1 | good0 new1 > new1"
    assert list_replacement_order(text) == list_replacement_order(text, n3=AS_LEARNER) == "n2 n1 n0"
    assert (
        list_replacement_order(text, n3=NOT_A_MEMBER)
        == list_replacement_order(text.replace("good0 new1", "good0 good0"), n3=AS_LEARNER)
        == "n1 n2 n0"
    )
    assert (
        list_replacement_order(SERVICE_PER_NODE, service={"s1": {"may_retire": False}})
        == "n2 n0 n1"
    )


# The rules


@pytest.mark.parametrize(
    ("text", "gate", "keys", "holds"),
    [
        pytest.param(
            THREE_OLD_ONE_NEW, None, {"n3": NOT_A_MEMBER}, None, id="the successor has not joined"
        ),
        pytest.param(THREE_OLD_ONE_NEW, None, {}, None, id="the successor votes"),
        pytest.param(
            THREE_OLD_ONE_NEW,
            BAKING,
            {"n3": NOT_A_MEMBER},
            Rule.BAKING,
            id="a bake before the successor joins",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            BAKING,
            {"n3": AS_LEARNER},
            None,
            id="a bake while the successor is a learner",
        ),
        pytest.param(THREE_OLD_ONE_NEW, BAKING, {}, None, id="a bake while the successor votes"),
        pytest.param(THREE_OLD_ONE_NEW, HELD, {}, Rule.HELD, id="a hold while the successor votes"),
        pytest.param(
            THREE_OLD_ONE_NEW,
            BAKING,
            {"can": AUTO_PROMOTES},
            Rule.BAKING,
            id="a bake with automatic promotion",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            BAKING,
            {"desired": 4, "cluster": {"wanted_voters": 3}, **STATIC},
            Rule.BAKING,
            id="a bake with an extra static node",
        ),
        pytest.param(
            THREE_OUTDATED, STABILISING, {}, Rule.STABILISING, id="the cluster is stabilising"
        ),
        pytest.param(
            "good0 good0 new1 > new1",
            STABILISING,
            {"n2": DOWN},
            Rule.ONE_AT_A_TIME,
            id="the new node is down while stabilising",
        ),
        pytest.param(
            "good0 good0 new1 > new1",
            BAKING,
            {"n2": DOWN},
            Rule.BAKING,
            id="the new node is down during a bake",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            STABILISING,
            {"n3": DOWN, "service": {"may_retire": False}},
            Rule.BAD_VERSION,
            id="the successor of a bad version is down",
        ),
        pytest.param(
            THREE_OUTDATED, None, {}, Rule.SUCCESSOR_NOT_READY, id="there is no successor yet"
        ),
        pytest.param(
            "good0 good0 good0 good0 > new1",
            None,
            {"desired": 5},
            Rule.ONE_AT_A_TIME,
            id="one of five desired tasks is missing",
        ),
        pytest.param(
            "good0 good0 good0 good0:failed > new1",
            None,
            {"n3": DEAD},
            Rule.ONE_AT_A_TIME,
            id="a dead member remains",
        ),
        pytest.param(
            "good0 > new1 | good0 new1 > new1 | good0:failed > new1",
            None,
            {"policy": Policy(voters="3")},
            Rule.ONE_AT_A_TIME,
            id="one service has an extra voter and another has lost its task",
        ),
        pytest.param(
            "good0 > new1 | good0 > new1 | > new1",
            None,
            STATIC,
            Rule.ONE_AT_A_TIME,
            id="a static node has no task",
        ),
        pytest.param(
            SERVICE_PER_NODE,
            None,
            {"n1": DOWN, **STATIC},
            None,
            id="an outdated static node is down",
        ),
        pytest.param(
            SERVICE_PER_NODE, None, {"n1": LAGS, **STATIC}, None, id="an outdated static node lags"
        ),
        pytest.param(
            THREE_OUTDATED,
            None,
            {"desired": 2},
            Rule.LOCKS_MISSING,
            id="the desired count is too low to lock every voter",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            None,
            {"n2": UNLOCKED, "n3": UNLOCKED},
            None,
            id="two of four voters are unlocked",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            None,
            {"n1": UNLOCKED, "n2": UNLOCKED, "n3": UNLOCKED},
            Rule.LOCKS_MISSING,
            id="three of four voters are unlocked",
        ),
        pytest.param(
            SERVICE_PER_NODE,
            None,
            {"cluster": {"incomplete": ("A stream lacks a replica.",)}, **STATIC},
            Rule.QUORUM_NEEDS_IT,
            id="a stream lacks a replica",
        ),
        pytest.param(
            SERVICE_PER_NODE,
            None,
            {"n1": DOWN, "n2": LAGS, **STATIC},
            None,
            id="one static node is down and another lags",
        ),
        pytest.param(
            SERVICE_PER_NODE,
            None,
            {"n1": DOWN, "n0": reporting(damaged=("id-n2",)), **STATIC},
            None,
            id="one static node is down and another is corrupt",
        ),
        pytest.param(
            SERVICE_PER_NODE,
            None,
            {"n2": reporting(no_space_reason="is full"), **STATIC},
            None,
            id="an outdated static node is full",
        ),
        pytest.param(
            "new1 | good0 > new1 | new1",
            None,
            {"n1": DOWN, "n2": reporting(no_space_reason="is full"), **STATIC},
            None,
            id="the last old node is down and a new one is full",
        ),
        pytest.param(
            SERVICE_PER_NODE,
            None,
            UNSUPPORTED,
            Rule.CLUSTER_UNKNOWN,
            id="the cluster is unsupported",
        ),
    ],
)
def test_next_node_is_blocked_by_the_expected_rule(text, gate, keys, holds):
    assert find_blocking_rule(text, gate, **keys) is holds


@pytest.mark.parametrize(
    ("keys", "holds"),
    [
        ({}, None),
        ({"n0": reporting(needed="has the only copy")}, Rule.QUORUM_NEEDS_IT),
        ({"n1": DOWN}, None),
        ({"n1": reporting(unhealthy_reason="starts")}, None),
        (
            {"n1": reporting(unhealthy_reason="starts", needed="has the only copy")},
            Rule.QUORUM_NEEDS_IT,
        ),
        ({"n1": DOWN, "n2": DOWN}, Rule.QUORUM_NEEDS_IT),
        ({"n1": DOWN, "n2": DOWN, "service": {"unproven": "n1 n2"}}, None),
        ({"n1": DOWN, "n2": DOWN, "service": {"unproven": "n1"}}, Rule.QUORUM_NEEDS_IT),
    ],
)
def test_declared_node_is_released_only_while_the_others_are_ready(keys, holds):
    assert find_blocking_rule(SERVICE_PER_NODE, **DECLARED, **keys) is holds


# The steps


@pytest.mark.parametrize(
    ("text", "keys", "next_step"),
    [
        pytest.param(STEADY, {"n1": UNLOCKED}, "lock n1", id="a voter is unlocked"),
        pytest.param(
            STEADY,
            {"n1": UNLOCKED, **UNSUPPORTED},
            "lock n1",
            id="a voter of an unsupported cluster is unlocked",
        ),
        pytest.param(
            STEADY, {"n1": UNLOCKED | DOWN}, "n1 did not respond.", id="the unlocked voter is down"
        ),
        pytest.param(
            EACH_STEADY, {"n2": UNLOCKED}, "lock n2", id="a voter in its own service is unlocked"
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            {"n1": UNLOCKED | LAGS, "n3": UNLOCKED},
            "lock n3",
            id="a healthy voter comes before a lagging one",
        ),
        pytest.param(
            "new1 good0 good0 good0 > new1",
            {"n0": UNLOCKED, "n3": UNLOCKED},
            "lock n3",
            id="an old and a new voter compete for the last slot",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            {"n3": NOT_A_MEMBER | {"locked_until": FAR_FUTURE}},
            "release n3",
            id="a non-member holds a lock in a shared service",
        ),
        pytest.param(
            EACH_STEADY,
            {"n2": NOT_A_MEMBER | {"locked_until": FAR_FUTURE}, **STATIC},
            "Only 2 of 3 voters are available.",
            id="a static non-member holds its own service's lock",
        ),
        pytest.param(
            SERVICE_PER_NODE,
            {"n1": UNLOCKED, **STATIC},
            "Waiting for ECS to stop n1.",
            id="an outdated static node is already released",
        ),
    ],
)
def test_every_voter_that_answers_is_locked_as_far_as_ecs_has_slots(text, keys, next_step):
    assert describe_move(text, **keys) == next_step


def test_no_lock_is_attempted_beyond_the_desired_count():
    found = choose_move(f"{STEADY} good0 good0", n3=UNLOCKED, n4=UNLOCKED, desired=2, **STATIC)
    assert found.step is None


@pytest.mark.parametrize(
    ("text", "keys", "next_step"),
    [
        pytest.param(SERVICE_PER_NODE, {}, "release n1", id="static nodes"),
        pytest.param(
            "good0 > new1",
            {"desired": 1, "term": 0, **DECLARED},
            "release n0",
            id="a single declared node",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            {"can": NO_TRANSFER, "n3": UNLOCKED},
            "remove n1",
            id="the successor votes and leadership cannot be transferred",
        ),
        pytest.param(
            SERVICE_PER_NODE,
            {"n1": reporting(sole_copies=("orders",))},
            "drain n1",
            id="a static node has the only copy of some data",
        ),
        pytest.param(
            "good0 > new1 | good0 > new1 | new1",
            {"service": {"unproven": "n0"}},
            "transfer n2",
            id="the leader has an unproven version",
        ),
        pytest.param(
            "good0 > new1 | new1 | new1",
            {"can": NO_TRANSFER},
            "release n0",
            id="only the leader is left and leadership cannot be transferred",
        ),
        pytest.param(
            THREE_OUTDATED,
            {"service": {"surges": False}},
            "release n1",
            id="the service cannot start an extra task",
        ),
        pytest.param(
            THREE_OUTDATED,
            {},
            "Waiting for a new task in s0 to become ready.",
            id="the service can start an extra task",
        ),
        pytest.param(
            THREE_OUTDATED,
            {"n1": DOWN},
            "Waiting for a new task in s0 to become ready.",
            id="an old node is down but its task is healthy",
        ),
        pytest.param(
            THREE_OUTDATED,
            {"n1": {"ready": False}},
            "Waiting for a new task in s0 to become ready.",
            id="an old node responds but its task is unhealthy",
        ),
        pytest.param(
            THREE_OUTDATED,
            {"n1": DOWN | {"ready": False}},
            "release n1",
            id="an old node is down and its task is unhealthy",
        ),
        pytest.param(
            "good0 good0 new1 > new1",
            {"n1": DOWN | {"ready": False}},
            "release n1",
            id="a broken old node beside a new one",
        ),
        pytest.param(
            "good0 good0 good0 good0 > new1",
            {"n1": DOWN | {"ready": False}, "n3": NOT_A_MEMBER},
            "release n1",
            id="a broken old node beside an old non-member",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            {"n1": DOWN | {"ready": False}, "n3": STARTING},
            "Waiting for a new task in s0 to become ready.",
            id="a broken old node while a successor starts",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            {"n3": NOT_A_MEMBER, "service": {"surges": False}},
            "admit n3",
            id="a successor exists although the service cannot surge",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            {"service": {"surges": False}, "n3": UNLOCKED},
            "remove n1",
            id="a successor votes although the service cannot surge",
        ),
        pytest.param(
            "good0 new1 new1 new1 > new1",
            {"can": NO_TRANSFER, "n3": UNLOCKED},
            "release n0",
            id="the last old node leads and leadership cannot be transferred",
        ),
        pytest.param(
            f"{STEADY} good0",
            {"can": NO_TRANSFER, "n0": {"leaving": True}, "n3": UNLOCKED},
            "end n0",
            id="the leader was asked to leave and has a successor",
        ),
        pytest.param(
            STEADY,
            {"can": NO_TRANSFER, "n0": {"leaving": True}, "service": {"surges": False}},
            "Waiting for a new task in s0 to become ready.",
            id="the leader was asked to leave and has no successor",
        ),
    ],
)
def test_voter_is_stopped_before_removal_only_if_a_normal_swap_is_impossible(text, keys, next_step):
    assert describe_move(text, **keys) == next_step


def test_step_includes_its_reason():
    assert choose_move(SERVICE_PER_NODE).reason == "The node can be replaced safely."
    assert choose_move(SERVICE_PER_NODE, n1=DOWN).reason == "The node is unhealthy."
    assert (
        choose_move(SERVICE_PER_NODE, n1=reporting(sole_copies=tuple("abcdef"))).reason
        == "This node has the only copy of a, b, c, d, e."
    )
    assert (
        choose_move(THREE_OLD_ONE_NEW, can=AUTO_PROMOTES).reason
        == "The node can be replaced safely."
    )
    assert (
        choose_move(THREE_OLD_ONE_NEW, can=AUTO_PROMOTES, n1=DOWN).reason
        == "The node is unhealthy."
    )


def test_the_node_that_bakes_gets_the_leadership_while_all_are_healthy():
    gate, text = replace(BAKING, leader="n2"), "good0 good0 new1 > new1"
    assert describe_move(text, gate) == "transfer n2"
    assert (
        choose_move(text, gate, leader="n2").step is choose_move(text, gate, n1=DOWN).step is None
    )


def test_hold_does_not_block_removing_a_stopping_voter_to_save_the_quorum():
    text = "good0 good0:stopping good0:stopping"
    assert describe_move(text, HELD, n0=UNLOCKED, n1=STOPPING, n2=STOPPING) == "remove n1"
    assert choose_move(text, HELD, n1=STOPPING, n2=STOPPING, **STATIC).step is None


@pytest.mark.parametrize(
    ("text", "gate", "keys", "next_step"),
    [
        pytest.param(
            f"{STEADY} good0:failed",
            HELD,
            {"n3": DEAD},
            "remove n3",
            id="a dead member remains during a hold",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            None,
            {"n3": NOT_A_MEMBER},
            "admit n3",
            id="the successor has not joined",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW, None, {"n3": UNLOCKED}, "remove n1", id="the successor votes"
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            None,
            {"n3": NOT_A_MEMBER, "n1": DOWN},
            "remove n1",
            id="an old voter is down before the successor joins",
        ),
        pytest.param(
            THREE_OUTDATED,
            None,
            {"n1": DOWN},
            None,
            id="an old voter is down and there is no successor",
        ),
        pytest.param(
            "good0 new1 new1 new1 > new1",
            None,
            {"n3": UNLOCKED},
            "transfer n1",
            id="the last old node leads",
        ),
        pytest.param(
            "good0 new1 new1 new1 > new1",
            None,
            {"n3": UNLOCKED, "can": replace(AUTO_PROMOTES, leadership_transfer=False)},
            "release n0",
            id="the last old node leads and leadership cannot be transferred",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            BAKING,
            {"n3": NOT_A_MEMBER},
            None,
            id="a bake before the successor joins",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            BAKING,
            {"n3": NOT_A_MEMBER, "desired": 4, "policy": Policy(voters="odd")},
            None,
            id="a bake with four tasks when the voter count must be odd",
        ),
        pytest.param(
            THREE_OLD_TWO_NEW,
            None,
            {"n3": NOT_A_MEMBER, "n4": AS_LEARNER},
            "admit n4",
            id="one of two successors is a learner",
        ),
        pytest.param(
            "good0 > new1 | new1",
            None,
            {"n1": NOT_A_MEMBER},
            None,
            id="a new node of its own service has not joined",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            None,
            {
                "n3": NOT_A_MEMBER,
                "n0": LAGS,
                "can": replace(AUTO_PROMOTES, leadership_transfer=False),
            },
            "release n0",
            id="the leader lags and leadership cannot be transferred",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            HELD,
            {"n3": UNLOCKED | reporting(sole_copies=("orders",))},
            "drain n3",
            id="the successor has the only copy of some data during a hold",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            HELD,
            {"n3": UNLOCKED, "n1": reporting(sole_copies=("orders",))},
            None,
            id="an old voter has the only copy of some data during a hold",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            None,
            {"n3": UNLOCKED | reporting(sole_copies=("orders",)), "service": {"may_retire": False}},
            None,
            id="the successor of a bad version has the only copy of some data",
        ),
        pytest.param(
            "good0 > new1 | good0 > new1 | good0 new1 > new1",
            None,
            {"n3": NOT_A_MEMBER, "service": {"surges": True}},
            None,
            id="a successor starts in one of three single-node services",
        ),
        pytest.param(
            f"{STEADY} good0",
            None,
            {"n3": NOT_A_MEMBER, "desired": 4},
            "admit n3",
            id="a scale-out",
        ),
        pytest.param(
            f"{STEADY} good0",
            None,
            {"n3": NOT_A_MEMBER, "desired": 4, "n2": DOWN},
            None,
            id="a scale-out while a voter is down",
        ),
        pytest.param(
            f"{STEADY} good0",
            None,
            {"n3": NOT_A_MEMBER, "desired": 4, "policy": Policy(voters="odd")},
            None,
            id="a scale-out to four when the voter count must be odd",
        ),
        pytest.param(
            "good0 | good0 new1 > new1 | good0 | > new1",
            None,
            {"n2": NOT_A_MEMBER},
            None,
            id="a successor waits while another service has no task",
        ),
        pytest.param(
            STEADY,
            None,
            {"n1": NOT_A_MEMBER, "n2": NOT_A_MEMBER},
            "admit n1",
            id="two of three nodes have not joined",
        ),
        pytest.param(
            "good0 new1 new1 > new1",
            None,
            {"n1": NOT_A_MEMBER, "n2": NOT_A_MEMBER},
            None,
            id="two new nodes have not joined the last old one",
        ),
        pytest.param(
            STEADY, None, {"n2": NOT_A_MEMBER}, "admit n2", id="one of three nodes has not joined"
        ),
        pytest.param(
            STEADY,
            None,
            {"n2": NOT_A_MEMBER, "n1": LAGS},
            None,
            id="a node has not joined and a voter lags",
        ),
    ],
)
def test_next_step_for_a_server_that_promotes_members_automatically(text, gate, keys, next_step):
    move = choose_move(text, gate, **{"can": AUTO_PROMOTES} | keys)
    assert (move.step and f"{move.step.kind} {move.step.address}") == next_step


def test_auto_promoting_servers_dead_member_is_removed_unless_leader_or_static():
    """``shared`` means that any execution or reconciler may take the step."""
    text = f"{STEADY} good0:failed"
    assert list_move_flags(text, can=AUTO_PROMOTES, n3=DEAD) == "shared pending"
    assert list_move_flags(text, n3=DEAD) == "pending"
    assert choose_move(text, can=AUTO_PROMOTES, n3=DEAD, **STATIC).step is None
    assert choose_move(text, can=AUTO_PROMOTES, n3={"task": None}, leader="n3").step is None


@pytest.mark.parametrize(
    ("text", "gate", "keys", "next_step"),
    [
        pytest.param(
            THREE_OLD_ONE_NEW,
            None,
            {"n3": NOT_A_MEMBER},
            "admit n3",
            id="the successor has not joined",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            None,
            {"n3": STARTING},
            "Waiting for a new task in s0 to become ready.",
            id="the successor is starting",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            None,
            {"n3": NOT_A_MEMBER | {"other_cluster": "is elsewhere"}},
            "Waiting for a new task in s0 to become ready.",
            id="the successor belongs to another cluster",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            None,
            {"n3": AS_LEARNER},
            "promote n3",
            id="the successor is a learner",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW, None, {"n3": UNLOCKED}, "remove n1", id="the successor votes"
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            HELD,
            {"n3": AS_LEARNER},
            "remove n3",
            id="a hold while the successor is a learner",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            HELD,
            {"n3": UNLOCKED},
            "remove n3",
            id="a hold while the successor votes without a lock",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            HELD,
            {"n3": UNLOCKED, "n2": DOWN},
            "remove n2",
            id="a hold while an old voter is down",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            HELD,
            {"n3": UNLOCKED | LAGS},
            "remove n3",
            id="a hold while the successor lags",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW, HELD, {}, "remove n1", id="a hold after the successor was locked"
        ),
        pytest.param(
            "new1 good0 good0 good0 > new1",
            HELD,
            {"leader": "n1"},
            "remove n2",
            id="a hold with a locked successor that is listed first",
        ),
        pytest.param(
            "good0 | good0 | good0 new1 > new1",
            HELD,
            {},
            "remove n2",
            id="a hold with a locked successor in the only deploying service",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW, None, {"n3": UNLOCKED | LAGS}, "n3 lags.", id="the successor lags"
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            BAKING,
            {"n3": UNLOCKED | LAGS},
            "n3 lags.",
            id="the successor lags during a bake",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            None,
            {"n3": UNLOCKED, "service": {"may_retire": False}},
            "remove n3",
            id="the successor has a bad version",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            None,
            {"n3": NOT_A_MEMBER, "n1": DOWN},
            "remove n1",
            id="an old voter is down before the successor joins",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            None,
            {"n3": AS_LEARNER, "n1": LAGS},
            "remove n1",
            id="an old voter lags while the successor is a learner",
        ),
        pytest.param(
            STEADY, None, {"n2": AS_LEARNER}, "lock n2", id="a learner at rest has no lock"
        ),
        pytest.param(
            "good0 good0 new1 > new1",
            None,
            {"n2": AS_LEARNER, "service": {"may_retire": False}},
            "remove n2",
            id="a learner of a bad version",
        ),
        pytest.param(
            f"good0 {THREE_OLD_ONE_NEW}",
            None,
            {"n4": AS_LEARNER, "n1": LAGS, "desired": 4},
            "promote n4",
            id="one of four old voters lags while the successor is a learner",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            None,
            {"n3": NOT_A_MEMBER, "n1": DOWN, "can": VOTES_AT_ONCE},
            "remove n1",
            id="an old voter is down and new members vote at once",
        ),
        pytest.param(
            "good0 > new1 | good0 > new1 | good0 new1 > new1",
            HELD,
            {},
            "remove n2",
            id="a hold with a locked successor while all services deploy",
        ),
        pytest.param(
            STEADY,
            None,
            {"n2": AS_LEARNER | {"locked_until": FAR_FUTURE}},
            "promote n2",
            id="a learner at rest has a lock",
        ),
        pytest.param(
            STEADY,
            None,
            {"n2": NOT_A_MEMBER, "can": replace(ETCD, learners_at_a_time=0)},
            "admit n2",
            id="a node joins a server without learners",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            None,
            {"n3": NOT_A_MEMBER, "n1": LAGS, "can": replace(ETCD, learners_at_a_time=0)},
            "remove n1",
            id="an old voter lags on a server without learners",
        ),
        pytest.param(
            "good0 new1 new1 new1 > new1",
            None,
            {"n3": AS_LEARNER, "can": NO_TRANSFER},
            "promote n3",
            id="the last successor is a learner and leadership cannot be transferred",
        ),
    ],
)
def test_a_swap_is_finished_or_undone(text, gate, keys, next_step):
    assert describe_move(text, gate, **keys) == next_step


@pytest.mark.parametrize(
    ("keys", "chosen"),
    [
        pytest.param({}, "n3", id="no preference"),
        pytest.param(
            {"n3": NOT_A_MEMBER | {"instance": "i-2"}}, "n3", id="the first has its own instance"
        ),
        pytest.param(
            {"n4": AS_LEARNER | {"zone": "b"}},
            "n4",
            id="the second is already a learner in another zone",
        ),
        pytest.param({"n3": NOT_A_MEMBER | {"zone": "b"}}, "n4", id="the first is in another zone"),
        pytest.param(
            {"n0": {"instance": "i-1"}, "n3": NOT_A_MEMBER | {"instance": "i-1"}},
            "n4",
            id="the first shares an instance with a voter that stays",
        ),
        pytest.param(
            {"n1": {"instance": "i-1"}, "n3": NOT_A_MEMBER | {"instance": "i-1"}},
            "n3",
            id="the first shares an instance with the voter that leaves",
        ),
    ],
)
def test_successor_is_preferred_in_the_old_voters_zone_and_on_a_separate_instance(keys, chosen):
    kind, address = describe_move(
        THREE_OLD_TWO_NEW, **{"n3": NOT_A_MEMBER, "n4": NOT_A_MEMBER} | keys
    ).split()
    assert kind in ("admit", "promote")
    assert address == chosen


@pytest.mark.parametrize(
    ("keys", "chosen"),
    [
        pytest.param({}, "n2", id="no preference"),
        pytest.param({"n3": AS_LEARNER | {"spot": True}}, "n3", id="a learner on Spot capacity"),
        pytest.param(
            {"n2": NOT_A_MEMBER | {"spot": True}}, "n3", id="the first is on Spot capacity"
        ),
        pytest.param(
            {"n0": {"instance": "i-1"}, "n2": NOT_A_MEMBER | {"instance": "i-1"}},
            "n3",
            id="the first shares an instance with a voter",
        ),
        pytest.param(
            {"n3": NOT_A_MEMBER | {"zone": "b"}}, "n3", id="the second is in another zone"
        ),
    ],
)
def test_missing_voter_is_chosen_by_learner_status_capacity_type_and_placement(keys, chosen):
    text = "good0 good0 new1 new1 > new1"
    kind, address = describe_move(text, **{"n2": NOT_A_MEMBER, "n3": NOT_A_MEMBER} | keys).split()
    assert kind in ("admit", "lock")
    assert address == chosen


def test_while_tasks_are_outdated_any_new_one_may_be_the_successor():
    others = {f"n{n}": NOT_A_MEMBER | {"zone": str(n)} for n in (3, 4, 5)}
    text = "good0 good0 good0 new1 new1 new1 new1 > new1"
    assert describe_move(text, **others, n6=NOT_A_MEMBER | {"spot": True}) == "admit n6"


def test_choice_of_successor_does_not_depend_on_listing_order():
    seen = build_observation(THREE_OLD_TWO_NEW, desired=3, n3=NOT_A_MEMBER, n4=NOT_A_MEMBER)
    turned = replace(seen.analysis.observation, nodes=seen.analysis.observation.nodes[::-1])
    move = next_move(replace(seen.analysis, observation=turned), seen.tasks, None, managed=True)
    assert move.step.address == "n3"


def test_only_a_voter_that_is_down_and_due_makes_room_for_a_learner_without_a_slot():
    taken = NOT_A_MEMBER | {"locked_until": FAR_FUTURE, "ready": False} | PROTECTED_EXTERNALLY
    assert (
        describe_move(THREE_OLD_TWO_NEW, desired=4, n2=LAGS, n3=AS_LEARNER, n4=taken)
        == "promote n3"
    )
    assert describe_move(THREE_OLD_TWO_NEW, n1=UNLOCKED, n3=AS_LEARNER, n4=taken) != "remove n1"


def test_handover_planner_sees_kept_nodes_as_locked_so_it_only_changes_membership(monkeypatch):
    asked = []
    monkeypatch.setattr(
        membership, "plan_handover", lambda *given: asked.append(given) or plan_handover(*given)
    )
    text = "good0 good0 good0 new1 new1 good0:failed > new1"
    foreign = (
        NOT_A_MEMBER | {"locked_until": FAR_FUTURE, "colour": Colour.GREEN} | PROTECTED_EXTERNALLY
    )
    choose_move(
        text,
        n2=UNLOCKED,
        n3=NOT_A_MEMBER | {"colour": Colour.GREEN},
        n4=foreign,
        n5=DEAD | AS_LEARNER,
    )
    ((seen, goal, *_),) = asked
    kept, free = (Colour.BLUE, math.inf, math.inf), (Colour.GREEN, None, None)
    locks = [(one.colour, one.locked_until, one.foreign_until) for one in seen.nodes]
    assert locks == [kept, kept, kept, kept, free, (Colour.BLUE, None, None)]
    assert (goal.voters, seen.desired, seen.wanted_voters) == ({"n0", "n1", "n3"}, 6, 3)
    choose_move("good0 good0 good0:failed", n2=DEAD, desired=5)
    seen = asked[1][0]
    assert (seen.nodes[2].locked_until, seen.desired, seen.wanted_voters) == (None, 5, 5)


def test_a_node_is_admitted_only_in_a_service_that_lacks_a_voter():
    assert (
        describe_move("good0 | good0 new1 > new1 | good0", n2=NOT_A_MEMBER, n3=NOT_A_MEMBER)
        == "admit n3"
    )


@pytest.mark.parametrize(
    ("old", "new", "proving", "admits"),
    [
        pytest.param(2, 1, "n2 n3", False, id="two old voters and an unbaked new one"),
        pytest.param(
            2, 1, "n2", True, id="two old voters, a new one and a candidate that has baked"
        ),
        pytest.param(2, 0, "n2", True, id="two old voters and no new one"),
        pytest.param(1, 0, "n1", True, id="a single old voter"),
        pytest.param(3, 1, "n3 n4", True, id="three old voters and an unbaked new one"),
        pytest.param(1, 2, "n1 n2 n3", True, id="the new version already has a majority"),
    ],
)
def test_a_version_that_bakes_does_not_take_the_old_ones_quorum(old, new, proving, admits):
    """``old`` and ``new`` count each version's voters, and ``proving`` lists the nodes that haven't
    baked."""
    text, spare = f"{'good0 ' * old}{'new1 ' * (new + 1)}> new1", f"n{old + new}"
    found = describe_move(text, BAKING, desired=5, proving=proving.split(), **{spare: NOT_A_MEMBER})
    assert (found == f"admit {spare}") is admits


@pytest.mark.parametrize(
    ("gate", "keys", "removes"),
    [
        (None, {}, True),
        (BAKING, {}, False),
        (BAKING, {"service": {"unproven": "n1"}}, True),
        (None, {"n1": DOWN | PROTECTED_EXTERNALLY}, False),
        (None, {"n1": {}, "n3": DOWN}, False),
    ],
)
def test_an_outdated_voter_that_hangs_makes_room_for_a_new_one(gate, keys, removes):
    text = "good0 good0 good0 new1 new1 > new1"
    found = choose_move(text, gate, desired=5, **{"n1": DOWN, "n4": NOT_A_MEMBER} | keys)
    assert bool(found.step and found.step.kind == "remove") is removes


# While there is no step


@pytest.mark.parametrize(
    ("text", "gate", "keys", "expected"),
    [
        pytest.param(STEADY, None, {}, "at_rest is_fully_healthy", id="healthy at rest"),
        pytest.param(
            THREE_OUTDATED, HELD, {}, "at_rest is_fully_healthy", id="outdated nodes during a hold"
        ),
        pytest.param(STEADY, None, {"n1": DOWN}, "at_rest", id="a voter is down"),
        pytest.param(STEADY, None, {"n2": STARTING}, "at_rest pending", id="a node is starting"),
        pytest.param(
            STEADY,
            None,
            {"n2": STARTING, "service": {"may_retire": False}},
            "at_rest",
            id="a node of a bad version is starting",
        ),
        pytest.param(
            EACH_STEADY,
            None,
            {"n2": STARTING},
            "at_rest pending",
            id="a node is starting in its own service",
        ),
        pytest.param(
            EACH_STEADY,
            None,
            {"n2": STARTING, "service": {"s2": {"may_retire": False}}},
            "at_rest",
            id="a node of a bad version is starting in its own service",
        ),
        pytest.param(
            STEADY,
            None,
            {"desired": 4, "policy": Policy(voters="odd")},
            "at_rest is_fully_healthy",
            id="four tasks are desired when the voter count must be odd",
        ),
        pytest.param(
            STEADY,
            None,
            {"n1": {"leaving": True}},
            "at_rest is_fully_healthy pending",
            id="a node was asked to leave",
        ),
        pytest.param(
            STEADY,
            None,
            {"cluster": {"replacement": Replacement("1", 3, 0)}},
            "at_rest is_fully_healthy pending",
            id="a node replacement was requested",
        ),
        pytest.param(STEADY, None, {"n1": UNLOCKED}, "shared pending", id="a voter is unlocked"),
        pytest.param(STEADY, None, UNSUPPORTED, "pending", id="the cluster is unsupported"),
        pytest.param(
            f"{EACH_STEADY} | good0",
            HELD,
            {"n3": STARTING, "policy": Policy(voters="3")},
            "at_rest is_fully_healthy",
            id="a fourth service starts a node during a hold",
        ),
        pytest.param(
            "good0 good0 | good0 | good0",
            None,
            STATIC,
            "at_rest is_fully_healthy",
            id="a static node has a twin",
        ),
        pytest.param(
            "good0:failed",
            None,
            UNSUPPORTED,
            "",
            id="the only task of an unsupported cluster has failed",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW, None, {"n3": UNLOCKED | LAGS}, "pending", id="the successor lags"
        ),
        pytest.param(
            "good0 good0 | good0 | > new1",
            HELD,
            STATIC,
            "at_rest",
            id="a static node has a twin and another has no task during a hold",
        ),
    ],
)
def test_move_flags_report_whether_the_cluster_is_settled_and_a_step_may_follow(
    text, gate, keys, expected
):
    """``at_rest``: no membership change is under way. ``is_fully_healthy``: all voters are also
    healthy. ``pending``: a step may follow without an ECS event. ``shared``: any reconciler may
    take the step."""
    assert list_move_flags(text, gate, **keys) == expected


@pytest.mark.parametrize(
    ("text", "keys", "awaited"),
    [
        pytest.param(STEADY, {}, "", id="healthy at rest"),
        pytest.param(STEADY, UNSUPPORTED, "It is odd.", id="the cluster is unsupported"),
        pytest.param(
            STEADY,
            {"n0": DOWN, "n1": DOWN, "n2": DOWN},
            "No member responded.",
            id="all nodes are down",
        ),
        pytest.param(
            "new1 good0 new1 > new1",
            {"n0": reporting(no_space_reason="is full")},
            "n0 is full, so n1 cannot be replaced yet.",
            id="a new node is full",
        ),
        pytest.param(
            "new1 good0 new1 > new1",
            {"n0": reporting(damaged=("id-n2",))},
            "A server alarm reports corrupt data",
            id="a node is corrupt",
        ),
        pytest.param(
            STEADY,
            {"cluster": {"incomplete": ("A stream lacks a replica.",)}},
            "A stream lacks a replica.",
            id="a stream lacks a replica",
        ),
        pytest.param(
            SERVICE_PER_NODE,
            {"n0": reporting(needed="has the only copy"), **DECLARED},
            "n0 has the only copy.",
            id="a declared node has the only copy",
        ),
        pytest.param(
            STEADY,
            {"n2": UNLOCKED, "desired": 2},
            "Cannot lock n2: ECS protects at most desiredCount tasks.",
            id="a voter cannot be locked",
        ),
        pytest.param(
            STEADY,
            {"desired": 2},
            "The desired count is 2, but the cluster needs 3 voters.",
            id="the desired count is too low",
        ),
        pytest.param(
            "new1 good0 new1 > new1",
            {"n1": PROTECTED_EXTERNALLY},
            "Another user or tool has enabled scale-in protection on n1.",
            id="the last old node is protected externally",
        ),
        pytest.param(
            "new1 new1 new1 good0 > new1",
            {"n3": NOT_A_MEMBER},
            "Old tasks are still running: n3.",
            id="an old task is no longer a member",
        ),
        pytest.param(
            THREE_OUTDATED,
            {"service": {"may_retire": False}},
            "Old tasks are still running: n0, n1, n2.",
            id="the new version is bad",
        ),
    ],
)
def test_move_without_a_step_reports_the_reason_for_waiting(text, keys, awaited):
    found = describe_move(text, **keys)
    assert found.startswith(awaited)
    assert bool(found) == bool(awaited)


def test_wait_reason_only_considers_the_next_node_to_replace():
    assert describe_move(THREE_OUTDATED, HELD, n0=reporting(damaged=("id-n1",))).startswith(
        "Old tasks"
    )


def test_no_step_is_chosen_if_all_services_are_missing():
    move = next_move(build_observation("good0:failed").analysis, [], None, managed=True)
    assert (move.step, move.due) == (None, ())


def test_new_node_becomes_a_voter_without_locks_during_an_unlock():
    free = {"n0": UNLOCKED, "n1": UNLOCKED, "service": {"unlocked": "n0 n1 n2"}}
    assert describe_move(STEADY, n2=AS_LEARNER, **free) == "promote n2"
    assert describe_move(STEADY, n2=NOT_A_MEMBER, can=AUTO_PROMOTES, **free) == "admit n2"
    assert (
        describe_move(STEADY, n2=AS_LEARNER | {"locked_until": FAR_FUTURE}, desired=4)
        == "promote n2"
    )


def test_a_voter_that_is_cut_off_is_removed_before_anybody_is_admitted():
    text, cut_off = "good0 good0 good0 good0 new1 > new1", reporting(leader=None)
    assert describe_move(text, desired=5, n1=cut_off, n4=NOT_A_MEMBER) == "remove n1"


def test_a_gate_does_not_hold_the_tasks_that_it_exempts():
    assert choose_move(SERVICE_PER_NODE, BAKING, **STATIC).step is None
    assert (
        describe_move(SERVICE_PER_NODE, replace(BAKING, exempt=frozenset({"s1/good0/0"})), **STATIC)
        == "release n1"
    )


def test_an_exempt_voter_that_hangs_is_removed_so_that_a_successor_can_join():
    keys = {"n2": DOWN, "n3": NOT_A_MEMBER}
    assert choose_move(THREE_OLD_ONE_NEW, BAKING, **keys).step is None
    assert (
        describe_move(THREE_OLD_ONE_NEW, replace(BAKING, exempt=frozenset({"s0/good0/2"})), **keys)
        == "remove n2"
    )


def test_a_voter_that_its_server_needs_stays_locked():
    assert describe_move(SERVICE_PER_NODE, **STATIC) == "release n1"
    assert (
        describe_move(SERVICE_PER_NODE, n1=reporting(needed="has the only copy"), **STATIC)
        == "n1 has the only copy."
    )
