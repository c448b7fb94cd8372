"""Tests the unmodified AWS CLI against a rolling deployment in the simulated ECS."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from awsstage.core.world import CREDENTIALS, REGION
from awsstage.testing.isolation import NO_ACCOUNT
from awsstage.testing.service import engine, service, until

__all__ = ["engine", "service"]


@pytest.mark.slow
@pytest.mark.seam("aws-cli")
def test_the_cli_updates_a_service_and_waits_until_the_lock_is_released(aws, service, tmp_path):
    def start(*arguments):
        return subprocess.Popen(
            [Path(sys.executable).with_name("aws"), "ecs", *arguments, "--cluster", service.name],
            env={
                **NO_ACCOUNT,
                **CREDENTIALS,
                "AWS_ENDPOINT_URL": service.world.endpoint,
                "AWS_DEFAULT_REGION": REGION,
                "HOME": str(tmp_path),
            },
            stdout=subprocess.PIPE,
        )

    def polls():
        return sum(call.operation == "DescribeServices" for call in aws.calls.all())

    service.create(controller="ECS")
    until(lambda: service.described()["deployments"][0]["rolloutState"] == "COMPLETED")
    (old,) = service.tasks()
    assert service.protect([old["taskArn"]])["failures"] == []
    new = service.definition()
    with start("update-service", "--service", service.name, "--task-definition", new) as update:
        deployments = json.load(update.stdout)["service"]["deployments"]
    assert [(one["status"], one["taskDefinition"]) for one in deployments] == [
        ("PRIMARY", new),
        ("ACTIVE", old["taskDefinitionArn"]),
    ]
    until(lambda: service.events("protection"))  # ECS reports that it can't stop the task
    before = polls()
    with start("wait", "services-stable", "--services", service.name) as waiter:
        try:
            until(lambda: polls() > before)
            service.protect([old["taskArn"]], on=False)
            assert waiter.wait(120) == 0
        finally:
            waiter.kill()
    assert polls() > before + 1, "the waiter took the held deployment for stable"
    assert [task["taskDefinitionArn"] for task in service.tasks()] == [new]
