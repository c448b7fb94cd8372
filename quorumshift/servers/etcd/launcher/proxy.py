"""The users' port of a task, which serves also while the task has no member.

Each client gets connections of its own to etcd, so none can read another's answer. The first bytes
of a connection say what it is:

- JSON requests are routed one by one: to the leader, unless they concern this task's member.
- A gRPC connection is relayed whole, and its calls are not read. So it goes to this task's member
  if that votes, where ``defrag`` and ``endpoint status`` belong, and else to the leader. It gets a
  GOAWAY when that choice changes, or when the member is about to be removed: its client then sends
  new calls over a new connection.
- With ``raft.secure``, the launcher decrypts a TLS connection, and then treats it in the same way.
  In plain text, it serves only the health checks.
- Any other TLS connection goes the way of a gRPC connection, unread, so etcd itself checks the
  client's certificate.

JSON goes to the leader because a follower silently loses a write when leadership moves. etcd's own
``grpc-proxy`` has no JSON API.

JSON reads are retried, and so is any request that etcd dropped. If the leader fails during a put,
the launcher checks the key's history, and retries only if that wouldn't overwrite a later change.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
import re
from collections.abc import AsyncGenerator, AsyncIterator, Coroutine, Iterator, Sequence
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any

import h11

from quorumshift.launcher import wire
from quorumshift.launcher.task import Certificate, Task
from quorumshift.servers.etcd.launcher.checks import TaskChecks
from quorumshift.servers.etcd.launcher.client import (
    CALM_SECONDS,
    Gateway,
    Invalid,
    Leader,
    NoAnswer,
    View,
)
from quorumshift.servers.etcd.launcher.security import ClusterSecurity

HEALTH_PATH = "/livez"
"""Answered by the launcher itself, with a quorum or without."""
CLIENT_CHECK_PATH = "/client-check"
"""Fails if this task's own member rejects a client's write. It's for a guard's ``[[checks]]``."""
_REQUEST_BYTES = 16 << 20
"""etcd advises requests of at most 10 MiB, and base64 adds a third."""
_HELD_BYTES = 4 * _REQUEST_BYTES
"""For the long bodies of all requests together. The launcher shares its memory with etcd."""
_OF_THIS_MEMBER = re.compile(r"/v3\w*/maintenance/(status|defragment|hash)|/metrics|/debug/")
"""Requests that would mislead if another member answered them."""
_OF_A_VOTER = re.compile(r"/(health|readyz|version)|/v3\w*/maintenance/snapshot")
"""Requests that the leader answers for a task without a vote, such as that of ``trial_path``."""
_LEADER_SECONDS = 2.5
_GREETING_SECONDS = 1.5
"""With the wait for a leader, less than a load balancer gives its gRPC health check."""
_REMOVAL_SECONDS = 10.0
"""How long an announced removal may take. If it fails, the member then gets connections again."""
_NO_MEMBER = "no etcd member responded"
_NEEDS_TLS = "this cluster requires TLS and a login"
_TRIAL_PATH = "/health"
"""The only request that a secure cluster forwards in plain text, for the lifecycle hooks."""


class _Full(Exception):
    """The launcher has no memory left for a long request."""


@dataclass(frozen=True, slots=True)
class _Upstream:
    """One client's connection to a member. ``leader``: set if it was chosen because it leads."""

    address: str
    reader: wire.Reader
    writer: wire.Writer
    leader: Leader | None = None


