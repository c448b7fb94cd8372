"""What ECS tells EventBridge of a service."""

from __future__ import annotations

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
def test_steady_services_and_held_scale_ins_are_service_actions(
    service: SampleService, world: World, controller: str, names: list[str]
) -> None:
    told = capture_events(
        world, {"detail-type": ["ECS Service Action"], "resources": [service.arn]}
    )
    service.create(desired=1, controller=controller)
    until(lambda: len(told()) == len(names))
    assert [event["detail"]["eventName"] for event in told()] == names
    detail = told()[0]["detail"]
    assert detail["eventType"] == "INFO"
    assert detail["clusterArn"] == service.described()["clusterArn"]
    service.protect([service.tasks()[0]["taskArn"]])
    service.scale(0)
    held = "TASKSET_SCALE_IN_FAILURE_BY_TASK_PROTECTION"
    until(lambda: [event["detail"]["eventName"] for event in told()] == [*names, held])


def test_tasks_that_fail_to_start_again_and_again_are_told_once(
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
