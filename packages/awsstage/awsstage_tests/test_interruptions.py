"""Tests capacity providers, Fargate Spot interruptions, task retirement and host failures."""

from collections import Counter
from types import SimpleNamespace
from typing import Any

import pytest
from botocore.exceptions import ClientError

from awsstage.core.world import World
from awsstage.ecs.capacity import choose_provider
from awsstage.ecs.engine import EcsEngine
from awsstage.testing.service import SampleService, engine, service, until
from awsstage.testing.waiting import capture_events

__all__ = ["engine", "service"]

SPOT = [{"capacityProvider": "FARGATE_SPOT", "weight": 1}]


def wait_until_stopped(service: SampleService, arn: str) -> dict[str, Any]:
    """Wait for a task to stop, and return its description."""

    def describe_if_stopped() -> dict[str, Any] | None:
        (task,) = service.ecs.describe_tasks(cluster=service.name, tasks=[arn])["tasks"]
        return task if task["lastStatus"] == "STOPPED" else None

    return dict(until(describe_if_stopped))


@pytest.mark.slow
def test_an_interrupted_spot_task_gets_a_notice_and_is_replaced_before_it_stops(
    service: SampleService, engine: EcsEngine, world: World
) -> None:
    service.create(strategy=SPOT, behaviour="stubborn", stopTimeout=120)
    service.steady()
    (task,) = service.tasks()
    assert (task["launchType"], task["capacityProviderName"]) == ("FARGATE", "FARGATE_SPOT")
    service.protect([task["taskArn"]])
    events = capture_events(world, {"source": ["aws.ecs"], "resources": [task["taskArn"]]})
    engine.interrupt(task["taskArn"])

    ended = wait_until_stopped(service, task["taskArn"])
    assert ended["stopCode"] == "SpotInterruption"
    assert ended["stoppedReason"] == "Your Spot Task was interrupted."
    assert ended["containers"][0]["exitCode"] == 137  # it ignored SIGTERM for the whole notice
    service.steady()
    (successor,) = service.tasks()
    assert successor["capacityProviderName"] == "FARGATE_SPOT"
    assert successor["createdAt"] < ended["executionStoppedAt"]
    until(lambda: any(event["detail"]["lastStatus"] == "STOPPED" for event in events()))
    details = [event["detail"] for event in events()]
    assert [detail["lastStatus"] for detail in details] == [
        "RUNNING",
        "DEACTIVATING",
        "STOPPING",
        "DEPROVISIONING",
        "STOPPED",
    ]
    assert {detail["desiredStatus"] for detail in details} == {"STOPPED"}
    assert {detail["stopCode"] for detail in details} == {"SpotInterruption"}
    assert {event["detail-type"] for event in events()} == {"ECS Task State Change"}


@pytest.mark.slow
def test_base_and_weight_select_spot_tasks_and_on_demand_tasks_cannot_be_interrupted(
    service: SampleService, engine: EcsEngine
) -> None:
    service.create(
        desired=3, strategy=[{"capacityProvider": "FARGATE", "base": 1, "weight": 0}, *SPOT]
    )
    service.steady()
    tasks = service.tasks()
    assert Counter(t["capacityProviderName"] for t in tasks) == {"FARGATE": 1, "FARGATE_SPOT": 2}
    on_demand = next(t for t in tasks if t["capacityProviderName"] == "FARGATE")
    with pytest.raises(ValueError, match="runs on FARGATE, but only FARGATE_SPOT tasks"):
        engine.interrupt(on_demand["taskArn"])
    with pytest.raises(LookupError):
        engine.interrupt(on_demand["taskArn"][:-4] + "none")


def test_after_the_base_tasks_are_shared_by_weight() -> None:
    strategy = [
        {"capacityProvider": "FARGATE", "base": 2, "weight": 1},
        {"capacityProvider": "FARGATE_SPOT", "weight": 3},
    ]
    tasks: list[Any] = []
    for _ in range(10):
        tasks.append(SimpleNamespace(provider=choose_provider(strategy, tasks)))
    assert [task.provider for task in tasks[:2]] == ["FARGATE", "FARGATE"]
    assert Counter(task.provider for task in tasks[2:]) == {"FARGATE": 2, "FARGATE_SPOT": 6}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("strategy", "why"),
    [
        ([{"capacityProvider": "FARGATE"}, {"capacityProvider": "FARGATE_SPOT"}], "greater than"),
        (
            [
                {"capacityProvider": "FARGATE", "base": 1},
                {"capacityProvider": "FARGATE_SPOT", "base": 1, "weight": 1},
            ],
            "Only one",
        ),
        ([{"capacityProvider": "mine", "weight": 1}], "StageDoesNotImplement"),
    ],
)
def test_an_invalid_or_unsupported_capacity_provider_strategy_is_refused(
    service: SampleService, strategy: list[dict[str, Any]], why: str
) -> None:
    service.create(desired=0)
    with pytest.raises(ClientError, match=why):
        service.create(strategy=strategy)


@pytest.mark.slow
def test_a_retired_task_is_announced_and_ends_after_its_successor_runs(
    service: SampleService, engine: EcsEngine, world: World
) -> None:
    service.create()
    service.steady()
    (task,) = service.tasks()
    service.protect([task["taskArn"]])
    resource = f"{service.name}|{service.name}"
    events = capture_events(world, {"source": ["aws.health"], "resources": [resource]})
    engine.retire(task["taskArn"], notice=60)

    (notice,) = until(events)
    assert notice["detail-type"] == "AWS Health Event"
    assert notice["detail"]["eventTypeCode"] == "AWS_ECS_TASK_PATCHING_RETIREMENT"
    assert notice["detail"]["affectedEntities"] == [{"entityValue": task["taskArn"]}]
    ended = wait_until_stopped(service, task["taskArn"])
    assert ended["stopCode"] == "ServiceSchedulerInitiated"
    assert ended["stoppedReason"].startswith("ECS is performing maintenance")
    (successor,) = service.tasks()
    assert successor["startedAt"] < ended["stoppingAt"]
    service.steady()


@pytest.mark.slow
def test_a_task_on_impaired_infrastructure_stops_although_it_is_protected(
    service: SampleService, engine: EcsEngine
) -> None:
    service.create()
    service.steady()
    arn = service.tasks()[0]["taskArn"]
    service.protect([arn])
    engine.impair(arn)
    assert wait_until_stopped(service, arn)["stopCode"] == "InfrastructureHealth"
    with pytest.raises(ClientError, match="The specified task is stopped"):
        service.ecs.untag_resource(resourceArn=arn, tagKeys=["any"])
