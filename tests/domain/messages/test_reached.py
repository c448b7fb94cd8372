"""When a deployment has reached what somebody waits for: recorded executions, event by event."""

from __future__ import annotations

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
from quorumshift.report.timeline import WAIT_POINTS, Timeline, has_reached
from tests.report.recorded import NAMES, recording


def documents(name: str) -> Iterator[Any]:
    """The execution's data after each event."""
    timeline = Timeline()
    for event in recording(name)["events"]:
        if read := read_event(event):
            timeline.add_event(read)
            yield timeline.document


def reached(name: str) -> list[tuple[str, ...]]:
    """What had been reached, each time that it changed."""
    found: list[tuple[str, ...]] = [()]
    for document in documents(name):
        now = tuple(point for point in WAIT_POINTS if has_reached(document, point))
        found += [now] * (now != found[-1])
    return found


def test_a_deployment_reaches_one_stage_after_the_other() -> None:
    grows = reached("deployed")
    assert grows[-1] == WAIT_POINTS  # who comes late, for an approval too, does not wait for ever
    assert all(set(before) < set(after) for before, after in itertools.pairwise(grows))


@pytest.mark.parametrize("name", sorted({*NAMES} - {"deployed"}))
def test_what_is_rolled_back_has_reached_nothing(name: str) -> None:
    *before, last = reached(name)
    assert "BeforeInstall" in before[-1]
    assert last == ()


def waiting(
    *checks: HookResult, at: str = "POST_TEST_TRAFFIC_SHIFT", decision: str = "wait"
) -> dict[str, Any]:
    """A deployment, by default in the stage in which a person is asked."""
    stages = infer_stage_statuses(at)
    seen = {"rollout": {"stages": to_json(stages)}, "checks": to_json(checks)}
    return {"observation": {**seen, "meaning": {"decision": decision}}}


def test_an_approval_is_waited_for_once_green_was_tried() -> None:
    """Earlier, `quorumshift approve` would be refused."""
    found = add_approval_request(
        HookResult(TRAFFIC.stage, True, "9 requests were answered."), "d-1/hook"
    )
    assert has_reached(waiting(), TRAFFIC.stage)
    assert not has_reached(waiting(), "approval")
    assert has_reached(waiting(found), "approval")
    assert not has_reached(
        waiting(found, build_approval_decision(TRAFFIC, approved=False, who="bob")), "approval"
    )


def test_an_approval_is_not_waited_for_once_the_next_stage_has_begun() -> None:
    assert has_reached(waiting(at="PRE_PRODUCTION_TRAFFIC_SHIFT"), "approval")


def test_what_is_about_to_be_stopped_or_was_stopped_has_reached_nothing() -> None:
    assert not has_reached(waiting(decision="danger"), "Install")
    assert not has_reached({**waiting(), "stop": {}}, "Install")


def test_the_approval_of_the_handover_is_a_point_of_its_own() -> None:
    last, point = "POST_PRODUCTION_TRAFFIC_SHIFT", "handover-approval"
    first = (
        add_approval_request(HookResult(TRAFFIC.stage, True, ""), ""),
        build_approval_decision(TRAFFIC, approved=True, who="ada"),
    )
    asked = (*first, build_handover_approval_request("", 0))
    assert not has_reached(waiting(*first, at=last), point)
    assert has_reached(waiting(*asked, at=last), point)
    assert has_reached(
        waiting(*asked, build_approval_decision(HANDOVER, approved=True, who="a"), at=last), point
    )
