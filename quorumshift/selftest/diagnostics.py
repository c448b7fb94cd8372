"""Saves the logs and events that explain a failed self-test, before cleanup deletes them."""

import json
import re
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.account import Account
from quorumshift.adapters.aws.client import aws_error_code, paginate
from quorumshift.adapters.aws.ecs.reader import describe_services
from quorumshift.adapters.aws.stepfunctions.history import read_event
from quorumshift.adapters.aws.streams import Stream
from quorumshift.config.settings import evidence_group
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.logged_action import STREAM, LoggedAction
from quorumshift.domain.serialization import from_json
from quorumshift.ports.system import Clock
from quorumshift.selftest.inbox import Inbox
from quorumshift.selftest.names import RunNames
from quorumshift.selftest.observer import read_all_tasks
from quorumshift.selftest.result import DiagnosticLog, LogEntry

Line = tuple[float, str]
"""A time in epoch seconds, and what happened then."""

_MAX_EXECUTIONS = 10
_MAX_LINES_PER_READ = 1000
_NOT_FOUND_CODES = (
    "ClusterNotFoundException",
    "ResourceNotFoundException",
    "StateMachineDoesNotExist",
)
_PROBLEM_PATTERN = re.compile(
    r"ERROR|WARNING|not authorized|Task timed out|Status: (?:error|timeout)"
)


