"""The same bad version, again and again."""

from dataclasses import replace

import pytest

from quorumshift.domain.deployment.progress import EndedBy
from quorumshift.domain.request.request import Request
from quorumshift.guard.decisions.change.rejections import update_rejected_version
from quorumshift.guard.decisions.change.transitions import apply_event
from quorumshift.guard.model.events import FailureDetected
from quorumshift.guard.model.record import RecordStatus
from quorumshift.guard.model.state import GuardState, RejectedVersion
from tests.guard.sample_decisions import BEGUN, ONE, decided, step, three
from tests.guard.situations import each, follow, record, services, situation, target, version

BAD = {
    "status": RecordStatus.ROLLING_BACK,
    "ended_by": EndedBy.CHECK,
    "started_externally": True,
    "target_versions": "new1",
}
ONCE = RejectedVersion(each(version, "new1"), "r-0")


@pytest.mark.parametrize(
    ("known", "fields", "tries"),
    [
        (None, {}, 1),
        (ONCE, {}, 2),
        (ONCE, {"status": RecordStatus.ROLLED_BACK, "ended_by": EndedBy.ENGINE}, 2),
        (replace(ONCE, last="r-1"), {}, 1),
        (replace(ONCE, tries=5), {"target_versions": "fix1"}, 1),
        (
            replace(ONCE, tries=5),
            {"target_versions": "- new1", "targets": "- new1", "good": "good0 good0"},
            6,
        ),
        (ONCE, {"status": RecordStatus.SUCCEEDED, "ignores_alarms_and_freeze": True}, 1),
        (ONCE, {"status": RecordStatus.SUCCEEDED, "restarted_service": "s0"}, 1),
        (replace(ONCE, failed_in=("s1",)), {"status": RecordStatus.SUCCEEDED}, 1),
        (replace(ONCE, failed_in=("s0",)), {"status": RecordStatus.SUCCEEDED}, 0),
        (None, {"target_versions": "good1"}, 0),
        (ONCE, {"status": RecordStatus.SUCCEEDED}, 0),
        (None, {"status": RecordStatus.HELD}, 0),
        (None, {"ended_by": EndedBy.REQUEST}, 0),
        (None, {"started_externally": False}, 0),
        (None, {"target_versions": ""}, 0),
    ],
)
def test_each_rollback_of_somebody_elses_bad_version_counts_once(known, fields, tries):
    found = update_rejected_version(known, record(**BAD | fields), ())
    assert (found.tries if found else 0) == tries


@pytest.mark.parametrize(
    ("to", "tries", "automatic", "repeats"),
    [("new", 2, True, 2), ("new", 1, True, 0), ("fix", 2, True, 0), ("new", 2, False, 0)],
)
def test_the_third_try_is_marked_unless_the_operator_asks(to, tries, automatic, repeats):
    state = GuardState(good=each(version, "good0"), rejected=replace(ONCE, tries=tries))
    event = follow("third", to, automatic=automatic)
    after = apply_event(state, event, situation(f"good0 > {to}3")).state
    assert (after.record.repeats, bool(after.rejected)) == (repeats, automatic)


def test_the_third_attempt_at_a_version_is_held_before_its_first_node():
    found = decided(BEGUN, three(repeats=2))
    assert (found.poll.assessment.error, found.move.step) == ("DeploymentHeld", None)


def test_a_deployment_that_still_bakes_clears_no_count():
    assert update_rejected_version(ONCE, record(), ()) == ONCE


def test_the_verdict_is_what_counts_a_try():
    state = GuardState.from_record(record(started_externally=True, target_versions="new1"))
    at = situation("good0 new1 > new1", roll_back_others=True)
    assert apply_event(state, FailureDetected("r-1", "it crashed"), at).state.rejected.tries == 1


def test_a_deployment_of_our_own_clears_no_count():
    state = GuardState(good=each(version, "good0"), rejected=ONCE)
    ours = replace(follow("ours", "fix", automatic=False), request=Request("rolling"))
    assert apply_event(state, ours, situation("good0")).state.rejected == ONCE


def test_the_way_back_to_the_good_version_is_never_held():
    state = GuardState(
        good=each(version, "good0"), rejected=RejectedVersion(each(version, "good0"), "r-0", 2)
    )
    assert (
        apply_event(state, follow("back", "good"), situation("new1 > good3")).state.record.repeats
        == 0
    )


def test_a_tool_that_asks_for_the_moved_tag_by_our_pinned_copy_is_recognised():
    rejected = RejectedVersion(each(version, "moved1"), "r-0", 2)
    state = GuardState(good=each(version, "good0"), pins=each(target, "pin2"), rejected=rejected)
    assert (
        apply_event(state, follow("third", "pin"), situation("pin2 > pin3")).state.record.repeats
        == 2
    )


@pytest.mark.parametrize(
    ("text", "names"), [("good0 > new1 | new1:failed", ("s1",)), ("good0 | good0", ("s2",))]
)
def test_a_version_has_failed_where_it_had_a_task_or_else_where_it_did_before(text, names):
    assert (
        update_rejected_version(None, three(**BAD, failed_in=("s2",)), services(text)).failed_in
        == names
    )


@pytest.mark.parametrize(
    ("to", "edits", "names"),
    [("new", ("image",), ("s0",)), ("fix", ("image",), ()), ("new", ("image", "cpu"), ())],
)
def test_another_service_is_known_to_get_it_by_its_images_and_edits(to, edits, names):
    rejected = replace(ONCE, failed_in=("s0",), edits=edits)
    state = GuardState(good=each(version, "good0 good0"), rejected=rejected)
    found = apply_event(state, follow("next", to), situation(f"good0 | good0 > {to}3"))
    assert found.state.record.failed_in == names


def test_a_version_goes_first_to_the_service_in_which_it_has_failed():
    known = three(failed_in=("s2",))
    assert [step(decided(text, known)) for text in (BEGUN, ONE)] == ["release n2", "release n1"]


@pytest.mark.parametrize(("began", "error"), [(941.0, ""), (940.0, "DeploymentHeld")])
def test_without_that_service_it_gets_no_node_and_is_held_after_a_minute(began, error):
    known = three("- new1", failed_in=("s2",))
    found = decided("good0 | good0 > new1 | good0", known, history={"began": began})
    assert (found.poll.assessment.error, found.move.step) == (error, None)


def test_what_an_earlier_deployment_has_tried_in_another_service_is_not_the_bad_version():
    ended = {
        "started_externally": True,
        "status": RecordStatus.ROLLING_BACK,
        "ended_by": EndedBy.CHECK,
    }
    bad = record("new2", "good0 good0", target_versions="new2 good1", **ended)
    assert [*update_rejected_version(None, bad, ()).versions] == ["s0"]
