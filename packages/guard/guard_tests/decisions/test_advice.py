"""Tests the advice in notifications and ``status``, protection gaps, and reminders.

A *gap* is a reason why the guard can't fully protect the cluster.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names. Nodes are named n0, n1 and so on in task
order, and n0 leads. Each is a healthy, locked voter unless an override such as ``n1=DOWN`` changes
that; see ``observations``. ``known`` is the deployment's record.

``TWO_DOWN`` makes n1 and n2 unresponsive. ``LOCAL`` is a member list that no quorum has confirmed,
and ``RESTORING`` marks an external rollback.
"""

import functools
from dataclasses import replace

import pytest

from guard_tests.decisions.sample_advice import FIVE_SERVICE_RECORD, HELD, find_gaps_by_code
from guard_tests.decisions.sample_decisions import (
    ALL_OLD,
    MANAGED,
    NONE_REPLACED,
    ONE_REPLACED,
    ONE_TO_ROLL_BACK,
    RESTORING,
    STATIC,
    rolling_back_record,
    three_service_record,
)
from guard_tests.decisions.sample_outages import (
    ALL_LEADERLESS,
    DECLARED,
    SEES_NO_LEADER,
    TWO_DOWN,
    TWO_DOWN_NO_LEADER,
)
from guard_tests.observations import DEAD, DOWN, UNLOCKED, build_observation, reporting
from guard_tests.situations import per_service, version
from quorumshift.domain import reminders
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.deployment.progress import EndedBy
from quorumshift.domain.identity import Identity
from quorumshift.domain.reconciler.gaps import QUORUM_LOST, ProtectionGap
from quorumshift.domain.unlock import Unlock
from quorumshift_guard.decisions.advice import WITHOUT_SNAPSHOT, next_step, with_advice
from quorumshift_guard.decisions.availability import (
    can_deploy_while_unhealthy,
    find_static_outage,
    is_down,
    why_no_quorum,
)
from quorumshift_guard.decisions.current_deployment import find_held_record
from quorumshift_guard.decisions.gaps import find_guard_gaps, find_hold_gaps
from quorumshift_guard.decisions.identity import block_changes_if_unguarded, find_unguarded_voters
from quorumshift_guard.model.record import RecordStatus
from quorumshift_guard.model.state import Watch

LOCAL = {"cluster": {"membership": MemberListSource.LOCAL}}
UNLOCK = {"unlock": Unlock(0, 2000, {})}
WAITS = "good0 > new1 | good0 > new1 | good0 > new1 | new1"
FIVE_BACK = "good0 | good0 | good0 | new1:sick > good2 | new1 > good2"
FIVE_ROLLING_BACK = replace(
    FIVE_SERVICE_RECORD, status=RecordStatus.ROLLING_BACK, failed_deployment_ids=("new1",)
)
STARTING = {**DOWN, **UNLOCKED}
LATE_FAILURE = Watch("r-1", 2000, failure="it hangs")


def get_advice(text, known=None, settings=STATIC, state=None, **keys):
    observed = build_observation(text, known, **{"desired": 1} | keys)
    return next_step(replace(observed, state=replace(observed.state, **state or {})), settings)


