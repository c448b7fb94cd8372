"""Tests how the guard counts and blocks repeated deployments of a version that has failed.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names.

``RejectedVersion`` takes the versions, the last record that deployed them, and the number of
attempts. The current record is r-1. ``pin`` pins the good image's digest, and ``moved`` is another
image under its tag.
"""

from dataclasses import replace

import pytest

from guard_tests.decisions.sample_decisions import (
    NONE_REPLACED,
    ONE_REPLACED,
    decide_next,
    get_step_or_rule,
    three_service_record,
)
from guard_tests.situations import (
    build_follow_event,
    build_record,
    build_transition_context,
    per_service,
    services,
    target,
    version,
)
from quorumshift.domain.deployment.progress import EndedBy
from quorumshift.domain.request.request import Request
from quorumshift_guard.decisions.change.rejections import update_rejected_version
from quorumshift_guard.decisions.change.transitions import apply_event
from quorumshift_guard.model.events import FailureDetected, Stopped
from quorumshift_guard.model.record import RecordStatus
from quorumshift_guard.model.state import GuardState, RejectedVersion

BAD = {
    "status": RecordStatus.ROLLING_BACK,
    "ended_by": EndedBy.CHECK,
    "started_externally": True,
    "target_versions": "new1",
}
REJECTED_ONCE = RejectedVersion(per_service(version, "new1"), "r-0")


@pytest.mark.parametrize(
    ("known", "fields", "tries"),
    [
        (None, {}, 1),
        (REJECTED_ONCE, {}, 2),
        (REJECTED_ONCE, {"status": RecordStatus.ROLLED_BACK, "ended_by": EndedBy.ENGINE}, 2),
        (replace(REJECTED_ONCE, last="r-1"), {}, 1),
        (replace(REJECTED_ONCE, tries=5), {"target_versions": "fix1"}, 1),
        (
            replace(REJECTED_ONCE, tries=5),
            {"target_versions": "- new1", "targets": "- new1", "good": "good0 good0"},
            6,
        ),
        (REJECTED_ONCE, {"status": RecordStatus.SUCCEEDED, "ignores_alarms_and_freeze": True}, 1),
        (REJECTED_ONCE, {"status": RecordStatus.SUCCEEDED, "restarted_service": "s0"}, 1),
        (replace(REJECTED_ONCE, failed_in=("s1",)), {"status": RecordStatus.SUCCEEDED}, 1),
        (replace(REJECTED_ONCE, failed_in=("s0",)), {"status": RecordStatus.SUCCEEDED}, 0),
        (None, {"target_versions": "good1"}, 0),
        (REJECTED_ONCE, {"status": RecordStatus.SUCCEEDED}, 0),
        (None, {"status": RecordStatus.HELD}, 0),
        (None, {"ended_by": EndedBy.REQUEST}, 0),
        (None, {"started_externally": False}, 0),
        (None, {"target_versions": ""}, 0),
    ],
)
def test_each_rollback_of_a_failed_external_deployment_counts_as_one_attempt(known, fields, tries):
    found = update_rejected_version(known, build_record(**BAD | fields), ())
    assert (found.tries if found else 0) == tries


@pytest.mark.parametrize(
    ("to", "tries", "automatic", "repeats"),
    [("new", 2, True, 2), ("new", 1, True, 0), ("fix", 2, True, 0), ("new", 2, False, 0)],
)
def test_third_attempt_is_marked_as_a_repeat_unless_the_operator_requests_it(
    to, tries, automatic, repeats
):
    state = GuardState(
        good=per_service(version, "good0"), rejected=replace(REJECTED_ONCE, tries=tries)
    )
    event = build_follow_event("third", to, automatic=automatic)
    after = apply_event(state, event, build_transition_context(f"good0 > {to}3")).state
    assert (after.record.repeats, bool(after.rejected)) == (repeats, automatic)


def test_the_third_attempt_at_a_version_is_held_before_its_first_node():
    found = decide_next(NONE_REPLACED, three_service_record(repeats=2))
    assert (found.poll.assessment.error, found.move.step) == ("DeploymentHeld", None)


def test_running_deployment_keeps_the_attempt_count():
    assert update_rejected_version(REJECTED_ONCE, build_record(), ()) == REJECTED_ONCE


