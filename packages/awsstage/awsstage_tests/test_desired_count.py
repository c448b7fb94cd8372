"""Tests which tasks ECS starts and stops when a service's desired count changes."""

from collections import Counter
from typing import Any

import pytest
from botocore.exceptions import ClientError

from awsstage.testing.service import SampleService, engine, service, until

pytestmark = pytest.mark.slow

__all__ = ["engine", "service"]


def collect_arns(tasks: list[dict[str, Any]]) -> set[str]:
    return {task["taskArn"] for task in tasks}


def count_tasks_by_zone(tasks: list[dict[str, Any]]) -> dict[str, int]:
    return dict(Counter(task["availabilityZone"] for task in tasks))


def wait_for_running_tasks(service: SampleService, count: int) -> list[dict[str, Any]]:
    """Wait until the service has exactly ``count`` tasks, all running, and return them."""

    def settled() -> list[dict[str, Any]]:
        tasks = service.tasks()
        is_settled = len(tasks) == count and all(task["lastStatus"] == "RUNNING" for task in tasks)
        return tasks if is_settled else []

    return list(until(settled))


@pytest.mark.parametrize("controller", ["CODE_DEPLOY", "ECS"])
def test_tasks_follow_the_count_and_stay_spread_over_the_zones(
    service: SampleService, controller: str
) -> None:
    service.create(desired=1, controller=controller)
    wait_for_running_tasks(service, 1)
    service.scale(4)
    four = wait_for_running_tasks(service, 4)
    assert count_tasks_by_zone(four) == {"us-east-1a": 2, "us-east-1b": 2}
    spared = four[0]["taskArn"]
    service.protect([spared])
    service.scale(2)
    two = wait_for_running_tasks(service, 2)
    assert count_tasks_by_zone(two) == {"us-east-1a": 1, "us-east-1b": 1}
    assert spared in collect_arns(two)
    ended = service.tasks(desiredStatus="STOPPED")
    assert {task["stopCode"] for task in ended} == {"ServiceSchedulerInitiated"}
    (message,) = service.events("has stopped")
    assert "has stopped 2 running tasks: " in message
    for arn in collect_arns(ended):
        assert f"(task {arn.rpartition('/')[2]})" in message


def test_scale_in_waits_while_all_tasks_are_protected_and_logs_one_service_event(
    service: SampleService,
) -> None:
    service.create(desired=2)
    both = collect_arns(wait_for_running_tasks(service, 2))
    service.protect(sorted(both))
    service.steady()
    service.scale(1)
    (message,) = until(lambda: service.events("under protection"))
    (task_set,) = service.task_sets()
    assert message == (
        f"(service {service.name}) was unable to reach steady state because (taskSet"
        f" {task_set['id']}) was unable to scale in due to (reason 2 tasks under protection)"
    )
    until(lambda: service.task_sets()[0]["stabilityStatus"] == "STABILIZING")
    assert collect_arns(service.tasks()) == both
    given_up = min(both)
    service.protect([given_up], on=False)
    assert collect_arns(wait_for_running_tasks(service, 1)) == both - {given_up}
    service.steady()
    assert service.events("under protection") == [message]


def test_in_a_deployment_each_task_set_has_its_share_of_the_count(service: SampleService) -> None:
    service.create(desired=1)
    service.add_task_set(percent=50)

    def counts() -> list[int]:
        return [task_set["computedDesiredCount"] for task_set in service.task_sets()]

    assert counts() == [1, 1]
    service.scale(3)
    assert counts() == [3, 2]
    wait_for_running_tasks(service, 5)
    service.scale(2)
    assert counts() == [2, 1]
    wait_for_running_tasks(service, 3)
    assert [task_set["runningCount"] for task_set in service.task_sets()] == [2, 1]


def test_the_ecs_controller_shows_one_deployment_and_has_no_task_sets(
    service: SampleService,
) -> None:
    service.create(desired=1, controller="ECS")
    until(lambda: service.described()["deployments"][0]["rolloutState"] == "COMPLETED")
    described = service.described()
    (deployment,) = described["deployments"]
    assert (deployment["status"], deployment["desiredCount"]) == ("PRIMARY", 1)
    assert "taskSets" not in described or not described["taskSets"]
    assert service.tasks()[0]["startedBy"] == deployment["id"]
    assert service.events("steady") == [f"(service {service.name}) has reached a steady state."]
    with pytest.raises(ClientError, match="no task sets"):
        service.ecs.describe_task_sets(cluster=service.name, service=service.name, taskSets=["a"])
