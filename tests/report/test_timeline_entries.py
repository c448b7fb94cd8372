"""Tests how ``Timeline`` turns Step Functions history events into progress entries.

``Event`` takes an ID, a time, a type, a state name and the state's data. ``add_event`` returns the
new entries. A ``Visit`` records when a state was entered and left, and a chapter is the heading
that entries are grouped under. recorded.py describes the recorded executions.
"""

from itertools import pairwise
from typing import Any

import pytest

from quorumshift.domain.messages.execution import (
    Event,
    EventType,
    ExecutionResult,
    classify_execution,
)
from quorumshift.report.model.timeline import TimelineEntry, Visit
from quorumshift.report.read.timeline import Timeline
from tests.report.recorded import (
    RECORDING_NAMES,
    find_state_entries,
    load_recording,
    replay_events,
    replay_recording,
)
from workflows.rendered import machine

STATES = machine("deploy")["States"]
LEGACY_TRANSITIONS = {
    ("ValidateRequest", "BuildOrNot"),
    ("VerifyRaft", "CreateDeployment"),
    ("CreateDeployment", "WaitForDeployment"),
    ("StopDeployment", "WaitForRollback"),
}
"""Transitions in the recordings, which are older than ReplaceOrNot, SnapshotOrNot, NotifyStarted
and NotifyRollingBack."""


def build_poll_entries(**observation: Any) -> list[TimelineEntry]:
    """Return the timeline entries for a single ``PollDeployment`` result."""
    document = {"observation": observation}
    return Timeline().add_event(Event(1, 0.0, EventType.LEFT, "PollDeployment", document))


def test_entries_are_unique_and_in_chronological_order() -> None:
    new_entries = replay_recording("deployed").timeline.entries
    lines = [f"{entry.kind} {entry.text}" for entry in new_entries if entry.kind != "state"]
    assert len(lines) == len(set(lines))
    order = [
        "revision sample:2 → sample:3 (registered), ",
        "deployment d-",
        "stage BeforeInstall running",
        "hook AfterInstall: pass. 3 green tasks run",
        "traffic blue 90%, green 10%",
        "traffic blue 0%, green 100%",
        "votes 2 blue, 1 green",
        "votes 3 green",
    ]
    found = [next(at for at, text in enumerate(lines) if text.startswith(each)) for each in order]
    assert found == sorted(found)


def test_entries_are_grouped_into_chapters_by_deployment_stage() -> None:
    new_entries = replay_recording("rolled-back").timeline.entries
    chapters = {entry.text: entry.chapter for entry in new_entries}
    assert chapters["Install running"] == "Deployment: Install"
    assert chapters["the deployment was stopped"] == "Rollback"
    assert chapters["StopDeployment"] == "Rollback"
    assert chapters["VerifyRaft"] == "Raft cluster before"
    assert chapters["VerifyRollback"] == "Raft cluster after"


def test_a_cause_that_is_a_sentence_gets_no_second_full_stop() -> None:
    """``meaning`` is the poll's assessment of the deployment."""
    meaning = {"decision": "danger", "error": "Ill", "cause": "b1 is silent.", "advice": "Look."}
    assert [entry.text for entry in build_poll_entries(meaning=meaning)] == [
        "Ill: b1 is silent. Look."
    ]


def test_alarm_adds_an_entry_only_when_starting_or_ceasing_to_fire() -> None:
    timeline = Timeline()
    for ringing, says in (
        (False, []),
        (True, ["slow is in ALARM state: r"]),
        (False, ["slow is not in ALARM state"]),
    ):
        seen = {"alarms": [{"name": "slow", "ringing": ringing, "reason": "r"}]}
        event = Event(1, 0.0, EventType.LEFT, "PollDeployment", {"observation": seen})
        assert [entry.text for entry in timeline.add_event(event)] == says


def test_failed_attempt_adds_an_entry_and_is_counted_in_the_state_visit() -> None:
    timeline = Timeline()
    timeline.add_event(Event(1, 0.0, EventType.ENTERED, "VerifyRaft"))
    new_entries = timeline.add_event(
        Event(2, 0.0, EventType.FAILED, error="Transient", cause="nobody\nanswers")
    )
    assert [entry.text for entry in new_entries] == ["VerifyRaft failed: Transient: nobody answers"]
    assert timeline.visits == [Visit("VerifyRaft", 0.0, failures=1)]


@pytest.mark.parametrize(
    "document",
    [
        {},
        {"observation": [], "revision": "?", "rollback": None, "deployment": "d-1"},
        {"observation": {"rollout": {"stages": [{"step": 1}]}, "checks": [None, {"name": "x"}]}},
        {"observation": {"alarms": "many", "cluster": {"nodes": [{"address": "a"}]}}},
    ],
)
def test_timeline_tolerates_unknown_states_and_malformed_data(
    document: dict[str, Any],
) -> None:
    """The unknown state ``FromTomorrow`` stays in the previous chapter. The execution counts as
    refused because its data shows no deployment."""
    timeline = Timeline()
    timeline.add_event(Event(1, 0.0, EventType.ENTERED, "StartBuild"))
    new_entries = timeline.add_event(Event(2, 1.0, EventType.ENTERED, "FromTomorrow"))
    assert [(entry.kind, entry.text, entry.chapter) for entry in new_entries] == [
        ("state", "FromTomorrow", "Build")
    ]
    assert timeline.add_event(Event(3, 2.0, EventType.LEFT, "FromTomorrow", document)) == []
    assert classify_execution("ABORTED", timeline.position) is ExecutionResult.REFUSED


