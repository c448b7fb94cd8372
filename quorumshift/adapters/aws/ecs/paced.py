"""Rate-limits bulk ECS reads, because all callers in an account and region share ECS's quotas."""

from __future__ import annotations

import functools
import threading
from collections.abc import Callable
from typing import Any

from quorumshift.domain.errors import Transient
from quorumshift.ports.system import Clock

MAX_CALLS_PER_SECOND = 15
"""ECS refills each bucket with 20 (its API reference, on throttling). The rest is for others."""
_RETRY_DELAYS_SECONDS = (1, 2, 4, 8, 16)
"""Seconds before each further try, when others have used the quota up."""


class _Bucket:
    """A token bucket that threads share."""

    def __init__(self, burst: int, clock: Clock) -> None:
        self._burst = burst
        self._clock = clock
        self._tokens = float(burst)
        self._counted = clock.now()
        self._lock = threading.Lock()

    def take(self) -> None:
        """Take a token. If that overdraws the bucket, sleep until it has refilled to zero."""
        with self._lock:
            now = self._clock.now()
            refill = max(0.0, now - self._counted) * MAX_CALLS_PER_SECOND
            self._tokens = min(self._burst, self._tokens + refill) - 1
            self._counted = now
            owed = -self._tokens
        if owed > 0:
            self._clock.sleep(owed / MAX_CALLS_PER_SECOND)


class PacedEcs:
    """A rate-limited ECS client for searching a region. It uses at most 80% of each burst quota."""

    def __init__(self, ecs: Any, clock: Clock) -> None:
        self._ecs = ecs
        self._clock = clock
        services = _Bucket(80, clock)
        self._buckets = {
            "list_clusters": _Bucket(40, clock),
            "list_services": services,
            "describe_services": services,
            "describe_task_definition": _Bucket(40, clock),
        }

    def __getattr__(self, operation: str) -> Callable[..., Any]:
        return functools.partial(self._call_with_retries, operation)

    def _call_with_retries(self, operation: str, **arguments: Any) -> Any:
        for pause in _RETRY_DELAYS_SECONDS:
            try:
                return self._call(operation, arguments)
            except Transient:
                self._clock.sleep(pause)
        return self._call(operation, arguments)

    def _call(self, operation: str, arguments: dict[str, Any]) -> Any:
        self._buckets[operation].take()
        return getattr(self._ecs, operation)(**arguments)
