"""Serves HTTP/1 connections, and routes their requests one by one.

A request goes to the leader, unless it concerns this task's member. A follower would silently lose
a write if the leadership moved.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
import ssl
from collections.abc import Callable

from quorumshift.launcher import wire
from quorumshift.launcher.channel import PIECE, Channel, ClientQueue
from quorumshift.launcher.limits import OutOfMemory, RequestMemory
from quorumshift.servers.etcd.launcher.checks import TaskChecks
from quorumshift.servers.etcd.launcher.client import CALM_SECONDS, Gateway
from quorumshift.servers.etcd.launcher.forwarder import Forwarder, Request, can_forward
from quorumshift.servers.etcd.launcher.upstreams import NO_MEMBER, Upstreams, first_of
from quorumshift.servers.etcd.tokens import list_token_users

HEALTH_PATH = "/livez"
"""The launcher answers this itself, with or without a quorum."""
CLIENT_CHECK_PATH = "/client-check"
"""Fails if this task's own member rejects a client's write. It's for a guard's ``[[checks]]``."""
_TRIAL_PATH = "/health"
"""The only request that a secure cluster forwards in plain text, for the lifecycle hooks."""
_REQUEST_BYTES = 16 << 20
"""etcd advises requests of at most 10 MiB, and base64 adds a third."""
_COPIES = 6
"""How often the launcher and etcd's gateway hold a body in memory while they handle it."""
_SHORT_BYTES = 16384
_STREAMS = re.compile(r"/v3\w*/(watch|lease/keepalive)")
"""Requests whose body can last as long as their response."""
_OF_THIS_MEMBER = re.compile(r"/v3\w*/maintenance/(status|defragment|hash)|/metrics|/debug/")
"""Requests that would mislead if another member answered them."""
_OF_A_VOTER = re.compile(r"/(health|readyz|version)|/v3\w*/maintenance/snapshot")
"""Requests that the leader answers for a task without a vote, such as that of ``trial_path``."""
NEEDS_TLS = "this cluster requires TLS and a login"