class Proxy:
    """Serves ``task.service_port``."""

    def __init__(
        self,
        task: Task,
        view: View,
        certificate: Certificate | None = None,
        security: ClusterSecurity | None = None,
        checks: TaskChecks | None = None,
    ) -> None:
        self._task = task
        self._security = security
        self._checks = checks
        self._server_tls = certificate.build_server_context() if certificate and security else None
        self._view = view
        self._tls, tls2 = (
            certificate.build_client_context(protocol, anonymous=True) if certificate else None
            for protocol in ("http/1.1", "h2")
        )
        self._raw = wire.Connections(task.raft_port)
        self._http1 = wire.Connections(task.raft_port, self._tls)
        self._http2 = wire.Connections(task.raft_port, tls2)
        self._forwarder = Forwarder(view)
        self._draining = asyncio.Event()
        self._announced = asyncio.Event()
        self._avoid_member_until = float("-inf")
        self._requests = 0
        self._held = 0

    async def listen(self) -> asyncio.Server:
        """Open the port."""
        task = self._task
        return await wire.serve(task.address, task.service_port, self._serve, self._server_tls)

    async def drain(self) -> None:
        """Ask clients to leave, and return when no JSON request is in progress."""
        self._draining.set()
        while True:
            await asyncio.sleep(CALM_SECONDS)
            if not self._requests:
                return

    def redirect_clients(self) -> None:
        """Send gRPC clients to the leader, because this task's member is about to be removed. The
        calls that are in progress at a member fail when it learns of its removal."""
        self._avoid_member_until = asyncio.get_running_loop().time() + _REMOVAL_SECONDS
        self._announced.set()
        self._announced = asyncio.Event()

    async def _serve(self, reader: wire.Reader, writer: wire.Writer) -> None:
        first = await reader.readexactly(2)
        if first == PREFACE[:2]:
            preface = first + await reader.readexactly(len(PREFACE) - 2)
            if self._lacks_tls(writer):
                await refuse(reader, writer, _NEEDS_TLS)
            else:
                await self._grpc(preface, reader, writer)
        elif first.startswith(wire.TLS_HANDSHAKE):
            if upstream := await self._to_voter(self._raw):
                await self._tunnel(upstream, first, reader, writer)
        else:
            await self._http(wire.Incoming(reader, writer, first))

    def _lacks_tls(self, writer: wire.Writer) -> bool:
        return self._server_tls is not None and not wire.is_encrypted(writer)

    async def _http(self, client: wire.Incoming) -> None:
        with contextlib.closing(Gateway(self._task.raft_port, self._tls)) as gateway:
            try:
                while True:
                    await self._request(await client.request(), client, gateway)
                    if not client.reusable:
                        return
                    await client.writer.drain()
            except (wire.Malformed, _Full) as error:
                client.closing = True
                client.respond_json(503 if isinstance(error, _Full) else 400, {"error": str(error)})

    async def _request(self, head: h11.Request, client: wire.Incoming, gateway: Gateway) -> None:
        client.closing = self._draining.is_set()
        path = wire.path_of(head)
        routed = path.startswith(PATHS) and (head.method, head.http_version) == (b"POST", b"1.1")
        if path == HEALTH_PATH:
            await client.body(wire.PIECE)
            healthy = not self._draining.is_set()
            client.respond_json(200 if healthy else 503, healthy)
        elif path == CLIENT_CHECK_PATH and self._checks:
            await client.body(wire.PIECE)
            problem = await self._checks.find_client_problem()
            client.respond_json(503 if problem else 200, {"problem": problem})
        elif self._lacks_tls(client.writer) and (path != _TRIAL_PATH or _upgrades(head)):
            client.closing = True
            client.respond_json(403, {"error": _NEEDS_TLS})
        elif routed and not self._view.locked_out:
            async with self._body(client) as body:
                with self._in_progress():
                    await self._forwarder.forward(Request(head, body, client, gateway))
        else:
            await self._relay(head, client)

    @contextlib.asynccontextmanager
    async def _body(self, client: wire.Incoming) -> AsyncIterator[bytes]:
        """Hold a request's body, so that it can be sent again. A short one always has room."""
        body, counted = bytearray(), 0
        try:
            async for piece in client.pieces():
                body += piece
                if len(body) > _REQUEST_BYTES:
                    raise wire.Malformed(f"the body exceeds {_REQUEST_BYTES:,} bytes")
                if len(body) > wire.PIECE:
                    self._held, counted = self._held + len(piece), counted + len(piece)
                    if self._held > _HELD_BYTES:
                        raise _Full("too many large requests are in progress; try again")
            whole = bytes(body)
            body.clear()
            yield whole
        finally:
            self._held -= counted

    @contextlib.contextmanager
    def _in_progress(self) -> Iterator[None]:
        self._requests += 1
        try:
            yield
        finally:
            self._requests -= 1

    async def _relay(self, head: h11.Request, client: wire.Incoming) -> None:
        """Give the rest of the connection to a request that may last, such as a watch."""
        path, missing = wire.path_of(head), _NO_MEMBER
        if _OF_THIS_MEMBER.match(path):
            upstream = await self._open(self._http1, self._task.address)
            missing = (
                f"{path} is a per-member endpoint, and task {self._task.address} is not running "
                "an etcd member"
            )
        elif _OF_A_VOTER.match(path):
            upstream = await self._to_voter(self._http1)
        else:
            upstream = await self._to_leader(self._http1)
        if upstream:
            first = _as_last_request(head) + client.unread
            await self._tunnel(upstream, first, client.reader, client.writer)
        else:
            client.closing = True
            client.respond_json(503, {"error": missing})

    async def _to_voter(self, connections: wire.Connections) -> _Upstream | None:
        """A connection to this task's member if that votes and runs, or else to the leader."""
        own = self._task.address
        upstream = await self._open(connections, own) if await self._can_member_serve() else None
        return upstream or await self._to_leader(connections)

    async def _can_member_serve(self) -> bool:
        view, own = self._view, self._task.address
        if view.locked_out:  # then no learner can have joined
            return True
        is_leaving = asyncio.get_running_loop().time() < self._avoid_member_until
        return view.votes(own) and not is_leaving and not await view.is_still_learner(own)

    async def _to_leader(self, connections: wire.Connections) -> _Upstream | None:
        """A connection to the leader, or else to any voter; ``None``: nobody takes one."""
        view = self._view
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(0 if view.locked_out else _LEADER_SECONDS):
                while True:
                    if leader := await view.find_leader(None):
                        if upstream := await self._open(connections, leader.address, leader):
                            return upstream
                        view.doubt(leader)
        return await self._open(connections, view.responder) if view.responder else None

    async def _open(
        self, connections: wire.Connections, address: str, leader: Leader | None = None
    ) -> _Upstream | None:
        """Connect to a member. The leader has been secured, but another member may be starting from
        a snapshot without authentication, or may not have caught up."""
        if self._security and not leader and not await self._security.is_closed(address):
            return None
        try:
            return _Upstream(address, *await connections.open(address), leader)
        except wire.NotSent:
            return None

    async def _tunnel(
        self, upstream: _Upstream, first: bytes, reader: wire.Reader, writer: wire.Writer
    ) -> None:
        """Relay bytes until one side ends."""
        with contextlib.closing(upstream.writer):
            upstream.writer.write(first)
            copies = _copy(reader, upstream.writer), _copy(upstream.reader, writer)
            await _first_of(*copies, self._removal(upstream.address))

    async def _grpc(self, preface: bytes, reader: wire.Reader, writer: wire.Writer) -> None:
        view, own = self._view, self._task.address
        if self._security:
            # An election fails the login that comes next, and the Go client then ends its watches.
            await view.confirm_leader(_RETRY_SECONDS)
        votes, announced = view.votes(own), self._announced
        if (upstream := await self._to_voter(self._http2)) is None:
            return await refuse(reader, writer, _NO_MEMBER)
        relay = Relay(writer)

        async def send_away() -> None:
            # To gain a vote changes nothing for a connection that is at this task's member.
            reasons = [view.vote_changes(own, votes)] if votes or upstream.address != own else []
            if upstream.leader:
                reasons.append(upstream.leader.superseded.wait())
            elif upstream.address != own:
                reasons.append(view.find_leader(None))
            if upstream.address == own:
                reasons.append(announced.wait())
            if not self._draining.is_set():  # a client that comes later would only come back
                reasons.append(self._draining.wait())
            await _first_of(*reasons, asyncio.Event().wait())
            relay.send_away()
            await asyncio.Event().wait()

        with contextlib.closing(upstream.writer):
            upstream.writer.write(preface)
            try:
                # Its SETTINGS. A frozen member must not make this task fail its health check.
                greeting = _whole_frame(upstream.reader)
                writer.write(await asyncio.wait_for(greeting, _GREETING_SECONDS))
            except wire.BROKEN:
                return await refuse(reader, writer, _NO_MEMBER)
            try:
                frames = relay.requests(reader, upstream.writer), relay.answers(upstream.reader)
                ends = send_away(), self._removal(upstream.address), self._renew(relay)
                return await _first_of(*frames, *ends)
            finally:
                relay.end()

    async def _renew(self, relay: Relay) -> None:
        """Return when a connection must close, so that its client logs in again."""
        if self._security is None:
            await asyncio.Event().wait()
        else:
            await self._security.wait_until_logins_are_stale()
            relay.send_away()
            await relay.wait_for_calls()

    async def _removal(self, address: str) -> None:
        """Return when the member at ``address`` has been removed. One whose host is lost closes no
        connection, and a watch would hang for ever."""
        listed = False
        while True:
            now = any(member.address == address for member in self._view.members)
            await asyncio.sleep(2 * CALM_SECONDS)  # one that lives answers what it has, and closes
            if listed and not now:
                return
            listed = now


