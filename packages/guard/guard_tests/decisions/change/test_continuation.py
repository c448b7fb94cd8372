"""Tests which record fields are kept or reset when a new execution continues a change.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names. ``known`` is the guard's stored state.

``state_after_first_service`` has finished s0, and recorded its bake as ``"proof"``. ``s0/new1/1``
is the second task of s0, and ``"- good1"`` has an entry only for s1.
"""

from dataclasses import replace

import pytest

from guard_tests.decisions.change.sample_changes import (
    GOOD,
    SECOND_UPDATING,
    WATCH,
    state_after_first_service,
)
from guard_tests.decisions.change.sample_requests import (
    MIXED,
    begin_deployment,
    build_follow_request,
    build_held_state,
    build_own_request,
)
from guard_tests.decisions.change.sample_states import FAILED_WATCH, build_guard_state
from guard_tests.situations import (
    build_record,
    build_transition_context,
    per_service,
    services,
    target,
    version,
    with_deployment,
)
from quorumshift.domain.deployment.metadata import DeploymentMetadata
from quorumshift.domain.deployment.progress import EndedBy
from quorumshift.domain.rules import ReplacementReason, Rule
from quorumshift_guard.decisions.change import history, rejections
from quorumshift_guard.decisions.change.comparison import Change
from quorumshift_guard.decisions.change.continuation import continue_change
from quorumshift_guard.decisions.change.transitions import apply_event
from quorumshift_guard.model.record import RecordStatus
from quorumshift_guard.model.state import RejectedVersion, Watch

OF_THE_LAST_EXECUTION = {
    "id": "r-0",
    "after": "r-00",
    "began": 1.0,
    "metadata": DeploymentMetadata("0", 9),
    "before": {"s0": "arn/app:5"},
    "restarted_service": "s0",
    "due": {"task": ReplacementReason.DRAINING},
    "ignores_alarms_and_freeze": True,
    "ignores_freeze": True,
    "irreversible": True,
    "unguardable_reason": "it surges",
    "lacks_snapshot": "no leader",
    "snapshot_is_old": True,
    "status": RecordStatus.HELD,
    "ended_by": EndedBy.CHECK,
    "message": "it crashed",
    "primaries_when_held": ("new1",),
    "frozen": True,
    "overdue": True,
    "image_gone": True,
    "repeats": 2,
    "failed_in": ("s0",),
    "inherited": ("new0",),
    "baked": ("proof",),
    "edits": ("cpu",),
    "skips": (Rule.BAKING,),
    "not_reverted": {"s0": ("volumeConfigurations",)},
}
OF_THE_CHANGE = {
    "paused": "kim",
    "converted": "s0",
    "old_version_was_down": True,
    "unproven_since": 50.0,
    "target_versions": "new1",
}


def test_continued_record_keeps_the_changes_fields_and_resets_the_executions_fields():
    last = build_record(good="older0", **OF_THE_LAST_EXECUTION, **OF_THE_CHANGE)
    continued = continue_change(
        last,
        build_record(started_externally=True),
        build_guard_state(),
        services(MIXED),
        automatic=True,
    )
    assert continued == build_record(
        started_externally=True, leftover_deployment_ids=("new1",), **OF_THE_CHANGE
    )


@pytest.mark.parametrize(
    ("event", "text", "paused"),
    [
        pytest.param(build_follow_request(), MIXED, "kim", id="the same deployment"),
        pytest.param(build_follow_request(automatic=False), MIXED, "", id="the operator resumes"),
        pytest.param(build_follow_request("fix"), "good0 new1 > fix2", "", id="another version"),
    ],
)
def test_pause_ends_when_the_operator_resumes_or_another_version_is_deployed(event, text, paused):
    assert (
        begin_deployment(
            event, text, build_held_state(failed_deployment_ids=(), paused="kim")
        ).paused
        == paused
    )


def test_next_service_inherits_the_pause_and_ignores_earlier_task_failures():
    continued = begin_deployment(
        build_follow_request(),
        "new1 new1:failed | good0 > new2",
        state_after_first_service(paused="kim"),
    )
    assert (continued.paused, continued.ignored_alarms_and_tasks) == ("kim", ("s0/new1/1",))


def test_next_service_inherits_a_skipped_bake_but_not_a_skipped_snapshot():
    known = state_after_first_service(skips=(Rule.SNAPSHOT, Rule.BAKING))
    assert begin_deployment(build_follow_request(), SECOND_UPDATING, known).skips == (Rule.BAKING,)


@pytest.mark.parametrize("watch", [WATCH, FAILED_WATCH])
def test_different_edit_inherits_neither_a_skipped_bake_nor_a_failure(watch):
    first, second = services(SECOND_UPDATING)
    edited = (first, with_deployment(second, "new2", platformVersion="1.4.0"))
    known = state_after_first_service(watch=watch, skips=(Rule.BAKING,))
    continued = apply_event(
        known,
        build_follow_request(),
        replace(build_transition_context(SECOND_UPDATING), services=edited),
    ).state.record
    assert (continued.inherited, continued.skips, continued.failed_in) == (("new1",), (), ())


@pytest.mark.parametrize(
    ("why", "baked"), [(ReplacementReason.DRAINING, ("proof",)), (ReplacementReason.RETIRING, ())]
)
def test_task_retirement_bakes_each_service_but_instance_draining_shares_a_bake(why, baked):
    known = state_after_first_service("good1", started_externally=False, due={"task": why})
    event = build_own_request("good", restart="s1", skip_bake=True, event={"due": {"task": why}})
    continued = begin_deployment(event, "good1 | good0", known)
    assert (continued.baked, continued.skips) == (baked, (Rule.BAKING,))


