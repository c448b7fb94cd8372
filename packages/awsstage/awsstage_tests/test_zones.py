"""Tests how ECS spreads tasks across Availability Zones and rebalances them.

The service's subnets are in us-east-1a and us-east-1b. ``engine.lacking`` holds the zones and
capacity providers that have no capacity.
"""

from collections import Counter
from types import SimpleNamespace
from typing import Any

import pytest

from awsstage.core.world import World
from awsstage.ecs.engine import EcsEngine
from awsstage.ecs.services import find_crowded_tasks
from awsstage.ecs.tasks.record import Place
from awsstage.testing.service import SampleService, engine, service, until
from awsstage.testing.waiting import capture_events

__all__ = ["engine", "service"]


def count_tasks_by_zone(service: SampleService) -> dict[str, int]:
    return dict(Counter(task["availabilityZone"] for task in service.tasks()))


def create_unbalanced_service(service: SampleService) -> list[dict[str, Any]]:
    """Create a service with rebalancing disabled, two tasks in zone a and none in zone b. Return
    the tasks."""
    service.create(desired=4)
    service.steady()
    service.update(availabilityZoneRebalancing="DISABLED")
    tasks = service.tasks()
    assert count_tasks_by_zone(service) == {"us-east-1a": 2, "us-east-1b": 2}
    kept = [task["taskArn"] for task in tasks if task["availabilityZone"] == "us-east-1a"]
    service.protect(kept)
    service.scale(2)
    until(lambda: count_tasks_by_zone(service) == {"us-east-1a": 2})
    service.protect(kept, on=False)
    service.steady()
    return service.tasks()


@pytest.mark.slow
def test_a_task_is_in_the_availability_zone_of_its_subnet(service: SampleService) -> None:
    service.create(desired=2)
    subnets = {s["SubnetId"]: s["AvailabilityZone"] for s in service.subnets()}
    tasks = until(lambda: service.tasks() if len(service.tasks()) == 2 else [])
    for task in tasks:
        details = {d["name"]: d["value"] for d in task["attachments"][0]["details"]}
        assert task["availabilityZone"] == subnets[details["subnetId"]]
    assert {task["availabilityZone"] for task in tasks} == set(subnets.values())


@pytest.mark.slow
def test_rebalancing_starts_a_task_in_the_empty_zone_before_stopping_a_task(
    service: SampleService,
) -> None:
    both = create_unbalanced_service(service)
    assert service.described()["availabilityZoneRebalancing"] == "DISABLED"
    service.update(availabilityZoneRebalancing="ENABLED")
    until(lambda: count_tasks_by_zone(service) == {"us-east-1a": 1, "us-east-1b": 1})
    (new,) = (task for task in service.tasks() if task["availabilityZone"] == "us-east-1b")
    (task_set,) = service.task_sets()
    (ended,) = (
        task
        for task in service.tasks(desiredStatus="STOPPED")
        if task["taskArn"] in {one["taskArn"] for one in both}
    )
    assert ended["stoppedReason"] == (
        f"Availability-zone rebalancing initiated by (deployment {task_set['id']})"
    )
    assert new["startedAt"] < ended["stoppingAt"]
    name = f"(service {service.name})"
    (done,) = until(lambda: service.events("is AZ balanced"))
    assert done == f"{name} is AZ balanced with 1 tasks in us-east-1a, 1 tasks in us-east-1b."
    assert service.events("is not AZ balanced") == [
        f"{name} is not AZ balanced with 2 tasks in us-east-1a, 0 tasks in us-east-1b."
        " AZ Rebalancing in progress."
    ]
    assert len(service.events("has started 1 tasks in us-east-1b to AZ Rebalance")) == 1
    assert len(service.events("has stopped 1 running tasks in us-east-1a due to AZ")) == 1


