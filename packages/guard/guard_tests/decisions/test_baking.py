"""Tests which new nodes must bake, and when a bake starts, restarts and ends.

The bake time is 300 seconds. ``Bake(task, start, term)`` is a bake in progress, a *setback*
restarts it, and a *gate* blocks further replacements.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names. Nodes are named n0, n1 and so on in task
order, and n0 leads. Each is a healthy, locked voter unless an override such as ``n1=DOWN`` changes
that; see ``observations``. ``known`` is the deployment's record.

The current term is 7. ``NEW`` is the task of n2, the canary.
"""

from dataclasses import replace

import pytest

from guard_tests.observations import DOWN, UNLOCKED, build_observation, reporting
from guard_tests.situations import build_record, version
from quorumshift.domain.cluster.observation import MemberListSource, RaftRole
from quorumshift.domain.rules import Gate, Rule
from quorumshift_guard.decisions import baking
from quorumshift_guard.decisions.node_history import new_nodes
from quorumshift_guard.model.observation import GuardSettings
from quorumshift_guard.model.poll_state import Bake, PollHistory, UnhealthyPeriod
from tests.domain.handover.model.worlds import ETCD

STATIC = GuardSettings(managed=False, node_seconds=900, bake_seconds=300, roll_back_others=None)
MANAGED = replace(STATIC, managed=True)
MIXED, NEW = "good0 good0 new1 > new1", "s0/new1/2"
NEW_FINGERPRINT = version("new1").images_fingerprint
WHY = "n2 is baking and must stay healthy for 300 s."


def list_unbaked_nodes(observed, deployment, history):
    return baking.unproven(observed, deployment, history, new_nodes(observed, deployment, history))


def list_unbaked_addresses(text, deployment, **history):
    nodes = list_unbaked_nodes(
        build_observation(text, deployment),
        deployment,
        PollHistory(0.0, deployment.targets, **history),
    )
    return [node.address for node in nodes]


@pytest.mark.parametrize(
    ("text", "known", "history", "nodes"),
    [
        pytest.param(MIXED, {}, {}, ["n2"], id="the first new node"),
        pytest.param(
            MIXED, {}, {"baked": (NEW_FINGERPRINT,)}, [], id="the image has baked in this execution"
        ),
        pytest.param(
            MIXED,
            {"baked": (NEW_FINGERPRINT,)},
            {},
            [],
            id="the record says that the image has baked",
        ),
        pytest.param(
            "new1 | new1 | newer1",
            {},
            {"bake": Bake("s0/new1/0", 0.0, done=True)},
            ["n2"],
            id="another image under the same tag",
        ),
        pytest.param(
            "new1 | new1 | good0",
            {"targets": "new1 new1"},
            {"bake": Bake("s0/new1/0", 0.0)},
            ["n0", "n1"],
            id="the first bake is unfinished",
        ),
        pytest.param(
            "good1 | good1", {}, {}, ["n0", "n1"], id="a restart, since a secret may have changed"
        ),
        pytest.param(
            "good1 | good1",
            {},
            {"baked": (NEW_FINGERPRINT,)},
            ["n0", "n1"],
            id="a restart after another image has baked",
        ),
        pytest.param("good1 | new1", {}, {}, ["n0", "n1"], id="a restart beside a new image"),
        pytest.param(
            "good1 | tuned1",
            {},
            {"bake": Bake("s0/good1/0", 0.0, done=True)},
            ["n1"],
            id="changed settings after a restart has baked",
        ),
        pytest.param(
            MIXED,
            {},
            {"bake": Bake("forgotten", 0.0, done=True)},
            ["n2"],
            id="the baked task is no longer known",
        ),
        pytest.param(
            "new1 | new2",
            {"inherited": ("new1",)},
            {},
            ["n1"],
            id="one node is of an inherited deployment",
        ),
        pytest.param(
            "good1 | new0", {"targets": "good1"}, {}, ["n0"], id="one service is not a target"
        ),
    ],
)
def test_each_image_bakes_once(text, known, history, nodes):
    """``nodes`` are those that still need a bake."""
    targets = " ".join(one.split()[-1] for one in text.split("|"))
    known = build_record(**{"targets": targets, "good": "good0 good0 good0"} | known)
    assert list_unbaked_addresses(text, known, **history) == nodes