@pytest.mark.parametrize(
    ("text", "known", "keys", "said"),
    [
        pytest.param(ALL_OLD, None, {}, "", id="healthy at rest"),
        pytest.param(
            NONE_REPLACED,
            three_service_record(),
            TWO_DOWN,
            "`quorumshift unlock s1 s2`",
            id="two nodes are down during a deployment",
        ),
        pytest.param(
            NONE_REPLACED,
            three_service_record(**HELD),
            TWO_DOWN,
            "`quorumshift unlock s1 s2`",
            id="two nodes are down during a hold",
        ),
        pytest.param(
            NONE_REPLACED,
            three_service_record(**HELD, ended_by=EndedBy.CHECK),
            TWO_DOWN_NO_LEADER,
            "deploy a fix",
            id="no quorum in a failed deployment that replaced no node",
        ),
        pytest.param(
            ONE_REPLACED,
            three_service_record(**HELD, ended_by=EndedBy.CHECK),
            TWO_DOWN_NO_LEADER,
            "",
            id="no quorum in a failed deployment that replaced one node",
        ),
        pytest.param(
            ALL_OLD,
            None,
            {"n1": reporting(unhealthy_reason="is cut off"), **DECLARED},
            "`quorumshift replace s1`",
            id="a declared node is cut off",
        ),
        pytest.param(
            ALL_OLD, None, {"n1": DOWN}, "`quorumshift replace s1`", id="one node is down at rest"
        ),
        pytest.param(
            ALL_OLD,
            None,
            {"n1": DOWN, **DECLARED},
            "`quorumshift replace s1`",
            id="one declared node is down at rest",
        ),
        pytest.param(
            ALL_OLD,
            None,
            TWO_DOWN_NO_LEADER,
            "`quorumshift replace s1`",
            id="two nodes are down and the third has no leader at rest",
        ),
        pytest.param(
            "good0 | good0 | new1 > good2",
            rolling_back_record(),
            {"n1": DOWN},
            "`quorumshift replace s1`",
            id="an old node is down during a rollback",
        ),
        pytest.param(
            "good0 | good0 | new1 > good2",
            rolling_back_record(),
            ALL_LEADERLESS,
            "deploy a fix",
            id="no leader with one node left to roll back",
        ),
        pytest.param(
            "good0 | new1 > good2 | new1 > good2",
            rolling_back_record(),
            ALL_LEADERLESS,
            "`quorumshift unlock s1 s2`",
            id="no leader with two nodes left to roll back",
        ),
        pytest.param(
            ALL_OLD,
            None,
            {"n1": SEES_NO_LEADER},
            "`quorumshift replace s1`",
            id="one node has no leader at rest",
        ),
        pytest.param(
            ALL_OLD,
            None,
            {"n1": SEES_NO_LEADER, **DECLARED},
            "",
            id="one declared node has no leader at rest",
        ),
        pytest.param(
            ALL_OLD, None, ALL_LEADERLESS, "deploy a fix", id="no node has a leader at rest"
        ),
        pytest.param(ALL_OLD, None, {"n1": STARTING}, "", id="a node is starting at rest"),
        pytest.param(
            ALL_OLD,
            None,
            {"n1": DOWN, **LOCAL},
            "",
            id="a node is down and the member list is only local",
        ),
        pytest.param(
            ONE_REPLACED,
            three_service_record(),
            {"n1": DOWN},
            "",
            id="the guard replaces an outdated node that is down",
        ),
        pytest.param(
            ONE_REPLACED,
            three_service_record(),
            {"n2": DOWN},
            "",
            id="the guard evaluates a new node that is down",
        ),
        pytest.param(
            ALL_OLD,
            None,
            TWO_DOWN,
            "`quorumshift doctor`",
            id="two nodes are unreachable but the third has a leader",
        ),
        pytest.param(
            ALL_OLD,
            None,
            {**TWO_DOWN_NO_LEADER, "n1": STARTING, "n2": STARTING},
            "s2. If the nodes are broken, deploy a fix",
            id="two nodes are starting without a quorum at rest",
        ),
        pytest.param(
            "new1 | new1 | new1",
            three_service_record(),
            TWO_DOWN_NO_LEADER,
            "s2. If the nodes are broken, deploy a fix",
            id="two nodes are down after all were replaced",
        ),
        pytest.param(
            "good0 | > good0 | > good0",
            None,
            {},
            "why s1 and s2 cannot start",
            id="two services have no task",
        ),
        pytest.param(
            ALL_OLD, None, {"state": UNLOCK}, "`quorumshift resume`", id="an unlock is active"
        ),
        pytest.param(
            ALL_OLD,
            None,
            {"state": UNLOCK, **TWO_DOWN},
            "`quorumshift resume`",
            id="an unlock is active and two nodes are down",
        ),
        pytest.param(
            f"{ONE_REPLACED}@761",
            three_service_record(),
            {**TWO_DOWN_NO_LEADER, "n2": STARTING},
            "wait for the new task in s2",
            id="the new task still has time to start",
        ),
        pytest.param(
            f"{ONE_REPLACED}@760",
            three_service_record(),
            {**TWO_DOWN_NO_LEADER, "n2": STARTING},
            "s2. If the task is broken, deploy a fix",
            id="the new task has used up its time to start",
        ),
        pytest.param(
            ONE_REPLACED,
            three_service_record(),
            {"n0": DOWN, "n1": DOWN, "n2": STARTING},
            "`quorumshift unlock s0 s1`",
            id="both old nodes are down while the new one starts",
        ),
        pytest.param(
            NONE_REPLACED,
            three_service_record(),
            {**TWO_DOWN_NO_LEADER, "n2": STARTING},
            "`quorumshift unlock s1 s2`",
            id="one outdated node is down and another is unlocked",
        ),
        pytest.param(
            f"{WAITS} | > new1",
            FIVE_SERVICE_RECORD,
            {**TWO_DOWN_NO_LEADER, "n3": STARTING},
            "`quorumshift unlock s1 s2`",
            id="two of five nodes are down and one has no task",
        ),
        pytest.param(
            ONE_TO_ROLL_BACK,
            rolling_back_record(),
            {"n0": DOWN, **TWO_DOWN},
            "`quorumshift unlock s2`",
            id="all nodes are down with one left to roll back",
        ),
        pytest.param(
            ONE_TO_ROLL_BACK,
            rolling_back_record(),
            TWO_DOWN_NO_LEADER,
            "`quorumshift unlock s2`",
            id="two nodes are down with one left to roll back",
        ),
        pytest.param(
            FIVE_BACK,
            FIVE_ROLLING_BACK,
            {**TWO_DOWN_NO_LEADER, "n0": DOWN, "n3": DOWN, "n4": SEES_NO_LEADER},
            "deploy a fix",
            id="four of five nodes are down in a rollback and one has no leader",
        ),
        pytest.param(
            FIVE_BACK,
            FIVE_ROLLING_BACK,
            {"n0": DOWN, **TWO_DOWN, "n3": DOWN, "n4": DOWN},
            "unlock s3 s4`",
            id="all five nodes are down in a rollback",
        ),
        pytest.param(
            NONE_REPLACED,
            None,
            TWO_DOWN_NO_LEADER,
            "`quorumshift unlock s1 s2`",
            id="no quorum in a deployment that is not followed yet",
        ),
        pytest.param(
            ALL_OLD,
            three_service_record("good0 good0 good0", **RESTORING),
            {**TWO_DOWN_NO_LEADER, "n1": STARTING, "n2": STARTING},
            "deploy a fix",
            id="two nodes are starting while the good version is restored",
        ),
        pytest.param(
            "good0 | good0 | good0 > new1",
            three_service_record("- - new1"),
            ALL_LEADERLESS,
            "`quorumshift unlock s2`",
            id="no leader and only one service is deploying",
        ),
        pytest.param(
            ONE_REPLACED,
            three_service_record(),
            {**TWO_DOWN_NO_LEADER, "n2": SEES_NO_LEADER | UNLOCKED, "n0": DOWN},
            "`quorumshift unlock s0 s1`",
            id="both old nodes are down and the new one has no leader",
        ),
        pytest.param(
            ONE_REPLACED,
            three_service_record(
                failed_deployment_ids=("new1",),
                started_externally=True,
                ignores_alarms_and_freeze=True,
            ),
            {"n2": DOWN},
            "",
            id="the new node of a failed version is down",
        ),
        pytest.param(
            ALL_OLD,
            three_service_record("good0 good0 good0", **RESTORING),
            {"n1": DOWN},
            "`quorumshift replace s1`",
            id="a node is down while the good version is restored",
        ),
        pytest.param(
            "new1 | new1 | new1",
            three_service_record(status=RecordStatus.SUCCEEDED),
            {"state": {"watch": LATE_FAILURE}},
            "`quorumshift rollback`",
            id="a failure after a successful deployment",
        ),
        pytest.param(
            ALL_OLD,
            None,
            {"state": {"watch": LATE_FAILURE}, "n1": DOWN},
            "`quorumshift rollback`",
            id="a late failure and a node that is down",
        ),
        pytest.param(
            ALL_OLD,
            None,
            {"state": {"watch": replace(LATE_FAILURE, irreversible=True)}},
            "a fixed version",
            id="a late failure of an irreversible upgrade",
        ),
        pytest.param(
            ONE_REPLACED,
            three_service_record(),
            {"state": {"watch": LATE_FAILURE}},
            "",
            id="a late failure while the next deployment runs",
        ),
        pytest.param(
            ALL_OLD,
            None,
            {"state": {"watch": Watch("r-1", 2000)}},
            "",
            id="the last deployment is watched and has not failed",
        ),
    ],
)
def test_advice_for_static_nodes_matches_the_failure(text, known, keys, said):
    """``said`` is part of the expected advice, or empty if there should be none. A task created at
    second 760 (``@760``) has just used up its 240 seconds to start."""
    found = get_advice(text, known, **keys)
    has_command = "`quorumshift " in found
    assert said in found, found
    assert bool(found) == bool(said), found
    assert has_command == ("`" in said), found