def _upgrades(head: h11.Request) -> bool:
    return any(name == b"upgrade" for name, _ in head.headers)


def _as_last_request(head: h11.Request) -> bytes:
    """Encode a head so that etcd closes the connection after its answer, unless it is upgraded. It
    keeps its version, which h11 cannot send: a client of HTTP/1.0 takes no chunks."""
    headers = list(head.headers)
    if not _upgrades(head):
        headers = [*(one for one in headers if one[0] != b"connection"), (b"connection", b"close")]
    line = b"%b %b HTTP/%b" % (head.method, head.target, head.http_version)
    return b"\r\n".join((line, *(b": ".join(pair) for pair in headers), b"", b""))


async def _first_of(*parts: Coroutine[Any, Any, object]) -> None:
    """Run these concurrently until one ends or fails."""
    tasks = [asyncio.create_task(part) for part in parts]
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def _copy(reader: wire.Reader, writer: wire.Writer) -> None:
    while piece := await reader.read(wire.PIECE):
        writer.write(piece)
        await writer.drain()


# Forwards one JSON request to the leader, again if that is safe.
#
# A read is always safe to repeat. So is a write that was not sent, or that etcd says it has
# dropped. Any other write may have been applied, and a second try could undo what another client
# wrote since. Its client gets an error, as from etcd itself.
#
# One such case can be decided: a put whose leader died. Once the next leader has served a read, the
# first try is in the key's history, or it never will be. If it is not there, the put is sent again.
# If it is the key's newest change, it is written again on the condition that it still is: readers
# see no difference, and a watcher sees the value twice.


