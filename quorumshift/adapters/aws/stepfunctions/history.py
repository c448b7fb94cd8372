"""Parses Step Functions' executions and histories into domain objects.

This reads the answers of an SDK and the output of the AWS CLI. It only needs the standard library,
because the GitHub action reads histories where nothing is installed.
"""

import bisect
import json
from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime
from typing import Any

from quorumshift.domain.execution_state import CaughtError
from quorumshift.domain.messages.execution import Event, EventType, Execution

_FINAL_EVENTS = ("ExecutionSucceeded", "ExecutionFailed", "ExecutionAborted", "ExecutionTimedOut")


def read_event(event: Mapping[str, Any]) -> Event | None:
    """Parse an event from GetExecutionHistory, or return ``None`` for a type that we don't use."""
    kind = str(event["type"])
    number = int(event["id"])
    at = to_epoch_seconds(event["timestamp"])
    if entered := event.get("stateEnteredEventDetails"):
        return Event(number, at, EventType.ENTERED, state=str(entered["name"]))
    if exited := event.get("stateExitedEventDetails"):
        document = _parse_json_object(exited.get("output"))
        return Event(number, at, EventType.LEFT, state=str(exited["name"]), document=document)
    details = _find_details(event)
    if kind == "ExecutionStarted":
        return Event(number, at, EventType.STARTED)
    if kind == "ExecutionRedriven":
        return Event(number, at, EventType.REDRIVEN, count=int(details.get("redriveCount") or 1))
    if kind not in _FINAL_EVENTS and not kind.endswith(("Failed", "TimedOut")):
        return None
    event_type = EventType.ENDED if kind in _FINAL_EVENTS else EventType.FAILED
    error, cause = _parse_failure(details)
    return Event(
        number, at, event_type, error=error or _default_error_name(event_type, kind), cause=cause
    )


def read_execution(response: Mapping[str, Any]) -> Execution:
    """Parse a DescribeExecution response."""
    stopped = response.get("stopDate")
    error, cause = _parse_failure(response)
    return Execution(
        id=str(response["executionArn"]),
        name=str(response["name"]),
        status=str(response["status"]),
        started=to_epoch_seconds(response["startDate"]),
        stopped=to_epoch_seconds(stopped) if stopped else None,
        request=_parse_json_object(response.get("input")),
        error=error,
        cause=cause,
    )


def order_by_start(listing: Iterable[Mapping[str, Any]]) -> Iterator[Mapping[str, Any]]:
    """Reorder the results of ListExecutions by their start, newest first.

    AWS sorts finished executions by when they stopped (Step Functions API Reference,
    "ListExecutions"), so a long execution comes before a short one that started after it. This
    reads no further than necessary: whatever follows a finished execution in the list started
    before that one stopped.
    """

    def get_start(summary: Mapping[str, Any]) -> float:
        return to_epoch_seconds(summary["startDate"])

    waiting: list[Mapping[str, Any]] = []  # oldest first
    for summary in listing:
        bisect.insort_left(waiting, summary, key=get_start)
        stopped = summary.get("stopDate")
        while stopped and waiting and get_start(waiting[-1]) > to_epoch_seconds(stopped):
            yield waiting.pop()
    yield from reversed(waiting)


def to_epoch_seconds(time: Any) -> float:
    """A time as epoch seconds. An SDK gives a ``datetime``. The AWS CLI writes epoch seconds or ISO
    8601, depending on its version and configuration."""
    if isinstance(time, str):
        time = datetime.fromisoformat(time)
    return float(time.timestamp() if isinstance(time, datetime) else time)


def _find_details(event: Mapping[str, Any]) -> Mapping[str, Any]:
    details = (value for key, value in event.items() if key.endswith("EventDetails"))
    return next(details, None) or {}


def _parse_failure(details: Mapping[str, Any]) -> tuple[str, str]:
    """Return a failure's error and cause, without Lambda's JSON around the cause."""
    if not details.get("error"):
        return "", str(details.get("cause") or "")
    failure = CaughtError(details["error"] or "Unknown", details.get("cause") or "")
    return failure.name, failure.message


def _default_error_name(event_type: EventType, kind: str) -> str:
    """Name a failure that has no error after its AWS event type, unless the event ends the
    execution."""
    return kind if event_type is EventType.FAILED else ""


def _parse_json_object(text: str | None) -> dict[str, Any]:
    try:
        value = json.loads(text or "{}")
    except ValueError:  # cut off: a history shortens data that is too long
        return {}
    return value if isinstance(value, dict) else {}