@pytest.mark.parametrize(
    ("keys", "state", "takes"),
    [
        ({"n1": DOWN}, {}, False),
        ({"n1": DOWN}, UNLOCK, True),
        (TWO_DOWN, {}, True),
        ({**TWO_DOWN, "n1": STARTING}, {}, False),
        ({**TWO_DOWN_NO_LEADER, "n1": STARTING}, {}, True),
    ],
)
def test_a_deployment_may_begin_in_an_outage_unless_it_could_stop_nodes_that_serve(
    keys, state, takes
):
    seen = build_observation(ALL_OLD, None, desired=1, **keys)
    assert (
        can_deploy_while_unhealthy(replace(seen, state=replace(seen.state, **state)), STATIC)
        is takes
    )


@pytest.mark.parametrize(
    ("began", "unlock", "fix"),
    [
        (761, None, False),
        (760, None, True),
        (0, Unlock(0, 761, {}), False),
        (0, Unlock(0, 760, {}), True),
    ],
)
def test_new_tasks_get_four_minutes_before_a_fix_is_advised(began, unlock, fix):
    """The four minutes count from the deployment's start, or from the end of the unlock (its second
    argument)."""
    known, keys = three_service_record(began=began), {**TWO_DOWN_NO_LEADER, "n1": STARTING}
    found = get_advice("new1 | new1 | new1", known, state={"unlock": unlock}, **keys)
    assert found.startswith("check the logs for s1 and s2")
    assert ("deploy a fix" in found) == fix


