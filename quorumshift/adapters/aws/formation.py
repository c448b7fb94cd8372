"""Explains why the tasks of a service that the stacks created haven't formed a cluster.

The Lambda functions only see that no node has a member list, which looks like a network problem.
The cause is usually in the tasks' logs, so ``install``, ``status`` and ``doctor`` show those to
a person, and otherwise the command that prints them.
"""

import contextlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError

from quorumshift.adapters.aws.bootstrap_table import BootstrapTable
from quorumshift.adapters.aws.ecs.reader import describe_definition
from quorumshift.adapters.aws.logs import TaskLogs
from quorumshift.adapters.terminal import is_operators_terminal
from quorumshift.config import Configuration
from quorumshift.config.settings import bootstrap_table
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.errors import Transient
from quorumshift.domain.reconciler.bootstrap import BootstrapState
from quorumshift.domain.text import escape_control_characters

READ_LOGS = "To read the tasks' logs, run `quorumshift logs`."
_MAX_TASKS = 3
_LINES_PER_TASK = 10


@dataclass(frozen=True, slots=True)
class Unformed:
    """Running tasks, none of which is a member of a cluster."""

    is_new: bool
    """Whether the bootstrap record proves that there has never been a cluster."""
    log: tuple[str, ...]
    """The last lines of a few tasks, below a heading for each task, or how to read them."""

    @property
    def cause(self) -> str:
        if self.is_new:
            return "the first tasks are running, but haven't formed a cluster"
        return "the tasks are running, but none reports being a member of a cluster"


def find_unformed(
    client: Callable[..., Any], configuration: Configuration, tasks: Sequence[str]
) -> Unformed | None:
    """Read the logs of ``tasks``, which the caller has found to have no member among them.

    Return ``None`` for an adopted service, or if a cluster is known to have run. That is an outage
    with its own advice.
    """
    if configuration.adopt.service or not tasks:
        return None
    if has_run := has_cluster_run(client, configuration):
        return None
    if not is_operators_terminal():
        return Unformed(has_run is False, (READ_LOGS,))
    log = []
    for task in tasks[:_MAX_TASKS]:
        log.append(f"The log of task {arn_suffix(task)} ends with:")
        lines = read_task_log(client, configuration.names.cluster, task).splitlines()
        log += [f"  {escape_control_characters(line)}" for line in lines[-_LINES_PER_TASK:]]
    return Unformed(has_run is False, tuple(log))


def has_cluster_run(client: Callable[..., Any], configuration: Configuration) -> bool | None:
    """Whether a cluster has ever run, or ``None`` if there's no readable bootstrap record."""
    if configuration.raft.bootstrap_port:
        table = BootstrapTable(client("dynamodb"), bootstrap_table(configuration.names.store))
        with contextlib.suppress(Transient, BotoCoreError):
            record = table.read()
            return record is not None and record.state is BootstrapState.RUNNING
    return None


def read_task_log(client: Callable[..., Any], cluster: str, task: str) -> str:
    """Return the end of a task's output, or the reason why it can't be read."""
    ecs = client("ecs")
    try:
        described = ecs.describe_tasks(cluster=cluster, tasks=[task])["tasks"]
        if not described:
            return "(ECS no longer knows this task)"
        definition = describe_definition(ecs, described[0]["taskDefinitionArn"])
        container = definition.containers[0].name  # the stacks define only one
        return TaskLogs(client("logs"), definition.described, container).read_tail(arn_suffix(task))
    except (BotoCoreError, ClientError, Transient) as error:
        return f"(could not read the logs: {error})"
