"""What a deployment looked like at each moment."""

from __future__ import annotations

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
from quorumshift.report.web.snapshots import STAGE_CAPTIONS, SnapshotSeries
from tests.report.recorded import NAMES, recording
from tests.report.web.histories import deployment, document, turned_back


def whole(film: SnapshotSeries) -> list[dict[str, Any]]:
    """Each frame with all that is known at its time."""
    return list(accumulate(film.frames, lambda before, frame: {**before, **frame}))


@pytest.fixture(scope="module")
def frames() -> list[dict[str, Any]]:
    _, deploy, handover = deployment()
    film = SnapshotSeries(Policy())
    for event in sorted((*deploy, *handover), key=lambda event: event.at):
        (film.add_handover_event if event in handover else film.add_event)(event)
    return whole(film)


def votes(frame: dict[str, Any]) -> dict[str, int]:
    """How many votes each colour has."""
    colours = [one["colour"] for one in frame["nodes"] if one["standing"] == "voter"]
    return {colour: colours.count(colour) for colour in ("blue", "green")}


def test_the_votes_move_one_by_one(frames: list[dict[str, Any]]) -> None:
    seen = [votes(frame) for frame in frames if "nodes" in frame]
    moved = [one for at, one in enumerate(seen) if at == 0 or one != seen[at - 1]]
    assert (moved[0], moved[-1]) == ({"blue": 3, "green": 0}, {"blue": 0, "green": 3})
    assert len(moved) == 7
    assert all(frame["cluster"]["tolerance"] >= 1 for frame in frames if "cluster" in frame)


def test_every_node_keeps_its_name(frames: list[dict[str, Any]]) -> None:
    names: dict[str, set[str]] = {}
    for frame in frames:
        for node in frame.get("nodes", ()):
            names.setdefault(node["address"], set()).add(node["name"])
    assert sorted(names.values(), key=min) == [{f"{c}{n}"} for c in "bg" for n in (1, 2, 3)]


def test_the_path_shows_what_is_done_and_what_comes(frames: list[dict[str, Any]]) -> None:
    votes = [frame["votes"] for frame in frames if "votes" in frame]
    steps = [frame["steps"] for frame in frames if "steps" in frame]
    assert (votes[0]["done"], votes[-1]["done"]) == (0, len(steps[-1]))
    assert [one["step"] for one in steps[-1]] == [one["step"] for one in steps[0]]
    assert sum(one["noReturn"] for one in steps[-1]) == 1
    assert any(frame["says"] == "Moving the votes to green: promote g1" for frame in frames)


def test_it_is_known_where_a_handover_turned_back(frames: list[dict[str, Any]]) -> None:
    assert frames[-1]["turns"] == []
    told = turned_back()["frames"]
    (turn,) = [frame["turns"] for frame in told if "turns" in frame][-1]
    steps = [one["step"] for one in [frame["steps"] for frame in told if "steps" in frame][-1]]
    before, after = (" ".join(part) for part in (steps[: turn["done"]], steps[turn["done"] :]))
    assert turn["goal"] == "blue"
    assert "stopped" in turn["why"]
    assert ["remove g" in part for part in (before, after)] == [False, True]
    assert ["promote g" in part for part in (before, after)] == [True, False]


def test_an_approval_has_the_test_url_and_a_deadline_until_it_is_answered() -> None:
    told = document("approve@40")
    asks, answered = (frame for frame in told["frames"] if "approval" in frame)
    assert asks["approval"]["testUrl"] == "https://lb.example:9090"
    assert told["began"] < asks["approval"]["until"] - 3600 < asks["at"]
    assert answered["approval"] == {}


def test_a_frame_holds_only_what_has_changed() -> None:
    _, deploy, _ = deployment()
    film = SnapshotSeries(Policy())
    for event in (*deploy, *deploy[-1:]):
        film.add_event(event)
    shown = whole(film)
    for before, frame in zip(shown, film.frames[1:], strict=False):
        assert all(before.get(key) != new for key, new in frame.items() if key != "at")


def test_the_path_is_told_again_only_if_the_plan_changes() -> None:
    _, _, handover = deployment()
    film = SnapshotSeries(Policy())
    for event in handover:
        film.add_handover_event(event)
    told = [frame["steps"] for frame in film.frames if "steps" in frame]
    assert all(before != after for before, after in pairwise(told))
    assert len(told) < len(told[0]) / 2


def test_an_old_look_does_not_bring_the_votes_back() -> None:
    """A look takes a while, and the handover may have ended meanwhile."""
    film = overtaken("PollDeployment")
    assert votes(whole(film)[-1]) == {"blue": 0, "green": 3}


def test_the_end_of_a_wait_tells_nothing() -> None:
    """It has the data of the look before it."""
    assert whole(overtaken("WaitForDeployment"))[-1]["says"] == "The green tasks are the voters"


