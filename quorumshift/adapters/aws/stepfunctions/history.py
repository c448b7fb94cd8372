"""Parses Step Functions' executions and histories into domain objects.

This reads the answers of an SDK and the output of the AWS CLI. It only needs the standard library,
because the GitHub action reads histories where nothing is installed.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from datetime import datetime
from typing import Any

from quorumshift.domain.execution_state import CaughtError
from quorumshift.domain.messages.execution import Event, EventType, Execution

_ENDS = ("ExecutionSucceeded", "ExecutionFailed", "ExecutionAborted", "ExecutionTimedOut")


def read_event(event: Mapping[str, Any]) -> Event | None:
    """One event of GetExecutionHistory; ``None`` for an event that nobody needs."""
    kind, number, at = str(event["type"]), int(event["id"]), seconds(event["timestamp"])
    if entered := event.get("stateEnteredEventDetails"):
        return Event(number, at, EventType.ENTERED, str(entered["name"]))
    if left := event.get("stateExitedEventDetails"):
        document = _document(left.get("output"))
        return Event(number, at, EventType.LEFT, str(left["name"]), document)
    details = _details(event)
    if kind == "ExecutionStarted":
        return Event(number, at, EventType.STARTED)
    if kind == "ExecutionRedriven":
        return Event(number, at, EventType.REDRIVEN, count=int(details.get("redriveCount") or 1))
    if kind not in _ENDS and not kind.endswith(("Failed", "TimedOut")):
        return None
    mark = EventType.ENDED if kind in _ENDS else EventType.FAILED
    error, cause = _freed(details)
    return Event(number, at, mark, error=error or _nameless(mark, kind), cause=cause)


def read_execution(found: Mapping[str, Any]) -> Execution:
    """Read the answer of DescribeExecution."""
    stopped = found.get("stopDate")
    error, cause = _freed(found)
    return Execution(
        id=str(found["executionArn"]),
        name=str(found["name"]),
        status=str(found["status"]),
        started=seconds(found["startDate"]),
        stopped=seconds(stopped) if stopped else None,
        request=_document(found.get("input")),
        error=error,
        cause=cause,
    )


def seconds(time: Any) -> float:
    """A time as epoch seconds. An SDK gives a ``datetime``. The AWS CLI writes epoch seconds or ISO
    8601, depending on its version and configuration."""
    if isinstance(time, str):
        time = datetime.fromisoformat(time)
    return float(time.timestamp() if isinstance(time, datetime) else time)


def _details(event: Mapping[str, Any]) -> Mapping[str, Any]:
    found = (value for key, value in event.items() if key.endswith("EventDetails"))
    return next(found, None) or {}


def _freed(details: Mapping[str, Any]) -> tuple[str, str]:
    """Return a failure's error and cause, without Lambda's JSON around the cause."""
    if not details.get("error"):
        return "", str(details.get("cause") or "")
    failure = CaughtError(details["error"] or "Unknown", details.get("cause") or "")
    return failure.name, failure.message


def _nameless(mark: EventType, kind: str) -> str:
    return kind if mark is EventType.FAILED else ""


def _document(text: str | None) -> dict[str, Any]:
    try:
        value = json.loads(text or "{}")
    except ValueError:  # cut off: a history shortens data that is too long
        return {}
    return value if isinstance(value, dict) else {}