PATHS = ("/v3/kv/", "/v3/lease/grant", "/v3/lease/revoke")
"""Path prefixes of the requests that get a single, prompt response."""
_READ, _PUT = "/v3/kv/range", "/v3/kv/put"
_RETRY_SECONDS = 8.0
"""For an election; also how long a deposed leader may take to answer a write. etcd's limit is 7."""
_ANSWER_SECONDS = 60.0
_PAUSE_SECONDS = 0.01
_ERROR_BYTES = 65536
_NOT_APPLIED = (b"raft proposal dropped", b"rpc not supported for learner")
_HEADER = re.compile(rb'"revision": ?"(\d+)", ?"raft_term": ?"(\d+)"')
_OPERATIONS = 128
"""The most operations in one transaction, by etcd's default."""
_REVISIONS = 8 * _OPERATIONS
"""The most revisions of history that are searched."""
_UNAVAILABLE = 14
_NOT_UNDERSTOOD = (ValueError, LookupError, TypeError, RecursionError)


class _Retry(Exception):
    """The request has had no effect."""


class _Unknown(Exception):
    """The request may have had its effect."""


@dataclass(frozen=True, slots=True)
class Request:
    """A JSON request. ``gateway``: the client's own connections, without our identity."""

    head: h11.Request
    body: bytes
    client: wire.Incoming
    gateway: Gateway

    def fail(self, reason: str) -> None:
        """Answer as etcd does when it is unavailable."""
        self.client.respond_json(503, {"error": reason, "code": _UNAVAILABLE, "message": reason})


