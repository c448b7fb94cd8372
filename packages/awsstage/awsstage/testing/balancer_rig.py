"""A test rig that runs the load balancer process with real HTTP servers as its targets."""

import asyncio
import dataclasses
import functools
import json
import socket
import subprocess
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from aiohttp import web

from awsstage.core.block import take_block
from awsstage.core.world import World
from awsstage.elb.balancer import state

PORT = 8080
LISTENER = "arn:listener"


@dataclass
class Backend:
    """An HTTP server that acts as a target.

    ``status``: the status of its health check responses.
    ``delay``, ``held_until``: the seconds and the event that other HTTP requests wait for.
    ``seen``: the headers and path of each of those requests.
    """

    name: str
    address: str
    status: int = 200
    delay: float = 0.0
    held_until: asyncio.Event | None = None
    served: int = 0
    connections: int = 0
    runner: web.AppRunner | None = None
    seen: list[dict[str, str]] = field(default_factory=list)

    async def start(self) -> None:
        app = web.Application(client_max_size=1 << 26)
        app.router.add_get("/health", self._health)
        app.router.add_get("/ws", self._serve_websocket)
        app.router.add_route("*", "/{path:.*}", self._serve)
        self.runner = web.AppRunner(app, access_log=None, shutdown_timeout=0.1)
        await self.runner.setup()
        await web.TCPSite(self.runner, self.address, PORT).start()

    async def stop(self) -> None:
        if self.runner is not None:
            await self.runner.cleanup()
            self.runner = None

    async def _health(self, request: web.Request) -> web.Response:
        return web.Response(status=self.status, text=self.name)

    async def _serve(self, request: web.Request) -> web.StreamResponse:
        """Echo the request's body, or return the target's name if it's empty. ``/stream`` returns a
        megabyte in chunks instead, and ``/cut`` aborts the connection."""
        body = await request.read()
        self.seen.append({**request.headers, "path": request.path})
        if self.held_until is not None:
            await self.held_until.wait()
        if self.delay:
            await asyncio.sleep(self.delay)
        self.served += 1
        if request.path == "/stream":
            response = web.StreamResponse()
            response.enable_chunked_encoding()
            await response.prepare(request)
            for index in range(20):
                await response.write(bytes([index]) * 50_000)
            return response
        if request.path == "/cut":
            assert request.transport is not None
            request.transport.abort()
        headers = {"X-Target": self.name}
        return web.Response(body=body or self.name.encode(), headers=headers)

    async def _serve_websocket(self, request: web.Request) -> web.WebSocketResponse:
        """Send the target's name, then echo every message."""
        websocket = web.WebSocketResponse()
        await websocket.prepare(request)
        await websocket.send_str(self.name)
        async for message in websocket:
            await websocket.send_str(message.data)
        return websocket


