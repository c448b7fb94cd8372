"""Finds and reads the log streams that the ``awslogs`` driver writes for a container.

Each stream is read with GetLogEvents. FilterLogEvents would merge them for us, but IAM can grant it
only for a whole log group, which other services may share. Times are epoch milliseconds.
"""

import contextlib
import itertools
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_code, paginate
from quorumshift.domain.ecs.task_definitions import Container
from quorumshift.domain.errors import QuorumshiftError, Transient

LogEvent = Mapping[str, Any]
_LISTING_LAG = 2 * 3600 * 1000
"""A stream's ``lastEventTimestamp`` "typically updates in less than an hour" (API reference)."""
_DESTINATION_OPTIONS = (
    *("Name", "Host", "log_group_name", "delivery_stream", "stream", "bucket"),  # FireLens
    *("splunk-url", "splunk-index", "fluentd-address", "gelf-address", "syslog-address"),
)
"""The log options that say where the lines go. Any other option may hold a credential."""


class LogsElsewhere(QuorumshiftError):
    """A container's logs can't be read from here. The message says where they are."""


@dataclass(frozen=True, slots=True)
class LogSource:
    """A log group, and the ``prefix`` that a task's ID completes to the name of its stream."""

    group: str
    prefix: str

    @classmethod
    def of(cls, container: Container, region: str = "") -> LogSource:
        """Read a container definition. Raises ``LogsElsewhere``, also if the container logs to
        another region than ``region``."""
        driver, options = container.log_driver, container.log_options
        subject = f"container {container.name}"
        if not driver:
            raise LogsElsewhere(
                f"{subject} has no logConfiguration. Fargate discards its output, and on EC2 it "
                "stays on the instance (`docker logs`)"
            )
        if driver != "awslogs":
            details = [f"{key}={options[key]}" for key in _DESTINATION_OPTIONS if key in options]
            where = f" ({', '.join(details)})" if details else ""
            raise LogsElsewhere(f"{subject} sends its logs to the {driver} log driver{where}")
        group, its_region = options["awslogs-group"], options.get("awslogs-region") or region
        prefix = options.get("awslogs-stream-prefix")
        if not prefix or (region and its_region != region):
            why = "in another region" if prefix else "without an awslogs-stream-prefix"
            command = f"aws logs tail {group}" + (f" --region {its_region}" if its_region else "")
            raise LogsElsewhere(f"{subject} logs to CloudWatch Logs {why}, so run `{command}`")
        return cls(group, f"{prefix}/{container.name}/")

    def list_tasks(self, logs: Any, since: int) -> Iterator[tuple[str, int]]:
        """Yield the ID of each task that may have logged after ``since``, and its first line's
        time. AWS never deletes old streams, so this stops at the first one that is too old."""
        for stream in paginate(
            logs.describe_log_streams,
            "logStreams",
            logGroupName=self.group,
            orderBy="LastEventTime",
            descending=True,
        ):
            if stream.get("lastEventTimestamp", since) < since - _LISTING_LAG:
                return
            if (name := stream["logStreamName"]).startswith(self.prefix):
                yield name.removeprefix(self.prefix), stream.get("firstEventTimestamp", 0)


def read_pages(
    logs: Any,
    request: Mapping[str, Any],
    *,
    oldest_first: bool,
    token: str | None = None,
    max_pages: int | None = None,
) -> Iterator[Mapping[str, Any]]:
    """Yield GetLogEvents' responses to ``request``, starting at ``token``.

    A page may be empty although more follow. The last page returns the token that was sent (API
    reference of GetLogEvents). Raises ``Transient`` if it isn't among the first ``max_pages``.
    """
    token_key = "nextForwardToken" if oldest_first else "nextBackwardToken"
    for _ in itertools.islice(itertools.count(), max_pages):
        position = {"nextToken": token} if token else {}
        page = logs.get_log_events(**request, startFromHead=oldest_first, **position)
        yield page
        if page[token_key] == token:
            return
        token = page[token_key]
    stream = f"{request['logGroupName']}/{request['logStreamName']}"
    raise Transient(f"log stream {stream} returned more than {max_pages} pages; try again")


class LogStream:
    """Reads one task's events from ``since`` on, and remembers how far it has read."""

    def __init__(self, logs: Any, source: LogSource, task: str, since: int) -> None:
        self._logs = logs
        self._request = {
            "logGroupName": source.group,
            "logStreamName": source.prefix + task,
            "startTime": since,
        }
        self._forward_token: str | None = None

    def read_next(self, now: int) -> Iterator[LogEvent]:
        """Yield the unread events, holding one page at a time. A busy stream has no last page, so
        this also stops after a page that reaches ``now``."""
        pages = read_pages(self._logs, self._request, oldest_first=True, token=self._forward_token)
        with _ignoring_missing_stream():
            for page in pages:
                events, self._forward_token = page["events"], page["nextForwardToken"]
                yield from events
                if events and events[-1]["timestamp"] >= now:
                    return

    def read_last(self, count: int, matches: Callable[[str], object] | None) -> list[LogEvent]:
        """Return the last ``count`` events whose message matches, and skip all the earlier ones."""
        found: list[LogEvent] = []
        forward_token = None
        request = self._request | ({} if matches else {"limit": min(count, 10_000)})
        with _ignoring_missing_stream():
            for page in read_pages(self._logs, request, oldest_first=False):
                forward_token = forward_token or page["nextForwardToken"]
                found[:0] = (
                    one for one in page["events"] if not matches or matches(one["message"])
                )
                if len(found) >= count:
                    break
        self._forward_token = forward_token
        return found[-count:]


@contextlib.contextmanager
def _ignoring_missing_stream() -> Iterator[None]:
    """A task has no stream until its container starts."""
    try:
        yield
    except ClientError as error:
        if aws_error_code(error) != "ResourceNotFoundException":
            raise
