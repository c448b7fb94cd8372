"""Uses CloudWatch Logs for the hooks' evidence, sent notifications, and the tasks' logs."""

import json
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_code, aws_error_message
from quorumshift.adapters.aws.log_streams import LogsElsewhere, LogSource, read_pages
from quorumshift.domain.deployment.progress import HookResult, select_effective_results
from quorumshift.domain.ecs.task_definitions import parse_definition
from quorumshift.domain.log_excerpt import remove_colours
from quorumshift.domain.serialization import from_json, to_json
from quorumshift.ports.system import Clock

_MAX_PAGES = 1000
"""AWS also cuts pages by time: one has covered 3.4 hours (boto/boto3 issue 3718). The log is kept
for three months, which makes 650."""
_MAX_EVENT_BYTES = 200_000
"""Bytes of one event; CloudWatch Logs takes up to 256 KiB."""
TAIL_LINES = 100


def event_pages(
    logs: Any, stream: str, *, oldest_first: bool, **arguments: Any
) -> Iterator[list[dict[str, Any]]]:
    """Yield the events of ``stream``, a page at a time. ``arguments`` are passed to GetLogEvents.
    Raises ``Transient`` if the pages never end."""
    request = {**arguments, "logStreamName": stream}
    pages = read_pages(logs, request, oldest_first=oldest_first, max_pages=_MAX_PAGES)
    return (page["events"] for page in pages)


def has_stream(logs: Any, group: str, stream: str) -> bool:
    """Whether a stream exists."""
    try:
        logs.get_log_events(logGroupName=group, logStreamName=stream, limit=1)
    except ClientError as error:
        if aws_error_code(error) == "ResourceNotFoundException":
            return False
        raise
    return True


def append_log_lines(logs: Any, group: str, stream: str, line: str, at: float, *more: str) -> None:
    """Write one or more lines with the timestamp ``at`` (epoch seconds), creating the stream if
    needed."""
    try:
        logs.create_log_stream(logGroupName=group, logStreamName=stream)
    except ClientError as error:
        if aws_error_code(error) != "ResourceAlreadyExistsException":
            raise
    events = [{"timestamp": int(at * 1000), "message": text} for text in (line, *more)]
    logs.put_log_events(logGroupName=group, logStreamName=stream, logEvents=events)


class EvidenceLog:
    """Implements ``ports.Evidence`` with CloudWatch Logs.

    An engine only keeps whether a hook passed, and a hook runs outside of the execution. So each
    result is one JSON line in a stream with the deployment's name. The function that polls the
    deployment copies it into the execution's history. An event can be read a few seconds after
    it was written, so the newest result may be missing until the next read.
    """

    def __init__(self, logs: Any, group: str, clock: Clock) -> None:
        self._logs = logs
        self._group = group
        self._clock = clock

    def write(self, deployment: str, check: HookResult) -> None:
        """Append a result. If it's too large for a log event, shorten its reason and drop its
        evidence."""
        line = json.dumps(to_json(check), ensure_ascii=False)
        if len(line.encode()) > _MAX_EVENT_BYTES:
            line = json.dumps(to_json(replace(check, reason=check.reason[:2000], evidence={})))
        append_log_lines(self._logs, self._group, deployment, line, self._clock.now())

    def read(self, deployment: str) -> tuple[HookResult, ...]:
        """The results so far, oldest first, one for each hook."""
        checks: list[HookResult] = []
        for line in self._read_lines(deployment):
            try:
                checks.append(from_json(HookResult, json.loads(line)))
            except ValueError:
                continue  # not written by us: operators can write to this group too
        return select_effective_results(checks)

    def _read_lines(self, deployment: str) -> list[str]:
        """Read the log's lines in order of arrival. The stream's own order is that of the writers'
        clocks, and an operator's may be behind."""
        events: list[dict[str, Any]] = []
        try:
            for page in event_pages(
                self._logs, deployment, oldest_first=True, logGroupName=self._group
            ):
                events += page
        except ClientError as error:
            if aws_error_code(error) != "ResourceNotFoundException":
                raise  # else no hook has answered yet
        events.sort(key=lambda event: event.get("ingestionTime", 0))
        return [event["message"] for event in events]


class SentMessageLog:
    """Implements ``ports.SentMessages`` with empty log streams, one for each notification. A
    stream can be created once, so one caller wins.

    ``cause`` is a notification's deduplication key.
    """

    def __init__(self, logs: Any, group: str) -> None:
        self._logs = logs
        self._group = group

    def was_sent(self, cause: str) -> bool:
        """Whether this notification's log stream exists."""
        return has_stream(self._logs, self._group, f"told-{cause}")

    def claim(self, cause: str) -> bool:
        """Create this notification's log stream. Returns whether this call created it."""
        try:
            self._logs.create_log_stream(logGroupName=self._group, logStreamName=f"told-{cause}")
        except ClientError as error:
            if aws_error_code(error) == "ResourceAlreadyExistsException":
                return False
            raise
        return True


class TaskLogs:
    """Reads what the tasks of one revision logged, long after ECS has forgotten them.
    ``contents``: of the task definition."""

    def __init__(self, logs: Any, contents: Mapping[str, Any], container: str) -> None:
        self._logs = logs
        (self._container,) = (
            each for each in parse_definition(contents).containers if each.name == container
        )

    def read_tail(self, task: str, until: float | None = None) -> str:
        """The last lines of a task (the last part of its ARN), or why there are none. ``until``, in
        epoch seconds, leaves out later lines."""
        arguments = {"limit": TAIL_LINES} | ({"endTime": int(until * 1000)} if until else {})
        try:
            source = LogSource.of(self._container)
            stream, group = source.prefix + task, source.group
            pages = event_pages(
                self._logs, stream, oldest_first=False, logGroupName=group, **arguments
            )
            lines = (remove_colours(event["message"]) for event in next(filter(None, pages), ()))
            return "\n".join(lines) or "(no log output)"
        except LogsElsewhere as error:
            return f"({error})"
        except ClientError as error:
            return f"(could not read the logs: {aws_error_message(error)})"
