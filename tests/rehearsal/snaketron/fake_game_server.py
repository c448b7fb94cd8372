"""A fake WebSocket game server for the simulated players, which misbehaves on request."""

import asyncio
import json
import threading
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field
from typing import Any

from aiohttp import WSMsgType, web

FaultChooser = Callable[[int, str], str]
"""Takes a command's index and ID, and returns a fault that ``_answer`` lists, or "" for none."""


@dataclass
class FakeGameServer:
    """Saves commands in ``store``, unless ``spoil`` picks a fault. ``heard`` lists the received
    command IDs in order."""

    address: str
    port: int = 0
    store: dict[str, str] = field(default_factory=dict)
    spoil: FaultChooser = lambda _number, _id: ""
    heard: list[str] = field(default_factory=list)
    handshakes: int = 0
    open: set[web.WebSocketResponse] = field(default_factory=set)

    def __enter__(self) -> FakeGameServer:
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="arcade")
        self._thread.start()
        self._do(self._start())
        return self

    def __exit__(self, *_: object) -> None:
        self._do(self._runner.cleanup())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    @property
    def url(self) -> str:
        return f"http://{self.address}:{self.port}"

    def drop(self) -> int:
        """Abort every connection without a close message, and return how many there were."""
        return int(self._do(self._break_off()))

    def _do(self, action: Coroutine[Any, Any, Any]) -> Any:
        return asyncio.run_coroutine_threadsafe(action, self._loop).result(10)

    async def _start(self) -> None:
        app = web.Application()
        app.router.add_get("/ws", self._serve)
        app.router.add_get("/kv", self._page)
        self._runner = web.AppRunner(app, access_log=None, shutdown_timeout=0.1)
        await self._runner.setup()
        site = web.TCPSite(self._runner, self.address, self.port)
        await site.start()
        self.port = self._runner.addresses[0][1]

    async def _serve(self, request: web.Request) -> web.StreamResponse:
        self.handshakes += 1
        socket = web.WebSocketResponse()
        await socket.prepare(request)
        about = {"version": "1", "node": "a"}
        self.open.add(socket)
        try:
            await socket.send_json({"type": "Welcome", **about})
            async for message in socket:
                if message.type is WSMsgType.TEXT:
                    await self._answer(socket, json.loads(message.data))
        except ConnectionResetError:
            pass
        finally:
            self.open.remove(socket)
        return socket

    async def _answer(self, socket: web.WebSocketResponse, command: Any) -> None:
        """Store and acknowledge a command, or apply the fault that ``spoil`` returns.

        - ``nack``: reject the command.
        - ``lose``: acknowledge it without storing it.
        - ``garble``: store a wrong value.
        - ``mute``: store it without responding.
        - ``twice``: acknowledge it twice.
        - ``noise``: send unrelated messages first.
        """
        assert command["type"] == "Command"
        fault = self.spoil(len(self.heard), command["id"])
        self.heard.append(command["id"])
        if fault not in ("nack", "lose"):
            self.store[command["id"]] = "wrong" if fault == "garble" else command["value"]
        if fault == "noise":
            await socket.send_str("no JSON")
            await socket.send_json({"type": "Scores", "of": [1, 2, 3]})
            await socket.send_bytes(b"\0")
        if fault == "nack":
            await socket.send_json(
                {"type": "Nack", "id": command["id"], "reason": "the snake is dead"}
            )
        elif fault != "mute":
            for _ in range(2 if fault == "twice" else 1):
                await socket.send_json({"type": "Ack", "id": command["id"]})

    async def _page(self, request: web.Request) -> web.Response:
        query = request.query
        limit = int(query["limit"])
        wanted = sorted(
            key
            for key in self.store
            if key.startswith(query["prefix"]) and key > query.get("after", "")
        )
        items = {key: self.store[key] for key in wanted[:limit]}
        return web.json_response({"items": items, "more": len(wanted) > limit})

    async def _break_off(self) -> int:
        broken = tuple(self.open)
        for socket in broken:
            self._abort(socket)
        return len(broken)

    def _abort(self, socket: web.WebSocketResponse) -> None:
        transport = socket._req.transport if socket._req is not None else None
        if transport is not None:
            transport.abort()
