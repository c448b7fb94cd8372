"""A sample node's *front*: the HTTP and WebSocket server on the service's port."""

import asyncio
import json
from collections.abc import Awaitable, Callable
from typing import Any

from aiohttp import web

from quorumshift.servers.etcd.launcher.client import Invalid
from quorumshift_rehearsal.service.forward import RETRY_SECONDS, NotServed, Store
from quorumshift_rehearsal.service.health import Health
from quorumshift_rehearsal.service.node import Node
from quorumshift_rehearsal.service.sockets import Sockets

SLOW_SECONDS = 1.5
LINGER_SECONDS = 0.3
"""How long a draining node still accepts requests, while clients learn from the health check or
from ``Connection: close`` that they should stop sending them."""
_FINISH_SECONDS = RETRY_SECONDS + 1
_MAX_PAGE_SIZE = 500

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


class Front:
    """Serves clients. Every response has the version and the node in its headers and its JSON.

    ``GET /health``: whether this node works.
    ``GET``/``PUT /kv/<key>``: read, write (the body is the value).
    ``GET /kv?prefix=&after=&limit=``: many keys, in order. ``/ws``: a WebSocket.
    """

    def __init__(
        self, node: Node, store: Store, health: Health, sockets: Sockets, port: int = 0
    ) -> None:
        self._node = node
        self._store = store
        self._node_health = health
        self._sockets = sockets
        self._port = port or node.task.service_port
        self._runner: web.AppRunner | None = None
        self._headers = {"X-Version": node.version, "X-Node": node.address}

    async def start(self) -> None:
        """Listen. Raises ``OSError`` when the port is taken."""
        app = web.Application(client_max_size=1 << 20)
        app.on_shutdown.append(self._close_sockets)
        app.router.add_get("/health", self._handle_health)
        app.router.add_get("/kv", self._wrap_handler(self._handle_page))
        app.router.add_get("/kv/{key}", self._wrap_handler(self._handle_get))
        app.router.add_put("/kv/{key}", self._wrap_handler(self._handle_put))
        app.router.add_get("/ws", self._sockets.serve)
        self._runner = web.AppRunner(
            app, access_log=None, handle_signals=False, shutdown_timeout=_FINISH_SECONDS
        )
        await self._runner.setup()
        await web.TCPSite(self._runner, self._node.address, self._port, backlog=1024).start()

    async def drain(self, linger: float = LINGER_SECONDS) -> None:
        """Shut down gracefully: fail the health check, accept requests for another ``linger``
        seconds, then close the port and the WebSockets. Open requests may finish."""
        self._node_health.draining = True
        await self._sockets.drain()
        await asyncio.sleep(linger)
        if self._runner is not None:
            await self._runner.cleanup()

    def _respond(self, status: int, **fields: Any) -> web.Response:
        """Build a JSON response. While the node drains, it also closes the connection."""
        body = {**fields, "version": self._node.version, "node": self._node.address}
        response = web.Response(
            status=status,
            body=json.dumps(body).encode(),
            headers=self._headers,
            content_type="application/json",
        )
        if self._node_health.draining:
            response.force_close()
        return response

    def _wrap_handler(self, handler: Handler) -> Handler:
        """Add the image's simulated delay or failure, and turn errors into HTTP responses."""
        slow = self._node.behaviour == "slow"
        failing = self._node.behaviour == "failing"

        async def handle(request: web.Request) -> web.StreamResponse:
            if slow:
                await asyncio.sleep(SLOW_SECONDS)
            if failing:
                return self._respond(500, error="simulated failure")
            try:
                return await handler(request)
            except NotServed as error:
                return self._respond(503, error=str(error))
            except (Invalid, ValueError) as error:
                return self._respond(400, error=str(error))

        return handle

    async def _handle_health(self, _request: web.Request) -> web.Response:
        fault = self._node_health.fault()
        return (
            self._respond(200) if fault is None else self._respond(fault.status, error=fault.reason)
        )

    async def _handle_put(self, request: web.Request) -> web.Response:
        key = request.match_info["key"]
        revision = await self._store.put(key, await request.text())
        return self._respond(200, key=key, revision=revision)

    async def _handle_get(self, request: web.Request) -> web.Response:
        key = request.match_info["key"]
        value = await self._store.get(key)
        if value is None:
            return self._respond(404, key=key, error="no such key")
        return self._respond(200, key=key, value=value)

    async def _handle_page(self, request: web.Request) -> web.Response:
        query = request.query
        limit = int(query.get("limit", _MAX_PAGE_SIZE))
        if not 1 <= limit <= _MAX_PAGE_SIZE:
            return self._respond(400, error=f"limit is {limit}; allowed: 1 to {_MAX_PAGE_SIZE}")
        page = await self._store.page(query.get("prefix", ""), query.get("after", ""), limit)
        return self._respond(200, items=page.items, more=page.more)

    async def _close_sockets(self, _app: web.Application) -> None:
        await self._sockets.close()
