"""Finds a service's tasks, including those that have stopped, and merges their logs by time.

ECS describes the recent tasks. Older ones are found by their log streams, and labelled from the
histories of the executions that saw them.
"""

import contextlib
import functools
import heapq
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from operator import attrgetter

from quorumshift.adapters.aws.account import readable_errors
from quorumshift.adapters.aws.ecs.service import describe, list_tasks, own_address
from quorumshift.adapters.aws.log_streams import LogsElsewhere, LogSource, LogStream
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.deployment.step_task import name_step_family
from quorumshift.domain.errors import InvalidRequest, ObservationFailed, QuorumshiftError, Transient
from quorumshift.domain.messages.execution import Execution
from quorumshift.domain.text import comma_list
from quorumshift.report.model.logs import LoggedTask, LogLine
from quorumshift.report.read.live_service import LiveService
from quorumshift.report.read.timeline import Timeline

_MAX_EXECUTIONS = 20
"""How many executions are searched for the labels of tasks that ECS has forgotten."""
_WARNING_SECONDS = 60
_DELIVERY_SECONDS = 60
"""How long after a task has stopped its last lines may still arrive."""


@dataclass(frozen=True, slots=True)
class LogQuery:
    """Selects log lines. ``since`` is in epoch seconds, ``execution`` selects its new tasks, and
    ``tail`` limits each task to its last lines, unless it's 0. A query that ``follows`` is
    read again, so a request that AWS throttles only delays its lines."""

    since: float
    node: str = ""
    execution: Execution | None = None
    container: str = ""
    matches: Callable[[str], object] | None = None
    tail: int = 0
    follows: bool = False


@dataclass(slots=True)
class _TaskLog:
    """``first_at``: a time before the first line. ``is_complete``: no more lines will arrive.
    ``tail``: the query's, until those lines have been read."""

    task: LoggedTask
    stream: LogStream
    first_at: float = 0
    tail: int = 0
    is_complete: bool = False