def test_recorded_transitions_match_the_state_machine_definition() -> None:
    for name in RECORDING_NAMES:
        visits = replay_recording(name).timeline.visits
        assert len(visits) > 15
        for before, after in pairwise(visits):
            state = STATES[before.state]
            nexts = {state.get("Next"), state.get("Default")}
            nexts |= {each["Next"] for each in (*state.get("Choices", ()), *state.get("Catch", ()))}
            former = (before.state, after.state) in LEGACY_TRANSITIONS
            assert former or after.state in nexts, (before, after)
            assert before.left is not None
            assert before.entered <= before.left <= after.entered


@pytest.mark.parametrize("entered_anew", [True, False])
def test_redriven_execution_resumes_in_the_aborted_state(entered_anew: bool) -> None:
    found = load_recording("deployed")
    events = list(found["events"])
    at = find_state_entries(events, "VerifyRaft")[0]
    when = events[at]["timestamp"]
    between = [
        {"id": 9000, "type": "ExecutionAborted", "timestamp": when},
        {
            "id": 9001,
            "type": "ExecutionRedriven",
            "timestamp": when,
            "executionRedrivenEventDetails": {"redriveCount": 1},
        },
        *([events[at]] if entered_anew else []),
    ]
    history = [*events[: at + 1], *between, *events[at + 1 :]]
    plain, redriven = (
        replay_events(found["described"], events),
        replay_events(found["described"], history),
    )
    assert redriven.timeline.visits == plain.timeline.visits
    assert redriven.ending is ExecutionResult.DEPLOYED
    assert set(redriven.lines) - set(plain.lines) == {
        "redrive     redrive 1: the execution resumed from where it stopped"
    }
    midway = replay_events({**found["described"], "status": "RUNNING"}, history[: at + 3])
    assert midway.ending is ExecutionResult.RUNNING
    assert midway.timeline.state == "VerifyRaft"


def test_timeline_has_no_state_or_chapter_until_the_first_event() -> None:
    timeline = Timeline()
    assert (timeline.state, timeline.chapter, timeline.visits) == ("", "", [])
    timeline.add_event(Event(1, 0.0, EventType.ENTERED, "CreateDeployment"))
    assert (timeline.state, timeline.chapter) == ("CreateDeployment", "Deployment")


def test_state_visit_is_recorded_even_if_the_enter_or_exit_event_is_missing() -> None:
    timeline = Timeline()
    for at, mark, state in (
        (0.0, EventType.ENTERED, "PollBuild"),
        (1.0, EventType.LEFT, "PollBuild"),
        (2.0, EventType.ENTERED, "PollBuild"),
        (3.0, EventType.LEFT, "VerifyRaft"),
        (4.0, EventType.LEFT, "VerifyRaft"),
    ):
        timeline.add_event(Event(1, at, mark, state))
    assert timeline.visits == [
        Visit("PollBuild", 0.0, 1.0),
        Visit("PollBuild", 2.0),
        Visit("VerifyRaft", 3.0, 3.0),
        Visit("VerifyRaft", 4.0, 4.0),
    ]


def test_step_functions_event_types_map_to_the_expected_entry_kind_text_and_data() -> None:
    timeline = Timeline()
    for event, kind, text, data in (
        (Event(1, 0.0, EventType.STARTED), None, "", {}),
        (Event(2, 0.0, EventType.FAILED, error="Transient"), "error", " failed: Transient", None),
        (
            Event(3, 0.0, EventType.ENTERED, "VerifyRaft"),
            "state",
            "VerifyRaft",
            {"state": "VerifyRaft"},
        ),
        (Event(4, 0.0, EventType.FAILED), "error", "VerifyRaft failed:", {"error": ""}),
        (
            Event(5, 0.0, EventType.REDRIVEN, count=2),
            "redrive",
            "redrive 2: the execution resumed from where it stopped",
            {"count": 2},
        ),
        (
            Event(6, 0.0, EventType.ENDED, error="Failed", cause="why"),
            "end",
            "Failed",
            {"error": "Failed", "cause": "why"},
        ),
    ):
        new_entries = timeline.add_event(event)
        assert [entry.kind for entry in new_entries] == ([kind] if kind else [])
        for entry in new_entries:
            assert entry.text == text.strip()
            assert data is None or entry.data == data


def test_enter_events_and_empty_outputs_do_not_overwrite_the_execution_data() -> None:
    timeline = Timeline()
    timeline.add_event(Event(1, 0.0, EventType.LEFT, "StartBuild", {"build": {"id": "b:1"}}))
    timeline.add_event(Event(2, 0.0, EventType.ENTERED, "VerifyRaft", {"build": {"id": "b:2"}}))
    assert timeline.add_event(Event(3, 0.0, EventType.LEFT, "VerifyRaft", {})) == []
    assert timeline.progress.build == "b:1 running"
    assert timeline.position.document == {"build": {"id": "b:1"}}
    assert timeline.position.state == "VerifyRaft"


def test_timeout_of_a_wait_state_adds_no_entry() -> None:
    """Step Functions reports a failure when no event wakes ``WaitForDeployment`` early."""
    timeline = Timeline()
    timeline.add_event(Event(1, 0.0, EventType.ENTERED, "WaitForDeployment", {}))
    assert timeline.add_event(Event(2, 30.0, EventType.FAILED, "", {})) == []