@pytest.mark.parametrize(
    ("text", "changes", "waits"),
    [
        pytest.param(NONE_REPLACED, {}, True, id="no node is replaced yet"),
        pytest.param(ONE_REPLACED, {}, True, id="one node is replaced"),
        pytest.param(
            NONE_REPLACED, {"snapshot_is_old": True}, False, id="the snapshot is only old"
        ),
        pytest.param("new1 | new1 | new1", {}, False, id="all nodes are replaced"),
    ],
)
def test_a_failed_snapshot_is_advised_on_only_while_a_node_waits_for_it(text, changes, waits):
    found = get_advice(text, three_service_record(lacks_snapshot="no leader", **changes))
    assert found == (WITHOUT_SNAPSHOT if waits else "")


def test_advice_for_managed_members_never_discards_the_remaining_data():
    """A managed member's data is lost when its task stops."""

    def managed(settings=MANAGED, **keys):
        return get_advice("good0 good0 good0", None, settings, desired=3, **keys)

    assert "`quorumshift replace 1`" in managed(n1=DOWN)
    assert "find out why n1 and n2 did not respond" in managed(**TWO_DOWN_NO_LEADER, **LOCAL)
    assert "recover manually" in managed(n1=DEAD, n2=DEAD, **LOCAL)
    recovers = replace(MANAGED, recovers=True)
    assert "`quorumshift recover`" in managed(recovers, n1=DEAD, n2=DEAD, **LOCAL)
    assert "`quorumshift doctor`" in managed(n0=DOWN, **TWO_DOWN)
    assert managed(n0=DOWN, **TWO_DOWN, cluster={"unsupported": ("It is odd.",)}) == managed() == ""


