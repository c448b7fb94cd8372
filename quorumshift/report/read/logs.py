"""Reads the logs that ``log_finder.py`` finds, and merges their lines by time."""

import contextlib
import heapq
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from operator import attrgetter

from quorumshift.adapters.aws.account import readable_errors
from quorumshift.adapters.aws.log_streams import LogStream
from quorumshift.domain.errors import QuorumshiftError, Transient
from quorumshift.report.model.logs import LoggedTask, LogLine
from quorumshift.report.read.live_service import LiveService
from quorumshift.report.read.log_finder import FoundLog, LogFinder, LogSelection

_WARNING_SECONDS = 60


@dataclass(frozen=True, slots=True, kw_only=True)
class LogQuery(LogSelection):
    """Selects log lines. ``tail`` limits each task to its last lines, unless it's 0. A query that
    ``follows`` is read again, so a request that AWS throttles only delays its lines."""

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
    """Reads the lines that a query selects."""

    def __init__(self, service: LiveService, query: LogQuery) -> None:
        self._service, self._query = service, query
        self._finder = LogFinder(service, query)
        self._logs: dict[str, _TaskLog] = {}
        self._is_first_read = True
        self._next_warning_at = 0.0

    @property
    def groups(self) -> set[str]:
        """The log groups that have been searched."""
        return self._finder.groups

    def read(self) -> Iterator[LogLine]:
        """Yield the lines that no earlier call has yielded, oldest first."""
        now = time.time()
        with self._postponing_failure():
            for found in self._finder.find(now, is_first=self._is_first_read):
                self._add(found)
            self._is_first_read = False
        # ECS's lists are eventually consistent, so a task that seemed to be gone may be back.
        logs = (
            self._read_log(log, now)
            for task_id, log in self._logs.items()
            if task_id in self._finder.running or not log.is_complete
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
            log.tail, log.is_complete = 0, task.id not in self._finder.running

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

    def _add(self, found: FoundLog) -> None:
        task, since = found.task, int(self._query.since * 1000)
        stream = LogStream(self._service.client("logs"), found.source, task.id, since)
        tail = self._query.tail if self._is_first_read else 0
        log = self._logs.setdefault(task.id, _TaskLog(task, stream, found.first_at, tail))
        log.task = task  # a pending task has no address yet, so its labels change


def read_last_lines(service: LiveService, revision: str, task: str, until: float | None) -> str:
    """Return a task's last lines before ``until``. An unreadable log must not hide the failure
    that the caller is reporting, so this returns the reason instead."""
    try:
        with readable_errors(service.names):
            return service.wiring.task_logs(revision).read_tail(task, until)
    except QuorumshiftError as error:
        return f"(could not read the task's log: {error})"
