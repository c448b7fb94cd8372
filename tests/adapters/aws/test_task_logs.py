"""What a stopped task wrote: from its container to the report, over the stage's CloudWatch Logs."""

from __future__ import annotations

from typing import Any

from awsstage.testing.service import Stage, engine, service, until
from quorumshift.adapters.aws.logs import TaskLogs

__all__ = ["engine", "service"]


def test_what_a_stopped_task_wrote_can_be_read(service: Stage) -> None:
    logs = service.world.client("logs")
    logs.create_log_group(logGroupName=service.name)
    options = {"awslogs-group": service.name, "awslogs-stream-prefix": "tiny"}
    configured = {"logDriver": "awslogs", "options": options}
    service.create(behaviour="exit", logConfiguration=configured)
    stopped = until(lambda: service.tasks(desiredStatus="STOPPED"))[0]["taskArn"]
    written = TaskLogs(logs, contents(service), "app")
    assert until(lambda: written.last(stopped.rpartition("/")[2]) == "told to exit")
    assert written.last("another").startswith("(its log could not be read: ")
    logs.create_log_stream(logGroupName=service.name, logStreamName="tiny/app/silent")
    assert written.last("silent") == "(it wrote nothing)"


def test_a_log_that_is_elsewhere_is_named(service: Stage) -> None:
    service.create(desired=0)
    written = TaskLogs(service.world.client("logs"), contents(service), "app")
    assert written.last("any") == "(its log is not in CloudWatch Logs: the log driver is None)"


def contents(service: Stage) -> dict[str, Any]:
    """Of the service's task definition."""
    revision = service.described()["taskDefinition"]
    return dict(service.ecs.describe_task_definition(taskDefinition=revision)["taskDefinition"])