@pytest.mark.slow
def test_rebalancing_does_not_move_protected_tasks(service: SampleService) -> None:
    both = [task["taskArn"] for task in create_unbalanced_service(service)]
    service.protect(both)
    service.update(availabilityZoneRebalancing="ENABLED")
    (blocked,) = until(lambda: service.events("unable to AZ Rebalance"))
    assert "2 tasks under protection" in blocked
    service.protect(both[:1], on=False)
    until(lambda: count_tasks_by_zone(service) == {"us-east-1a": 1, "us-east-1b": 1})
    assert both[1] in {task["taskArn"] for task in service.tasks()}


def test_tasks_in_all_equally_crowded_zones_are_candidates_for_rebalancing() -> None:
    """One of the zones might contain only protected tasks."""
    places = [Place(f"subnet-{zone}", zone) for zone in "abc"]
    tasks: Any = [SimpleNamespace(provider="", place=place) for place in places[:2] * 2]
    assert find_crowded_tasks(places, tasks) == tasks
    assert find_crowded_tasks(places, tasks[:3]) == [tasks[0], tasks[2]]
    assert find_crowded_tasks(places, tasks[:2]) == []


@pytest.mark.slow
def test_rebalancing_is_enabled_by_default_unless_maximum_percent_is_100(
    service: SampleService,
) -> None:
    service.create(desired=0)
    assert service.described()["availabilityZoneRebalancing"] == "ENABLED"
    service.ecs.create_service(
        cluster=service.name,
        serviceName="narrow",
        taskDefinition=service.definition(),
        desiredCount=0,
        launchType="FARGATE",
        networkConfiguration=service.network,
        deploymentConfiguration={"maximumPercent": 100, "minimumHealthyPercent": 0},
    )
    found = service.ecs.describe_services(cluster=service.name, services=["narrow"])["services"]
    assert found[0]["availabilityZoneRebalancing"] == "DISABLED"
    service.ecs.delete_service(cluster=service.name, service="narrow")


@pytest.mark.slow
def test_a_lost_zone_loses_all_its_tasks_and_gets_none_until_it_is_back(
    service: SampleService, engine: EcsEngine
) -> None:
    service.create(desired=4)
    service.steady()
    lost = [t["taskArn"] for t in service.tasks() if t["availabilityZone"] == "us-east-1a"]
    service.protect(lost)
    engine.lose_zone("us-east-1a")
    try:
        until(lambda: count_tasks_by_zone(service) == {"us-east-1b": 4})
        service.steady()
        ended = service.ecs.describe_tasks(cluster=service.name, tasks=lost)["tasks"]
        assert [task["containers"][0]["exitCode"] for task in ended] == [137, 137]  # SIGKILL
        assert not service.events("AZ Rebalanc")  # ECS doesn't try to refill the lost zone
    finally:
        engine.restore_zone("us-east-1a")
    until(lambda: count_tasks_by_zone(service) == {"us-east-1a": 2, "us-east-1b": 2})
    until(lambda: service.events("is AZ balanced"))


@pytest.mark.slow
def test_without_capacity_no_task_starts_and_ecs_reports_a_placement_failure(
    service: SampleService, engine: EcsEngine, world: World
) -> None:
    pattern = {"resources": [service.arn], "detail": {"eventType": ["ERROR"]}}
    failures = capture_events(world, pattern)
    engine.lacking.add("FARGATE_SPOT")
    try:
        service.create(strategy=[{"capacityProvider": "FARGATE_SPOT", "weight": 1}])
        (message,) = until(lambda: service.events("unable to place a task"))
        assert "Capacity is unavailable at this time." in message
        (failure,) = until(failures)
        assert failure["detail-type"] == "ECS Service Action"
        assert failure["detail"]["eventName"] == "SERVICE_TASK_PLACEMENT_FAILURE"
        assert failure["detail"]["reason"] == "RESOURCE:FARGATE"
        (provider,) = failure["detail"]["capacityProviderArns"]
        assert provider.endswith(":capacity-provider/FARGATE_SPOT")
        assert service.tasks() == []
    finally:
        engine.lacking.discard("FARGATE_SPOT")
    service.steady()
    assert len(service.tasks()) == 1
