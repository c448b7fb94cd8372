"""Serves a sample node's WebSockets."""

import asyncio
import contextlib
from abc import ABC, abstractmethod

from aiohttp import WSCloseCode, WSMsgType, web

from quorumshift_rehearsal.service.node import Node

_PING_SECONDS = 30
_CLOSE_SECONDS = 10.0


class Sockets(ABC):
    """Tracks a node's open WebSockets. Subclasses handle the messages.

    ``close_seconds`` is how long to wait for a client to acknowledge a close.
    """

    def __init__(self, node: Node, close_seconds: float = _CLOSE_SECONDS) -> None:
        self.draining = False
        self._identity = {"version": node.version, "node": node.address}
        self._headers = {"X-Version": node.version, "X-Node": node.address}
        self._close_seconds = close_seconds
        self._open_sockets: set[web.WebSocketResponse] = set()

    def __len__(self) -> int:
        return len(self._open_sockets)

    async def serve(self, request: web.Request) -> web.WebSocketResponse:
        """Accept a WebSocket, and handle its text messages until it closes."""
        socket = web.WebSocketResponse(heartbeat=_PING_SECONDS, timeout=self._close_seconds)
        socket.headers.update(self._headers)
        await socket.prepare(request)
        self._open_sockets.add(socket)
        try:
            with contextlib.suppress(ConnectionResetError):  # the other side has gone
                await self._on_open(socket)
                async for message in socket:
                    if message.type is WSMsgType.TEXT:
                        await self._on_text(socket, message.data)
        finally:
            self._open_sockets.discard(socket)
            self._on_closed(socket)
        return socket

    async def drain(self) -> None:
        """Record that the node is shutting down. The sockets stay open."""
        self.draining = True

    async def close(self) -> None:
        """Close all sockets gracefully."""
        await asyncio.gather(
            *(self._close_gracefully(socket) for socket in tuple(self._open_sockets))
        )

    async def _close_gracefully(self, socket: web.WebSocketResponse) -> None:
        if not socket.closed:
            with contextlib.suppress(ConnectionResetError):
                await self._before_close(socket)
                await socket.close(code=WSCloseCode.GOING_AWAY, message=b"Shutdown")

    @abstractmethod
    async def _on_open(self, socket: web.WebSocketResponse) -> None:
        """Handle a new connection."""

    @abstractmethod
    async def _on_text(self, socket: web.WebSocketResponse, text: str) -> None:
        """Handle a text message from the client."""

    @abstractmethod
    async def _before_close(self, socket: web.WebSocketResponse) -> None:
        """Send any final messages before the server closes the socket."""

    def _on_closed(self, socket: web.WebSocketResponse) -> None:  # noqa: B027 # most have nothing to do
        """Clean up after the socket has closed."""


class Echo(Sockets):
    """Echoes each message, along with the node's version and address."""

    async def _on_open(self, socket: web.WebSocketResponse) -> None:
        if self.draining:
            await self._close_gracefully(socket)

    async def _on_text(self, socket: web.WebSocketResponse, text: str) -> None:
        await socket.send_json({"echo": text, **self._identity})

    async def _before_close(self, socket: web.WebSocketResponse) -> None:
        await socket.send_json({"type": "Shutdown", **self._identity})
