"""Tests the guard's advice while it delays a fix, and when a rollback has to bake.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names. Nodes are named n0, n1 and so on in task
order, and n0 leads. Each is a healthy, locked voter unless an override such as ``n1=DOWN`` changes
that; see ``observations``.
"""

from dataclasses import replace

import pytest

from guard_tests.decisions.sample_decisions import (
    ALL_OLD,
    NONE_REPLACED,
    ONE_REPLACED,
    STATIC,
    decide_next,
    get_step_or_rule,
    rolling_back_record,
    three_service_record,
)
from guard_tests.decisions.sample_outages import (
    DECLARED,
    SEES_NO_LEADER,
    TWO_DOWN,
    TWO_DOWN_NO_LEADER,
)
from guard_tests.observations import DOWN, UNLOCKED, build_observation, reporting
from quorumshift.domain.deployment.progress import EndedBy, TaskFailure
from quorumshift.domain.rules import DueNode, Gate, ReplacementReason, Rule
from quorumshift.domain.unlock import Unlock
from quorumshift_guard.decisions import baking, unblocking, verdict
from quorumshift_guard.decisions.advice import advise_if_held, next_step
from quorumshift_guard.model.moves import Move
from quorumshift_guard.model.poll_state import PollHistory, PollState
from quorumshift_guard.model.record import RecordStatus

FULL = {"n0": reporting(alarms=("NOSPACE",))}
WAITING = Move("", due=(DueNode("n0", ReplacementReason.OUTDATED, Rule.NO_ROOM),))
FIRST_ONLY = "good0 > new1 | good0 | good0"


@pytest.mark.parametrize(
    ("history", "nodes", "is_outage"),
    [
        ({}, {}, False),
        ({}, FULL, True),
        ({"down_since": 970.0}, {}, True),
        ({"down_since": 971.0}, {}, False),
        ({"none_ready_since": 820.0}, {}, True),
        ({"none_ready_since": 821.0}, {}, False),
    ],
)
def test_an_outage_must_outlast_an_election_or_a_restart(history, nodes, is_outage):
    """An election gets 30 seconds, and a restart 180."""
    assert (
        unblocking.is_outage(build_observation(ONE_REPLACED, **nodes), PollHistory(0.0, **history))
        is is_outage
    )


@pytest.mark.parametrize(
    ("rule", "move", "nodes", "command"),
    [
        (Rule.BAKING, WAITING, FULL, "quorumshift resume --skip baking"),
        (Rule.PAUSED, WAITING, FULL, "quorumshift resume"),
        (Rule.APPROVAL, WAITING, FULL, "quorumshift approve"),
        (None, WAITING, FULL, "quorumshift resume --skip no-room"),
        (
            None,
            replace(WAITING, rule=Rule.COPIES_DIFFER),
            FULL,
            "quorumshift resume --skip copies-differ",
        ),
        (None, replace(WAITING, compare=True), FULL, ""),
        (Rule.STABILISING, WAITING, FULL, ""),
        (Rule.BAKING, Move(""), FULL, ""),
        (Rule.BAKING, WAITING, {}, ""),
    ],
)
def test_each_lasting_rule_has_a_command_while_writes_are_rejected(rule, move, nodes, command):
    advice = unblocking.advise_unblocking(
        build_observation(ONE_REPLACED, **nodes), PollHistory(0.0), rule and Gate(rule, ""), move
    )
    assert f"`{command}`" in advice if command else advice == ""


def test_poll_reports_the_outage_and_the_command_that_unblocks_the_deployment():
    poll = decide_next(NONE_REPLACED, three_service_record(paused="kim"), **FULL).poll
    assert poll.outage
    assert poll.unblock.endswith("`quorumshift resume`")


def test_without_a_ready_node_an_unlock_is_only_offered_for_a_waiting_deployment():
    history = PollHistory(0.0, none_ready_since=1.0)
    assert (
        unblocking.advise_unblocking(build_observation(ALL_OLD), history, None, Move(""))
        == unblocking.READ_LOGS
    )
    assert "`unlock s0`" in unblocking.advise_unblocking(
        build_observation(ONE_REPLACED, three_service_record()), history, None, WAITING
    )


@pytest.mark.parametrize(
    ("text", "targets", "nodes", "unlocks"),
    [
        pytest.param(FIRST_ONLY, "new1", TWO_DOWN_NO_LEADER, True, id="no leader"),
        pytest.param(FIRST_ONLY, "new1", TWO_DOWN | DECLARED, True, id="one of three is ready"),
        pytest.param(
            f"{FIRST_ONLY} | good0 | good0",
            "new1",
            TWO_DOWN | DECLARED,
            False,
            id="three of five are",
        ),
        pytest.param(
            FIRST_ONLY, "new1", TWO_DOWN | {"n0": SEES_NO_LEADER | UNLOCKED}, False, id="released"
        ),
        pytest.param(
            "good0 > new1 | new1 | good0",
            "new1 new1",
            TWO_DOWN_NO_LEADER,
            False,
            id="one is starting",
        ),
    ],
)
def test_a_healthy_node_is_only_unlocked_if_the_cluster_is_down(text, targets, nodes, unlocks):
    advice = next_step(
        build_observation(text, three_service_record(targets, started_externally=True), **nodes),
        STATIC,
    )
    assert ("`quorumshift unlock s0`" in advice) is unlocks


