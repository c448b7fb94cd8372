"""Writes a rehearsal's HTML report: the page of ``quorumshift report``, with the load added."""

import time
from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING, Any

from quorumshift.adapters.aws.logs import TaskLogs
from quorumshift.adapters.aws.stepfunctions.executions import (
    HandoverHistories,
    StepFunctionsExecutions,
)
from quorumshift.report.web.page import read_page_model, remove_report_advice, render_html
from quorumshift_rehearsal.deploying.execution import machine_arn

if TYPE_CHECKING:
    from awsstage.core.world import World
    from quorumshift.config import Configuration
    from quorumshift_rehearsal.load import LoadResult, Second

REPORT_FILE = "report.html"


def write_page(world: World, configuration: Configuration, arn: str, load: LoadResult) -> Path:
    """Write the report of a finished execution to the rehearsal's folder, and return its path."""
    client = world.client("stepfunctions")
    names = configuration.names
    executions = StepFunctionsExecutions(client, machine_arn(names.deploy))
    handovers = HandoverHistories(client, machine_arn(names.handover))
    model = read_page_model(executions, handovers, arn, configuration.raft.policy, names.cluster)
    document = remove_report_advice(model.build_full_data(executions.describe(arn), time.time()))
    if document["tasks"]:
        logs = _create_log_reader(world, configuration, model.data.revision.new)
        document["tasks"] = [
            {**task, "log": logs.read_tail(task["task"])} for task in document["tasks"]
        ]
    file = world.directory / REPORT_FILE
    html = render_html({**document, "load": build_load_series(load.began, load.timeline)})
    file.write_text(html, encoding="utf-8")
    return file


def _create_log_reader(world: World, configuration: Configuration, revision: str) -> TaskLogs:
    response = world.client("ecs").describe_task_definition(taskDefinition=revision)
    container = configuration.service.container
    return TaskLogs(world.client("logs"), response["taskDefinition"], container)


def build_load_series(began: float, timeline: Iterable[Second]) -> list[dict[str, Any]]:
    """Convert the load's per-second statistics to the page's format. ``began`` is when the load
    started, in epoch seconds."""
    return [
        {
            "at": round(began + second.at, 2),
            "total": second.total,
            "failed": second.failed,
            "slowest": second.longest_write_ms,
        }
        for second in timeline
    ]
