"""Tests when a deployment saves a snapshot, and what happens if that fails.

A *duty* is one function of the guard's control loop. It takes a ``LoopContext`` (``known``) and
returns the work to do, or ``None``. By default, it's second 1000, and nodes n0 to n2 run in
services s0 to s2; see ``contexts``.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names.
"""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from guard_tests.contexts import (
    HELD,
    NONE_REPLACED,
    ONE_REPLACED,
    RUNNING,
    build_done_step,
    build_execution_data,
    build_poll_context,
    override_context,
    parametrize_by_id,
)
from guard_tests.situations import build_record, per_service, services, version
from quorumshift.domain.errors import SnapshotFailed
from quorumshift.domain.execution_state import SavedSnapshot
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.rules import Rule
from quorumshift_guard.create_deployment import save_snapshot
from quorumshift_guard.decisions import snapshots
from quorumshift_guard.decisions.duties.deployment import outdate_snapshot, store_snapshot_result
from quorumshift_guard.model.actions import Result, SaveSnapshot
from quorumshift_guard.model.duty_result import DutyResult
from quorumshift_guard.model.events import SnapshotOutdated, SnapshotTried
from quorumshift_guard.model.record import RecordStatus
from quorumshift_guard.model.state import GuardState, Watch

SAVED = SavedSnapshot("s3://first", at=880.0)
LACKING = replace(RUNNING, lacks_snapshot="it is old")


def test_failed_second_snapshot_returns_its_error_and_keeps_the_first_location():
    data = build_execution_data(
        deployment={"id": "r-1"}, saved={"location": "s3://first", "at": 880.0}
    )
    assert snapshots.snapshot_action(data, 0, 60).may_fail
    failing = SimpleNamespace(
        clock=SimpleNamespace(now=lambda: 1000.0),
        executor=SimpleNamespace(execute=lambda _: Result(1001.0, error=SnapshotFailed("full"))),
    )
    saved = save_snapshot(failing, data, 1060.0)
    assert saved == {"location": "s3://first", "error": "full", "at": 1001.0}


def test_the_first_snapshot_is_kept_if_a_new_node_has_joined_during_the_wait():
    known = build_poll_context(
        invocation={"snapshot": SAVED},
        cache={"record": LACKING},
        history={"outdated_snapshot": SAVED.at, "checked": ("s2/new1/0",)},
    )
    assert store_snapshot_result(known) == DutyResult(known, change=SnapshotTried("r-1", ""))


FAILED = SavedSnapshot(error="full", at=880.0)
OUTDATED = {"outdated_snapshot": 880.0}


def test_the_cause_of_a_failed_snapshot_is_stored():
    known = build_poll_context(invocation={"snapshot": FAILED}, cache={"record": LACKING})
    assert store_snapshot_result(known) == DutyResult(known, change=SnapshotTried("r-1", "full"))


@parametrize_by_id(
    "snapshot, changes",
    {
        "none was tried": (None, {}),
        "no record yet": (SAVED, {"cache": None}),
        "skipped": (FAILED, {"cache": {"record": RUNNING}}),
        "the same error": (replace(FAILED, error="it is old"), {}),
        "from before the wait": (SAVED, {"history": OUTDATED}),
    },
)
def test_snapshot_result_is_not_stored_if_it_changes_nothing(snapshot, changes):
    known = build_poll_context(invocation={"snapshot": snapshot}, cache={"record": LACKING})
    assert store_snapshot_result(override_context(known, **changes)) is None


PAUSED = build_poll_context(invocation={"snapshot": SAVED}, poll={"rule": Rule.PAUSED})


@pytest.mark.parametrize("rule", [Rule.PAUSED, Rule.APPROVAL, Rule.FREEZE])
def test_a_long_wait_before_the_first_node_outdates_the_snapshot_once(rule):
    known = override_context(
        PAUSED, poll={"rule": rule, "steps": (build_done_step(StepKind.LOCK, 950),)}
    )
    plan = outdate_snapshot(known)
    assert plan == DutyResult(
        override_context(known, history=OUTDATED), change=SnapshotOutdated("r-1")
    )
    assert outdate_snapshot(plan.context) is None


