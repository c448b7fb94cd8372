"""Tests ``FrameSeries``, which turns execution events into frames for the HTML report.

A frame holds the keys that changed at the time ``at``. ``says`` is the headline, ``steps`` is the
handover plan, ``votes`` is its progress, and ``turns`` lists its reversals. A schedule such as
``approve@40`` acts on the simulated deployment at second 40 (see tests/crash/faults.py).
"""

from dataclasses import replace
from itertools import accumulate, pairwise
from typing import Any

import pytest

from quorumshift.adapters.aws.stepfunctions.history import read_event
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.messages.execution import Event, EventType
from quorumshift.domain.serialization import to_json
from quorumshift.engines.ecs import deployments as reading
from quorumshift.names import HOOKS
from quorumshift.report.read.frames import STAGE_CAPTIONS, FrameSeries
from tests.report.execution_data import build_cluster, build_rollout
from tests.report.recorded import RECORDING_NAMES, load_recording
from tests.report.web.histories import (
    build_report_data,
    build_reversed_handover_data,
    simulate_histories,
)


def accumulate_frames(series: FrameSeries) -> list[dict[str, Any]]:
    """Return the complete state at each frame, by merging the frame into the earlier ones."""
    return list(accumulate(series.frames, lambda before, frame: {**before, **frame}))


@pytest.fixture(scope="module")
def frames() -> list[dict[str, Any]]:
    """Return the complete state at each frame of a successful three-node deployment."""
    _, deploy, handover = simulate_histories()
    series = FrameSeries(Policy())
    for event in sorted((*deploy, *handover), key=lambda event: event.at):
        (series.add_handover_event if event in handover else series.add_event)(event)
    return accumulate_frames(series)


def count_voters_by_colour(frame: dict[str, Any]) -> dict[str, int]:
    colours = [node["colour"] for node in frame["nodes"] if node["standing"] == "voter"]
    return {colour: colours.count(colour) for colour in ("blue", "green")}


def test_frames_show_each_voter_change_and_a_tolerance_of_at_least_one(
    frames: list[dict[str, Any]],
) -> None:
    seen = [count_voters_by_colour(frame) for frame in frames if "nodes" in frame]
    moved = [one for at, one in enumerate(seen) if at == 0 or one != seen[at - 1]]
    assert (moved[0], moved[-1]) == ({"blue": 3, "green": 0}, {"blue": 0, "green": 3})
    assert len(moved) == 7  # the start, three promotions and three removals
    assert all(frame["cluster"]["tolerance"] >= 1 for frame in frames if "cluster" in frame)


def test_every_node_keeps_its_name(frames: list[dict[str, Any]]) -> None:
    names: dict[str, set[str]] = {}
    for frame in frames:
        for node in frame.get("nodes", ()):
            names.setdefault(node["address"], set()).add(node["name"])
    assert sorted(names.values(), key=min) == [{f"{c}{n}"} for c in "bg" for n in (1, 2, 3)]


def test_frames_track_progress_through_the_planned_handover_steps(
    frames: list[dict[str, Any]],
) -> None:
    votes = [frame["votes"] for frame in frames if "votes" in frame]
    steps = [frame["steps"] for frame in frames if "steps" in frame]
    assert (votes[0]["done"], votes[-1]["done"]) == (0, len(steps[-1]))
    assert [one["step"] for one in steps[-1]] == [one["step"] for one in steps[0]]
    # The step from which the quorum needs green.
    assert sum(one["noReturn"] for one in steps[-1]) == 1
    assert any(frame["says"] == "Moving the votes to green: promote g1" for frame in frames)


def test_a_successful_deployment_has_no_reversal(frames: list[dict[str, Any]]) -> None:
    assert frames[-1]["turns"] == []


