"""Tests how an outage is detected, which nodes are released during it, and whether the new version
is blamed.

A *rescue* releases a broken node without a quorum, so that a fix can replace it. ``Outage`` lists
the services that are unresponsive (``mute``), have no task, and block a deployment (``waiting``).

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names. Nodes are named n0, n1 and so on in task
order, and n0 leads. Each is a healthy, locked voter unless an override such as ``n1=DOWN`` changes
that; see ``observations``. ``known`` is the deployment's record.

``TWO_DOWN`` makes n1 and n2 unresponsive, and in ``TWO_DOWN_NO_LEADER`` n0 confirms the outage. An
outage is *lasting* after 30 seconds. ``inherited`` lists the tasks that ran at the first poll, and
``:sick`` fails the ECS health check.
"""

from dataclasses import replace

import pytest

from guard_tests.decisions.sample_decisions import (
    ALL_OLD,
    CRASH_FAULT,
    MANAGED,
    NONE_REPLACED,
    ONE_REPLACED,
    RESTORING,
    STATIC,
    THREE_OLD_ONE_NEW,
    WITH_BAKE,
    decide_next,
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
from guard_tests.observations import (
    DEAD,
    DOWN,
    FAR_FUTURE,
    NOT_A_MEMBER,
    UNLOCKED,
    build_observation,
    reporting,
)
from guard_tests.situations import build_record, services
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.rules import Phase
from quorumshift.domain.unlock import Unlock
from quorumshift_guard.decisions.outage import Outage, detect_outage, list_confirmed_broken_nodes
from quorumshift_guard.decisions.rescue import RESCUED, release_broken_node, release_for_fix
from quorumshift_guard.model.poll_state import WAIT, Bake, DoneStep, Loading, UnhealthyPeriod
from quorumshift_guard.model.unlocking import mark_unlocked

WAITS = "good0 > new1 | good0 > new1 | good0"
LOCAL = {"membership": MemberListSource.LOCAL}
LASTING_OUTAGE = {"down_since": 970.0, "outage_is_unrelated": True}
FAILED = {"fault": CRASH_FAULT, "fault_at": 1000.0}


def find_outage(text=WAITS, **keys):
    observed = build_observation(text, **keys)
    return detect_outage(observed.analysis.observation, observed.tasks)


def test_an_outage_is_when_no_majority_answers():
    assert (
        find_outage(n1=DOWN) is find_outage(n1=DOWN, n2=reporting(unhealthy_reason="lags")) is None
    )
    assert find_outage(**TWO_DOWN) == Outage(("s1", "s2"), (), ("s1",), leaderless=False)
    assert find_outage(**TWO_DOWN_NO_LEADER).leaderless
    assert find_outage("good0 | > good0 | > good0") == Outage(
        (), ("s1", "s2"), (), leaderless=True, of_current_nodes=True
    )
    assert not find_outage("good0 | good0 | > good0", n1=DOWN).leaderless
    assert find_outage(**TWO_DOWN, cluster={"unsupported": ("It is odd.",)}) is None
    assert detect_outage(build_observation("good0:failed").analysis.observation, []) is None
    assert (
        find_outage(NONE_REPLACED, **TWO_DOWN).of_old_nodes,
        find_outage(NONE_REPLACED, **ALL_LEADERLESS).of_old_nodes,
    ) == (True, False)


@pytest.mark.parametrize(
    "nodes",
    [{**ALL_LEADERLESS, "n2": DOWN}, TWO_DOWN, TWO_DOWN_NO_LEADER],
    ids=["only the followers respond", "only the leader responds", "only one follower responds"],
)
def test_a_confirmed_member_list_rules_out_an_outage(nodes):
    assert find_outage(**nodes, cluster=LOCAL)
    confirmed = build_observation(
        WAITS, **nodes, cluster={"membership": MemberListSource.CONFIRMED}
    )
    assert detect_outage(confirmed.analysis.observation, confirmed.tasks) is None
    assert list_confirmed_broken_nodes(confirmed.analysis.observation, confirmed.services) == []
    assert "A quorum confirmed the member list" in confirmed.health


def test_a_node_that_confirms_its_own_separate_cluster_does_not_hide_an_outage():
    down = find_outage(
        n1=NOT_A_MEMBER, n2=NOT_A_MEMBER, cluster={"membership": MemberListSource.CONFIRMED}
    )
    assert down.mute == ("s1", "s2")


def test_a_cluster_without_a_leader_is_an_outage():
    assert find_outage(n0=SEES_NO_LEADER, n1=SEES_NO_LEADER) is None
    assert find_outage(**ALL_LEADERLESS) == Outage(
        ("s0", "s1", "s2"), (), ("s0", "s1"), leaderless=True
    )
    assert find_outage(n0=SEES_NO_LEADER, n1=SEES_NO_LEADER, n2=DOWN).mute == ("s2",)


def test_two_declared_nodes_that_are_not_ready_are_an_outage():
    five = " | ".join(["good0"] * 5)
    assert find_outage(five, **TWO_DOWN) is find_outage(five, n1=DOWN, **DECLARED) is None
    assert find_outage(**ALL_LEADERLESS, **DECLARED) is None
    down = find_outage(
        five, n1=DOWN, n2=reporting(unhealthy_reason="starts", leader=None), **DECLARED
    )
    assert down == Outage(("s1", "s2"), (), (), leaderless=False, of_current_nodes=True)
    assert not find_outage("good0 | > good0 | > good0", **DECLARED).leaderless


def test_unlocked_node_or_bad_version_is_not_listed_as_waiting():
    seen = build_observation(WAITS, **TWO_DOWN)
    bad = [replace(one, may_retire=False) for one in seen.tasks]
    for each in (mark_unlocked(Unlock(0, 1, {"s1": ()}), seen.tasks), bad):
        assert detect_outage(seen.analysis.observation, each).waiting == ()


def test_outage_text_lists_the_down_nodes_and_the_ecs_event():
    events = [{"message": "(service s1) was unable to place a task."}, {"message": "It is steady."}]
    plain = services("good0 | good0")
    listed = [replace(one, described={**one.described, "events": events}) for one in plain]
    down = Outage(("s2",), ("s0", "s1"), (), leaderless=True)
    assert down.text(listed) == (
        "s2 is unhealthy or unreachable, and ECS has no running task for s0 and s1. "
        "ECS event: (service s1) was unable to place a task."
    )
    assert "ECS event" not in down.text(plain)
    assert find_outage(**TWO_DOWN).text() == "s1 and s2 are unhealthy or unreachable."


def find_released_node(text=NONE_REPLACED, known=None, *, history=LASTING_OUTAGE, **keys):
    step = decide_next(text, known, history=history, **keys).move.step
    return step.address if step and step.kind is StepKind.RELEASE else None


@pytest.mark.parametrize(
    ("text", "keys", "node"),
    [
        pytest.param(
            NONE_REPLACED,
            TWO_DOWN_NO_LEADER,
            "n1",
            id="two nodes are down and the third has no leader",
        ),
        pytest.param(NONE_REPLACED, ALL_LEADERLESS, "n0", id="no node has a leader"),
        pytest.param(
            "good0 > new1 | good0 > new1 | good0:sick > new1",
            {"n0": DOWN, **TWO_DOWN},
            "n2",
            id="all nodes are down and one fails its health check",
        ),
        pytest.param(
            ONE_REPLACED,
            {"n0": DOWN, "n1": DOWN, "n2": SEES_NO_LEADER},
            "n0",
            id="both old nodes are down and the new one has no leader",
        ),
        pytest.param(
            NONE_REPLACED,
            {**TWO_DOWN_NO_LEADER, "n1": {**DOWN, "foreign_until": FAR_FUTURE}},
            "n2",
            id="one of two broken nodes is protected externally",
        ),
        pytest.param(
            NONE_REPLACED, TWO_DOWN, None, id="neither a node nor ECS confirms the outage"
        ),
        pytest.param(
            NONE_REPLACED,
            {"n0": DOWN, **TWO_DOWN},
            None,
            id="all nodes are unreachable and ECS reports them healthy",
        ),
        pytest.param(
            NONE_REPLACED,
            {**TWO_DOWN_NO_LEADER, "n1": {**DOWN, **UNLOCKED}},
            None,
            id="the last released node is still being replaced",
        ),
        pytest.param(
            "good0 > new1 | good0 > new1 | > new1",
            {"n0": SEES_NO_LEADER, "n1": DOWN},
            None,
            id="one node has no task yet",
        ),
        pytest.param(
            ONE_REPLACED, TWO_DOWN_NO_LEADER, None, id="the node with the fix is down too"
        ),
        pytest.param(
            "good0 > new1 | new1 | new1",
            ALL_LEADERLESS,
            None,
            id="a majority has the version, and that has not helped",
        ),
    ],
)
def test_a_node_that_is_known_to_be_broken_is_released_for_a_fix(text, keys, node):
    assert find_released_node(text, **keys) == node


def test_a_broken_node_is_released_only_in_a_lasting_unrelated_outage_if_no_rule_forbids_it():
    assert (
        find_released_node(history={**LASTING_OUTAGE, "down_since": 971.0}, **TWO_DOWN_NO_LEADER)
        is None
    )
    assert find_released_node(ONE_REPLACED, history={"down_since": 900.0}, **ALL_LEADERLESS) is None
    assert (
        find_released_node(
            ONE_REPLACED,
            history={"down_since": 900.0, "outage_is_unrelated": True},
            **ALL_LEADERLESS,
        )
        == "n0"
    )
    assert (
        find_released_node(known=three_service_record(paused="kim"), **TWO_DOWN_NO_LEADER) is None
    )
    assert (
        find_released_node(
            known=three_service_record(failed_deployment_ids=("new1",)), **TWO_DOWN_NO_LEADER
        )
        is None
    )
    assert (
        find_released_node(
            known=three_service_record(unguardable_reason="It is odd."), **TWO_DOWN_NO_LEADER
        )
        is None
    )
    assert find_released_node(settings=MANAGED, **TWO_DOWN_NO_LEADER) is None
    for at, node in ((971.0, None), (970.0, "n1")):
        last = (DoneStep(at, StepKind.RELEASE, "n2", ""),)
        assert find_released_node(poll={"steps": last}, **TWO_DOWN_NO_LEADER) == node


@pytest.mark.parametrize(
    ("last", "known", "others", "step"),
    [
        (
            DoneStep(941.0, StepKind.RELEASE, "n0", RESCUED, rescues=True),
            three_service_record(),
            ALL_LEADERLESS,
            None,
        ),
        (
            DoneStep(940.0, StepKind.RELEASE, "n0", RESCUED, rescues=True),
            three_service_record(),
            ALL_LEADERLESS,
            StepKind.LOCK,
        ),
        (
            DoneStep(941.0, StepKind.RELEASE, "n1", RESCUED, rescues=True),
            three_service_record(),
            ALL_LEADERLESS,
            StepKind.LOCK,
        ),
        (
            DoneStep(941.0, StepKind.RELEASE, "n0", ""),
            three_service_record(),
            ALL_LEADERLESS,
            StepKind.LOCK,
        ),
        (
            DoneStep(941.0, StepKind.RELEASE, "n0", RESCUED, rescues=True),
            three_service_record(failed_deployment_ids=("new1",)),
            ALL_LEADERLESS,
            StepKind.LOCK,
        ),
        (
            DoneStep(941.0, StepKind.RELEASE, "n0", RESCUED, rescues=True),
            three_service_record(paused="kim"),
            {},
            StepKind.LOCK,
        ),
    ],
)
def test_a_released_node_that_still_responds_is_not_locked_again_before_ecs_can_stop_it(
    last, known, others, step
):
    """ECS gets 60 seconds to stop a rescued node, so a release at second 940 has just run out."""
    keys = {**others, "n0": {**others.get("n0", {}), **UNLOCKED}}
    found = decide_next(
        NONE_REPLACED, known, history=LASTING_OUTAGE, poll={"steps": (last,)}, **keys
    ).move.step
    assert (found and found.kind) is step


def test_a_rollback_releases_the_broken_nodes_of_the_bad_version():
    text = "good0 | new1 > good2 | new1 > good2"
    assert (
        find_released_node(
            text, rolling_back_record(), history={"down_since": 900.0}, **TWO_DOWN_NO_LEADER
        )
        == "n1"
    )


@pytest.mark.parametrize("which", ["old", "new"])
def test_broken_node_is_not_released_without_a_persistent_volume(which):
    seen = build_observation(NONE_REPLACED, desired=1, **TWO_DOWN_NO_LEADER)

    def without_volume(service):
        if which == "new":
            return replace(service, planned=replace(service.planned, keeps_data=False))
        (task,) = service.tasks
        task = replace(task, version=replace(task.version, keeps_data=False))
        return replace(service, tasks=(task,))

    assert release_broken_node(seen, seen.tasks)
    seen = replace(seen, services=(*map(without_volume, seen.services),))
    assert not release_broken_node(seen, seen.tasks)


def test_outage_of_old_nodes_is_not_blamed_on_the_new_node():
    new = "s2/new1/0"
    history = {
        "voted": {new: 900.0},
        "missed": (new,),
        "unhealthy_periods": {new: UnhealthyPeriod(59.5, 9, 999.0)},
        "bake": Bake(new, 900.0, 7, setbacks=1),
        "elections": (990.0, 995.0, 998.0),
    }
    old = decide_next(
        ONE_REPLACED, settings=WITH_BAKE, history=history, n0=DOWN, n1=DOWN, n2=SEES_NO_LEADER
    ).poll.history
    assert (old.outage_is_unrelated, old.fault, old.bake) == (True, None, None)
    own = decide_next(
        ONE_REPLACED, settings=WITH_BAKE, history=history, **ALL_LEADERLESS
    ).poll.history
    assert (own.outage_is_unrelated, own.fault.error) == (False, "VoterUnhealthy")
    assert decide_next(NONE_REPLACED, **ALL_LEADERLESS).poll.history.outage_is_unrelated
    assert not decide_next(
        NONE_REPLACED, history={"outage_is_unrelated": True}
    ).poll.history.outage_is_unrelated


@pytest.mark.parametrize(
    ("text", "keys", "waits"),
    [
        pytest.param(NONE_REPLACED, TWO_DOWN, True, id="two old nodes are down"),
        pytest.param(
            ONE_REPLACED,
            {"n0": DOWN, **TWO_DOWN},
            True,
            id="all nodes are down after one was replaced",
        ),
        pytest.param(
            ONE_REPLACED,
            {"n0": DOWN, "n1": DOWN},
            True,
            id="both old nodes are down and the new one responds",
        ),
        pytest.param(
            ONE_REPLACED, TWO_DOWN, False, id="the deployment's own node doesn't respond either"
        ),
        pytest.param(
            "new1 | new1 | new1", TWO_DOWN, False, id="two nodes are down after all were replaced"
        ),
    ],
)
def test_deployment_blocked_only_by_locks_waits_for_the_deadline_not_the_node_timeout(
    text, keys, waits
):
    def error(deadline):
        history = {**LASTING_OUTAGE, "progress_at": 0.0, "awaited_since": 1.0}
        fault = decide_next(
            text, history=history, poll={"deadline": deadline}, **keys
        ).poll.history.fault
        return fault and fault.error

    expected = [None, "DeadlinePassed"] if waits else ["NodeNotReplaced"] * 2
    assert [error(3600), error(60)] == expected


def test_deployment_completes_despite_a_hung_node_in_a_service_it_does_not_update():
    text, known = "new1 | good0 | good0", three_service_record("new1 - -")
    before = {"inherited": ("s0/new1/0", "s1/good0/0", "s2/good0/0")}

    def phase(history=before, **keys):
        return decide_next(text, known, history=history, **keys).poll.phase

    assert phase(n1=DOWN) is Phase.DEPLOYED
    assert phase({**before, "steady_since": 941.0}, n1=DOWN) is Phase.REPLACING
    assert phase({"inherited": ()}, n1=DOWN) is Phase.REPLACING
    assert (
        phase(n1={**DOWN, **UNLOCKED})
        is phase(n1=reporting(unhealthy_reason="lags"))
        is Phase.REPLACING
    )
    assert phase(n0=DOWN, leader="n1") is phase(**TWO_DOWN) is Phase.REPLACING
    assert decide_next(text, known).poll.history.inherited == before["inherited"]


def test_a_rollback_that_has_nothing_to_replace_ends_also_without_a_quorum():
    """The outage must have lasted 60 seconds."""

    def phase(known, since=940.0, settings=STATIC):
        history = {"inherited": tuple(f"s{n}/good0/0" for n in range(3)), "down_since": since}
        return decide_next(
            ALL_OLD, known, settings, history=history, n0=DOWN, **TWO_DOWN
        ).poll.phase

    assert phase(rolling_back_record()) is Phase.ROLLED_BACK
    assert (
        phase(rolling_back_record(), 941.0)
        is phase(rolling_back_record(), settings=MANAGED)
        is Phase.ROLLING_BACK
    )
    assert phase(three_service_record("good0 good0 good0", **RESTORING)) is Phase.DEPLOYED
    assert (
        phase(three_service_record("good0 - -"))
        is phase(three_service_record("- - -"))
        is Phase.REPLACING
    )


@pytest.mark.parametrize(
    ("node", "applied", "waits"),
    [
        (reporting(unhealthy_reason="lags", applied_index=50), 49, True),
        ({**DOWN, "ready": False}, 49, True),
        (reporting(unhealthy_reason="lags", applied_index=50), 50, False),
        (DOWN, 49, False),
    ],
)
def test_node_timeout_does_not_apply_while_a_node_is_loading_data(node, applied, waits):
    """``applied`` is the node's log index at the previous poll. A sign of loading counts for 120
    seconds."""

    def fault(deadline=3600, **more):
        history = {
            "progress_at": 0.0,
            "awaited_since": 1.0,
            "applied": {"s2/new1/0": applied},
            **more,
        }
        found = decide_next(
            ONE_REPLACED, history=history, poll={"deadline": deadline}, n2=node
        ).poll
        return found.history.fault.error if found.history.fault else found.assessment

    assert [fault(), fault(60)] == ([WAIT, "DeadlinePassed"] if waits else ["NodeNotReplaced"] * 2)
    assert fault(loading=Loading("n2", 881.0)) == WAIT
    assert (fault(loading=Loading("n2", 880.0)) == WAIT) is waits


def test_one_of_two_voters_down_is_an_outage():
    assert find_outage("good0 | good0", n1=DOWN).mute == ("s1",)


def test_a_task_that_ecs_has_not_started_is_not_known_to_be_broken():
    seen = build_observation("good0:pending | good0:sick | good0")
    assert [
        one.address for one in list_confirmed_broken_nodes(seen.analysis.observation, seen.services)
    ] == ["n1"]


def test_no_node_is_released_while_a_service_lacks_a_task():
    assert find_released_node(desired=2, **TWO_DOWN_NO_LEADER) is None


def test_a_rescue_keeps_the_order_of_the_nodes_and_waits_for_no_other_step():
    locked = {"steps": (DoneStep(999.0, StepKind.LOCK, "n0", ""),)}
    move = decide_next(
        NONE_REPLACED, history=LASTING_OUTAGE, poll=locked, **TWO_DOWN_NO_LEADER
    ).move
    assert (move.step.reason, len(move.due)) == (RESCUED, 3)


def test_rollback_does_not_rescue_with_managed_membership_or_after_a_fault():
    text, keys = "good0 | new1:sick > good2 | new1:sick > good2", {"n0": DOWN, **TWO_DOWN}
    assert find_released_node(text, rolling_back_record(), **keys) == "n1"
    assert find_released_node(text, rolling_back_record(), settings=MANAGED, **keys) is None
    assert (
        find_released_node(text, rolling_back_record(), history=LASTING_OUTAGE | FAILED, **keys)
        is None
    )


@pytest.mark.parametrize(
    ("text", "settings", "keys", "lost"),
    [
        pytest.param(
            NONE_REPLACED,
            STATIC,
            TWO_DOWN_NO_LEADER,
            "s1 and s2 are unhealthy or unreachable.",
            id="two static nodes are down and the third has no leader",
        ),
        pytest.param(
            NONE_REPLACED,
            STATIC,
            TWO_DOWN,
            "",
            id="two static nodes are down but the third has a leader",
        ),
        pytest.param(
            NONE_REPLACED,
            STATIC,
            {**TWO_DOWN_NO_LEADER, "n0": SEES_NO_LEADER | UNLOCKED},
            "",
            id="the static node without a leader is unlocked",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            MANAGED,
            {**TWO_DOWN_NO_LEADER, "n2": DEAD, "n3": NOT_A_MEMBER},
            "n1 and n2 did not respond.",
            id="one voter is down, one is dead and the third has no leader",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            MANAGED,
            {**TWO_DOWN, "n3": NOT_A_MEMBER},
            "",
            id="two voters are down but the third has a leader",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            MANAGED,
            {**ALL_LEADERLESS, "n3": NOT_A_MEMBER},
            "",
            id="all voters respond without a leader",
        ),
        pytest.param(
            THREE_OLD_ONE_NEW,
            MANAGED,
            {
                **TWO_DOWN_NO_LEADER,
                "n3": NOT_A_MEMBER,
                "cluster": LOCAL | {"unsupported": ("Odd.",)},
            },
            "",
            id="the cluster is unsupported",
        ),
    ],
)
def test_wait_reason_lists_the_nodes_that_caused_the_quorum_loss(text, settings, keys, lost):
    waits_for = decide_next(text, None, settings, **{"cluster": LOCAL} | keys).poll.waits_for
    assert waits_for.partition("Quorum lost: ")[2] == lost


def test_a_poll_has_the_advice_for_now_and_for_a_hold():
    poll = decide_next(NONE_REPLACED, **TWO_DOWN).poll
    assert "unlock s1 s2" in poll.advice
    assert "deploy a fix" in poll.if_held


@pytest.mark.parametrize(
    ("text", "history", "blameless"),
    [
        pytest.param(NONE_REPLACED, {}, True, id="no node is replaced yet"),
        pytest.param(ONE_REPLACED, {"checked": ()}, False, id="one node is replaced"),
        pytest.param(
            NONE_REPLACED,
            {"checked": ("s2/new1/0",)},
            False,
            id="a new task has already been checked",
        ),
        pytest.param(
            NONE_REPLACED, {"down_since": 990.0}, False, id="the outage was already known"
        ),
    ],
)
def test_outage_is_unrelated_only_if_it_began_before_the_first_new_member_joined(
    text, history, blameless
):
    assert (
        decide_next(text, history=history, **ALL_LEADERLESS).poll.history.outage_is_unrelated
        is blameless
    )


@pytest.mark.parametrize(
    ("text", "known", "first", "error"),
    [
        ("new1 | new1 | new1", three_service_record(), {}, "NodeNotReplaced"),
        ("new1 | new1 | new1", three_service_record(), DOWN, None),
        ("good0 | new1 > good2 | new1 > good2", rolling_back_record(), DOWN, "NodeNotReplaced"),
    ],
    ids=["one new node answers", "none answers", "a rollback"],
)
def test_node_timeout_applies_in_an_outage_unless_all_new_nodes_are_unreachable(
    text, known, first, error
):
    history = {**LASTING_OUTAGE, "progress_at": 0.0, "awaited_since": 1.0}
    fault = decide_next(text, known, history=history, n0=first, **TWO_DOWN).poll.history.fault
    assert (fault and fault.error) == error


@pytest.mark.parametrize(
    ("last", "history", "keys", "ends"),
    [
        pytest.param(
            "good0",
            {"steady_since": 940.0},
            {},
            True,
            id="the other nodes have been steady for a minute",
        ),
        pytest.param("good0", {}, {"n1": SEES_NO_LEADER}, True, id="the broken node has no leader"),
        pytest.param("good0", {"checked": ()}, {}, False, id="the new node is not checked yet"),
        pytest.param("good0", {}, {"n2": UNLOCKED}, False, id="another voter is unlocked"),
        pytest.param(
            "good0", {}, {"cluster": {"incomplete": ("A stream lags.",)}}, False, id="a stream lags"
        ),
        pytest.param(
            "good0", {}, {"n2": DOWN | UNLOCKED}, False, id="another node is down and unlocked"
        ),
        pytest.param(
            "good0", {}, {"n2": reporting(unhealthy_reason="lags")}, False, id="another node lags"
        ),
        pytest.param(
            "good0",
            {"down_since": 900.0},
            {"n2": DOWN, "n3": DOWN},
            False,
            id="two more nodes are down",
        ),
        pytest.param("> good0", {}, {}, False, id="a service has no task"),
        pytest.param(
            "good0 good0:failed",
            {},
            {"n1": {}, "n5": DEAD},
            False,
            id="the broken node has recovered but a dead member remains",
        ),
    ],
)
def test_a_deployment_ends_despite_an_already_broken_node_only_if_nothing_else_is_wrong(
    last, history, keys, ends
):
    text = f"new1 | good0 | good0 | good0 | {last}"
    known = build_record("new1", "good0 " * 5)
    history = {"inherited": tuple(f"s{n}/good0/0" for n in range(1, 5)), **history}
    phase = decide_next(text, known, history=history, **{"n1": DOWN} | keys).poll.phase
    assert (phase is Phase.DEPLOYED) is ends


def test_failed_rollback_does_not_complete_during_an_outage():
    history = {"inherited": tuple(f"s{n}/good0/0" for n in range(3)), "down_since": 900.0, **FAILED}
    assert (
        decide_next(ALL_OLD, rolling_back_record(), history=history, n0=DOWN, **TWO_DOWN).poll.phase
        is Phase.ROLLING_BACK
    )


def test_inherited_tasks_are_sorted_to_avoid_needless_writes():
    inherited = decide_next("good0 " * 12 + "> new1", desired=12).poll.history.inherited
    assert inherited == tuple(sorted(f"s0/good0/{n}" for n in range(12)))


RESCUE = {"steps": (DoneStep(950.0, StepKind.RELEASE, "n9", RESCUED, rescues=True),)}
SILENT = {"n0": DOWN | UNLOCKED, **TWO_DOWN}
SERIAL_FIXES = {
    "it begins at the healthy node": (
        "good0 > new1 | good0 | good0",
        "new1",
        TWO_DOWN_NO_LEADER,
        "n0",
    ),
    "the others have no task": (
        "good0 > new1 | > good0 | > good0",
        "new1",
        {"n0": SEES_NO_LEADER},
        "n0",
    ),
    "the node still has a leader": ("good0 > new1 | good0 | good0", "new1", TWO_DOWN, None),
    "its replacement can't respond without a quorum": (
        "new1 | good0 > new1 | good0",
        "new1 new1",
        {**SILENT, "poll": RESCUE},
        "n1",
    ),
    "its replacement keeps failing": (
        "new1 new1:failed | good0 > new1 | good0",
        "new1 new1",
        {"n0": DOWN, "n2": DOWN, "n3": DOWN, "poll": RESCUE},
        None,
    ),
    "its replacement fails the ECS health check": (
        "new1:sick | good0 > new1 | good0",
        "new1 new1",
        {**SILENT, "poll": RESCUE},
        None,
    ),
    "the last release was a normal one": (
        "new1 | good0 > new1 | good0",
        "new1 new1",
        {**SILENT, "poll": {"steps": (replace(RESCUE["steps"][0], rescues=False),)}},
        None,
    ),
    "the last rescue was in an earlier outage": (
        "new1 | good0 > new1 | good0",
        "new1 new1",
        {**SILENT, "poll": {"steps": (replace(RESCUE["steps"][0], at=899.0),)}},
        None,
    ),
    "no node has confirmed the outage": ("new1 | good0 > new1 | good0", "new1 new1", SILENT, None),
}


@pytest.mark.parametrize(
    ("text", "targets", "keys", "node"), SERIAL_FIXES.values(), ids=SERIAL_FIXES
)
def test_a_serial_fix_gets_one_node_at_a_time(text, targets, keys, node):
    assert (
        find_released_node(
            text,
            three_service_record(targets),
            history=LASTING_OUTAGE | {"down_since": 900.0},
            **keys,
        )
        == node
    )


def test_the_guards_own_restart_keeps_the_last_healthy_node():
    assert (
        find_released_node(
            "good0 > good1 | good0 | good0",
            three_service_record("good1", restarted_service="s0"),
            **TWO_DOWN_NO_LEADER,
        )
        is None
    )


def test_an_earlier_rescue_does_not_overrule_a_node_that_reports_a_leader():
    seen = build_observation("good0 > new1 | good0 | good0", **TWO_DOWN)
    assert release_for_fix(seen, seen.tasks, [], has_rescued=True) is None


@pytest.mark.parametrize("has_volume", [True, False])
def test_a_fix_that_adds_a_volume_does_not_stop_a_task_without_one(has_volume):
    seen = build_observation("good0 > new1 | good0 | good0", **TWO_DOWN_NO_LEADER)
    first, *others = seen.services
    (task,) = first.tasks
    task = replace(task, version=replace(task.version, keeps_data=has_volume))
    seen = replace(seen, services=(replace(first, tasks=(task,)), *others))
    assert bool(release_for_fix(seen, seen.tasks, [], has_rescued=False)) is has_volume
