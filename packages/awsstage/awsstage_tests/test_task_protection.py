"""Tests the limits of task scale-in protection, as ECS documents them."""

from typing import Any

import pytest
from botocore.exceptions import ClientError

from awsstage.testing.service import SampleService, engine, service, until

pytestmark = pytest.mark.slow

__all__ = ["engine", "service"]


def start_tasks(service: SampleService, count: int) -> list[str]:
    """Create the service, wait for its ``count`` tasks to run, and return their ARNs."""
    service.create(desired=count)
    service.steady()
    return [task["taskArn"] for task in service.tasks()]


def list_failure_reasons(response: dict[str, Any]) -> list[str]:
    return [failure["reason"] for failure in response["failures"]]


def test_protection_lasts_from_one_minute_to_two_days(service: SampleService) -> None:
    (task,) = start_tasks(service, 1)
    for minutes in (0, 2881):
        with pytest.raises(ClientError, match="between 1 and 2880"):
            service.protect([task], minutes=minutes)
    for minutes in (2880, 1):
        assert not service.protect([task], minutes=minutes)["failures"]
    service.scale(0)
    until(lambda: not service.tasks())  # the one-minute protection expires


def test_a_call_can_protect_at_most_10_tasks_and_read_at_most_100(service: SampleService) -> None:
    service.create(desired=0)
    ids = [f"{number:032x}" for number in range(101)]
    assert list_failure_reasons(service.protect(ids[:10])) == ["MISSING"] * 10
    with pytest.raises(ClientError, match="Give 1 to 10 tasks, not 11"):
        service.protect(ids[:11])
    found = service.ecs.get_task_protection(cluster=service.name, tasks=ids[:100])
    assert list_failure_reasons(found) == ["MISSING"] * 100
    with pytest.raises(ClientError, match="Give 1 to 100 tasks, not 101"):
        service.ecs.get_task_protection(cluster=service.name, tasks=ids)


def test_no_more_tasks_than_desired_are_protected_or_renewed(service: SampleService) -> None:
    one, other = start_tasks(service, 2)
    assert not service.protect([one, other])["failures"]
    assert not service.protect([one])["failures"]
    service.scale(1)
    assert list_failure_reasons(service.protect([one])) == ["DEPLOYMENT_BLOCKED"]
    service.protect([other], on=False)
    until(lambda: len(service.tasks()) == 1)
    assert not service.protect([one])["failures"]
    assert list_failure_reasons(service.protect([other])) == ["TASK_STOPPING_OR_STOPPED"]