class Forwarder:
    """Forwards JSON requests to the leader."""

    def __init__(self, view: View) -> None:
        self._view = view
        self._revision = 0
        """The revision of a response that was forwarded: every later write has a higher one."""

    async def forward(self, request: Request) -> None:
        """Answer the request. Raises one of ``wire.BROKEN`` if an answer breaks off half-way."""
        clock = asyncio.get_running_loop().time
        deadline, pause = clock() + _RETRY_SECONDS, _PAUSE_SECONDS
        reason = "the etcd cluster has no leader"
        while (left := deadline - clock()) > 0:
            if leader := await self._view.find_leader(left):
                try:
                    return await self._try(request, leader)
                except _Unknown as error:
                    return request.fail(f"{error}; the write may have been applied")
                except _Retry as error:
                    reason = str(error)
                self._view.doubt(leader)
                await asyncio.sleep(pause)
                pause = min(2 * pause, 10 * _PAUSE_SECONDS)
        return request.fail(f"request timed out after {_RETRY_SECONDS:.0f} s: {reason}")

    async def _try(self, request: Request, leader: Leader) -> None:
        head, before = request.head, self._revision
        path, answering = wire.path_of(head), False
        reads = path == _READ
        try:
            async with asyncio.timeout(_ANSWER_SECONDS) as limit:
                with leader.trying(limit, 0.0 if reads else _RETRY_SECONDS):
                    async with request.gateway.connections.to(leader.address) as server:
                        sent = "POST", head.target.decode(), head.headers, request.body
                        answer = await server.ask(*sent)
                        if answer.status_code < HTTPStatus.INTERNAL_SERVER_ERROR:
                            answering, pieces = True, self._noted(server, leader)
                            status, headers = answer.status_code, answer.headers
                            async with contextlib.aclosing(pieces):
                                return await request.client.stream(status, headers, pieces)
                        error = await server.body(_ERROR_BYTES)
        except wire.NotSent as unsent:
            raise _Retry(str(unsent)) from None
        except wire.BROKEN as broken:
            if answering:  # not Malformed: that would blame the client
                raise EOFError("the response was interrupted") from None
            reason = f"the leader {leader.address} did not respond"
            if reads:
                raise _Retry(reason) from None
            self._view.doubt(leader)
            # After a timeout the leader may live, and pass the write on at any time.
            if path != _PUT or isinstance(broken, TimeoutError):
                raise _Unknown(reason) from None
            return await self._settle(request, leader, before)
        if reads or any(words in error for words in _NOT_APPLIED):
            raise _Retry(f"the leader {leader.address} returned {error.decode(errors='replace')}")
        request.client.respond(answer.status_code, answer.headers, error)
        return None

    async def _noted(self, server: wire.Outgoing, leader: Leader) -> AsyncGenerator[bytes]:
        """Pass an answer on, and note the revision and the term with which it begins."""
        first = True
        async with contextlib.aclosing(server.pieces()) as pieces:
            async for piece in pieces:
                if first and (header := _HEADER.search(piece, 0, 256)):
                    self._revision = int(header[1])
                    if int(header[2]) > leader.term:
                        self._view.doubt(leader)
                first = False
                yield piece

    async def _settle(self, request: Request, dead: Leader, before: int) -> None:
        """Decide a put whose connection broke; ``before``: a revision from before it was sent."""
        unknown = _Unknown(f"lost the connection to the leader {dead.address}")
        try:
            put = json.loads(request.body)
            if not before or not set(put) <= {"key", "value", "lease"}:
                raise unknown
            async with asyncio.timeout(_RETRY_SECONDS):
                await dead.superseded.wait()
                leader = await self._view.find_leader(None)
                if leader is None or leader.term <= dead.term:
                    raise unknown
                history = await self._history(request, leader, put["key"], before)
                found = first_write(history, put.get("value", ""), before)
                if found is None:
                    raise _Retry(str(unknown))
                guard = {"key": put["key"], "target": "MOD", "mod_revision": found}
                done = await self._txn(request, leader, [{"request_put": put}], [guard])
        except (NoAnswer, Invalid, TimeoutError, *_NOT_UNDERSTOOD):
            raise unknown from None
        if not done.get("succeeded"):
            raise unknown
        request.client.respond_json(200, {"header": done["header"]})

    async def _history(self, request: Request, leader: Leader, key: str, before: int) -> list[Any]:
        """The key's entry at each revision after ``before`` at which it existed."""
        now = await self._txn(request, leader, [{"request_range": {"key": key}}])
        newest = int(now["header"]["revision"])
        if not 0 <= newest - before <= _REVISIONS:
            raise LookupError("the key history is too long or belongs to another cluster")
        reads = [
            {"request_range": {"key": key, "revision": revision}}
            for revision in range(before + 1, newest + 1)
        ]
        history = []
        for first in range(0, len(reads), _OPERATIONS):
            done = await self._txn(request, leader, reads[first : first + _OPERATIONS])
            for one in done["responses"]:
                history += one["response_range"].get("kvs", [])
        return history

    async def _txn(
        self, request: Request, leader: Leader, then: Sequence[Any], when: Sequence[Any] = ()
    ) -> Any:
        """A transaction with the client's own headers, and so with its rights."""
        body = json.dumps({"compare": when, "success": then}).encode()
        return await request.gateway.send(leader.address, "/v3/kv/txn", request.head.headers, body)