@parametrize_by_id(
    "changes",
    {
        "there is none": {"invocation": {"snapshot": None}},
        "it has failed": {"invocation": {"snapshot": FAILED}},
        "of 0.4.0, which cannot save again": {"invocation": {"snapshot": SavedSnapshot("s3://a")}},
        "a short wait": {"poll": {"rule": Rule.STABILISING}},
        "a node was released": {"poll": {"steps": (build_done_step(StepKind.RELEASE, 950),)}},
    },
)
def test_snapshot_is_not_outdated_unless_saved_before_a_long_initial_wait(changes):
    assert outdate_snapshot(override_context(PAUSED, **changes)) is None


@parametrize_by_id(
    "rule, last, history, is_due",
    {
        "failed two minutes ago": (Rule.SNAPSHOT, FAILED, {}, True),
        "failed since": (Rule.SNAPSHOT, replace(FAILED, at=881.0), {}, False),
        "outdated": (Rule.SNAPSHOT, SAVED, OUTDATED, True),
        "a new node has joined": (Rule.SNAPSHOT, SAVED, OUTDATED | {"checked": ("a",)}, False),
        "still paused": (Rule.PAUSED, SAVED, OUTDATED, False),
        "never tried": (Rule.SNAPSHOT, None, {}, False),
    },
)
def test_a_snapshot_is_tried_again_only_while_the_nodes_wait_for_it(rule, last, history, is_due):
    assert (
        snapshots.is_due(build_poll_context(poll={"rule": rule}, history=history).poll, last)
        is is_due
    )


@parametrize_by_id(
    "keys, may_fail",
    {
        "healthy": ({"verification": {"decision": "proceed"}}, False),
        "not verified": ({}, False),
        "unhealthy": ({"verification": {"decision": "wait"}}, True),
        "ECS has begun": ({"follow": True}, True),
    },
)
def test_a_failed_snapshot_refuses_only_a_request_to_a_healthy_cluster(keys, may_fail):
    """The key has the current time and the sample execution's name, ``mine``."""
    why = "No node has been replaced yet."
    expected = SaveSnapshot("1970-01-02/mine.19700102T010000Z.db", 60, why=why, may_fail=may_fail)
    assert snapshots.snapshot_action(build_execution_data(**keys), 90_000, 90_060) == expected


@parametrize_by_id(
    "last, text, follows, keeps",
    {
        "the fix of a hold": (HELD, ONE_REPLACED, False, True),
        "a follower": (RUNNING, ONE_REPLACED, True, True),
        "a new request": (RUNNING, ONE_REPLACED, False, False),
        "no node has changed": (HELD, NONE_REPLACED, True, False),
        "none was saved": (LACKING, ONE_REPLACED, True, False),
        "the first deployment": (None, ONE_REPLACED, True, False),
    },
)
def test_the_snapshot_of_an_unfinished_deployment_is_kept(last, text, follows, keeps):
    state = GuardState(last, RUNNING.versions)
    data = build_execution_data(follow=follows)
    assert snapshots.keeps_earlier_snapshot(data, state, services(text), 1000) is keeps


@parametrize_by_id(
    "foreign, now, keeps",
    {
        "by a tool": (True, 1000, True),
        "much later": (True, 3000, False),
        "by request": (False, 1000, False),
    },
)
def test_a_change_that_goes_from_service_to_service_keeps_its_first_snapshot(foreign, now, keeps):
    last = build_record(
        "new1", "good0 good0", target_versions="new1", edits=("image",), started_externally=foreign
    )
    last = replace(last, status=RecordStatus.SUCCEEDED)
    state = GuardState(last, per_service(version, "new1 good0"), watch=Watch("r-1", 2000))
    shown = services("new1 | good0 > new2")
    assert (
        snapshots.keeps_earlier_snapshot(build_execution_data(follow=True), state, shown, now)
        is keeps
    )
