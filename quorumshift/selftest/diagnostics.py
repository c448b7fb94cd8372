"""Saves the logs and events that explain a failed self-test, before cleanup deletes them."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.account import Account
from quorumshift.adapters.aws.client import aws_error_code, paginate
from quorumshift.adapters.aws.stepfunctions.history import read_event
from quorumshift.adapters.aws.streams import Stream
from quorumshift.config.settings import evidence_group
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.logged_action import LoggedAction
from quorumshift.domain.serialization import from_json
from quorumshift.guard.aws.action_log import STREAM
from quorumshift.ports.system import Clock
from quorumshift.selftest.inbox import Inbox
from quorumshift.selftest.names import RunNames
from quorumshift.selftest.observer import describe_tasks
from quorumshift.selftest.result import DiagnosticLog, LogEntry

Line = tuple[float, str]
"""A time in epoch seconds, and what happened then."""

_MOST_EXECUTIONS, _MOST_LINES = 10, 1000
_ABSENT = ("ClusterNotFoundException", "ResourceNotFoundException", "StateMachineDoesNotExist")
_PROBLEM = re.compile(r"ERROR|WARNING|not authorized|Task timed out|Status: (?:error|timeout)")


class Diagnostics:
    """Accumulates lines by source. Collecting twice is safe, and keeps the earlier lines."""

    def __init__(self, account: Account, names: RunNames, clock: Clock) -> None:
        self._account = account
        self._names = names
        self._clock = clock
        self._began = clock.now()
        self._lines: dict[str, dict[Line, None]] = {}
        self._errors: dict[str, str] = {}
        self.has_guard = False
        self.inbox: Inbox | None = None

    def note(self, source: str, text: str) -> None:
        """Record a line that the test itself produced."""
        self._lines.setdefault(source, {})[self._clock.now(), text] = None

    def collect(self) -> None:
        """Read every source. An unreadable one is reported, and doesn't affect the others."""
        self._read("ECS service events", self._service_events)
        self._read("Recently stopped tasks", self._stopped_tasks)
        if self.has_guard:
            self._read("Lambda errors", self._function_errors)
            self._read("Execution errors", self._execution_errors)
            self._read("Guard actions", self._actions)
        if self.inbox:
            self._read("Guard notifications", self.inbox.drain)

    def logs(self) -> tuple[DiagnosticLog, ...]:
        """Return what has been collected, oldest first, with repeated lines merged."""
        return tuple(
            DiagnosticLog(source, self._entries(lines), self._errors.get(source, ""))
            for source, lines in self._lines.items()
        )

    def _entries(self, lines: Iterable[Line]) -> tuple[LogEntry, ...]:
        times: dict[str, list[float]] = {}
        for at, text in sorted(lines, key=lambda line: line[0]):
            times.setdefault(" ".join(text.split()), []).append(at)
        return tuple(
            LogEntry(round(moments[0] - self._began), text, len(moments))
            for text, moments in times.items()
        )

    def _read(self, source: str, read: Callable[[], Iterable[Line]]) -> None:
        lines = self._lines.setdefault(source, {})
        try:
            for line in islice(read(), _MOST_LINES):
                lines[line] = None
        except Exception as error:  # noqa: BLE001 # the verdict must still be reported
            if not (isinstance(error, ClientError) and aws_error_code(error) in _ABSENT):
                self._errors[source] = f"{type(error).__name__}: {error}"

    def _service_events(self) -> Iterator[Line]:
        ecs, names = self._account.client("ecs"), self._names
        response = ecs.describe_services(cluster=names.root, services=list(names.services))
        for service in response["services"]:
            for event in service.get("events", ()):
                yield event["createdAt"].timestamp(), event["message"]

    def _stopped_tasks(self) -> Iterator[Line]:
        for task in describe_tasks(self._account.client("ecs"), self._names.root, set()):
            if at := task.get("stoppingAt") or task.get("stoppedAt"):
                revision = arn_suffix(task["taskDefinitionArn"])
                reasons = (container.get("reason") for container in task.get("containers", ()))
                text = _joined(revision, task.get("stopCode"), task.get("stoppedReason"), *reasons)
                yield at.timestamp(), text

    def _function_errors(self) -> Iterator[Line]:
        logs, group = self._account.client("logs"), self._names.guard.shared_logs
        for event in paginate(logs.filter_log_events, "events", logGroupName=group):
            if _PROBLEM.search(event["message"]):
                yield event["timestamp"] / 1000, _without_ids(event["message"])

    def _execution_errors(self) -> Iterator[Line]:
        """Read the histories, because a running execution may be retrying or catching an error."""
        steps, guard = self._account.client("stepfunctions"), self._names.guard
        for machine in (guard.deploy, guard.handover):
            arn = self._account.arn("states", f"stateMachine:{machine}")
            executions = paginate(steps.list_executions, "executions", stateMachineArn=arn)
            for execution in islice(executions, _MOST_EXECUTIONS):
                yield from _failures(steps, execution["executionArn"])

    def _actions(self) -> Iterator[Line]:
        logs, group = self._account.client("logs"), evidence_group(self._names.root)
        for line in Stream(LoggedAction, STREAM, logs, group, self._clock).newest_first():
            yield line.at, _action(line)


def _action(line: LoggedAction) -> str:
    """Describe an action without ``line.by``, which can be a person's name."""
    return _joined(f"{line.action} {line.node} ({line.result})", line.detail, line.why)


def _failures(steps: Any, execution: str) -> Iterator[Line]:
    state = ""
    history = paginate(steps.get_execution_history, "events", executionArn=execution)
    for event in filter(None, map(read_event, history)):
        state = event.state or state
        if event.error:
            yield event.at, _joined(state, event.error, event.cause)


def _without_ids(line: str) -> str:
    """Reduce a structured log record to its message and location, so that retries are merged."""
    try:
        record = json.loads(line)
        if "action" in record:
            return _action(from_json(LoggedAction, record))
        return _joined(record.get("location"), record["message"])
    except (AttributeError, KeyError, ValueError):
        return line


def _joined(*parts: str | None) -> str:
    return ": ".join(dict.fromkeys(filter(None, parts)))
