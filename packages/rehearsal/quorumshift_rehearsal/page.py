"""The page of a rehearsed deployment: what ``quorumshift report`` shows, and the load beside it."""

from __future__ import annotations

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

NAME = "report.html"


def write_page(world: World, configuration: Configuration, arn: str, load: LoadResult) -> Path:
    """Write the page of an execution that has ended into the rehearsal's folder."""
    client, names = world.client("stepfunctions"), configuration.names
    executions = StepFunctionsExecutions(client, machine_arn(names.deploy))
    handovers = HandoverHistories(client, machine_arn(names.handover))
    story = read_page_model(executions, handovers, arn, configuration.raft.policy, names.cluster)
    document = remove_report_advice(story.build_full_data(executions.describe(arn), time.time()))
    if document["tasks"]:
        logs = _logs(world, configuration, str(story.document["revision"]["to"]))
        document["tasks"] = [
            {**one, "log": logs.read_tail(one["task"])} for one in document["tasks"]
        ]
    file = world.directory / NAME
    html = render_html({**document, "load": seconds(load.began, load.timeline)})
    file.write_text(html, encoding="utf-8")
    return file


def _logs(world: World, configuration: Configuration, revision: str) -> TaskLogs:
    described = world.client("ecs").describe_task_definition(taskDefinition=revision)
    container = configuration.service.container
    return TaskLogs(world.client("logs"), described["taskDefinition"], container)


def seconds(began: float, timeline: Iterable[Second]) -> list[dict[str, Any]]:
    """The load as the page takes it. ``began``: epoch seconds of its second 0."""
    return [
        {
            "at": round(began + one.at, 2),
            "total": one.total,
            "failed": one.failed,
            "slowest": one.longest_write_ms,
        }
        for one in timeline
    ]