def test_task_that_pulled_a_different_digest_needs_its_own_bake():
    seen, known = build_observation("good1 good1 good1"), build_record("good1")
    (service,) = seen.services
    first, *others = service.tasks
    moved = replace(first, version=replace(version("moved1"), deployment="good1"))
    seen = replace(seen, services=(replace(service, tasks=(moved, *others)),))
    history = PollHistory(0.0, known.targets, bake=Bake(others[0].arn, 0.0, done=True))
    assert [one.address for one in list_unbaked_nodes(seen, known, history)] == ["n0"]


def advance_bake(bake=None, text=MIXED, troubles=None, old_missed_at=None, **keys):
    """Return the history and the gate after one poll. ``troubles`` are the unhealthy periods."""
    deployment = build_record("new1 newer1", "good0 good0")
    observed, history = (
        build_observation(text, deployment, **keys),
        PollHistory(0.0, deployment.targets, bake=bake),
    )
    history = replace(history, unhealthy_periods=troubles or {}, old_missed_at=old_missed_at)
    return baking.track_bake(
        observed, deployment, history, list_unbaked_nodes(observed, deployment, history), 300
    )


def test_bake_starts_with_the_first_healthy_new_node_and_requests_its_leadership():
    history, gate = advance_bake()
    assert (history.bake, gate) == (Bake(NEW, 1000.0), Gate(Rule.BAKING, WHY, "n2"))
    assert history.bake.setbacks == 0
    assert advance_bake(n2=DOWN) == (replace(history, bake=None), None)
    assert advance_bake(Bake("stopped", 1.0, 7, 1))[0].bake == Bake(NEW, 1000.0)
    assert advance_bake(Bake(NEW, 900.0), "new1 good0 new1 > new1")[0].bake == Bake(NEW, 900.0)


def test_canary_is_offered_leadership_for_30_seconds_if_the_server_allows():
    assert [advance_bake(Bake(NEW, since))[1].leader for since in (971.0, 970.0)] == ["n2", ""]
    assert advance_bake(can=replace(ETCD, newer_may_lead=False))[1] == Gate(Rule.BAKING, WHY)
    assert advance_bake(can=replace(ETCD, leadership_transfer=False))[1] == Gate(Rule.BAKING, WHY)
    history, gate = advance_bake(leader="n2")
    assert (history.bake.term, gate.leader) == (7, "")


def test_bake_ends_after_the_bake_time_if_the_canary_is_healthy():
    assert (
        advance_bake(Bake(NEW, 701.0))[1]
        == advance_bake(Bake(NEW, 700.0), n2=DOWN)[1]
        == Gate(Rule.BAKING, WHY)
    )
    history, gate = advance_bake(Bake(NEW, 700.0))
    assert (history.bake, history.baked, gate) == (
        Bake(NEW, 700.0, done=True),
        (NEW_FINGERPRINT,),
        None,
    )


def test_a_node_with_other_images_bakes_next():
    history, gate = advance_bake(Bake(NEW, 700.0), f"{MIXED} | newer1")
    assert (history.bake, history.baked, gate.leader) == (
        Bake("s1/newer1/0", 1000.0),
        (NEW_FINGERPRINT,),
        "n3",
    )


