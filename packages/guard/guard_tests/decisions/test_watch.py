"""Tests the *watch*, which monitors the new voters for half an hour after a deployment.

``unwell`` lists the voters that were unhealthy in the previous observation.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names. Nodes are named n0, n1 and so on in task
order, and n0 leads. Each is a healthy, locked voter unless an override such as ``n1=DOWN`` changes
that; see ``observations``.
"""

from dataclasses import replace

import pytest

from guard_tests.observations import DOWN, NOT_A_MEMBER, build_observation, reporting
from quorumshift_guard.decisions.advice import next_step
from quorumshift_guard.decisions.watch import update_watch
from quorumshift_guard.model.observation import GuardSettings
from quorumshift_guard.model.state import Watch

THREE = "new1 new1 new1"
TASKS = tuple(f"s0/new1/{n}" for n in range(3))
WATCH = Watch("r-1", 2000.0, voters=TASKS)
FAILED = replace(WATCH, failure="a task stopped")


def advance_watch(watch, text=THREE, **keys):
    observed = build_observation(text, **keys)
    return update_watch(watch, observed.analysis, observed.services)


def test_watch_ends_at_its_deadline():
    assert (advance_watch(WATCH, at=1999.0), advance_watch(WATCH, at=2000.0)) == (WATCH, None)
    assert advance_watch(WATCH, at=2000.0, n2=DOWN) is None
    assert (WATCH.is_active(1.0), FAILED.is_active(1.0), WATCH.irreversible) == (True, False, False)


def test_a_task_that_is_still_starting_has_not_failed():
    first = Watch("r-1", 2000.0)
    assert advance_watch(first, "new1 new1 new1 new1:failed", n2=DOWN) == replace(
        first, voters=TASKS[:2]
    )


def test_watched_voters_are_sorted_to_avoid_needless_writes():
    seen = build_observation("new1 | new1 | new1 | new1 | new1", n3=DOWN, n4=DOWN)
    every = tuple(f"s{n}/new1/0" for n in range(5))
    found = update_watch(replace(WATCH, voters=every), seen.analysis, seen.services[::-1])
    assert (found.voters, found.unwell) == (every, every[3:])


def test_stopped_voter_is_a_failure_unless_stopped_on_purpose():
    assert (
        advance_watch(WATCH, "new1 new1 new1:failed").failure == "a task in s0 stopped: it exited"
    )
    assert advance_watch(WATCH, "new1 new1 new1:stopping") == WATCH


def test_failure_uses_the_service_name_if_the_voter_has_its_own_service():
    hangs = replace(WATCH, voters=("s1/new1/0",), unwell=("s1/new1/0",))
    assert advance_watch(hangs, "new1 | new1", n1=DOWN).failure.startswith("s1 ")


def test_unresponsive_voter_fails_after_two_observations_20_seconds_apart():
    once = advance_watch(WATCH, n2=DOWN)
    assert once == replace(WATCH, unwell=TASKS[2:], unwell_at=1000.0)
    assert advance_watch(once, at=1019.0, n2=DOWN) == once
    assert advance_watch(once, at=1020.0, n2=DOWN).failure == "n2 did not respond"
    assert advance_watch(once, at=1020.0, n1=DOWN) == replace(
        WATCH, unwell=TASKS[1:2], unwell_at=1020.0
    )
    assert advance_watch(replace(once, unwell_at=900.0)) == replace(WATCH, unwell_at=900.0)
    assert WATCH.unwell_at == 0


def test_failure_without_a_leader_reports_an_unresponsive_node_first():
    once, leaderless = replace(WATCH, unwell=TASKS), reporting(leader=None)
    found = advance_watch(once, n0=leaderless, n1=DOWN, n2=DOWN)
    assert found.failure == "n1 is not following a leader"


def test_no_failure_is_recorded_if_no_node_is_reachable():
    """The fault may be in the guard's own network path."""
    once = replace(WATCH, unwell=TASKS)
    assert advance_watch(once, n0=DOWN, n1=DOWN, n2=DOWN) == once


@pytest.mark.parametrize(
    ("text", "keys", "kept"),
    [
        pytest.param(THREE, {"at": 1999.0}, True, id="the watch has not expired"),
        pytest.param(
            THREE, {"at": 2000.0}, False, id="the watch has expired and all nodes are healthy"
        ),
        pytest.param(THREE, {"at": 2000.0, "n2": DOWN}, True, id="a node is still down"),
        pytest.param(
            f"{THREE} new1:failed", {"at": 2000.0}, True, id="a failed task is still listed"
        ),
        pytest.param(
            f"{THREE} new1:stopping", {"at": 2000.0}, False, id="an extra task is only stopping"
        ),
    ],
)
def test_a_failure_is_remembered_until_the_cluster_is_whole(text, keys, kept):
    assert advance_watch(FAILED, text, **keys) == (FAILED if kept else None)


@pytest.mark.parametrize(("since", "counts"), [(100.0, True), (101.0, False)])
def test_a_task_from_before_the_deployment_is_not_watched(since, counts):
    """The tasks of ``new1`` were created at second 100."""
    assert (
        bool(
            advance_watch(
                replace(WATCH, tasks_created_since=since), "new1 new1 new1:failed"
            ).failure
        )
        is counts
    )


def test_a_new_voter_is_not_blamed_for_old_ones_that_hang():
    watch = replace(WATCH, tasks_created_since=500.0, voters=TASKS[2:], unwell=TASKS[2:])
    keys = {"n0": DOWN, "n1": DOWN, "n2": reporting(leader=None)}
    assert not advance_watch(watch, "new1 new1 new1@600", **keys).failure


@pytest.mark.parametrize(
    "keys",
    [{"n2": NOT_A_MEMBER | {"leaving": True}}, {"n2": NOT_A_MEMBER, "desired": 3}],
    ids=["replace", "a scale-in"],
)
def test_a_node_that_was_removed_on_purpose_has_not_failed(keys):
    found = advance_watch(replace(WATCH, unwell=TASKS[2:]), f"{THREE} new1", **keys)
    assert found.failure == ""
    assert TASKS[2] not in found.voters
    seen = build_observation(f"{THREE} new1", at=9000.0, **keys)
    assert next_step(seen, GuardSettings(True, 900, 0, None)) == ""


def test_node_that_lost_its_membership_without_a_successor_has_failed():
    assert advance_watch(replace(WATCH, unwell=TASKS[2:]), n2=NOT_A_MEMBER).failure.startswith(
        "n2 "
    )