def test_lost_quorum_gap_uses_the_guards_advice_as_its_fix():
    lost, other = (
        ProtectionGap(QUORUM_LOST, "", "recover"),
        ProtectionGap("no-slots", "", "remove it"),
    )
    assert (with_advice(lost, "wait").fix, with_advice(other, "wait")) == ("wait", other)
    assert "check the node logs" in with_advice(lost, "").fix
    (gap,) = find_guard_gaps(
        build_observation(ALL_OLD, desired=1, **TWO_DOWN_NO_LEADER, **LOCAL), STATIC
    )
    assert "`quorumshift replace s1`" in gap.fix
    held = three_service_record(**HELD, ended_by=EndedBy.CHECK)
    (gap,) = find_guard_gaps(
        build_observation(ONE_REPLACED, held, desired=1, **TWO_DOWN_NO_LEADER, **LOCAL), STATIC
    )
    assert gap.fix == held.explain_hold_options()
    gone = replace(
        build_observation(ALL_OLD, desired=1, **TWO_DOWN_NO_LEADER, **LOCAL),
        missing_services=("s3",),
    )
    assert "check the node logs" in [*find_guard_gaps(gone, STATIC)][-1].fix


def test_unreachable_nodes_are_not_reported_as_lost_quorum_while_a_leader_responds():
    assert why_no_quorum(build_observation(ALL_OLD, desired=1, **TWO_DOWN, **LOCAL), STATIC) == ""


@pytest.mark.parametrize("desired", [0, 1])
def test_gap_suggests_may_scale_to_zero_only_if_desired_count_is_zero(desired):
    (gap,) = find_guard_gaps(build_observation("good0 good0 good0", desired=desired), MANAGED)
    assert ("may_scale_to_zero" in gap.fix) == (not desired)


def test_voter_outside_the_guarded_services_is_reported_and_blocks_changes():
    """The cluster has an extra voter with the address ``far``, member ID 9 and no task."""

    def outside(text=ALL_OLD, known=(), *, managed=True, address="far", on_ec2=False, **fields):
        membership = fields.pop("membership", MemberListSource.CONFIRMED)
        seen = build_observation(text, desired=1, cluster={"membership": membership})
        if on_ec2:
            lose = [
                replace(s, tasks=tuple(replace(t, address="") for t in s.tasks))
                for s in seen.services
            ]
            seen = replace(seen, services=tuple(lose))
        cluster = seen.analysis.observation
        other = replace(cluster.nodes[0], **DEAD | {"address": address, "raft_id": "9"} | fields)
        cluster = replace(cluster, nodes=(*cluster.nodes, other))
        return find_unguarded_voters(
            cluster, Identity(members=known), seen.services, managed=managed
        )

    answers = build_observation(ALL_OLD).analysis.observation.nodes[0].report
    assert outside() == outside(managed=False) == outside(known=("9",), report=answers) == ("far",)
    assert outside("good0 | good0 | good0 good0:failed", on_ec2=True) == ()
    for membership in (MemberListSource.LOCAL, MemberListSource.DECLARED):
        assert outside(membership=membership) == ()
    assert outside(known=("9",)) == outside(stopping=True) == outside("good0 good0 good0") == ()
    assert outside("good0 | good0 | good0 good0:failed", address="n3") == ()
    assert (
        outside(address="n2 (member 9)") == outside("good0 | good0 | > good0", managed=False) == ()
    )
    seen = replace(build_observation(ALL_OLD, desired=1), outsiders=("far",))
    (gap,) = find_guard_gaps(seen, STATIC)
    assert "far" in gap.cause
    assert "cluster.services" in gap.fix
    cluster = seen.analysis.observation
    assert "far" in block_changes_if_unguarded(cluster, ["far"]).unknown[0]
    assert block_changes_if_unguarded(cluster, []) == cluster