def test_the_guards_own_deployment_does_not_continue_a_tools_change():
    assert (
        begin_deployment(
            build_own_request(when_busy="replace"), SECOND_UPDATING, state_after_first_service()
        ).inherited
        == ()
    )


@pytest.mark.parametrize(
    ("back", "rolls_back"),
    [
        pytest.param("good2", True, id="the rollback is recorded"),
        pytest.param("", False, id="no rollback is recorded"),
    ],
)
def test_a_recorded_rollback_is_recognised_without_any_failed_task(back, rolls_back):
    assert (
        begin_deployment(
            build_follow_request("good"),
            "good0 > good2",
            build_held_state(failed_deployment_ids=(), rollback_deployments=back),
        ).rolls_back
        is rolls_back
    )


def test_resumed_rollback_is_still_a_rollback():
    known = build_held_state(
        "good2",
        failed_deployment_ids=(),
        target_versions="",
        started_externally=True,
        ignores_alarms_and_freeze=True,
        overdue=True,
    )
    assert begin_deployment(
        build_follow_request("good", automatic=False), "good0 > good2", known
    ).rolls_back


@pytest.mark.parametrize(
    ("first", "targets"),
    [
        pytest.param("fix2", "fix2", id="a fix"),
        pytest.param("good2", "good2 good1", id="another restart"),
    ],
)
def test_a_fix_does_not_take_on_restarts_that_failed_in_an_outage(first, targets):
    last = build_record(
        "- good1",
        GOOD,
        target_versions="- good1",
        status=RecordStatus.SUPERSEDED,
        old_version_was_down=True,
    )
    text = f"good0 > {first} | good0 > good1"
    assert begin_deployment(
        build_follow_request(first), text, build_guard_state(GOOD, record=last)
    ).targets == per_service(target, targets)


@pytest.mark.parametrize(
    ("bad", "targets"),
    [
        pytest.param((), "good2 good2", id="the superseded version had not failed"),
        pytest.param(("new1",), "- good2", id="the superseded version had failed"),
    ],
)
def test_a_deployment_that_ecs_completed_unseen_is_still_followed(bad, targets):
    known = build_guard_state(
        GOOD,
        record=build_record(
            "new1", GOOD, status=RecordStatus.SUPERSEDED, failed_deployment_ids=bad
        ),
    )
    assert begin_deployment(
        build_follow_request("good"), "good2 | good0 > good2", known
    ).targets == per_service(target, targets)


@pytest.mark.parametrize(
    ("status", "watch", "since"),
    [
        (RecordStatus.ROLLED_BACK, Watch("r-1", 2501.0), 100.0),
        (RecordStatus.ROLLED_BACK, Watch("r-1", 2500.0), None),
        (RecordStatus.ROLLED_BACK, Watch("r-0", 2501.0), None),
        (RecordStatus.SUCCEEDED, Watch("r-1", 2501.0), None),
    ],
)
def test_tasks_of_a_rollback_are_unproven_for_one_bake_time(status, watch, since):
    """A watch lasts 1800 seconds, so one that ends at second 2501 began 299 seconds ago. Second 100
    is when ``new1`` was created."""
    known = build_guard_state(record=build_record(status=status), watch=watch)
    assert (
        begin_deployment(build_own_request(), known=known, bake_seconds=300).unproven_since == since
    )


@pytest.mark.parametrize(
    ("first", "has_failed"),
    [pytest.param("new1", True, id="a new version"), pytest.param("good1", False, id="a restart")],
)
def test_reopening_a_fix_remembers_that_the_old_version_had_failed(first, has_failed):
    known = state_after_first_service(first, watch=replace(WATCH, rollback_is_futile=True))
    assert history.reopen_change(known, known.record).has_failed_late is has_failed


def test_the_request_can_ignore_firing_alarms():
    event = build_own_request(ignore_firing_alarms=True, event={"firing_alarms": ("5xx",)})
    assert begin_deployment(event).ignored_alarms_and_tasks == ("5xx",)


@pytest.mark.parametrize(("stored", "repeats"), [(("8g",), True), (("8gg",), False), ((), True)])
def test_a_rejected_edit_is_recognised_by_its_value_if_that_was_stored(stored, repeats):
    change = Change({}, per_service(version, "- tuned2"), frozenset({"HEAP"}), frozenset({"8g"}))
    rejected = RejectedVersion(
        per_service(version, "tuned1"), "r-0", edits=("HEAP",), edit_hashes=stored
    )
    assert change.repeats(rejected) is repeats


def test_a_more_recent_failure_replaces_the_one_that_carries_over():
    last, new = build_record(unproven_since=50.0), build_record(unproven_since=70.0)
    assert (
        continue_change(
            last, new, build_guard_state(), services(MIXED), automatic=True
        ).unproven_since
        == 70
    )


@pytest.mark.parametrize(
    ("status", "repeats"),
    [(RecordStatus.HELD, 0), (RecordStatus.ROLLING_BACK, 0), (RecordStatus.SUPERSEDED, 2)],
)
def test_leftover_of_a_hold_or_rollback_does_not_count_as_a_repeated_attempt(status, repeats):
    known = build_guard_state(
        rejected=RejectedVersion(per_service(version, "new1"), "r-0", tries=2)
    )
    marked = rejections.mark_repeat(
        known, build_record(), build_record(status=status), services(MIXED)
    )
    assert marked.repeats == repeats


@pytest.mark.parametrize(
    ("status", "is_rejected"), [(RecordStatus.HELD, True), (RecordStatus.SUPERSEDED, False)]
)
def test_a_superseded_version_is_not_remembered_as_rejected(status, is_rejected):
    ended = build_record(
        status=status, started_externally=True, ended_by=EndedBy.CHECK, target_versions="new1"
    )
    assert bool(rejections.update_rejected_version(None, ended, services(MIXED))) is is_rejected
