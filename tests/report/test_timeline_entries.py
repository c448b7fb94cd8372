"""Reading the history: news, states, chapters, also of a redriven execution."""

from __future__ import annotations

from itertools import pairwise
from typing import Any

import pytest

from quorumshift.domain.messages.execution import (
    Event,
    EventType,
    ExecutionResult,
    classify_execution,
)
from quorumshift.report.timeline import Timeline, TimelineEntry, Visit
from tests.report.recorded import NAMES, entries, recording, replayed, told
from workflows.rendered import machine

STATES = machine("deploy")["States"]
FORMER = {
    ("ValidateRequest", "BuildOrNot"),
    ("VerifyRaft", "CreateDeployment"),
    ("CreateDeployment", "WaitForDeployment"),
    ("StopDeployment", "WaitForRollback"),
}
"""Transitions in the recordings, which are older than ReplaceOrNot, SnapshotOrNot, NotifyStarted
and NotifyRollingBack."""


def poll(**observation: Any) -> list[TimelineEntry]:
    document = {"observation": observation}
    return Timeline().add_event(Event(1, 0.0, EventType.LEFT, "PollDeployment", document))


def test_news_is_told_once_and_in_order() -> None:
    news = replayed("deployed").timeline.entries
    lines = [f"{one.kind} {one.text}" for one in news if one.kind != "state"]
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


def test_news_of_a_deployment_are_in_the_chapter_of_its_stage() -> None:
    news = replayed("rolled-back").timeline.entries
    chapters = {one.text: one.chapter for one in news}
    assert chapters["Install running"] == "Deployment: Install"
    assert chapters["the deployment was stopped"] == "Rollback"
    assert chapters["StopDeployment"] == "Rollback"
    assert chapters["VerifyRaft"] == "Raft cluster before"
    assert chapters["VerifyRollback"] == "Raft cluster after"


def test_a_cause_that_is_a_sentence_gets_no_second_full_stop() -> None:
    meaning = {"decision": "danger", "error": "Ill", "cause": "b1 is silent.", "advice": "Look."}
    assert [one.text for one in poll(meaning=meaning)] == ["Ill: b1 is silent. Look."]


def test_an_alarm_that_becomes_quiet_again_is_news() -> None:
    timeline = Timeline()
    for ringing, says in (
        (False, []),
        (True, ["slow is in ALARM state: r"]),
        (False, ["slow is not in ALARM state"]),
    ):
        seen = {"alarms": [{"name": "slow", "ringing": ringing, "reason": "r"}]}
        event = Event(1, 0.0, EventType.LEFT, "PollDeployment", {"observation": seen})
        assert [one.text for one in timeline.add_event(event)] == says


def test_a_step_that_failed_and_is_tried_again_is_told() -> None:
    timeline = Timeline()
    timeline.add_event(Event(1, 0.0, EventType.ENTERED, "VerifyRaft"))
    news = timeline.add_event(
        Event(2, 0.0, EventType.FAILED, error="Transient", cause="nobody\nanswers")
    )
    assert [one.text for one in news] == ["VerifyRaft failed: Transient: nobody answers"]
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
def test_data_and_states_of_another_version_can_be_read(
    document: dict[str, Any],
) -> None:
    timeline = Timeline()
    timeline.add_event(Event(1, 0.0, EventType.ENTERED, "StartBuild"))
    news = timeline.add_event(Event(2, 1.0, EventType.ENTERED, "FromTomorrow"))
    assert [(one.kind, one.text, one.chapter) for one in news] == [
        ("state", "FromTomorrow", "Build")
    ]
    assert timeline.add_event(Event(3, 2.0, EventType.LEFT, "FromTomorrow", document)) == []
    assert classify_execution("ABORTED", timeline.position) is ExecutionResult.REFUSED


def test_every_recording_follows_the_definition() -> None:
    for name in NAMES:
        visits = replayed(name).timeline.visits
        assert len(visits) > 15
        for before, after in pairwise(visits):
            state = STATES[before.state]
            nexts = {state.get("Next"), state.get("Default")}
            nexts |= {each["Next"] for each in (*state.get("Choices", ()), *state.get("Catch", ()))}
            former = (before.state, after.state) in FORMER
            assert former or after.state in nexts, (before, after)
            assert before.left is not None
            assert before.entered <= before.left <= after.entered


@pytest.mark.parametrize("entered_anew", [True, False])
def test_a_redriven_execution_goes_on_in_the_state_where_it_had_ended(entered_anew: bool) -> None:
    found = recording("deployed")
    events = list(found["events"])
    at = entries(events, "VerifyRaft")[0]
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
    plain, redriven = told(found["described"], events), told(found["described"], history)
    assert redriven.timeline.visits == plain.timeline.visits
    assert redriven.ending is ExecutionResult.DEPLOYED
    assert set(redriven.lines) - set(plain.lines) == {
        "redrive     redrive 1: the execution resumed from where it stopped"
    }
    midway = told({**found["described"], "status": "RUNNING"}, history[: at + 3])
    assert midway.ending is ExecutionResult.RUNNING
    assert midway.timeline.state == "VerifyRaft"


def test_before_the_first_event_nothing_is_known() -> None:
    timeline = Timeline()
    assert (timeline.state, timeline.chapter, timeline.visits) == ("", "", [])
    timeline.add_event(Event(1, 0.0, EventType.ENTERED, "CreateDeployment"))
    assert (timeline.state, timeline.chapter) == ("CreateDeployment", "Deployment")


def test_each_stay_is_a_visit_whatever_of_it_was_told() -> None:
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


def test_what_the_engine_says_is_news_with_its_data() -> None:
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
        news = timeline.add_event(event)
        assert [one.kind for one in news] == ([kind] if kind else [])
        for one in news:
            assert one.text == text.strip()
            assert data is None or one.data == data


def test_an_event_without_data_keeps_the_known_data() -> None:
    timeline = Timeline()
    timeline.add_event(Event(1, 0.0, EventType.LEFT, "StartBuild", {"build": {"id": "b:1"}}))
    timeline.add_event(Event(2, 0.0, EventType.ENTERED, "VerifyRaft", {"build": {"id": "b:2"}}))
    assert timeline.add_event(Event(3, 0.0, EventType.LEFT, "VerifyRaft", {})) == []
    assert timeline.document == {"build": {"id": "b:1"}}
    assert timeline.position.document == {"build": {"id": "b:1"}}
    assert timeline.position.state == "VerifyRaft"


def test_a_wait_that_no_event_ended_is_no_news() -> None:
    timeline = Timeline()
    timeline.add_event(Event(1, 0.0, EventType.ENTERED, "WaitForDeployment", {}))
    assert timeline.add_event(Event(2, 30.0, EventType.FAILED, "", {})) == []
