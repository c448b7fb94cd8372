"""Cuts the pages of GetLogEvents by time, as AWS does when a stream is read from its end.

Each quiet stretch costs empty pages, whatever the limit is (AWS's answer in boto/boto3 issue 3718).
AWS promises no span; this is the one of that report.
"""

from __future__ import annotations

import time
from typing import Any

from awsstage.core.patching import patch_moto

PAGE_MILLISECONDS = int(3.4 * 3600 * 1000)
_AHEAD_MILLISECONDS = 2 * 3600 * 1000
"""A line may be dated so far in the future, so the search begins there."""
_MOST_LINES = 10_000


class LogPagesEngine:
    """A backward token holds how many lines are left, and up to which time."""

    def install(self) -> None:
        """Patch moto, which pages by count alone."""
        from moto.logs.models import LogStream

        def get_log_events(
            self: Any,
            start_time: int | None,
            end_time: int | None,
            limit: int | None,
            next_token: str | None,
            start_from_head: bool,
        ) -> tuple[list[dict[str, Any]], str, str]:
            if "." not in next_token if next_token else start_from_head:
                return by_count(self, start_time, end_time, limit, next_token, start_from_head)
            until = end_time or int(time.time() * 1000) + _AHEAD_MILLISECONDS
            lines = [one for one in self.events if (start_time or 0) <= one.timestamp <= until]
            lines.sort(key=lambda one: one.timestamp)
            left, until = map(int, next_token[2:].split(".")) if next_token else (len(lines), until)
            since, most = until - PAGE_MILLISECONDS, limit or _MOST_LINES
            page = [one for one in lines[:left] if one.timestamp > since][-most:]
            until = since if left and len(page) < most else until
            found = [one.to_response_dict() for one in page]
            return found, f"b/{left - len(page)}.{until}", f"f/{left - 1:056d}"

        by_count = patch_moto(
            LogStream,
            "get_log_events",
            get_log_events,
            "self start_time end_time limit next_token start_from_head",
        )

    def start(self) -> None:
        """Nothing of its own runs."""

    def stop(self) -> None:
        """Nothing of its own runs."""
