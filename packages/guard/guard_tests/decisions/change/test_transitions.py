"""Tests the main sequences of events in a deployment. ``transition_player`` parses the steps.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names.

A step is an event and the services' state. ``condemn`` detects a failure, ``urge`` an urgent one,
and ``stick`` holds. ``again`` tracks an external fix, and ``revert`` a redeployment of the old
version (state ``re``). In ``begun`` no new task runs yet, and in ``back`` ECS is rolling back.

The circumstance ``holds`` disables automatic rollbacks. An upgrade becomes irreversible with its
first node (``converts``) or its last (``one-way``).
"""

from dataclasses import replace

import pytest

from guard_tests.decisions.change.transition_player import SKETCHES, play_events
from guard_tests.situations import build_record, build_transition_context
from quorumshift.domain.unlock import Unlock
from quorumshift_guard.decisions.change.transitions import apply_event
from quorumshift_guard.model.events import (
    FailureDetected,
    Observed,
    SnapshotOutdated,
    SnapshotTried,
    Stopped,
)
from quorumshift_guard.model.record import RecordStatus
from quorumshift_guard.model.state import GuardState


def summarize_outcome(outcome):
    """Return the status and the good version, followed by ``sends`` if the guard starts a rollback,
    or ``refuses`` if it refuses the event."""
    good = {version.images[0].digest.partition(":")[2] for version in outcome.state.good.values()}
    action = ["sends"] * outcome.rolls_back + ["refuses"] * bool(outcome.refusal)
    return ", ".join((outcome.state.record.status, "+".join(sorted(good)), *action))


TABLE = """
begin                |                                        |          | running, good
go on                | observe mixed                          |          | running, good
end                  | complete new                           |          | succeeded, new
one at a time        | deploy mixed                           |          | running, good, refuses
and one execution    | again mixed                            |          | running, good, refuses
roll back            | condemn mixed                          |          | rollingBack, good, sends
stop                 | stop mixed                             | holds    | rollingBack, good, sends
end a rollback       | condemn mixed, complete old            |          | rolledBack, good
ECS rolls back       | observe back                           |          | rollingBack, good
a late service       | condemn mixed, straggle mixed          |          | rollingBack, good, sends
a rollback is stuck  | condemn mixed, stick back              |          | held, good
hold                 | condemn mixed                          | holds    | held, good
a hold cannot last   | stick mixed, urge mixed                |          | rollingBack, good, sends
stop a hold          | stick mixed, stop mixed                |          | rollingBack, good, sends
resume               | stick mixed, resume mixed              |          | running, good
deploy over a hold   | stick mixed, deploy mixed              |          | running, good
supersede            | observe fix                            |          | superseded, good
supersede a rollback | condemn mixed, observe fix             |          | superseded, good
a second try fails   | observe fix, again fix, condemn fixing |          | rollingBack, good, sends
its execution dies   | orphan mixed                           |          | rollingBack, good, sends
and in a rollback    | condemn mixed, orphan old              |          | rolledBack, good
too late to stop     | complete new, stop new                 |          | succeeded, new
a downgrade fails    | complete new, revert re, condemn re    |          | rollingBack, new, sends
the image is gone    | condemn mixed                          | gone     | held, good
so stop is refused   | stop mixed                             | gone     | running, good, refuses
a converted volume   | condemn mixed                          | converts | held, good
none converted yet   | condemn begun                          | converts | rollingBack, good, sends
an old node is left  | condemn mixed                          | one-way  | rollingBack, good, sends
no old node is left  | condemn new                            | one-way  | held, good
"""
"""The columns are the case's name, its steps, the circumstances, and the expected result of
:func:`summarize_outcome`. The step ``condemn mixed`` detects a failure while old and new tasks are
running."""
ROWS = {
    name: rest
    for name, *rest in (map(str.strip, line.split("|")) for line in TABLE.strip().split("\n"))
}


@pytest.mark.parametrize("row", ROWS)
def test_event_sequence_leads_to_the_expected_status_and_good_version(row):
    steps, keys, expected = ROWS[row]
    assert summarize_outcome(play_events(steps, keys)) == expected