def overtaken(state: str) -> SnapshotSeries:
    """The last look before the handover is what ``state`` leaves after it."""
    _, deploy, handover = deployment()
    film, begun = SnapshotSeries(Policy()), handover[0].at
    early = [event for event in deploy if event.at < begun]
    for event in early:
        film.add_event(event)
    for event in handover:
        film.add_handover_event(event)
    film.add_handover_event(Event(999, handover[-1].at, EventType.ENDED))
    film.add_event(replace(early[-1], state=state, at=handover[-1].at + 1))
    return film


def test_a_rollback_is_told() -> None:
    execution, deploy, _ = deployment("stop:deployment@66")
    film = SnapshotSeries(Policy())
    for event in deploy:
        film.add_event(event)
    assert execution.status == "FAILED"
    assert "Checks that the old Raft cluster is healthy" in str(film.frames)


@pytest.mark.parametrize("name", ["rolled-back", "stopped"])
def test_what_was_stopped_does_not_seem_to_go_on(name: str) -> None:
    """Until the first look at the rollback, its stages are as they were."""
    film = SnapshotSeries(Policy())
    for event in filter(None, map(read_event, recording(name)["events"])):
        film.add_event(event)
    says = [str(frame["says"]) for frame in film.frames if "says" in frame]
    stopped = next(at for at, text in enumerate(says) if text.startswith("Stops the deployment"))
    assert says[stopped + 1] == "The deployment is being rolled back"
    assert set(says[stopped:]).isdisjoint(STAGE_CAPTIONS.values())


@pytest.mark.parametrize("name", NAMES)
def test_every_stage_has_its_words(name: str) -> None:
    stages = {
        stage["name"]
        for event in recording(name)["events"]
        for stage in _stages(event.get("stateExitedEventDetails", {}).get("output", "{}"))
    }
    assert stages <= STAGE_CAPTIONS.keys()
    assert set(HOOKS) <= STAGE_CAPTIONS.keys()


def _stages(output: str) -> list[dict[str, Any]]:
    import json

    seen = json.loads(output).get("observation") or {}
    return list((seen.get("rollout") or {}).get("stages") or [])


def test_votes_that_wait_for_metrics_are_not_said_to_move() -> None:
    last = {"stages": [{"name": "AfterAllowTraffic", "status": "running"}]}
    seen = {"observation": {"rollout": last, "analysis": {"waits": "waiting for data"}}}
    film = SnapshotSeries(Policy())
    film.add_event(Event(1, 0.0, EventType.LEFT, "PollDeployment", seen))
    assert (
        film.frames[-1]["says"]
        == "Green has all the traffic. Checking its metrics before the handover"
    )


def test_a_stop_that_was_refused_is_no_rollback() -> None:
    found = {"serviceDeploymentArn": "arn:/one", "status": "IN_PROGRESS"}
    refused = {
        "observation": {"rollout": to_json(reading.parse_deployment(found, None))},
        "stop": {"wasRunning": True, "progress": "running", "unstoppable": True},
        "rollback": {"reason": "blue is ending"},
    }
    film = SnapshotSeries(Policy())
    film.add_event(Event(1, 0.0, EventType.LEFT, "PollRollback", refused))
    assert film.frames[-1]["says"].startswith("The deployment can no longer be stopped")


def test_a_rollback_that_ecs_began_is_told() -> None:
    """ECS tells no stages of a deployment that it rolls back."""
    found = {"serviceDeploymentArn": "arn:/one", "status": "ROLLBACK_IN_PROGRESS"}
    stopped = {
        "observation": {"rollout": to_json(reading.parse_deployment(found, None))},
        "stop": {"wasRunning": False, "progress": "failed"},
    }
    followed = {**stopped, "rollback": {"reason": "the votes are being handed back to blue"}}
    film = SnapshotSeries(Policy())
    film.add_event(Event(1, 0.0, EventType.LEFT, "StopDeployment", stopped))
    film.add_event(Event(2, 1.0, EventType.LEFT, "PollRollback", followed))
    assert [frame["says"] for frame in film.frames] == [
        "The deployment is being rolled back",
        "Rolling back: the votes are being handed back to blue",
    ]


@pytest.mark.parametrize(
    ("green", "says"),
    [
        ("outside", "Green has all the traffic, but the blue tasks are still the voters"),
        ("learner", "Moving the votes to green"),
        ("voter", "Moving the votes to green"),
    ],
)
def test_votes_are_not_said_to_move_while_green_is_only_watched(green: str, says: str) -> None:
    """With ECS the last stage runs for all of ``termination_wait_minutes`` before they do."""
    last = {"stages": [{"name": "AfterAllowTraffic", "status": "running"}]}
    known = [
        {"address": "b1", "colour": "blue", "standing": "voter"},
        {"address": "g1", "colour": "green", "standing": green},
    ]
    seen = {"observation": {"rollout": last, "cluster": {"nodes": known}}}
    film = SnapshotSeries(Policy())
    film.add_event(Event(1, 0.0, EventType.LEFT, "PollDeployment", seen))
    assert film.frames[-1]["says"] == says
