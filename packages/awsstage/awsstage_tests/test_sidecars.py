"""Tests the health status of non-essential containers."""

import sys

import pytest

from awsstage.testing.service import engine, service, until

pytestmark = pytest.mark.slow

__all__ = ["engine", "service"]


def test_ecs_reports_the_health_of_a_sidecar_and_stops_no_task_for_it(service, tmp_path):
    ecs, mark = service.ecs, tmp_path / "ready"
    plain = ecs.describe_task_definition(taskDefinition=service.definition())["taskDefinition"]
    (app,) = plain["containerDefinitions"]
    check = [sys.executable, "-ISc", f"open({str(mark)!r})"]
    probe = {
        "name": "probe",
        "image": app["image"],
        "essential": False,
        "entryPoint": ["/bin/sleep", "1d"],
        "healthCheck": {"command": ["CMD", *check], "interval": 5, "retries": 1},
    }
    same = {key: plain[key] for key in ("family", "networkMode", "cpu", "memory")}
    made = ecs.register_task_definition(containerDefinitions=[app, probe], **same)
    ecs.create_service(
        cluster=service.name,
        serviceName=service.name,
        taskDefinition=made["taskDefinition"]["taskDefinitionArn"],
        desiredCount=1,
        launchType="FARGATE",
        networkConfiguration=service.network,
    )

    def with_health(wanted):
        return [
            task["taskArn"]
            for task in service.tasks()
            if [one["healthStatus"] for one in task["containers"]] == ["HEALTHY", wanted]
        ]

    first = until(lambda: with_health("UNHEALTHY"))
    mark.touch()
    assert until(lambda: with_health("HEALTHY")) == first
