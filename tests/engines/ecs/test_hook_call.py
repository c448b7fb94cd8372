"""How ECS calls a hook, and what it is told."""

from __future__ import annotations

from typing import Any

import pytest

from quorumshift.engines.ecs.hook_call import HookCall, HookReply, HookStatus

TARGET = "arn:aws:ecs:us-east-1:123456789012:service-revision/c/s/2"
SOURCE = "arn:aws:ecs:us-east-1:123456789012:service-revision/c/s/1"


def event(stage: str, green: int | None = None, **more: Any) -> dict[str, Any]:
    """As the developer guide describes it."""
    weights = {} if green is None else {TARGET: green, SOURCE: 100 - green}
    kind = "testTrafficWeights" if stage.startswith("TEST") else "productionTrafficWeights"
    return {
        "executionId": "1",
        "lifecycleStage": stage,
        "resourceArn": "arn:aws:ecs:us-east-1:123456789012:service-deployment/c/s/NCWG-aa_1",
        "executionDetails": {
            "serviceArn": "arn:aws:ecs:us-east-1:123456789012:service/c/s",
            "targetServiceRevisionArn": TARGET,
            "testTrafficWeights": {},
            "productionTrafficWeights": {},
            kind: weights,
        },
        **more,
    }


@pytest.mark.parametrize(
    ("stage", "green", "back"),
    [
        ("TEST_TRAFFIC_SHIFT", 100, False),
        ("TEST_TRAFFIC_SHIFT", 0, True),
        ("PRE_PRODUCTION_TRAFFIC_SHIFT", 0, False),  # before the first step green has nothing
        ("POST_SCALE_UP", None, False),
        ("TEST_TRAFFIC_SHIFT", None, None),
    ],
)
def test_the_weights_tell_which_way_it_goes(
    stage: str, green: int | None, back: bool | None
) -> None:
    assert HookCall.read(event(stage, green)) == HookCall("NCWG-aa_1", stage, back)


def test_in_a_rollback_the_users_weights_may_tell_it_alone() -> None:
    """The guide shows them as the sign of a rollback."""
    call = event("TEST_TRAFFIC_SHIFT")
    call["executionDetails"]["productionTrafficWeights"] = {TARGET: 0, SOURCE: 100}
    found = HookCall.read(call)
    assert found is not None
    assert found.is_rollback


def test_the_next_call_knows_how_long_was_waited() -> None:
    asked = {"quorumshift": "release-42", "at": "2026-12-21T04:00:00Z"}
    told = HookReply(HookStatus.IN_PROGRESS, 60, 120).build_response(asked)
    assert told["callBackDelay"] == 60
    stage = "POST_PRODUCTION_TRAFFIC_SHIFT"
    again = HookCall.read(event(stage, hookDetails=told["hookDetails"]))
    assert again == HookCall("NCWG-aa_1", stage, waited=120, request_details=asked)


@pytest.mark.parametrize("details", [None, "text", [], {"waited": "long"}, {"other": 1}])
def test_details_of_somebody_else_are_ignored(details: Any) -> None:
    found = HookCall.read(event("PRE_SCALE_UP", hookDetails=details))
    assert found is not None
    assert found.waited == 0


@pytest.mark.parametrize("other", [None, {}, {"DeploymentId": "d-1"}, "text"])
def test_other_events_are_no_calls(other: Any) -> None:
    assert HookCall.read(other) is None


def test_an_answer_is_all_that_ecs_reads() -> None:
    assert HookReply(HookStatus.SUCCEEDED).build_response() == {"hookStatus": "SUCCEEDED"}
    assert HookReply(HookStatus.FAILED, 5, 5).build_response() == {"hookStatus": "FAILED"}


def test_a_call_needs_nothing_but_its_stage() -> None:
    assert HookCall.read({"lifecycleStage": "SCALE_UP"}) == HookCall("", "SCALE_UP")


@pytest.mark.parametrize("details", [{"waited": 0}, {"waited": 120, "since": 1000.5}])
def test_what_an_earlier_answer_kept_is_kept_again(details: dict[str, float]) -> None:
    call = HookCall.read(event("PRE_SCALE_UP", hookDetails=details))
    assert call is not None
    assert call.retry_after(30).build_response() == {
        "hookStatus": "IN_PROGRESS",
        "callBackDelay": 30,
        "hookDetails": details,
    }


def test_only_details_with_our_key_say_what_a_deployment_is_for() -> None:
    ours = {"quorumshift": "release-42"}
    for details, asked in ((ours, ours), ({"at": "noon"}, {})):
        call = HookCall.read(event("PRE_SCALE_UP", hookDetails=details))
        assert call == HookCall("NCWG-aa_1", "PRE_SCALE_UP", request_details=asked)