def first_write(history: Sequence[Any], value: str, before: int) -> int | None:
    """The first revision after ``before`` that wrote ``value``; ``None``: there is none. Pure."""
    return next(
        (
            int(entry["mod_revision"])
            for entry in history
            if int(entry["mod_revision"]) > before
            and _bytes(entry.get("value", "")) == _bytes(value)
        ),
        None,
    )


def _bytes(text: str) -> bytes:
    """Decode base64 as etcd does: either alphabet, with or without padding."""
    return base64.urlsafe_b64decode(f"{text}==")


# As much of HTTP/2 (RFC 9113) as it takes to relay a gRPC connection, and to end it well: the
# nine bytes before each frame. No frame of a client is held, and etcd judges what is in them.


PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
_HEADERS, _RST_STREAM, _SETTINGS, _GOAWAY, _CONTINUATION = 1, 3, 4, 7, 9
_END_STREAM, _ACK, _END_HEADERS = 1, 1, 4
_LAST_STREAM = 2**31 - 1
_CLIENT_SECONDS = 2.5
_FRAME_BYTES = 2**24 + 8
"""The longest frame that HTTP/2 can express."""


class Relay:
    """One client's connection. It gets whole frames, so ours can go between any two."""

    def __init__(self, client: wire.Writer) -> None:
        self._client = client
        self._streams: set[int] = set()
        """The streams whose response has begun and not ended: watches and leases."""
        self._calls: set[int] = set()
        """The streams whose response hasn't begun."""
        self._is_going_away = False

    async def requests(self, reader: wire.Reader, upstream: wire.Writer) -> None:
        """Pass the client's frames on. Raises one of ``wire.BROKEN`` at their end."""
        while True:
            head = await reader.readexactly(9)
            if head[3] == _HEADERS:
                self._calls.add(_stream(head))
            elif head[3] == _RST_STREAM:
                self._streams.discard(_stream(head))
                self._calls.discard(_stream(head))
            async for piece in _in_pieces(head, reader):
                upstream.write(piece)
                await upstream.drain()

    async def answers(self, reader: wire.Reader) -> None:
        """Pass the server's frames on. Raises as :meth:`requests` does."""
        while True:
            frame = await _whole_frame(reader)
            if frame[3] in (_HEADERS, _RST_STREAM):
                self._calls.discard(_stream(frame))
                self._streams.discard(_stream(frame))
            if frame[3] == _HEADERS and not frame[4] & _END_STREAM:
                self._streams.add(_stream(frame))
            elif frame[3] == _GOAWAY:
                self._is_going_away = True
            self._client.write(frame)
            await self._client.drain()

    def send_away(self) -> None:
        """Have the client open another connection for new calls. No call fails by that."""
        if not self._is_going_away:  # a later GOAWAY must not name a higher stream (RFC 9113, 6.8)
            self._is_going_away = True
            self._client.write(_goaway(_LAST_STREAM))

    async def wait_for_calls(self) -> None:
        """After :meth:`send_away`, wait until etcd has responded to every call, or has given up."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_RETRY_SECONDS):
                await asyncio.sleep(CALM_SECONDS)  # for the calls that crossed the GOAWAY
                while self._calls:
                    await asyncio.sleep(CALM_SECONDS)

    def end(self) -> None:
        """End open streams with UNAVAILABLE, after which etcd's client resumes a watch. If the
        connection only closed after a GOAWAY, that of 3.5.1 would cancel the watch for good."""
        ends = (
            _status(stream, b"", "the etcd member is no longer available")
            for stream in self._streams
        )
        self._client.write(b"".join(ends))


async def _in_pieces(head: bytes, reader: wire.Reader) -> AsyncIterator[bytes]:
    """The frame that begins with ``head``. A short one is a single piece."""
    left = int.from_bytes(head[:3])
    while head or left:
        payload = await reader.readexactly(min(left, wire.PIECE))
        yield head + payload
        head, left = b"", left - len(payload)


async def _whole_frame(reader: wire.Reader) -> bytes:
    """etcd's next frame, with those that continue its headers: nothing may come between them."""
    whole = bytearray()
    while True:
        head = await reader.readexactly(9)
        size = int.from_bytes(head[:3])
        if len(whole) + len(head) + size > _FRAME_BYTES:
            raise wire.Malformed("the header block is too large")
        whole += head + await reader.readexactly(size)
        if head[3] not in (_HEADERS, _CONTINUATION) or head[4] & _END_HEADERS:
            return bytes(whole)


