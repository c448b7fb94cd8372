"""Finds a service's tasks, including those that have stopped, and where each of them logs.

ECS describes the recent tasks. Older ones are found by their log streams, and labelled from the
histories of the executions that saw them.
"""

import functools
from collections.abc import Iterator
from dataclasses import dataclass, replace

from quorumshift.adapters.aws.account import readable_errors
from quorumshift.adapters.aws.ecs.service import describe, list_tasks, own_address
from quorumshift.adapters.aws.log_streams import LogsElsewhere, LogSource
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.deployment.step_task import name_step_family
from quorumshift.domain.ecs.task_definitions import parse_definition
from quorumshift.domain.errors import InvalidRequest, ObservationFailed
from quorumshift.domain.messages.execution import Execution
from quorumshift.domain.text import comma_list
from quorumshift.report.model.logs import LoggedTask
from quorumshift.report.read.live_service import LiveService
from quorumshift.report.read.timeline import Timeline

_MAX_EXECUTIONS = 20
"""How many executions are searched for the labels of tasks that ECS has forgotten."""
_DELIVERY_SECONDS = 60
"""How long after a task has stopped its last lines may still arrive."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LogSelection:
    """Selects the logs to read. ``since`` is in epoch seconds, and ``execution`` selects its new
    tasks."""

    since: float
    node: str = ""
    execution: Execution | None = None
    container: str = ""


@dataclass(frozen=True, slots=True)
class FoundLog:
    """A task and where it logs. ``first_at`` is a time before its first line."""

    task: LoggedTask
    source: LogSource
    first_at: float = 0


class LogFinder:
    """Finds the selected logs.

    ``groups`` has the log groups that it has searched, and ``running`` the IDs of the tasks that
    may still log.
    """

    def __init__(self, service: LiveService, selection: LogSelection) -> None:
        self._service, self._selection = service, selection
        self._timeline, self._last_event = Timeline(), 0
        self._find_source = functools.cache(self._read_source)
        self._elsewhere: dict[str, None] = {}
        self._has_match = False
        self.groups: set[str] = set()
        self.running: set[str] = set()

    def find(self, now: float, *, is_first: bool) -> Iterator[FoundLog]:
        """Yield the selected logs, including those that an earlier call found.

        Only the first search looks for tasks that ECS has forgotten. It raises ``LogsElsewhere`` if
        no log can be read, and ``InvalidRequest`` if the selected node doesn't exist.
        """
        tasks = self._list_ecs_tasks(now)
        if execution := self._selection.execution:
            tasks = self._select_new_tasks(execution, tasks)
        for task in tasks.values():
            yield from self._select(task, self._find_source(task.revision))
        for step in self._timeline.step_tasks.values():
            yield from self._select(step, self._find_step_source(step.revision))
            self.running.add(step.id)  # it's in no service, so we don't see it stop
        if is_first:
            if not execution:
                yield from self._find_forgotten_tasks(tasks)
            self._report_missing_logs(tasks)

    def _select(
        self, task: LoggedTask, source: LogSource | None, first_at: float = 0
    ) -> Iterator[FoundLog]:
        """Yield the task's log, if it can be read and the task is selected."""
        node = self._selection.node
        if source and (not node or task.has_name(node)):
            self._has_match = True
            yield FoundLog(task, source, first_at)

    def _select_new_tasks(
        self, execution: Execution, known: dict[str, LoggedTask]
    ) -> dict[str, LoggedTask]:
        """Return the tasks that an execution has started so far, preferring ECS's labels."""
        for event in self._service.wiring.executions.history(execution.id, self._last_event):
            self._timeline.add_event(event)
            self._last_event = event.number
        seen = self._timeline.tasks.values()
        return {task.id: known.get(task.id, task) for task in seen if task.is_new}

    def _report_missing_logs(self, tasks: dict[str, LoggedTask]) -> None:
        if self._elsewhere and not self.groups:
            raise LogsElsewhere("; ".join(self._elsewhere))
        for text in self._elsewhere:
            self._service.warn(f"Some logs are missing, because {text}.")
        if (node := self._selection.node) and not self._has_match:
            nodes = comma_list(sorted({task.node or task.id for task in tasks.values()}))
            raise InvalidRequest(f"no task matches {node!r}; the nodes are: {nodes}")

    def _list_ecs_tasks(self, now: float) -> dict[str, LoggedTask]:
        settings = self._service.settings
        ecs, names = self._service.client("ecs"), settings.ecs_services
        listings = list_tasks(ecs, self._service.names.cluster, names, with_locks=False)
        tasks, self.running = {}, set()
        for name, listing in zip(names, listings, strict=True):
            for task in listing.tasks:
                task_id = arn_suffix(task["taskArn"])
                revision = arn_suffix(task["taskDefinitionArn"])
                node = name if settings.services else ""
                tasks[task_id] = LoggedTask(task_id, revision, own_address(task), node)
                stopped = task.get("stoppedAt")
                if not stopped or stopped.timestamp() > now - _DELIVERY_SECONDS:
                    self.running.add(task_id)
        return tasks

    def _find_forgotten_tasks(self, known: dict[str, LoggedTask]) -> Iterator[FoundLog]:
        """Yield the logs of tasks that ECS no longer knows. A failure only causes a warning."""
        service, since = self._service, int(self._selection.since * 1000)
        services_by_source: dict[LogSource, list[str]] = {}
        for name in service.settings.ecs_services:
            described = describe(service.client("ecs"), service.names.cluster, name)
            revision = described.get("taskDefinition") or service.wiring.definitions.live()
            source = self._find_source(arn_suffix(revision))
            if source:
                services_by_source.setdefault(source, []).append(name)
        read_labels = functools.cache(self._read_past_tasks)
        try:
            with readable_errors(service.names):
                for source, names in services_by_source.items():
                    node = names[0] if service.settings.services and len(names) == 1 else ""
                    for task_id, first_at in source.list_tasks(service.client("logs"), since):
                        if task_id not in known:
                            task = read_labels().get(task_id) or LoggedTask(task_id)
                            task = replace(task, service=node or task.service)
                            yield from self._select(task, source, first_at / 1000)
        except ObservationFailed as error:
            service.warn(f"Tasks that stopped over an hour ago may be missing: {error}")

    def _read_past_tasks(self) -> dict[str, LoggedTask]:
        """Return the tasks that executions saw, back to the last one before ``since``."""
        tasks: dict[str, LoggedTask] = {}
        for execution in self._service.wiring.executions.newest(_MAX_EXECUTIONS):
            timeline = Timeline()
            for event in self._service.wiring.executions.history(execution.id):
                timeline.add_event(event)
            tasks = timeline.tasks | tasks
            if execution.started < self._selection.since:
                break
        return tasks

    def _find_step_source(self, revision: str) -> LogSource | None:
        """Return where a revision's pre-deploy steps log, which differs in the stream's prefix."""
        if (source := self._find_source(revision)) is None:
            return None
        family, container = revision.partition(":")[0], source.prefix.split("/")[-2]
        return replace(source, prefix=f"{name_step_family(family)}/{container}/")

    def _read_source(self, revision: str) -> LogSource | None:
        """Return where a revision's tasks log, or ``None`` if we can't read that."""
        if not revision:
            return None
        definitions = self._service.wiring.definitions
        contents = definitions.contents(revision)
        containers = {each.name: each for each in parse_definition(contents).containers}
        name = self._selection.container or definitions.container_name(contents)
        try:
            if name not in containers:
                raise LogsElsewhere(
                    f"{revision} has no container {name}, only {comma_list(containers)}"
                )
            source = LogSource.of(containers[name], self._service.account.region)
        except LogsElsewhere as error:
            self._elsewhere[str(error)] = None
            return None
        self.groups.add(source.group)
        return source
