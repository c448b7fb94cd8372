"""Tests how ECS lifecycle hook events are parsed, and how the responses are built."""

from typing import Any

import pytest

from quorumshift.engines.ecs.hook_call import HookCall, HookReply, HookStatus

TARGET = "arn:aws:ecs:us-east-1:123456789012:service-revision/c/s/2"
SOURCE = "arn:aws:ecs:us-east-1:123456789012:service-revision/c/s/1"


def build_event(stage: str, green: int | None = None, **extra_fields: Any) -> dict[str, Any]:
    """Return a hook event as the ECS Developer Guide describes it. ``green`` is the new revision's
    traffic weight."""
    weights = {} if green is None else {TARGET: green, SOURCE: 100 - green}
    weights_key = "testTrafficWeights" if stage.startswith("TEST") else "productionTrafficWeights"
    return {
        "executionId": "1",
        "lifecycleStage": stage,
        "resourceArn": "arn:aws:ecs:us-east-1:123456789012:service-deployment/c/s/NCWG-aa_1",
        "executionDetails": {
            "serviceArn": "arn:aws:ecs:us-east-1:123456789012:service/c/s",
            "targetServiceRevisionArn": TARGET,
            "testTrafficWeights": {},
            "productionTrafficWeights": {},
            weights_key: weights,
        },
        **extra_fields,
    }


@pytest.mark.parametrize(
    ("stage", "green", "back"),
    [
        ("TEST_TRAFFIC_SHIFT", 100, False),
        ("TEST_TRAFFIC_SHIFT", 0, True),
        ("PRE_PRODUCTION_TRAFFIC_SHIFT", 0, False),  # green has no traffic before the first step
        ("POST_SCALE_UP", None, False),
        ("TEST_TRAFFIC_SHIFT", None, None),  # without weights, the direction is unknown
    ],
)
def test_rollback_is_detected_from_the_traffic_weights(
    stage: str, green: int | None, back: bool | None
) -> None:
    assert HookCall.read(build_event(stage, green)) == HookCall("NCWG-aa_1", stage, back)


def test_rollback_is_detected_from_the_production_weights_alone() -> None:
    """The ECS Developer Guide shows these weights as the sign of a rollback."""
    call = build_event("TEST_TRAFFIC_SHIFT")
    call["executionDetails"]["productionTrafficWeights"] = {TARGET: 0, SOURCE: 100}
    parsed = HookCall.read(call)
    assert parsed is not None
    assert parsed.is_rollback


def test_hook_details_carry_the_waited_time_and_the_request_to_the_next_call() -> None:
    request = {"quorumshift": "release-42", "at": "2026-12-21T04:00:00Z"}
    # Retry in 60 seconds, with 120 seconds counted as waited.
    response = HookReply(HookStatus.IN_PROGRESS, 60, 120).build_response(request)
    assert response["callBackDelay"] == 60
    stage = "POST_PRODUCTION_TRAFFIC_SHIFT"
    again = HookCall.read(build_event(stage, hookDetails=response["hookDetails"]))
    assert again == HookCall("NCWG-aa_1", stage, waited=120, request_details=request)


@pytest.mark.parametrize("details", [None, "text", [], {"waited": "long"}, {"other": 1}])
def test_unrecognized_hook_details_are_ignored(details: Any) -> None:
    call = HookCall.read(build_event("PRE_SCALE_UP", hookDetails=details))
    assert call is not None
    assert call.waited == 0


@pytest.mark.parametrize("other", [None, {}, {"DeploymentId": "d-1"}, "text"])
def test_other_events_are_not_parsed_as_hook_calls(other: Any) -> None:
    assert HookCall.read(other) is None


def test_final_response_contains_only_the_hook_status() -> None:
    assert HookReply(HookStatus.SUCCEEDED).build_response() == {"hookStatus": "SUCCEEDED"}
    assert HookReply(HookStatus.FAILED, 5, 5).build_response() == {"hookStatus": "FAILED"}


def test_event_with_only_a_lifecycle_stage_is_parsed() -> None:
    assert HookCall.read({"lifecycleStage": "SCALE_UP"}) == HookCall("", "SCALE_UP")


@pytest.mark.parametrize("details", [{"waited": 0}, {"waited": 120, "since": 1000.5}])
def test_retry_response_preserves_the_hook_details(details: dict[str, float]) -> None:
    call = HookCall.read(build_event("PRE_SCALE_UP", hookDetails=details))
    assert call is not None
    assert call.retry_after(30).build_response() == {
        "hookStatus": "IN_PROGRESS",
        "callBackDelay": 30,
        "hookDetails": details,
    }


def test_hook_details_are_request_details_only_with_the_quorumshift_key() -> None:
    ours = {"quorumshift": "release-42"}
    for details, expected in ((ours, ours), ({"at": "noon"}, {})):
        call = HookCall.read(build_event("PRE_SCALE_UP", hookDetails=details))
        assert call == HookCall("NCWG-aa_1", "PRE_SCALE_UP", request_details=expected)