class LogReader:
    """Reads the lines that a query selects. ``groups`` has the log groups that it has searched."""

    def __init__(self, service: LiveService, query: LogQuery) -> None:
        self._service, self._query = service, query
        self._since = int(query.since * 1000)
        self._timeline, self._last_event = Timeline(), 0
        self._logs: dict[str, _TaskLog] = {}
        self._running: set[str] = set()
        self._is_first_read = True
        self._next_warning_at = 0.0
        self._find_source = functools.cache(self._read_source)
        self._elsewhere: dict[str, None] = {}
        self.groups: set[str] = set()

    def read(self) -> Iterator[LogLine]:
        """Yield the lines that no earlier call has yielded, oldest first."""
        now = time.time()
        with self._postponing_failure():
            self._find_tasks(now)
            self._is_first_read = False
        # ECS's lists are eventually consistent, so a task that seemed to be gone may be back.
        logs = (
            self._read_log(log, now)
            for task_id, log in self._logs.items()
            if task_id in self._running or not log.is_complete
        )
        return (line for line in heapq.merge(*logs, key=attrgetter("at")) if line.task)

    def _read_log(self, log: _TaskLog, now: float) -> Iterator[LogLine]:
        # The merge starts by taking a line from every task. This placeholder delays the first
        # request until the merge has reached the task's time, since there may be hundreds of them.
        yield LogLine(log.first_at, "", "", "", "")
        task, stream, matches = log.task, log.stream, self._query.matches
        with self._postponing_failure():
            until = int(now * 1000)
            for event in (
                stream.read_last(log.tail, matches) if log.tail else stream.read_next(until)
            ):
                at, message = event["timestamp"] / 1000, event["message"]
                if not matches or matches(message):
                    yield LogLine(at, task.node, task.id, task.revision, message)
            log.tail, log.is_complete = 0, task.id not in self._running

    @contextlib.contextmanager
    def _postponing_failure(self) -> Iterator[None]:
        try:
            yield
        except Transient as error:
            if not self._query.follows:
                raise
            if time.time() >= self._next_warning_at:
                self._next_warning_at = time.time() + _WARNING_SECONDS
                self._service.warn(f"Some lines are delayed, and will follow: {error}")

    def _find_tasks(self, now: float) -> None:
        """Add the selected tasks that aren't known yet."""
        tasks = self._list_ecs_tasks(now)
        if execution := self._query.execution:
            for event in self._service.wiring.executions.history(execution.id, self._last_event):
                self._timeline.add_event(event)
                self._last_event = event.number
            seen = self._timeline.tasks.values()
            tasks = {task.id: tasks.get(task.id, task) for task in seen if task.is_new}
        for task in tasks.values():
            self._add(task, self._find_source(task.revision))
        for step in self._timeline.step_tasks.values():
            self._add(step, self._find_step_source(step.revision))
            self._running.add(step.id)  # it's in no service, so we don't see it stop
        if not self._is_first_read:
            return
        if not execution:
            self._add_forgotten_tasks(tasks)
        if self._elsewhere and not self.groups:
            raise LogsElsewhere("; ".join(self._elsewhere))
        for text in self._elsewhere:
            self._service.warn(f"Some logs are missing, because {text}.")
        if self._query.node and not self._logs:
            nodes = comma_list(sorted({task.node or task.id for task in tasks.values()}))
            raise InvalidRequest(f"no task matches {self._query.node!r}; the nodes are: {nodes}")

    def _add(self, task: LoggedTask, source: LogSource | None, first_at: float = 0) -> None:
        if source is None or (self._query.node and not task.has_name(self._query.node)):
            return
        stream = LogStream(self._service.client("logs"), source, task.id, self._since)
        # A pending task has no address yet, so its labels are updated.
        tail = self._query.tail if self._is_first_read else 0
        self._logs.setdefault(task.id, _TaskLog(task, stream, first_at, tail)).task = task

    def _list_ecs_tasks(self, now: float) -> dict[str, LoggedTask]:
        settings = self._service.settings
        ecs, names = self._service.client("ecs"), settings.ecs_services
        listings = list_tasks(ecs, self._service.names.cluster, names, with_locks=False)
        tasks, self._running = {}, set()
        for name, listing in zip(names, listings, strict=True):
            for task in listing.tasks:
                task_id = arn_suffix(task["taskArn"])
                revision = arn_suffix(task["taskDefinitionArn"])
                node = name if settings.services else ""
                tasks[task_id] = LoggedTask(task_id, revision, own_address(task), node)
                stopped = task.get("stoppedAt")
                if not stopped or stopped.timestamp() > now - _DELIVERY_SECONDS:
                    self._running.add(task_id)
        return tasks

    def _add_forgotten_tasks(self, known: dict[str, LoggedTask]) -> None:
        """Add the tasks that have only a log stream left. A failure doesn't hide the other logs."""
        service = self._service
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
                    for task_id, first_at in source.list_tasks(service.client("logs"), self._since):
                        if task_id not in known:
                            task = read_labels().get(task_id) or LoggedTask(task_id)
                            task = replace(task, service=node or task.service)
                            self._add(task, source, first_at / 1000)
        except ObservationFailed as error:
            service.warn(f"Tasks that stopped over an hour ago may be missing: {error}")

    def _read_past_tasks(self) -> dict[str, LoggedTask]:
        """Return the tasks that executions saw, back to the last one before the query starts."""
        tasks: dict[str, LoggedTask] = {}
        for execution in self._service.wiring.executions.newest(_MAX_EXECUTIONS):
            timeline = Timeline()
            for event in self._service.wiring.executions.history(execution.id):
                timeline.add_event(event)
            tasks = timeline.tasks | tasks
            if execution.started < self._query.since:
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
        containers = {one["name"]: one for one in contents["containerDefinitions"]}
        name = self._query.container or definitions.container_name(contents)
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


def read_last_lines(service: LiveService, revision: str, task: str, until: float | None) -> str:
    """Return a task's last lines before ``until``. An unreadable log must not hide the failure
    that the caller is reporting, so this returns the reason instead."""
    try:
        with readable_errors(service.names):
            return service.wiring.task_logs(revision).read_tail(task, until)
    except QuorumshiftError as error:
        return f"(could not read the task's log: {error})"
