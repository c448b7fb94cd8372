"""Stores values as the lines of a log stream."""

import functools
import json
import sys
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_code
from quorumshift.adapters.aws.logs import (
    EvidenceLog,
    SentMessageLog,
    append_log_lines,
    event_pages,
)
from quorumshift.domain.serialization import from_json, to_json
from quorumshift.domain.text import one_line
from quorumshift.ports.system import Clock

_INGESTION_DELAY_SECONDS = 5.0
"""How long CloudWatch Logs usually takes to make a new line readable."""
_PAGE_EVENTS = 20


class Stream[T]:
    """Implements ``ports.Journal`` with one JSON value per line. Invalid lines are reported and
    skipped."""

    def __init__(self, kind: type[T], name: str, logs: Any, group: str, clock: Clock) -> None:
        self._name, self._logs, self._group, self._clock = name, logs, group, clock
        # A poll reads the same lines again and again.
        self._parse = functools.lru_cache(_PAGE_EVENTS)(
            lambda line: from_json(kind, json.loads(line))
        )

    def write(self, value: T, *more: T) -> None:
        """Append a line for each value, in one call."""
        first, *others = (json.dumps(to_json(entry)) for entry in (value, *more))
        append_log_lines(self._logs, self._group, self._name, first, self._clock.now(), *others)

    def wait_until_readable(self) -> None:
        """Sleep until the last line written is likely to be readable."""
        self._clock.sleep(_INGESTION_DELAY_SECONDS)

    def read(self) -> T | None:
        """The newest value."""
        return next(self.newest_first(), None)

    def newest_first(self, since: float = 0.0) -> Iterator[T]:
        """Yield the values written from ``since`` (epoch seconds) on, fetching pages only as
        needed."""
        return (value for page in self.pages(since) for value in page)

    def pages(self, since: float = 0.0) -> Iterator[list[T]]:
        """Yield pages of values, newest first. Each hour without a write may cost an empty page, so
        pass ``since`` (epoch seconds) if older values aren't needed."""
        arguments: dict[str, Any] = {"logGroupName": self._group, "limit": _PAGE_EVENTS}
        if since > 0:
            arguments["startTime"] = int(since * 1000)
        try:
            for page in event_pages(self._logs, self._name, oldest_first=False, **arguments):
                values = []
                # Order by arrival, because the timestamps come from the writers' own clocks.
                for event in sorted(page, key=lambda entry: entry.get("ingestionTime", 0))[::-1]:
                    try:
                        values.append(self._parse(event["message"]))
                    except ValueError as error:
                        self._report_unreadable(event, error)
                yield values
        except ClientError as error:
            if aws_error_code(error) != "ResourceNotFoundException":  # else nothing was written yet
                raise

    def _report_unreadable(self, event: dict[str, Any], error: ValueError) -> None:
        at = datetime.fromtimestamp(event.get("timestamp", 0) / 1000, UTC)
        text = (
            f"Skipped an unreadable entry at {at:%Y-%m-%d %H:%M:%S} UTC in log stream "
            f"{self._group}/{self._name} ({str(error)[:200]})"
        )
        print(one_line(f"quorumshift: {text}"), file=sys.stderr)


class LogStorage:
    """Implements ``ports.Storage`` with the streams of one log group."""

    def __init__(self, logs: Any, group: str, clock: Clock) -> None:
        self._where = logs, group, clock
        self.evidence = EvidenceLog(*self._where)
        self.sent = SentMessageLog(logs, group)

    def journal[T](self, kind: type[T], name: str, *, most: int) -> Stream[T]:
        """Return the journal in the stream ``name``. The size limit is ignored: streams aren't
        trimmed."""
        return Stream(kind, name, *self._where)
