"""Tests ``has_reached``, which decides whether a deployment has reached a *wait point*.

A wait point is a stage or an approval that a user can wait for. Some tests replay recorded
executions event by event.
"""

import itertools
from collections.abc import Iterator
from typing import Any

import pytest

from quorumshift.adapters.aws.stepfunctions.history import read_event
from quorumshift.domain.deployment.approval import (
    HANDOVER,
    TRAFFIC,
    add_approval_request,
    build_approval_decision,
    build_handover_approval_request,
)
from quorumshift.domain.deployment.progress import HookResult
from quorumshift.domain.deployment.strategy import infer_stage_statuses
from quorumshift.domain.serialization import to_json
from quorumshift.report.model.progress import WAIT_POINTS
from quorumshift.report.read.timeline import Timeline
from tests.report.execution_data import build_rollout, progress_of
from tests.report.recorded import RECORDING_NAMES, load_recording


def has_reached(document, point):
    return progress_of(document).has_reached(point)


def replay_documents(name: str) -> Iterator[Any]:
    """Yield the data of the recorded execution ``name`` after each event."""
    timeline = Timeline()
    for event in load_recording(name)["events"]:
        if parsed_event := read_event(event):
            timeline.add_event(parsed_event)
            yield timeline.position.document


def list_reached_points(name: str) -> list[tuple[str, ...]]:
    """Return the wait points that had been reached, with one entry for each change."""
    history: list[tuple[str, ...]] = [()]
    for document in replay_documents(name):
        points = tuple(point for point in WAIT_POINTS if has_reached(document, point))
        history += [points] * (points != history[-1])
    return history


def test_a_deployment_reaches_one_stage_after_the_other() -> None:
    grows = list_reached_points("deployed")
    assert grows[-1] == WAIT_POINTS  # so a wait that starts late still ends, even for an approval
    assert all(set(before) < set(after) for before, after in itertools.pairwise(grows))


@pytest.mark.parametrize("name", sorted({*RECORDING_NAMES} - {"deployed"}))
def test_a_rolled_back_deployment_ends_with_no_wait_point_reached(name: str) -> None:
    """Every recording except ``deployed`` passes BeforeInstall, and is then rolled back."""
    *before, last = list_reached_points(name)
    assert "BeforeInstall" in before[-1]
    assert last == ()


def build_document(
    *checks: HookResult, at: str = "POST_TEST_TRAFFIC_SHIFT", decision: str = "wait"
) -> dict[str, Any]:
    """Build an execution's data at the ECS stage ``at``, by default the stage of the traffic
    approval."""
    stages = infer_stage_statuses(at)
    observation = {"rollout": build_rollout(stages=to_json(stages)), "checks": to_json(checks)}
    return {"observation": {**observation, "meaning": {"decision": decision}}}


def test_approval_point_is_reached_once_approval_is_requested_unless_rejected() -> None:
    """Earlier, `quorumshift approve` would be refused."""
    found = add_approval_request(
        HookResult(TRAFFIC.stage, True, "9 requests were answered."), "d-1/hook"
    )
    assert has_reached(build_document(), TRAFFIC.stage)
    assert not has_reached(build_document(), "approval")
    assert has_reached(build_document(found), "approval")
    assert not has_reached(
        build_document(found, build_approval_decision(TRAFFIC, approved=False, who="bob")),
        "approval",
    )


def test_approval_point_counts_as_reached_once_the_next_stage_has_begun() -> None:
    assert has_reached(build_document(at="PRE_PRODUCTION_TRAFFIC_SHIFT"), "approval")


def test_a_stopping_or_stopped_deployment_has_reached_no_wait_point() -> None:
    """The decision ``danger`` means that the poll has decided to stop the deployment."""
    assert not has_reached(build_document(decision="danger"), "Install")
    assert not has_reached({**build_document(), "stop": {}}, "Install")


def test_handover_approval_is_a_separate_wait_point_from_traffic_approval() -> None:
    last, point = "POST_PRODUCTION_TRAFFIC_SHIFT", "handover-approval"
    first = (
        add_approval_request(HookResult(TRAFFIC.stage, True, ""), ""),
        build_approval_decision(TRAFFIC, approved=True, who="ada"),
    )
    asked = (*first, build_handover_approval_request("", 0))
    assert not has_reached(build_document(*first, at=last), point)
    assert has_reached(build_document(*asked, at=last), point)
    assert has_reached(
        build_document(*asked, build_approval_decision(HANDOVER, approved=True, who="a"), at=last),
        point,
    )