@pytest.mark.parametrize(
    ("term", "observations", "keys", "again"),
    [
        (7, 0, {"leader": "n2"}, False),
        (7, 0, {}, True),
        (6, 0, {"leader": "n2"}, True),
        (None, 0, {}, False),
        (None, 1, {}, True),
        (7, 2, {"n2": DOWN}, False),
    ],
)
def test_bake_restarts_after_the_canary_loses_leadership_or_was_unhealthy(
    term, observations, keys, again
):
    """``term`` is the term in which the canary led, and the current term is 7. ``observations``
    counts the polls in which it was unhealthy."""
    troubles = {NEW: UnhealthyPeriod(1.0, observations)}
    history, _ = advance_bake(Bake(NEW, 900.0, term, setbacks=1), troubles=troubles, **keys)
    expected = (1000.0, 2, {}) if again else (900.0, 1, troubles)
    assert (history.bake.since, history.bake.setbacks, history.unhealthy_periods) == expected


@pytest.mark.parametrize(("term", "seconds", "setbacks"), [(None, 9, 0), (None, 10, 1), (6, 9, 1)])
def test_a_short_silence_is_no_setback_while_old_voters_miss_replies_too(term, seconds, setbacks):
    """A silence of under 10 seconds may be a network glitch. Term 6 means that the canary has also
    lost an earlier leadership."""
    troubles = {NEW: UnhealthyPeriod(seconds, 1)}
    history, _ = advance_bake(Bake(NEW, 900.0, term), troubles=troubles, old_missed_at=950.0)
    assert (history.bake.since, history.bake.setbacks) == (1000.0, setbacks)


@pytest.mark.parametrize(
    ("tasks", "voted", "keys", "holds"),
    [
        pytest.param("new1:failed new1@600", 701.0, {}, True, id="it has voted for 299 seconds"),
        pytest.param("new1:failed new1@600", 700.0, {}, False, id="it has voted for 300 seconds"),
        pytest.param(
            "new1:failed new1@461", None, {}, True, id="its assumed bake has one second left"
        ),
        pytest.param(
            "new1:failed new1@460", None, {}, False, id="it voted before this execution began"
        ),
        pytest.param(
            "new1:failed new1@600", None, {"n3": DOWN}, False, id="the replacement is down"
        ),
        pytest.param(
            "new1:failed new1@600 new1@900",
            700.0,
            {},
            False,
            id="a later task follows the baked replacement",
        ),
        pytest.param(
            "new1:failed new1@600 new1:failed@600",
            None,
            {},
            False,
            id="another task failed at the replacement's creation time",
        ),
        pytest.param(
            "new1:stopping new1@600", None, {}, False, id="the earlier task is only stopping"
        ),
        pytest.param(
            "good0:failed new1@600", None, {}, False, id="the failed task had the old version"
        ),
    ],
)
def test_replacement_of_a_failed_task_blocks_the_deployment_until_it_has_baked(
    tasks, voted, keys, holds
):
    """``voted`` is when the replacement was first seen as a healthy voter. It's assumed to have
    voted within 240 seconds of its creation, so a task from second 460 has just baked."""
    seen = build_observation(f"good0 good0 {tasks} > new1", **keys)
    history = PollHistory(0.0, voted={"s0/new1/3": voted} if voted else {})
    assert bool(baking.find_gate_after_failure(seen, build_record(), history, 300)) is holds


@pytest.mark.parametrize(("since", "holds"), [(900.0, True), (901.0, False), (None, False)])
def test_a_task_that_a_failed_change_has_left_in_another_service_bakes(since, holds):
    """Tasks created from ``unproven_since`` on are suspect, and s1's dates from second 900."""
    known = build_record(good="good0 good0", unproven_since=since)
    seen = build_observation("good0 > new1 | good0@900")
    assert bool(baking.find_gate_after_failure(seen, known, PollHistory(0.0), 300)) is holds


FIX_AFTER_FAILURE = "good0 new1@194 new1@195 new1:failed@200 fix3 > fix3"


