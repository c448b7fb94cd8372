"""Accepts the connections to one port."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import Awaitable, Callable

from quorumshift.launcher.channel import Channel

_BACKLOG = 4096
_CONNECTIONS_PER_TURN = 16
_CLOSE_SECONDS = 10.0
_RETRY_SECONDS = 0.1
_KEEPALIVE = {"TCP_KEEPIDLE": 60, "TCP_KEEPINTVL": 15, "TCP_KEEPCNT": 4}
"""A connection ends two minutes after its peer has vanished."""


class Listener(contextlib.AbstractContextManager["Listener"]):
    """Passes each connection to ``handle``, and then closes it. A broken one is closed silently."""

    def __init__(
        self, address: str, port: int, handle: Callable[[Channel], Awaitable[None]]
    ) -> None:
        self._handle = handle
        self._tasks: set[asyncio.Task[None]] = set()
        self.socket = socket.create_server((address, port), backlog=_BACKLOG)
        self.socket.setblocking(False)
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)  # connections inherit it
        for name, value in _KEEPALIVE.items():
            self.socket.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
        self._resume()

    def __exit__(self, *_: object) -> None:
        asyncio.get_running_loop().remove_reader(self.socket)
        self.socket.close()

    def _resume(self) -> None:
        asyncio.get_running_loop().add_reader(self.socket, self._accept)

    def _accept(self) -> None:
        loop = asyncio.get_running_loop()
        try:
            for _ in range(_CONNECTIONS_PER_TURN):
                task = loop.create_task(self._serve(Channel(self.socket.accept()[0])))
                self._tasks.add(task)
                task.add_done_callback(self._tasks.discard)
        except (BlockingIOError, ConnectionError):
            pass
        except OSError:  # no file is left, and the port would stay ready meanwhile
            loop.remove_reader(self.socket)
            loop.call_later(_RETRY_SECONDS, self._resume)

    async def _serve(self, channel: Channel) -> None:
        with contextlib.closing(channel), contextlib.suppress(OSError, EOFError):
            await self._handle(channel)
            await finish(channel)


async def finish(channel: Channel) -> None:
    """Give the peer some time to read the last response."""
    if channel.unsent:
        async with asyncio.timeout(_CLOSE_SECONDS):
            await channel.drain()