def test_unresolved_alert_is_repeated_at_growing_intervals():
    """The intervals are 1, 4 and 16 hours, and then a day."""
    told, hours = (), []
    for now in range(0, 72 * 3600, 600):
        due = reminders.list_due_causes(
            told := reminders.drop_resolved(told, ["down"]), ["down"], now
        )
        told, hours = reminders.record_sent(told, due, now), hours + [now / 3600] * len(due)
    assert hours == [0, 1, 5, 21, 45, 69]
    assert reminders.list_due_causes(told, ["down", "other"], now) == ["other"]
    assert reminders.drop_resolved(told, []) == ()
    assert reminders.interval(0) == 3600


def test_stored_gap_codes_do_not_change():
    fields, odd = (
        {"missing_services": ("s3",), "outsiders": ("far",)},
        {"unsupported": ("It is odd.",)},
    )
    found = find_gaps_by_code(
        lambda seen: find_guard_gaps(seen, STATIC), ALL_OLD, seen=fields, cluster=odd
    )
    assert {"service-missing", "unsupported", "unguarded-voters"} <= found.keys()


def test_hold_is_a_gap_and_its_expiring_locks_are_a_new_gap_each_hour():
    """The 2 in the gap's code is the hour of second 7200."""
    of_hold = functools.partial(find_hold_gaps, settings=STATIC)
    assert not find_gaps_by_code(of_hold, ONE_REPLACED, three_service_record())
    assert [*find_gaps_by_code(of_hold, ONE_REPLACED, three_service_record(**HELD))] == ["held-r-1"]
    short = {"at": 7200.0, "n0": {"locked_until": 7300.0}}
    assert [*find_gaps_by_code(of_hold, ONE_REPLACED, three_service_record(**HELD), **short)] == [
        "held-r-1",
        "locks-run-out-2",
    ]


def test_only_the_too_few_tasks_gap_suggests_may_scale_to_zero():
    seen = build_observation("good0 good0 good0", desired=0, cluster={"unreadable": ("a tag",)})
    told = {gap.code: "may_scale_to_zero" in gap.fix for gap in find_guard_gaps(seen, MANAGED)}
    assert told == {"too-few-tasks": True, "unreadable-tag": False}


def test_static_outage_is_not_detected_with_managed_members_or_a_missing_service():
    seen = build_observation(ALL_OLD, desired=1, **TWO_DOWN)
    assert find_static_outage(seen, STATIC)
    assert (
        find_static_outage(seen, MANAGED)
        is find_static_outage(replace(seen, missing_services=("s3",)), STATIC)
        is None
    )


def test_managed_cluster_is_down_if_quorum_is_lost_but_not_if_scaled_to_zero():
    assert is_down(build_observation("good0 good0 good0", n1=DEAD, n2=DEAD, **LOCAL), MANAGED)
    assert not is_down(build_observation("> good0"), MANAGED)


def test_a_hold_is_over_once_its_version_is_the_good_one():
    seen = build_observation("new1 | new1 | new1", three_service_record(**HELD), desired=1)
    good = replace(seen.state, good=per_service(version, "new1 new1 new1"))
    assert (find_held_record(seen), find_held_record(replace(seen, state=good))) == (
        seen.record,
        None,
    )


def test_unresponsive_node_gets_no_advice_in_an_unsupported_cluster():
    assert get_advice(ALL_OLD, n1=DOWN, cluster={"unsupported": ("It is odd.",)}) == ""


def test_replace_is_advised_when_two_of_five_voters_are_down():
    assert "`quorumshift replace s1`" in get_advice(" | ".join(["good0"] * 5), **TWO_DOWN)


def test_replace_advice_uses_the_task_id_unless_the_node_has_its_own_service():
    """A task's ID is its position in its service."""

    def name(text, **keys):
        return get_advice(text, **{"desired": None} | keys).rpartition("replace ")[2]

    assert name("good0 | good0 good0", n0=DOWN, leader="n1") == "s0`"
    assert name("good0 | good0 good0", n2=DOWN) == "1`"
    assert name("good0 good0 good0", desired=1, n2=DOWN, settings=MANAGED) == "2`"


def test_the_network_is_not_suspected_if_every_node_answers():
    unready = reporting(unhealthy_reason="it is not ready")
    said = get_advice(ALL_OLD, n1=unready, n2=unready, **DECLARED)
    assert said.startswith("check the logs for s1 and s2")
