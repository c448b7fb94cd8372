"""Tests changes that a tool applies to one service at a time.

s0 finished at second 1000, and the tool now updates s1. If that *continues* the change, both
services share one bake and one rollback. A *watch* monitors the nodes after a deployment.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names. ``known`` is the guard's stored state.

``state_after_first_service`` records s0's bake as ``"proof"``. Its watch ends at second 2800.
"""

from dataclasses import replace

import pytest

from guard_tests.decisions.change.sample_changes import (
    GOOD,
    SECOND_RESTARTING,
    SECOND_UPDATING,
    WATCH,
    state_after_first_service,
)
from guard_tests.decisions.change.sample_requests import (
    begin_deployment,
    build_follow_request,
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
from quorumshift.domain.rules import ReplacementReason, Rule
from quorumshift_guard.decisions.change import comparison, history
from quorumshift_guard.decisions.change.continuation import find_record_to_continue
from quorumshift_guard.decisions.change.transitions import apply_event
from quorumshift_guard.model.events import Completed, Observed
from quorumshift_guard.model.record import RecordStatus
from quorumshift_guard.model.state import Watch

PARTS = {
    "the same image": (state_after_first_service(), SECOND_UPDATING, True),
    "two restarts": (state_after_first_service("good1"), SECOND_RESTARTING, True),
    "an image for each": (
        state_after_first_service(good="good0 older0"),
        "new1 | older0 > fix2",
        True,
    ),
    "a failed watch": (state_after_first_service(watch=FAILED_WATCH), SECOND_UPDATING, True),
    "no record": (build_guard_state(GOOD, watch=WATCH), SECOND_UPDATING, False),
    "no watch": (state_after_first_service(watch=None), SECOND_UPDATING, False),
    "too late": (state_after_first_service(watch=Watch("r-1", 1000.0)), SECOND_UPDATING, False),
    "another's watch": (state_after_first_service(id="r-2"), SECOND_UPDATING, False),
    "rolled back": (
        state_after_first_service(status=RecordStatus.ROLLED_BACK),
        SECOND_UPDATING,
        False,
    ),
    "restored": (state_after_first_service(ignores_alarms_and_freeze=True), SECOND_UPDATING, False),
    "no service": (state_after_first_service("good1"), "good1 | good0", False),
    "the same service": (state_after_first_service(), "new1 > new3 | good0 > new2", False),
    "another image": (state_after_first_service(), "new1 | good0 > fix2", False),
    "edit, restart": (state_after_first_service(good="good0 new0"), "new1 | new0 > new2", False),
    "restart, edit": (
        state_after_first_service("good1", "good0 older0"),
        "good1 | older0 > new2",
        False,
    ),
}


@pytest.mark.parametrize(("known", "text", "continues"), PARTS.values(), ids=PARTS)
def test_the_same_edit_of_another_service_continues_a_change(known, text, continues):
    assert (
        bool(find_record_to_continue(known, build_follow_request(), build_transition_context(text)))
        is continues
    )


@pytest.mark.parametrize(
    ("was_due", "is_due", "continues"),
    [(True, True, True), (True, False, False), (False, True, False)],
)
def test_guards_own_restart_is_continued_only_if_both_restarts_are_for_maintenance(
    was_due, is_due, continues
):
    due = {"task": ReplacementReason.RETIRING}
    known = state_after_first_service("good1", started_externally=False, due=due if was_due else {})
    event = build_own_request("good", restart="s1", event={"due": due if is_due else {}})
    assert bool(begin_deployment(event, "good1 | good0", known).inherited) is continues
    assert not begin_deployment(build_follow_request("good"), SECOND_RESTARTING, known).inherited


def test_continued_change_keeps_the_original_rollback_version_of_every_service():
    known = state_after_first_service(
        converted="s0", ignored_alarms_and_tasks=("4xx",), skips=(Rule.BAKING,)
    )
    joined = apply_event(
        known, build_follow_request(), build_transition_context(SECOND_UPDATING)
    ).state
    found = joined.record
    assert found.versions == joined.good == per_service(version, GOOD)
    assert (found.targets, [*found.own_targets]) == (per_service(target, "new1 new2"), ["s1"])
    assert (found.converted, found.ignored_alarms_and_tasks, found.skips) == (
        "s0",
        ("4xx",),
        (Rule.BAKING,),
    )
    ended = apply_event(
        joined, Completed(found.id, ("more",)), build_transition_context("new1 | new2")
    ).state
    assert (joined.earlier, ended.earlier) == ((), known.earlier)
    assert (ended.record.baked, len(ended.watch.voters)) == (("proof", "more"), 2)


def test_reopening_keeps_the_versions_of_other_changes():
    known = build_guard_state(GOOD, "older0 older0")
    assert history.reopen_change(known, build_record("good1", GOOD)).earlier == known.earlier


@pytest.mark.parametrize(
    ("known", "text", "now", "shared", "failed_in"),
    [
        (state_after_first_service(), SECOND_UPDATING, 2799.0, True, ()),
        (state_after_first_service(watch=FAILED_WATCH), SECOND_UPDATING, 1000.0, False, ("s0",)),
        (state_after_first_service("good1"), SECOND_RESTARTING, 1090.0, True, ()),
        (state_after_first_service("good1"), SECOND_RESTARTING, 1091.0, False, ()),
        (
            state_after_first_service("good1", watch=FAILED_WATCH),
            SECOND_RESTARTING,
            200.0,
            False,
            (),
        ),
    ],
    ids=["an edit", "it has failed", "a restart at once", "a later restart", "a failed restart"],
)
def test_next_service_shares_the_bake_unless_it_failed_or_the_restart_comes_late(
    known, text, now, shared, failed_in
):
    """A restart only shares the bake within 90 seconds of the previous one."""
    found = begin_deployment(build_follow_request(text.split()[-1]), text, known, now=now)
    assert (bool(found.baked), found.failed_in) == (shared, failed_in)


def test_service_with_additional_edits_bakes_again():
    first, second = services(SECOND_UPDATING)
    more = (first, with_deployment(second, "new2", platformVersion="1.4.0"))
    found = apply_event(
        state_after_first_service(),
        build_follow_request(),
        replace(build_transition_context(SECOND_UPDATING), services=more),
    ).state.record
    assert (found.inherited, found.baked) == (("new1",), ())


@pytest.mark.parametrize(
    ("first", "to", "goes_on"),
    [
        pytest.param("new", "fix3", True, id="a fix follows the new version"),
        pytest.param("good", "good3", True, id="a restart is forced again"),
        pytest.param("new", "good3", False, id="the new version is reverted"),
    ],
)
def test_updating_a_finished_service_again_restarts_the_bake_or_rolls_back(first, to, goes_on):
    second = f"good0 > {first}2"
    known = apply_event(
        state_after_first_service(f"{first}1"),
        build_follow_request(first),
        build_transition_context(f"{first}1 | {second}"),
    )
    event, at = (
        Observed(known.state.record.id),
        build_transition_context(f"{first}1 > {to} | {second}"),
    )
    found = apply_event(known.state, event, at).state.record
    assert found.status is (RecordStatus.RUNNING if goes_on else RecordStatus.ROLLING_BACK)
    assert (found.targets["s0"].id == to) == goes_on
    assert (not found.baked) == goes_on


@pytest.mark.parametrize(
    ("text", "fields", "names"),
    [
        pytest.param("new1 | good0", {}, ["s1"], id="a new version has reached one service"),
        pytest.param("good1 | good0", {}, ["s1"], id="a restart has reached one service"),
        pytest.param(
            "new1 | newpin0", {}, [], id="the other service has a pinned copy of the new version"
        ),
        pytest.param("tuned1 | tuned0", {}, [], id="the other service already has the settings"),
        pytest.param(
            "new1 | good0",
            {"started_externally": False},
            [],
            id="quorumshift started the deployment",
        ),
        pytest.param(
            "new1 | good0",
            {"ignores_alarms_and_freeze": True},
            [],
            id="the deployment ignores alarms and freezes",
        ),
    ],
)
def test_services_that_the_tool_has_not_updated_yet_are_listed(text, fields, names):
    assert (
        comparison.list_unreached_services(
            state_after_first_service(text.split()[0], **fields).record, services(text)
        )
        == names
    )


def test_a_skipped_bake_does_not_apply_to_the_next_version():
    known = apply_event(
        state_after_first_service(skips=(Rule.BAKING,)),
        build_follow_request(),
        build_transition_context(SECOND_UPDATING),
    ).state
    later = apply_event(
        known, Observed(known.record.id), build_transition_context("new1 > fix3 | good0 > new2")
    ).state
    assert (known.record.skips, later.record.skips) == ((Rule.BAKING,), ())