@pytest.mark.parametrize(
    ("text", "known", "keys", "hung"),
    [
        pytest.param(
            FIX_AFTER_FAILURE,
            (),
            {"n1": DOWN},
            ("s0/new1/1",),
            id="a task of the failed version is down",
        ),
        pytest.param(
            FIX_AFTER_FAILURE,
            ("s0/new1/1", "replaced"),
            {},
            ("replaced",),
            id="a hung task responds again",
        ),
        pytest.param(
            FIX_AFTER_FAILURE,
            (),
            {"n1": DOWN | UNLOCKED},
            (),
            id="the unresponsive task is unlocked",
        ),
        pytest.param(
            FIX_AFTER_FAILURE, (), {"n0": DOWN}, (), id="a task of the good version is down"
        ),
        pytest.param(
            "new1 > fix3",
            (),
            {"n0": DOWN},
            (),
            id="no task has failed, so the fault may be in our network",
        ),
    ],
)
def test_unresponsive_task_of_a_failed_version_is_recorded_as_hung_until_it_responds(
    text, known, keys, hung
):
    """Here, ``known`` lists the tasks that were already recorded as hung."""
    history, seen = PollHistory(0.0, hung=known), build_observation(text, **keys)
    assert baking.remember_hangs(history, seen, build_record("fix3"), STATIC).hung == hung


@pytest.mark.parametrize(("settings", "hung"), [(MANAGED, ()), (STATIC, ("s0/new1/1",))])
def test_unresponsive_non_member_counts_as_hung_only_with_static_membership(settings, hung):
    seen = build_observation(FIX_AFTER_FAILURE, n1=DOWN | {"role": RaftRole.NON_MEMBER})
    assert (
        baking.remember_hangs(PollHistory(0.0), seen, build_record("fix3"), settings).hung == hung
    )


@pytest.mark.parametrize(
    ("last", "hung", "condemned", "places"),
    [
        pytest.param("new1:stopping", (), False, "", id="a task is only stopping"),
        pytest.param(
            "new1:stopping", (), True, "12", id="a task is stopping and the version is condemned"
        ),
        pytest.param("new1:stopping", ("s0/new1/3",), False, "2", id="a hung task is stopping"),
        pytest.param("new1:failed", (), False, "2", id="a task has failed"),
        pytest.param(
            "new1:failed", (), True, "2", id="a task has failed and the version is condemned"
        ),
        pytest.param(
            "new1:failed",
            ("s0/new1/1",),
            False,
            "12",
            id="a task has failed and an earlier one hangs",
        ),
        pytest.param("older2:failed", (), False, "", id="a task of another version has failed"),
    ],
)
def test_a_task_is_likely_to_fail_unless_it_has_outlived_the_fault(last, hung, condemned, places):
    """``last`` is the fourth task, and each digit of ``places`` is the position of a task that's
    likely to fail. ``condemned`` means that there's other evidence against the version. Task 2
    (second 195) is within the five seconds that count as one batch with the fourth (200), and task
    1 isn't."""
    seen = build_observation(FIX_AFTER_FAILURE.replace("new1:failed", last))
    found = baking.find_tasks_of_failed_versions(
        seen, build_record("fix3"), PollHistory(0.0, hung=hung), condemned=condemned
    )
    assert found == {f"s0/new1/{place}" for place in places}


@pytest.mark.parametrize(
    ("keys", "has_voted", "since", "is_broken"),
    [
        ({"n2": DOWN}, False, 1000.0, True),
        ({"n2": DOWN}, True, 941.0, False),
        ({"n2": DOWN}, True, 940.0, True),
        ({"n2": DOWN | {"task": None}}, False, 0.0, False),
        ({"n2": reporting(leader=None)}, False, 0.0, True),
        ({"n2": reporting(unhealthy_reason="lags")}, False, 0.0, False),
        (
            {
                "n2": reporting(unhealthy_reason="no"),
                "cluster": {"membership": MemberListSource.DECLARED},
            },
            False,
            0.0,
            True,
        ),
    ],
)
def test_unresponsive_or_leaderless_node_is_broken_after_a_minute_or_if_it_never_voted(
    keys, has_voted, since, is_broken
):
    history = PollHistory(0.0, steady_since=since, voted={NEW: 1.0} if has_voted else {})
    assert baking.find_broken_tasks(build_observation(MIXED, **keys), history) == (
        {NEW} if is_broken else set()
    )