def test_frames_record_the_step_and_reason_of_a_handover_reversal() -> None:
    final_state: dict[str, Any] = {}
    for frame in build_reversed_handover_data()["frames"]:
        final_state |= frame

    (reversal,) = final_state["turns"]
    assert reversal["goal"] == "blue"
    assert "stopped" in reversal["why"]

    # Green nodes, whose names start with g, are promoted until the reversal and removed after it.
    steps = [entry["step"] for entry in final_state["steps"]]
    before, after = " ".join(steps[: reversal["done"]]), " ".join(steps[reversal["done"] :])
    assert "promote g" in before
    assert "remove g" not in before
    assert "remove g" in after
    assert "promote g" not in after


def test_an_approval_has_the_test_url_and_a_deadline_until_it_is_answered() -> None:
    told = build_report_data("approve@40")
    asks, answered = (frame for frame in told["frames"] if "approval" in frame)
    assert asks["approval"]["testUrl"] == "https://lb.example:9090"  # from tests/sample.py
    # The deadline is an hour after the approval was requested.
    assert told["began"] < asks["approval"]["until"] - 3600 < asks["at"]
    assert answered["approval"] == {}


def test_a_frame_holds_only_what_has_changed() -> None:
    _, deploy, _ = simulate_histories()
    series = FrameSeries(Policy())
    for event in (*deploy, *deploy[-1:]):
        series.add_event(event)
    shown = accumulate_frames(series)
    for before, frame in zip(shown, series.frames[1:], strict=False):
        assert all(before.get(key) != new for key, new in frame.items() if key != "at")


def test_step_list_is_resent_only_when_the_plan_changes() -> None:
    _, _, handover = simulate_histories()
    series = FrameSeries(Policy())
    for event in handover:
        series.add_handover_event(event)
    step_lists = [frame["steps"] for frame in series.frames if "steps" in frame]
    assert all(before != after for before, after in pairwise(step_lists))
    assert len(step_lists) < len(step_lists[0]) / 2  # far fewer than one list per step


def test_stale_poll_does_not_overwrite_the_voters_after_the_handover() -> None:
    """A poll takes a while, and the handover may finish in the meantime."""
    series = build_series_with_stale_poll("PollDeployment")
    assert count_voters_by_colour(accumulate_frames(series)[-1]) == {"blue": 0, "green": 3}


def test_leaving_a_wait_state_does_not_change_the_headline() -> None:
    """A wait state's output only repeats the previous poll's data."""
    assert (
        accumulate_frames(build_series_with_stale_poll("WaitForDeployment"))[-1]["says"]
        == "The green tasks are the voters"
    )


def build_series_with_stale_poll(state: str) -> FrameSeries:
    """Replay a handover, and then let ``state`` output the last poll from before the handover."""
    _, deploy, handover = simulate_histories()
    series, handover_start = FrameSeries(Policy()), handover[0].at
    early = [event for event in deploy if event.at < handover_start]
    for event in early:
        series.add_event(event)
    for event in handover:
        series.add_handover_event(event)
    series.add_handover_event(Event(999, handover[-1].at, EventType.ENDED))
    series.add_event(replace(early[-1], state=state, at=handover[-1].at + 1))
    return series


def test_frames_of_a_rollback_include_the_old_cluster_health_check() -> None:
    execution, deploy, _ = simulate_histories("stop:deployment@66")
    series = FrameSeries(Policy())
    for event in deploy:
        series.add_event(event)
    assert execution.status == "FAILED"
    assert "Checks that the old Raft cluster is healthy" in str(series.frames)


@pytest.mark.parametrize("name", ["rolled-back", "stopped"])
def test_headline_shows_the_rollback_instead_of_stale_stages_after_a_stop(name: str) -> None:
    """Until the rollback is first polled, the execution's data still has the old stages."""
    series = FrameSeries(Policy())
    for event in filter(None, map(read_event, load_recording(name)["events"])):
        series.add_event(event)
    says = [str(frame["says"]) for frame in series.frames if "says" in frame]
    stopped = next(at for at, text in enumerate(says) if text.startswith("Stops the deployment"))
    assert says[stopped + 1] == "The deployment is being rolled back"
    assert set(says[stopped:]).isdisjoint(STAGE_CAPTIONS.values())


