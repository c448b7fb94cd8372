"""Tests storing hook results in the evidence log, and reading task logs from CloudWatch Logs."""

import json
from datetime import UTC, datetime
from typing import Any

from awsstage.testing.service import SampleService, engine, service, until
from quorumshift.adapters.aws.logs import EvidenceLog, TaskLogs
from quorumshift.adapters.clock import SystemClock
from quorumshift.domain.deployment.progress import HookResult
from quorumshift.domain.serialization import to_json
from tests.adapters.aws.api import Api

CHECK = HookResult("AfterInstall", True, "3 tasks", {"term": 7})  # hook, passed, reason, details


def test_hook_results_are_read_in_order_and_each_hooks_first_result_wins(client: Any) -> None:
    logs = client("logs")
    logs.create_log_group(logGroupName="/quorumshift/sample/evidence")
    log = EvidenceLog(logs, "/quorumshift/sample/evidence", SystemClock())
    assert log.read("d-1") == ()
    log.write("d-1", CHECK)
    log.write("d-1", HookResult("BeforeAllowTraffic", False, "boom"))
    log.write("d-1", HookResult("AfterInstall", False, "asked again"))
    log.write("d-2", HookResult("BeforeInstall", True, "of another deployment"))
    assert log.read("d-1") == (CHECK, HookResult("BeforeAllowTraffic", False, "boom"))


def test_log_events_that_are_not_hook_results_are_skipped(client: Any) -> None:
    logs = client("logs")
    logs.create_log_group(logGroupName="/g")
    log = EvidenceLog(logs, "/g", SystemClock())
    log.write("d-1", CHECK)
    for text in ("hello", "[1]", '{"name": 1}'):
        event = {"timestamp": int(datetime.now(UTC).timestamp() * 1000), "message": text}
        logs.put_log_events(logGroupName="/g", logStreamName="d-1", logEvents=[event])
    assert log.read("d-1") == (CHECK,)


def test_oversized_hook_result_drops_its_details_but_keeps_its_reason(client: Any) -> None:
    logs = client("logs")
    logs.create_log_group(logGroupName="/g")
    log = EvidenceLog(logs, "/g", SystemClock())
    log.write("d-1", HookResult("AfterInstall", False, "why", {"much": "x" * 300_000}))
    assert log.read("d-1") == (HookResult("AfterInstall", False, "why"),)


def test_first_hook_result_is_chosen_by_ingestion_time() -> None:
    """CloudWatch Logs sorts by the writer's timestamp, and a writer's clock may be behind."""
    first, later = HookResult("Approval", True, "ada"), HookResult("Approval", False, "bob")
    events = [
        {"timestamp": 1000, "ingestionTime": 9000, "message": json.dumps(to_json(later))},
        {"timestamp": 8000, "ingestionTime": 8000, "message": json.dumps(to_json(first))},
    ]

    def read(nextToken: str = "", **_: Any) -> dict[str, Any]:
        return {"events": [] if nextToken else events, "nextForwardToken": "end"}

    log = EvidenceLog(Api("logs", get_log_events=read), "/g", SystemClock())
    assert log.read("d-1") == (first,)


# Reading a stopped task's output from the simulated CloudWatch Logs.


__all__ = ["engine", "service"]


def test_read_tail_returns_a_stopped_tasks_output_or_explains_its_absence(
    service: SampleService,
) -> None:
    logs = service.world.client("logs")
    logs.create_log_group(logGroupName=service.name)
    options = {"awslogs-group": service.name, "awslogs-stream-prefix": "tiny"}
    configured = {"logDriver": "awslogs", "options": options}
    # The sample task prints "told to exit" and exits.
    service.create(behaviour="exit", logConfiguration=configured)
    stopped = until(lambda: service.tasks(desiredStatus="STOPPED"))[0]["taskArn"]
    task_logs = TaskLogs(logs, fetch_task_definition(service), "app")
    assert until(lambda: task_logs.read_tail(stopped.rpartition("/")[2]) == "told to exit")
    assert task_logs.read_tail("another").startswith("(could not read the logs: ")
    logs.create_log_stream(logGroupName=service.name, logStreamName="tiny/app/silent")
    assert task_logs.read_tail("silent") == "(no log output)"


def test_read_tail_reports_the_log_driver_if_logs_are_not_in_cloudwatch(
    service: SampleService,
) -> None:
    service.create(desired=0)
    task_logs = TaskLogs(service.world.client("logs"), fetch_task_definition(service), "app")
    assert task_logs.read_tail("any").startswith("(container app has no logConfiguration.")


def fetch_task_definition(service: SampleService) -> dict[str, Any]:
    revision = service.described()["taskDefinition"]
    return dict(service.ecs.describe_task_definition(taskDefinition=revision)["taskDefinition"])
