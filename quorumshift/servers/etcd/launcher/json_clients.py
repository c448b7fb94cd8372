"""Serves HTTP/1 connections, and routes their requests one by one.

A request goes to the leader, unless it concerns this task's member. A follower would silently lose
a write if the leadership moved.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
import ssl

from quorumshift.launcher import wire
from quorumshift.launcher.channel import PIECE, Channel, ClientQueue
from quorumshift.servers.etcd.launcher.checks import TaskChecks
from quorumshift.servers.etcd.launcher.client import CALM_SECONDS, Gateway
from quorumshift.servers.etcd.launcher.forwarder import Forwarder, Request, can_forward
from quorumshift.servers.etcd.launcher.upstreams import NO_MEMBER, Upstreams

HEALTH_PATH = "/livez"
"""The launcher answers this itself, with or without a quorum."""
CLIENT_CHECK_PATH = "/client-check"
"""Fails if this task's own member rejects a client's write. It's for a guard's ``[[checks]]``."""
_TRIAL_PATH = "/health"
"""The only request that a secure cluster forwards in plain text, for the lifecycle hooks."""
_REQUEST_BYTES = 16 << 20
"""etcd advises requests of at most 10 MiB, and base64 adds a third."""
_HELD_BYTES = 4 * _REQUEST_BYTES
"""The limit for all long bodies together. The launcher shares its memory with etcd."""
_OF_THIS_MEMBER = re.compile(r"/v3\w*/maintenance/(status|defragment|hash)|/metrics|/debug/")
"""Requests that would mislead if another member answered them."""
_OF_A_VOTER = re.compile(r"/(health|readyz|version)|/v3\w*/maintenance/snapshot")
"""Requests that the leader answers for a task without a vote, such as that of ``trial_path``."""
NEEDS_TLS = "this cluster requires TLS and a login"


class _Full(Exception):
    """The launcher has no memory left for a long request."""


class JsonClients:
    """``port`` and ``tls`` are for the connections to etcd."""

    def __init__(
        self,
        upstreams: Upstreams,
        port: int,
        tls: ssl.SSLContext | None,
        queue: ClientQueue,
        checks: TaskChecks | None,
    ) -> None:
        self._upstreams = upstreams
        self._port, self._tls, self._queue = port, tls, queue
        self._checks = checks
        self._forwarder = Forwarder(upstreams.view)
        self._is_draining = False
        self._requests = 0
        self._held_bytes = 0

    async def drain(self) -> None:
        """Fail the health check, ask clients to leave, and wait until no request is in progress."""
        self._is_draining = True
        while True:
            await asyncio.sleep(CALM_SECONDS)
            if not self._requests:
                return

    async def serve_health_check(self, channel: Channel) -> None:
        """Serve a connection whose first request is for :data:`HEALTH_PATH`, and no more."""
        client = wire.Incoming(channel)
        await client.request()
        client.is_closing = True
        await self._report_health(client)

    async def serve(self, channel: Channel, *, lacks_tls: bool) -> None:
        """Serve a connection. With ``lacks_tls``, only the checks are allowed."""
        client = wire.Incoming(channel)
        with contextlib.closing(Gateway(self._port, self._tls, queue=self._queue)) as gateway:
            try:
                while not client.is_closing:
                    head = await client.request()
                    client.is_closing |= self._is_draining
                    if can_forward(head) and not (lacks_tls or self._upstreams.view.locked_out):
                        await self._forward(head, client, gateway)
                    else:
                        gateway.close()
                        await self._serve_other(head, client, gateway, lacks_tls=lacks_tls)
                    if channel.unsent:
                        await channel.drain()
            except (wire.Malformed, _Full) as error:
                refuse(client, 503 if isinstance(error, _Full) else 400, str(error))

    async def _forward(self, head: wire.Head, client: wire.Incoming, gateway: Gateway) -> None:
        """Hold the request's body, so that it can be sent again. A short one always has room."""
        pieces, size, counted = [client.take_piece()], 0, 0
        try:
            while not client.has_read_body:
                pieces.append(await client.read_piece())
                size += len(pieces[-1])
                if size > _REQUEST_BYTES:
                    raise wire.Malformed(f"the body exceeds {_REQUEST_BYTES:,} bytes")
                if size > PIECE:
                    self._held_bytes, counted = self._held_bytes + size - counted, size
                    if self._held_bytes > _HELD_BYTES:
                        raise _Full("too many large requests are in progress; try again")
            request = Request(head, b"".join(pieces), client, gateway)
            pieces.clear()
            self._requests += 1
            try:
                await self._forwarder.forward(request)
            finally:
                self._requests -= 1
        finally:
            self._held_bytes -= counted

    async def _serve_other(
        self, head: wire.Head, client: wire.Incoming, gateway: Gateway, *, lacks_tls: bool
    ) -> None:
        if head.path == HEALTH_PATH:
            await self._report_health(client)
        elif head.path == CLIENT_CHECK_PATH and self._checks:
            await client.body(PIECE)
            problem = await self._checks.find_client_problem()
            client.respond_json(503 if problem else 200, {"problem": problem})
        elif lacks_tls and (head.path != _TRIAL_PATH or _upgrades(head)):
            refuse(client, 403, NEEDS_TLS)
        else:
            await self._relay(head, client, gateway.connections)

    async def _report_health(self, client: wire.Incoming) -> None:
        await client.body(PIECE)
        client.respond_json(503 if self._is_draining else 200, not self._is_draining)

    async def _relay(
        self, head: wire.Head, client: wire.Incoming, connections: wire.Connections
    ) -> None:
        """Give the rest of the connection to a request that may last, such as a watch."""
        upstreams, missing = self._upstreams, NO_MEMBER
        if _OF_THIS_MEMBER.match(head.path):
            upstream = await upstreams.to_own_member(connections)
            missing = (
                f"{head.path} is a per-member endpoint, and task {upstreams.own_address} is not "
                "running an etcd member"
            )
        elif _OF_A_VOTER.match(head.path):
            upstream = await upstreams.to_voter(connections)
        else:
            upstream = await upstreams.to_leader(connections)
        if upstream is None:
            refuse(client, 503, missing)
            return
        client.is_closing = True
        upstream.channel.write(_encode_as_last_request(head))
        await upstreams.tunnel(client.channel, upstream)


def refuse(client: wire.Incoming, status: int, reason: str) -> None:
    """Respond with an error, and end the connection."""
    client.is_closing = True
    client.respond_json(status, {"error": reason})


def _upgrades(head: wire.Head) -> bool:
    return any(name == b"upgrade" for name, _ in head.headers)


def _encode_as_last_request(head: wire.Head) -> bytes:
    """Encode a head so that etcd closes the connection after its response, unless it's upgraded."""
    headers = list(head.headers)
    if not _upgrades(head):
        headers = [*(one for one in headers if one[0] != b"connection"), (b"connection", b"close")]
    if head.length is not None:
        headers.append((b"content-length", b"%d" % head.length))
    return head.first_line + wire.encode_headers(headers) + b"\r\n"