def test_a_rollback_aims_at_the_good_version_however_many_tries_came_between():
    steps, keys, _ = ROWS["a second try fails"]
    assert (
        play_events(steps, keys).state.record.get_good_version("s0").images[0].digest
        == "sha256:good"
    )


def test_a_service_that_ecs_has_finished_is_not_good_before_all_are():
    found = play_events("observe one-done", first="one-done")
    assert summarize_outcome(found) == "running, good"


def test_same_revision_with_another_digest_is_not_the_good_version():
    found = play_events("condemn moved", first="moved")
    assert summarize_outcome(found) == "rollingBack, good, sends"
    again = build_transition_context("good0 moved1 > moved2").services[0]
    assert not found.state.record.is_on_good_version(again)


def test_an_event_of_an_earlier_deployment_changes_nothing():
    state = play_events().state
    assert (
        apply_event(state, Stopped("r-earlier"), build_transition_context(SKETCHES["begun"])).state
        == state
    )


def test_only_new_tasks_are_watched():
    state = play_events("complete new").state
    assert state.watch.voters == ("s0/new1/0", "s0/new1/1")
    assert play_events("condemn mixed, complete old").state.watch is None


def test_during_an_unlock_a_rollback_that_has_begun_is_left_alone():
    turned = build_record(
        status=RecordStatus.ROLLING_BACK, failed_deployment_ids=("new1",), target_versions="new1"
    )
    state = replace(GuardState.from_record(turned), unlock=Unlock(0, 2000, {}))
    after = apply_event(
        state, FailureDetected("r-1", "it crashed"), build_transition_context("good0 new1 > good2")
    ).state
    assert (after.record.status, after.record.rollback_deployments["s0"].id) == (
        RecordStatus.ROLLING_BACK,
        "good2",
    )


@pytest.mark.parametrize("error", ["", "it is full"], ids=["saved", "failed"])
def test_an_outdated_snapshot_is_lacking_until_the_next_try(error):
    shown = build_transition_context(SKETCHES["begun"])
    state = apply_event(
        GuardState.from_record(build_record()), SnapshotOutdated("r-1"), shown
    ).state
    assert (
        state.record.lacks_snapshot
        == "the previous snapshot became outdated while the deployment was waiting"
    )
    assert state.record.snapshot_is_old
    after = apply_event(state, SnapshotTried("r-1", error), shown).state.record
    assert (after.lacks_snapshot, after.snapshot_is_old) == (error, False)


def test_the_snapshot_of_a_rollback_is_not_outdated():
    state = GuardState.from_record(build_record(status=RecordStatus.ROLLING_BACK))
    after = apply_event(
        state, SnapshotOutdated("r-1"), build_transition_context(SKETCHES["back"])
    ).state.record
    assert (after.lacks_snapshot, after.snapshot_is_old) == ("", False)


@pytest.mark.parametrize(
    ("first", "unproven", "status"),
    [
        pytest.param("good2", ("new1",), RecordStatus.RUNNING, id="the revert undoes a leftover"),
        pytest.param("good2", (), RecordStatus.ROLLING_BACK, id="there is no leftover"),
        pytest.param(
            "good2", ("good2", "new1"), RecordStatus.ROLLING_BACK, id="both targets are leftovers"
        ),
        pytest.param(
            "fix2", ("new1",), RecordStatus.RUNNING, id="a leftover is undone beside a fix"
        ),
    ],
)
def test_reverting_a_service_starts_a_rollback_unless_it_only_undoes_a_leftover(
    first, unproven, status
):
    """``unproven`` lists the leftovers, which are ECS deployments of an earlier, unfinished
    record."""
    targets = f"{first} new1"
    running = build_record(
        targets,
        "good0 good0",
        target_versions=targets,
        leftover_deployment_ids=unproven,
        started_externally=True,
    )
    state = GuardState(record=running, good=running.versions)
    outcome = apply_event(
        state, Observed("r-1"), build_transition_context(f"good0 > {first} | new1 > good3")
    )
    assert outcome.state.record.status is status