class JsonClients:
    """``port`` and ``tls`` are for the connections to etcd."""

    def __init__(
        self,
        upstreams: Upstreams,
        port: int,
        tls: ssl.SSLContext | None,
        queue: ClientQueue,
        memory: RequestMemory,
        checks: TaskChecks | None,
    ) -> None:
        self._upstreams = upstreams
        self._port, self._tls, self._queue = port, tls, queue
        self._connections = wire.Connections(port, tls, queue)
        self._memory = memory
        self._checks = checks
        self._forwarder = Forwarder(upstreams.view)
        self._is_draining = False
        self._requests = 0

    async def drain(self) -> None:
        """Fail the health check, ask clients to leave, and wait until no request is in progress."""
        self._is_draining = True
        while True:
            await asyncio.sleep(CALM_SECONDS)
            if not self._requests:
                return

    async def serve_check(self, channel: Channel) -> None:
        """Serve one request from a caller that isn't a client, and so may only make a check."""
        client = wire.Incoming(channel)
        try:
            head = await client.request()
            client.is_closing = True
            if head.path == _TRIAL_PATH and not _upgrades(head):
                await self._relay(head, await client.body(PIECE), client)
            elif not await self._answer_check(head, client):
                refuse(client, 403, NEEDS_TLS)
        except wire.Malformed as error:
            refuse(client, 400, str(error))

    async def serve(self, channel: Channel, user: str) -> None:
        """Serve a client's connection. ``user`` is the name in its certificate, if any."""
        client = wire.Incoming(channel)
        with contextlib.closing(Gateway(self._port, self._tls, queue=self._queue)) as gateway:
            try:
                while not client.is_closing:
                    head = await client.request()
                    client.is_closing |= self._is_draining
                    await self._serve_request(head, client, gateway, user)
                    if channel.unsent:
                        await channel.drain()
            except wire.Malformed as error:
                refuse(client, 400, str(error))
            except OutOfMemory as error:
                if not client.has_read_body:  # else the response may have begun
                    refuse(client, 503, str(error))

    async def _serve_request(
        self, head: wire.Head, client: wire.Incoming, gateway: Gateway, user: str
    ) -> None:
        """Read the whole body first, unless it's a stream. etcd would wait for it forever, whatever
        its size, and a forwarded request may have to be sent again."""
        is_forwarded = can_forward(head) and not self._upstreams.view.locked_out
        if is_forwarded and _has_short_body(head, client.channel):  # needs no deadline or limit
            await self._forward(Request(head, client.take_piece(), client, gateway))
        elif is_forwarded:
            async with self._memory.hold(_COPIES) as note_size:
                body = await client.body(_REQUEST_BYTES, note_size)
                await self._forward(Request(head, body, client, gateway))
        elif not await self._answer_check(head, client):
            async with self._memory.hold(_COPIES) as note_size:
                whole = None if _is_stream(head) else await client.body(_REQUEST_BYTES, note_size)
                gateway.close()
                token_users = list_token_users(wire.encode_headers(head.headers))
                await first_of(
                    self._relay(head, whole, client, note_size),
                    self._upstreams.wait_for_deletion(user, *token_users),
                )
            client.is_closing = True

    async def _forward(self, request: Request) -> None:
        self._requests += 1
        try:
            await self._forwarder.forward(request)
        finally:
            self._requests -= 1

    async def _answer_check(self, head: wire.Head, client: wire.Incoming) -> bool:
        """Answer the request if it's for the launcher itself, and return whether it was."""
        if head.path == HEALTH_PATH:
            await client.body(PIECE)
            client.respond_json(503 if self._is_draining else 200, not self._is_draining)
        elif head.path == CLIENT_CHECK_PATH and self._checks:
            await client.body(PIECE)
            problem = await self._checks.find_client_problem()
            client.respond_json(503 if problem else 200, {"problem": problem})
        else:
            return False
        return True

    async def _relay(
        self,
        head: wire.Head,
        body: bytes | None,
        client: wire.Incoming,
        note_size: Callable[[int], object] = int,
    ) -> None:
        """Give the rest of the connection to a request that may last, such as a watch. Without a
        ``body``, the client streams it, and all that it ever sends counts as one body."""
        upstreams, connections, missing = self._upstreams, self._connections, NO_MEMBER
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
        client.has_read_body = True  # from now on, only etcd responds
        upstream.channel.write(_encode_as_last_request(head, body))
        size, limit = (0, _REQUEST_BYTES) if body is None else (len(body), len(body) + PIECE)

        def count(piece: bytes) -> bytes:
            nonlocal size
            size += len(piece)
            if size > limit:
                raise wire.Malformed(f"the stream exceeds {limit:,} bytes")
            note_size(size)
            return piece

        await upstreams.tunnel(client.channel, upstream, count)


def refuse(client: wire.Incoming, status: int, reason: str) -> None:
    """Respond with an error, and end the connection."""
    client.is_closing = True
    client.respond_json(status, {"error": reason})


def _has_short_body(head: wire.Head, client: Channel) -> bool:
    """Whether the body is short, and has already arrived."""
    return not head.is_chunked and (head.length or 0) <= min(len(client.received), _SHORT_BYTES)


def _upgrades(head: wire.Head) -> bool:
    return any(name == b"upgrade" for name, _ in head.headers)


def _is_stream(head: wire.Head) -> bool:
    return _upgrades(head) or (head.is_chunked and bool(_STREAMS.match(head.path)))


def _encode_as_last_request(head: wire.Head, body: bytes | None) -> bytes:
    """Encode it so that etcd closes the connection after its response, unless it's upgraded."""
    if body is not None:
        return head._replace(passed_on=head.passed_on + b"connection: close\r\n").with_body(body)
    headers = list(head.headers)
    if not _upgrades(head):
        headers = [*(one for one in headers if one[0] != b"connection"), (b"connection", b"close")]
    if head.length is not None:
        headers.append((b"content-length", b"%d" % head.length))
    return head.first_line + wire.encode_headers(headers) + b"\r\n"
