"""Tests the ECS Service Action events that ECS sends to EventBridge."""

import pytest

from awsstage.core.world import World
from awsstage.testing.service import SampleService, engine, service, until
from awsstage.testing.waiting import capture_events

pytestmark = pytest.mark.slow

__all__ = ["engine", "service"]


@pytest.mark.parametrize(
    ("controller", "names"),
    [
        ("ECS", ["SERVICE_STEADY_STATE"]),
        ("CODE_DEPLOY", ["TASKSET_STEADY_STATE", "SERVICE_STEADY_STATE"]),
    ],
)
def test_steady_state_and_a_scale_in_blocked_by_protection_emit_service_actions(
    service: SampleService, world: World, controller: str, names: list[str]
) -> None:
    events = capture_events(
        world, {"detail-type": ["ECS Service Action"], "resources": [service.arn]}
    )
    service.create(desired=1, controller=controller)
    until(lambda: len(events()) == len(names))
    assert [event["detail"]["eventName"] for event in events()] == names
    detail = events()[0]["detail"]
    assert detail["eventType"] == "INFO"
    assert detail["clusterArn"] == service.described()["clusterArn"]
    service.protect([service.tasks()[0]["taskArn"]])
    service.scale(0)
    held = "TASKSET_SCALE_IN_FAILURE_BY_TASK_PROTECTION"
    until(lambda: [event["detail"]["eventName"] for event in events()] == [*names, held])


def test_repeated_task_start_failures_emit_a_single_warning(
    service: SampleService, world: World
) -> None:
    pattern = {"resources": [service.arn], "detail": {"eventType": ["WARN"]}}
    warnings = capture_events(world, pattern)
    service.create(behaviour="exit")
    (warning,) = until(warnings)
    assert warning["detail"]["eventName"] == "SERVICE_TASK_START_IMPAIRED"
    assert service.events("unable to consistently start") == [
        f"(service {service.name}) is unable to consistently start tasks successfully."
    ]