async def refuse(reader: wire.Reader, writer: wire.Writer, reason: str) -> None:
    """Answer the first call with UNAVAILABLE. Any status passes a load balancer's health check."""
    writer.write(_frame(_SETTINGS) + _frame(_SETTINGS, _ACK))
    async with asyncio.timeout(_CLIENT_SECONDS):
        while (frame := await reader.readexactly(9))[3] != _HEADERS:
            async for _ in _in_pieces(frame, reader):
                pass
        opening = _field(":status", "200") + _field("content-type", "application/grpc")
        writer.write(_status(_stream(frame), opening, reason) + _goaway(_stream(frame)))
        while await reader.read(wire.PIECE):  # to close with bytes unread would reset
            pass


def _status(stream: int, opening: bytes, reason: str) -> bytes:
    fields = opening + _field("grpc-status", "14") + _field("grpc-message", reason)
    return _frame(_HEADERS, _END_STREAM | _END_HEADERS, stream, fields)


def _field(name: str, value: str) -> bytes:
    """A short literal that leaves the table of HPACK as it is (RFC 7541, 6.2.2)."""
    return b"\0%c%b%c%b" % (len(name), name.encode(), len(value), value.encode())


def _goaway(last_stream: int) -> bytes:
    return _frame(_GOAWAY, payload=last_stream.to_bytes(4) + bytes(4))


def _frame(kind: int, flags: int = 0, stream: int = 0, payload: bytes = b"") -> bytes:
    return len(payload).to_bytes(3) + bytes((kind, flags)) + stream.to_bytes(4) + payload


def _stream(frame: bytes) -> int:
    return int.from_bytes(frame[5:9])
