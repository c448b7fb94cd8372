"""Limits the clients' connections, and the memory that their requests use."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import resource
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any

log = logging.getLogger(__name__)
_SPARE_CONNECTIONS = 256
_FREE_BYTES = 128 << 10
"""What any request may use. The limit on connections allows for this much."""


class ConnectionLimit:
    """Admits at most ``most`` clients, or fewer if the process would run out of files.

    A connection is a *newcomer* until it has shown that it's a client. It may be a health check, so
    it can't be closed unread. Instead, the oldest newcomer makes room for it.
    """

    def __init__(self, most: int) -> None:
        _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
        self._most = most
        self._clients: set[asyncio.Task[Any] | None] = set()
        self._newcomers: dict[asyncio.Task[Any], None] = {}
        self._has_warned = False

    @contextlib.contextmanager
    def count(self) -> Iterator[None]:
        """Count the current task's connection as a newcomer."""
        limit = self._read_limit()
        if len(self._clients) + len(self._newcomers) >= limit + min(_SPARE_CONNECTIONS, limit // 3):
            for oldest in self._newcomers:
                del self._newcomers[oldest]
                oldest.cancel()
                break
        task = asyncio.current_task()
        assert task is not None
        self._newcomers[task] = None
        try:
            yield
        finally:
            self._newcomers.pop(task, None)
            self._clients.discard(task)

    def admit(self) -> bool:
        """Count the current task's connection as a client's, or return ``False`` without room."""
        task, limit = asyncio.current_task(), self._read_limit()
        assert task is not None
        if len(self._clients) >= limit:
            if not self._has_warned:
                self._has_warned = True
                log.warning(
                    "turning new clients away, because %d connections are open. Look for a client "
                    "that leaks connections, or raise service.memory",
                    len(self._clients),
                )
            return False
        if len(self._clients) <= limit // 2:
            self._has_warned = False
        self._newcomers.pop(task, None)
        self._clients.add(task)
        return True

    def _read_limit(self) -> int:
        files, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
        return min(self._most, files // 3)  # each client has a second connection, to the server


class OutOfMemory(OSError):
    """A request was ended to make room for others."""


class RequestMemory:
    """The memory that all requests in progress share. When it runs out, the largest holder is
    ended, so a client that hoards it can't keep the others out."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._used = 0
        self._shares: dict[asyncio.Timeout, int] = {}

    @contextlib.asynccontextmanager
    async def hold(self, copies: int = 1) -> AsyncIterator[Callable[[int], None]]:
        """Yield a function that sets how many bytes the block uses for each of its ``copies``.
        Raises :class:`OutOfMemory`."""
        holder = asyncio.timeout(None)
        try:
            async with holder:
                self._shares[holder] = 0
                yield lambda size: self._resize(holder, max(size * copies - _FREE_BYTES, 0))
        except TimeoutError:
            if holder.expired():
                raise OutOfMemory("too many large requests are in progress; try again") from None
            raise
        finally:
            self._used -= self._shares.pop(holder, 0)

    def _resize(self, holder: asyncio.Timeout, size: int) -> None:
        shares = self._shares
        if shares.get(holder, size) == size:  # unchanged, or already ended
            return
        self._used += size - shares[holder]
        shares[holder] = size
        while self._used > self._limit:
            largest = max(shares, key=shares.__getitem__)
            self._used -= shares.pop(largest)
            largest.reschedule(0)
