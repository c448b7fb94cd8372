"""Tests that a task needs its ``awslogs`` log group in order to start."""

from awsstage.testing.service import engine, service, until

__all__ = ["engine", "service"]


def create_service(service, **options):
    options |= {"awslogs-group": service.name, "awslogs-stream-prefix": "task"}
    service.create(logConfiguration={"logDriver": "awslogs", "options": options})


def test_no_task_starts_until_its_log_group_exists(service):
    create_service(service)
    task, *_ = until(
        lambda: [t for t in service.tasks(desiredStatus="STOPPED") if "stoppedAt" in t]
    )
    assert task["stopCode"] == "TaskFailedToStart"
    assert "The specified log group does not exist" in task["stoppedReason"]
    service.world.client("logs").create_log_group(logGroupName=service.name)
    until(lambda: any(task["lastStatus"] == "RUNNING" for task in service.tasks()))


def test_a_task_can_create_its_own_log_group(service):
    create_service(service, **{"awslogs-create-group": "true"})
    service.steady()
    logs = service.world.client("logs")
    assert logs.describe_log_groups(logGroupNamePrefix=service.name)["logGroups"]