@pytest.mark.parametrize(
    ("text", "foreign", "advice"),
    [
        pytest.param(
            FIRST_ONLY,
            True,
            "this version to s1 first",
            id="another tool is deploying a healthy node first",
        ),
        pytest.param(
            FIRST_ONLY,
            False,
            "`quorumshift replace s1`",
            id="quorumshift is deploying a healthy node first",
        ),
        pytest.param(
            "new1 | good0 | good0",
            True,
            "`quorumshift replace s1`",
            id="another tool has finished the first node",
        ),
    ],
)
def test_advice_is_to_update_the_broken_service_first_in_an_external_deployment(
    text, foreign, advice
):
    assert advice in next_step(
        build_observation(text, three_service_record("new1", started_externally=foreign), n1=DOWN),
        STATIC,
    )


@pytest.mark.parametrize(
    ("exited", "desired", "is_second_try"),
    [(500.0, 3, True), (501.0, 3, False), (501.0, 1, True), (0.0, 3, False)],
)
def test_replace_is_not_recommended_twice(exited, desired, is_second_try):
    """A fix is advised instead if the unresponsive task is already a replacement. It was created at
    second 500, and the previous task stopped at ``exited``."""
    seen = build_observation("good0 | good0 | good0:stopping good0@500", n3=DOWN)
    *others, last = seen.services
    last = replace(last, described={**last.described, "desiredCount": desired})
    last = replace(last, tasks=(replace(last.tasks[0], exited=exited), last.tasks[1]))
    advice = next_step(replace(seen, services=(*others, last)), STATIC)
    assert ("deploy a fix" in advice) is is_second_try


@pytest.mark.parametrize(
    ("text", "fields", "nodes", "needs_fix"),
    [
        pytest.param(
            "good0 | good0 | good2", {}, {"n2": DOWN}, True, id="the rolled-back node is down"
        ),
        pytest.param("good0 | good0 | good2", {}, {}, False, id="all nodes are healthy"),
        pytest.param(
            "good0 | good0 | good2", {}, {"n1": DOWN}, False, id="an untouched node is down"
        ),
        pytest.param(
            "good0 | good0 | good2",
            {"overdue": True},
            {"n2": DOWN},
            False,
            id="the rollback is overdue",
        ),
        pytest.param(
            "good0 | new1 | good2", {}, {"n2": DOWN}, False, id="a node still runs the bad version"
        ),
    ],
)
def test_a_rollback_whose_own_node_fails_needs_a_fix(text, fields, nodes, needs_fix):
    held = rolling_back_record(status=RecordStatus.HELD, ended_by=EndedBy.CHECK, **fields)
    advice = advise_if_held(build_observation(text, held, **nodes), STATIC)
    assert ("didn't recover on the old version" in advice) is needs_fix


@pytest.mark.parametrize(
    ("text", "history", "nodes", "unlock", "is_down"),
    [
        pytest.param(
            NONE_REPLACED,
            {},
            TWO_DOWN_NO_LEADER,
            None,
            True,
            id="a leaderless node confirms it after 30 seconds",
        ),
        pytest.param(
            NONE_REPLACED,
            {"down_since": 971.0},
            TWO_DOWN_NO_LEADER,
            None,
            False,
            id="it has lasted only 29 seconds",
        ),
        pytest.param(
            NONE_REPLACED,
            {"outage_is_unrelated": False},
            TWO_DOWN_NO_LEADER,
            None,
            False,
            id="the deployment may have caused it",
        ),
        pytest.param(
            NONE_REPLACED,
            {},
            TWO_DOWN | {"n0": DOWN},
            None,
            False,
            id="no node responds to confirm it",
        ),
        pytest.param(
            NONE_REPLACED,
            {},
            TWO_DOWN | {"n0": DOWN},
            Unlock(990, 2000, {"s0": ()}),
            True,
            id="an operator's unlock confirms it",
        ),
        pytest.param(
            "good0 > new1 | good0 > new1 | fix0 > new1",
            {},
            TWO_DOWN_NO_LEADER,
            None,
            False,
            id="a node runs a leftover version",
        ),
    ],
)
def test_an_outage_counts_against_the_old_version_once_confirmed(
    text, history, nodes, unlock, is_down
):
    """It must have lasted 30 seconds, and be confirmed by a leaderless node or an operator's
    unlock."""
    record = three_service_record(leftover_deployment_ids=("fix0",))
    seen = build_observation(text, record, **nodes)
    seen = replace(seen, state=replace(seen.state, unlock=unlock))
    history = PollHistory(0.0, **{"outage_is_unrelated": True, "down_since": 970.0} | history)
    assert verdict.is_old_version_down(history, seen, record) is is_down


@pytest.mark.parametrize(
    ("record", "failures", "exempt"),
    [
        pytest.param(rolling_back_record(), (), {"s2/new1/0"}, id="a rollback"),
        pytest.param(
            rolling_back_record(old_version_was_down=True), (), set(), id="the old version was down"
        ),
        pytest.param(
            rolling_back_record(target_versions="new1 tuned1"), (), set(), id="different values"
        ),
        pytest.param(
            rolling_back_record(), (TaskFailure("task", "it exited"),), set(), id="it fails too"
        ),
        pytest.param(three_service_record(), (), set(), id="a deployment"),
    ],
)
def test_a_healthy_node_skips_the_bake_only_for_a_trusted_rollback(record, failures, exempt):
    seen = build_observation("good0 | good2 | new1 > good2", record)
    poll = replace(PollState.without_execution(1000.0), failures=failures)
    assert baking.find_exempt_tasks(seen, poll, record) == exempt


def test_a_node_that_keeps_crashing_is_replaced_first_even_while_it_is_up():
    assert (
        get_step_or_rule(decide_next("good0 > new1 | good0 > new1 | good0 good0:failed > new1"))
        == "release n2"
    )
