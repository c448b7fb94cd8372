"""CloudWatch Logs: streams of lines, in one group."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from tests.adapters.aws.api import refusal

_TOKENS = ("nextForwardToken", "nextBackwardToken")


class Logs:
    """``streams``: name → its lines."""

    def __init__(self) -> None:
        self.streams: dict[str, list[str]] = {}

    def operations(self) -> dict[str, Callable[..., Any]]:
        """Each, and who answers it."""
        return {
            "create_log_stream": self._make,
            "put_log_events": self._put,
            "get_log_events": self._read,
        }

    def _make(self, logStreamName: str, **_: Any) -> dict[str, Any]:
        if logStreamName in self.streams:
            raise refusal("ResourceAlreadyExistsException")
        self.streams[logStreamName] = []
        return {}

    def _put(self, logStreamName: str, logEvents: list[dict[str, Any]], **_: Any) -> dict[str, Any]:
        self.streams[logStreamName] += [str(one["message"]) for one in logEvents]
        return {}

    def _read(self, logStreamName: str, nextToken: str = "", **_: Any) -> dict[str, Any]:
        if logStreamName not in self.streams:
            raise refusal("ResourceNotFoundException")
        lines = [] if nextToken == "end" else self.streams[logStreamName]
        if not nextToken:  # a page may be empty though more follow
            return {"events": [], **dict.fromkeys(_TOKENS, "more")}
        return {"events": [{"message": line} for line in lines], **dict.fromkeys(_TOKENS, "end")}