class Rig:
    """Runs the load balancer process, and configures it through its standard input.

    ``said``: every JSON message that the process has written.
    ``version``: the number of the last configuration that :meth:`apply` sent.
    """

    def __init__(self, folder: Path, speed: float = 60) -> None:
        self.world = World(block=take_block(), speed=speed, directory=folder)
        self.groups: dict[str, state.Group] = {}
        self.rules: tuple[state.Rule, ...] = ()
        self.idle_timeout = 60.0
        self.said: list[dict[str, Any]] = []
        self.version = 0
        self.backends: list[Backend] = []
        self._new_message = asyncio.Condition()

    async def __aenter__(self) -> Rig:
        self.process = self.world.processes.python(
            "awsstage.elb.balancer",
            "--address",
            self.world.block.balancer,
            "--speed",
            str(self.world.speed),
            log=self.world.directory / "balancer.log",
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        assert self.process.stdout is not None
        reader = asyncio.StreamReader()
        loop = asyncio.get_running_loop()
        self._pipe, _ = await loop.connect_read_pipe(
            lambda: asyncio.StreamReaderProtocol(reader), self.process.stdout
        )
        self._listening = loop.create_task(self._listen(reader))
        await self.until(lambda: self.heard("ready"))
        return self

    async def __aexit__(self, *_: object) -> None:
        for backend in self.backends:
            await backend.stop()
        assert self.process.stdin is not None
        self.process.stdin.close()
        assert await asyncio.to_thread(self.process.wait, 5) == 0
        self._listening.cancel()
        self._pipe.close()
        self.world.processes.close()
        self.world.block.lock.close()

    @property
    def url(self) -> str:
        return f"http://{self.world.block.balancer}:{PORT}"

    async def backend(self, number: int, name: str, **overrides: Any) -> Backend:
        """Start a target at the ``number``-th task address. ``overrides`` sets fields of
        ``Backend``."""
        backend = Backend(name, self.world.block.task(number), **overrides)
        self.backends.append(backend)
        await backend.start()
        return backend

    def group(self, name: str, *addresses: str, **overrides: Any) -> None:
        """Define a target group for the next :meth:`apply`. ``overrides`` sets the group's fields,
        except that ``again`` sets the first target's registration number."""
        health = state.HealthCheck("/health", 0, 30.0, 5.0, 2, 3, "200")
        targets = tuple(
            state.Target(address, PORT, overrides.pop("again", 1)) for address in addresses
        )
        values: dict[str, Any] = {
            "arn": name,
            "name": name,
            "balancer": "app/lb/1",
            "used": True,
            "delay": 30.0,
            "sticky": 0.0,
            "health": health,
            "targets": targets,
        }
        self.groups[name] = state.Group(**(values | overrides))

    def weights(self, sticky: float = 0.0, **weights: int) -> None:
        """Define a single rule that forwards to the named target groups with these weights.
        ``sticky`` is the duration of target group stickiness."""
        shares = tuple(state.Share(name, weight) for name, weight in weights.items())
        action = state.Action(shares, sticky, 0, "", "")
        self.rules = (state.Rule((), action),)

    async def apply(self, listeners: bool = True) -> None:
        """Send the desired state, and wait until the load balancer has applied it."""
        self.version += 1
        listener = state.Listener(LISTENER, "app/lb/1", PORT, self.idle_timeout, self.rules)
        desired = state.DesiredState((listener,) if listeners else (), tuple(self.groups.values()))
        request = {"version": self.version, "desired": dataclasses.asdict(desired)}
        assert self.process.stdin is not None
        self.process.stdin.write(json.dumps(request).encode() + b"\n")
        self.process.stdin.flush()
        await self.until(lambda: self.applied() is not None)

    def applied(self) -> dict[str, Any] | None:
        """Return the load balancer's acknowledgement of the latest configuration, if it has
        arrived."""
        return next(
            (message for message in self.heard("applied") if message["version"] == self.version),
            None,
        )

    def heard(self, kind: str) -> list[dict[str, Any]]:
        """Return the load balancer's messages of one kind so far."""
        return [message for message in self.said if message["kind"] == kind]

    def health(self, address: str) -> list[str]:
        """Return the health states that a target has been through, in order."""
        return [message["state"] for message in self.heard("health") if message["id"] == address]

    async def healthy(self, *addresses: str) -> None:
        """Wait until all of these targets are healthy."""
        for address in addresses:
            await self.until(functools.partial(self._is_healthy, address))

    def _is_healthy(self, address: str) -> bool:
        return self.health(address)[-1:] == ["healthy"]

    async def until(self, predicate: Any, seconds: float = 60) -> None:
        """Wait until ``predicate()`` is true, checking after each message from the load
        balancer."""
        async with asyncio.timeout(seconds), self._new_message:
            await self._new_message.wait_for(predicate)

    async def _listen(self, reader: asyncio.StreamReader) -> None:
        while line := await reader.readline():
            async with self._new_message:
                self.said.append(json.loads(line))
                self._new_message.notify_all()


def occupy_port(address: str, port: int) -> socket.socket:
    """Listen on a port, to simulate another program that is using it."""
    holder = socket.socket()
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind((address, port))
    holder.listen()
    return holder