@pytest.mark.parametrize("name", RECORDING_NAMES)
def test_every_stage_and_hook_has_a_caption(name: str) -> None:
    stages = {
        stage["name"]
        for event in load_recording(name)["events"]
        for stage in _parse_stages(event.get("stateExitedEventDetails", {}).get("output", "{}"))
    }
    assert stages <= STAGE_CAPTIONS.keys()
    assert set(HOOKS) <= STAGE_CAPTIONS.keys()


def _parse_stages(output: str) -> list[dict[str, Any]]:
    import json

    observation = json.loads(output).get("observation") or {}
    return list((observation.get("rollout") or {}).get("stages") or [])


def test_headline_shows_the_metric_check_while_the_handover_waits_for_data() -> None:
    last = build_rollout(stages=[{"name": "AfterAllowTraffic", "status": "running"}])
    seen = {"observation": {"rollout": last, "analysis": {"waits": "waiting for data"}}}
    series = FrameSeries(Policy())
    series.add_event(Event(1, 0.0, EventType.LEFT, "PollDeployment", seen))
    assert (
        series.frames[-1]["says"]
        == "Green has all the traffic. Checking its metrics before the handover"
    )


def test_headline_reports_a_refused_stop_instead_of_a_rollback() -> None:
    found = {"serviceDeploymentArn": "arn:/one", "status": "IN_PROGRESS"}
    refused = {
        "observation": {"rollout": to_json(reading.parse_deployment(found, None))},
        "stop": {"wasRunning": True, "progress": "running", "unstoppable": True},
        "rollback": {"reason": "blue is ending"},
    }
    series = FrameSeries(Policy())
    series.add_event(Event(1, 0.0, EventType.LEFT, "PollRollback", refused))
    assert series.frames[-1]["says"].startswith("The deployment can no longer be stopped")


def test_headline_reports_a_rollback_that_ecs_started() -> None:
    """ECS reports no stages for a deployment that it's rolling back."""
    found = {"serviceDeploymentArn": "arn:/one", "status": "ROLLBACK_IN_PROGRESS"}
    stopped = {
        "observation": {"rollout": to_json(reading.parse_deployment(found, None))},
        "stop": {"wasRunning": False, "progress": "failed"},
    }
    followed = {**stopped, "rollback": {"reason": "the votes are being handed back to blue"}}
    series = FrameSeries(Policy())
    series.add_event(Event(1, 0.0, EventType.LEFT, "StopDeployment", stopped))
    series.add_event(Event(2, 1.0, EventType.LEFT, "PollRollback", followed))
    assert [frame["says"] for frame in series.frames] == [
        "The deployment is being rolled back",
        "Rolling back: the votes are being handed back to blue",
    ]


@pytest.mark.parametrize(
    ("green", "says"),
    [
        # `green` is g1's Raft role, and "outside" means that it isn't a member.
        ("outside", "Green has all the traffic, but the blue tasks are still the voters"),
        ("learner", "Moving the votes to green"),
        ("voter", "Moving the votes to green"),
    ],
)
def test_headline_announces_the_handover_only_once_a_green_node_is_a_member(
    green: str, says: str
) -> None:
    """With the ``ecs`` engine, the last stage runs for all of ``termination_wait_minutes`` before
    the handover starts."""
    last = build_rollout(stages=[{"name": "AfterAllowTraffic", "status": "running"}])
    known = [
        {"address": "b1", "colour": "blue", "standing": "voter"},
        {"address": "g1", "colour": "green", "standing": green},
    ]
    seen = {"observation": {"rollout": last, "cluster": build_cluster(*known)}}
    series = FrameSeries(Policy())
    series.add_event(Event(1, 0.0, EventType.LEFT, "PollDeployment", seen))
    assert series.frames[-1]["says"] == says