def test_detected_failure_counts_as_an_attempt():
    state = GuardState.from_record(build_record(started_externally=True, target_versions="new1"))
    at = build_transition_context("good0 new1 > new1", roll_back_others=True)
    assert apply_event(state, FailureDetected("r-1", "it crashed"), at).state.rejected.tries == 1


def test_a_stop_rejects_the_version_at_once_without_using_up_an_attempt():
    state = GuardState.from_record(build_record(started_externally=True, target_versions="new1"))
    at = build_transition_context("good0 new1 > new1")
    rejected = apply_event(state, Stopped("r-1"), at).state.rejected
    assert (rejected.versions, rejected.tries) == (per_service(version, "new1"), 0)


def test_deployment_by_quorumshift_keeps_the_attempt_count():
    state = GuardState(good=per_service(version, "good0"), rejected=REJECTED_ONCE)
    ours = replace(build_follow_event("ours", "fix", automatic=False), request=Request("rolling"))
    assert (
        apply_event(state, ours, build_transition_context("good0")).state.rejected == REJECTED_ONCE
    )


def test_rollback_to_the_good_version_is_never_a_repeat():
    state = GuardState(
        good=per_service(version, "good0"),
        rejected=RejectedVersion(per_service(version, "good0"), "r-0", 2),
    )
    assert (
        apply_event(
            state, build_follow_event("back", "good"), build_transition_context("new1 > good3")
        ).state.record.repeats
        == 0
    )


def test_redeploying_the_pinned_revision_counts_as_a_repeat_of_the_rejected_tag():
    rejected = RejectedVersion(per_service(version, "moved1"), "r-0", 2)
    state = GuardState(
        good=per_service(version, "good0"), pins=per_service(target, "pin2"), rejected=rejected
    )
    assert (
        apply_event(
            state, build_follow_event("third", "pin"), build_transition_context("pin2 > pin3")
        ).state.record.repeats
        == 2
    )


@pytest.mark.parametrize(
    ("text", "names"),
    [
        pytest.param("good0 > new1 | new1:failed", ("s1",), id="a new task failed in one service"),
        pytest.param("good0 | good0", ("s2",), id="no service has the version any more"),
    ],
)
def test_failed_in_lists_services_that_ran_the_version_or_keeps_its_earlier_value(text, names):
    assert (
        update_rejected_version(
            None, three_service_record(**BAD, failed_in=("s2",)), services(text)
        ).failed_in
        == names
    )


@pytest.mark.parametrize(
    ("to", "edits", "names"),
    [("new", ("image",), ("s0",)), ("fix", ("image",), ()), ("new", ("image", "cpu"), ())],
)
def test_rejected_version_is_recognised_in_another_service_by_images_and_edits(to, edits, names):
    rejected = replace(REJECTED_ONCE, failed_in=("s0",), edits=edits)
    state = GuardState(good=per_service(version, "good0 good0"), rejected=rejected)
    found = apply_event(
        state, build_follow_event("next", to), build_transition_context(f"good0 | good0 > {to}3")
    )
    assert found.state.record.failed_in == names


def test_a_version_goes_first_to_the_service_in_which_it_has_failed():
    known = three_service_record(failed_in=("s2",))
    assert [
        get_step_or_rule(decide_next(text, known)) for text in (NONE_REPLACED, ONE_REPLACED)
    ] == ["release n2", "release n1"]


@pytest.mark.parametrize(("began", "error"), [(941.0, ""), (940.0, "DeploymentHeld")])
def test_retry_that_omits_the_failed_service_releases_nothing_and_is_held_after_a_minute(
    began, error
):
    known = three_service_record("- new1", failed_in=("s2",))
    found = decide_next("good0 | good0 > new1 | good0", known, history={"began": began})
    assert (found.poll.assessment.error, found.move.step) == (error, None)


def test_rejected_version_only_includes_the_services_that_the_record_targeted():
    ended = {
        "started_externally": True,
        "status": RecordStatus.ROLLING_BACK,
        "ended_by": EndedBy.CHECK,
    }
    bad = build_record("new2", "good0 good0", target_versions="new2 good1", **ended)
    assert [*update_rejected_version(None, bad, ()).versions] == ["s0"]
