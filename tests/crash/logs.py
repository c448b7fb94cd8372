"""Simulates one CloudWatch Logs group, including its pagination."""

from bisect import bisect_left
from collections.abc import Callable
from typing import Any

from tests.adapters.aws.api import make_client_error

PAGE_SECONDS = 3.4 * 3600
"""A page covers no more time than this, however few lines it has (boto/boto3 issue 3718)."""
_SPAN = int(PAGE_SECONDS * 1000)


class Logs:
    """``streams``: name → its lines. ``now``: returns epoch seconds."""

    def __init__(self, now: Callable[[], float]) -> None:
        self.streams: dict[str, list[str]] = {}
        self._times: dict[str, list[int]] = {}
        self._now = now

    def operations(self) -> dict[str, Callable[..., Any]]:
        """Return the function that implements each API operation."""
        return {
            "create_log_stream": self._make,
            "put_log_events": self._put,
            "get_log_events": self._read,
        }

    def age(self, seconds: float) -> None:
        """Move every line's timestamp this far into the past."""
        for name in self.streams:
            self._times[name] = [at - int(seconds * 1000) for at in self._times_of(name)]

    def _make(self, logStreamName: str, **_: Any) -> dict[str, Any]:
        if logStreamName in self.streams:
            raise make_client_error("ResourceAlreadyExistsException")
        self.streams[logStreamName] = []
        return {}

    def _put(self, logStreamName: str, logEvents: list[dict[str, Any]], **_: Any) -> dict[str, Any]:
        times = self._times_of(logStreamName)
        for event in logEvents:
            times.append(max(event["timestamp"], times[-1] + 1 if times else 0))
            self.streams[logStreamName].append(str(event["message"]))
        return {}

    def _times_of(self, stream: str) -> list[int]:
        """Return a stream's timestamps. Lines that a test added directly get the current time."""
        times = self._times.setdefault(stream, [])
        times += [int(self._now() * 1000)] * (len(self.streams[stream]) - len(times))
        return times

    def _read(
        self, logStreamName: str, startFromHead: bool = False, nextToken: str = "", **request: Any
    ) -> dict[str, Any]:
        """Implement GetLogEvents. The first page is always empty, even if more pages follow."""
        if logStreamName not in self.streams:
            raise make_client_error("ResourceNotFoundException")
        times, now = self._times_of(logStreamName), int(self._now() * 1000)
        first = max(request.get("startTime", 0), times[0] if times else now)
        end = request.get("endTime") or max(now, *times[-1:], first) + 1
        if not nextToken:
            low = high = first if startFromHead else end
        elif startFromHead:
            low = int(nextToken)
            high = max(low, min(low + _SPAN, times[-1] + 1 if times else low))
        else:
            high = int(nextToken)
            low = min(high, max(high - _SPAN, first))
        indexes = range(bisect_left(times, low), bisect_left(times, high))
        lines = self.streams[logStreamName]
        events = [
            {"message": lines[n], "timestamp": times[n], "ingestionTime": times[n]} for n in indexes
        ]
        return {"events": events, "nextForwardToken": str(high), "nextBackwardToken": str(low)}