class Diagnostics:
    """Accumulates log lines by source. Collecting twice is safe, and keeps the earlier lines.

    The test sets ``has_guard`` and ``inbox`` when it installs the guard, which adds the guard's
    logs and notifications to the sources.
    """

    def __init__(self, account: Account, names: RunNames, clock: Clock) -> None:
        self._account = account
        self._names = names
        self._clock = clock
        self._started_at = clock.now()
        self._lines: dict[str, dict[Line, None]] = {}
        """Each source's lines. The inner dictionary serves as an ordered set."""
        self._errors: dict[str, str] = {}
        self.has_guard = False
        self.inbox: Inbox | None = None

    def record(self, source: str, text: str) -> None:
        """Record a line that the test itself produced."""
        self._lines.setdefault(source, {})[self._clock.now(), text] = None

    def collect(self) -> None:
        """Read every source. An unreadable one is reported, and doesn't affect the others."""
        self._collect_source("ECS service events", self._read_service_events)
        self._collect_source("Recently stopped tasks", self._read_stopped_tasks)
        if self.has_guard:
            self._collect_source("Lambda errors", self._read_function_errors)
            self._collect_source("Execution errors", self._read_execution_errors)
            self._collect_source("Guard actions", self._read_guard_actions)
        if self.inbox:
            self._collect_source("Guard notifications", self.inbox.drain)

    def build_logs(self) -> tuple[DiagnosticLog, ...]:
        """Return what has been collected, oldest first, with repeated lines merged."""
        return tuple(
            DiagnosticLog(source, self._merge_lines(lines), self._errors.get(source, ""))
            for source, lines in self._lines.items()
        )

    def _merge_lines(self, lines: Iterable[Line]) -> tuple[LogEntry, ...]:
        """Merge lines with the same text into one entry, with their count and the time of the
        first, relative to the start of the test."""
        times_by_text: dict[str, list[float]] = {}
        for timestamp, text in sorted(lines, key=lambda line: line[0]):
            times_by_text.setdefault(" ".join(text.split()), []).append(timestamp)
        return tuple(
            LogEntry(round(timestamps[0] - self._started_at), text, len(timestamps))
            for text, timestamps in times_by_text.items()
        )

    def _collect_source(self, source: str, read: Callable[[], Iterable[Line]]) -> None:
        """Save the lines from ``read`` under ``source``. Record any error instead of raising it,
        but ignore a resource that doesn't exist."""
        lines = self._lines.setdefault(source, {})
        try:
            for line in islice(read(), _MAX_LINES_PER_READ):
                lines[line] = None
        except Exception as error:  # noqa: BLE001 # the verdict must still be reported
            if not (isinstance(error, ClientError) and aws_error_code(error) in _NOT_FOUND_CODES):
                self._errors[source] = f"{type(error).__name__}: {error}"

    def _read_service_events(self) -> Iterator[Line]:
        """Yield the ECS events of the test's services."""
        ecs = self._account.client("ecs")
        names = self._names
        for service in describe_services(ecs, names.root, names.services):
            for event in service.described.get("events", ()):
                yield event["createdAt"].timestamp(), event["message"]

    def _read_stopped_tasks(self) -> Iterator[Line]:
        """Yield the revision and stop reasons of each task that has begun to stop."""
        for task in read_all_tasks(self._account.client("ecs"), self._names.root, extra_arns=set()):
            if stop_time := task.get("stoppingAt") or task.get("stoppedAt"):
                revision = arn_suffix(task["taskDefinitionArn"])
                reasons = (container.get("reason") for container in task.get("containers", ()))
                text = _join_distinct(
                    revision, task.get("stopCode"), task.get("stoppedReason"), *reasons
                )
                yield stop_time.timestamp(), text

    def _read_function_errors(self) -> Iterator[Line]:
        """Yield the errors, warnings and timeouts that the guard's Lambda functions logged."""
        logs = self._account.client("logs")
        log_group = self._names.guard.shared_logs
        for event in paginate(logs.filter_log_events, "events", logGroupName=log_group):
            if _PROBLEM_PATTERN.search(event["message"]):
                yield event["timestamp"] / 1000, _simplify_log_line(event["message"])

    def _read_execution_errors(self) -> Iterator[Line]:
        """Yield the errors in the guard's latest Step Functions executions.

        This reads their histories, because a running execution may be retrying or catching an
        error.
        """
        stepfunctions = self._account.client("stepfunctions")
        guard = self._names.guard
        for machine in (guard.deploy, guard.handover):
            arn = self._account.arn("states", f"stateMachine:{machine}")
            executions = paginate(stepfunctions.list_executions, "executions", stateMachineArn=arn)
            for execution in islice(executions, _MAX_EXECUTIONS):
                yield from _read_history_errors(stepfunctions, execution["executionArn"])

    def _read_guard_actions(self) -> Iterator[Line]:
        """Yield the actions that the guard recorded in its evidence log, newest first."""
        logs = self._account.client("logs")
        log_group = evidence_group(self._names.root)
        for entry in Stream(LoggedAction, STREAM, logs, log_group, self._clock).newest_first():
            yield entry.at, _describe_action(entry)


def _describe_action(entry: LoggedAction) -> str:
    """Describe a guard action without ``entry.by``, which can be a person's name."""
    return _join_distinct(f"{entry.action} {entry.node} ({entry.result})", entry.detail, entry.why)


def _read_history_errors(stepfunctions: Any, execution_arn: str) -> Iterator[Line]:
    """Yield each error in an execution's history, with the state in which it occurred."""
    state = ""
    history = paginate(stepfunctions.get_execution_history, "events", executionArn=execution_arn)
    for event in filter(None, map(read_event, history)):
        state = event.state or state
        if event.error:
            yield event.at, _join_distinct(state, event.error, event.cause)


def _simplify_log_line(line: str) -> str:
    """Reduce a JSON log record to its guard action, or its location and message. Other lines are
    returned unchanged. Dropping the IDs lets the records of retries be merged."""
    try:
        record = json.loads(line)
        if "action" in record:
            return _describe_action(from_json(LoggedAction, record))
        return _join_distinct(record.get("location"), record["message"])
    except AttributeError, KeyError, ValueError:
        return line


def _join_distinct(*parts: str | None) -> str:
    """Join the parts with colons, skipping empty and repeated ones."""
    return ": ".join(dict.fromkeys(filter(None, parts)))
