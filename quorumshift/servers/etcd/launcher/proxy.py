"""The users' port of a task: it takes every request to the leader, whatever this task's own role.

The first bytes of a connection say what it is. JSON requests are routed one by one. A gRPC
connection is relayed whole, and gets a GOAWAY when another member leads: its client then sends new
calls over a new connection, before the old leader is removed. A TLS connection is relayed unread,
so etcd itself checks the client's certificate.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
import re
from collections.abc import Coroutine, Sequence
from dataclasses import dataclass
from typing import Any

from quorumshift.launcher import wire
from quorumshift.launcher.task import Certificate, Task
from quorumshift.servers.etcd.launcher.client import (
    CALM_SECONDS,
    Gateway,
    Invalid,
    Leader,
    NoAnswer,
    View,
)

HEALTH_PATH = "/livez"
"""Answered by the launcher itself, with a quorum or without."""
_REQUEST_BYTES = 16 << 20
"""etcd advises requests of at most 10 MiB, and base64 adds a third."""
_LEADER_SECONDS = 2.5
_GREETING_SECONDS = 1.5
"""With the wait for a leader, less than a load balancer gives its gRPC health check."""
_NO_MEMBER = "no member of etcd answers"


class Proxy:
    """Serves ``task.service_port``."""

    def __init__(self, task: Task, view: View, certificate: Certificate | None = None) -> None:
        self._task = task
        self._view = view
        tls1, tls2 = (
            certificate.client(protocol, anonymous=True) if certificate else None
            for protocol in ("http/1.1", "h2")
        )
        self._raw = wire.Connections(task.raft_port)
        self._http1 = wire.Connections(task.raft_port, tls1)
        self._http2 = wire.Connections(task.raft_port, tls2)
        self._forwarder = Forwarder(view, self._http1, Gateway(task.raft_port, tls1))
        self._draining = asyncio.Event()
        self._requests = 0

    async def listen(self) -> asyncio.Server:
        """Open the port."""
        return await wire.serve(self._task.address, self._task.service_port, self._serve)

    async def drain(self) -> None:
        """Ask clients to leave, and return when no JSON request is in progress."""
        self._draining.set()
        while True:
            await asyncio.sleep(CALM_SECONDS)
            if not self._requests:
                return

    async def _serve(self, reader: wire.Reader, writer: wire.Writer) -> None:
        first = await reader.readexactly(2)
        if first == PREFACE[:2]:
            await self._grpc(first + await reader.readexactly(len(PREFACE) - 2), reader, writer)
        elif first[0] == 0x16:  # a TLS handshake
            await self._tunnel(self._raw, first, reader, writer)
        else:
            try:
                while await self._request(await wire.read_head(reader, first), reader, writer):
                    first = b""
                    await writer.drain()
            except wire.Malformed as error:
                writer.write(wire.json_response(400, {"error": str(error)}, close=True))

    async def _request(self, head: wire.Head, reader: wire.Reader, writer: wire.Writer) -> bool:
        """Answer one request; return whether another may follow."""
        close = head.closes or self._draining.is_set()
        routed = head.target.startswith(PATHS) and head.line.startswith("POST ")
        if head.target == HEALTH_PATH:
            await wire.read_body(head, reader, _REQUEST_BYTES)
            healthy = not self._draining.is_set()
            writer.write(wire.json_response(200 if healthy else 503, healthy, close=close))
        elif routed and head.line.endswith("1.1") and not self._view.locked_out:
            if head.get("expect"):
                writer.write(b"HTTP/1.1 100 Continue\r\n\r\n")
            body = await wire.read_body(head, reader, _REQUEST_BYTES)
            self._requests += 1
            try:
                await self._forwarder.forward(head, body, writer, close)
            finally:
                self._requests -= 1
        else:  # a watch, a lock, a snapshot: it may last
            last = head if head.get("upgrade") else head.replaced(connection="close")
            if not await self._tunnel(self._http1, last.encode(), reader, writer):
                writer.write(wire.json_response(503, {"error": _NO_MEMBER}, close=True))
            return False
        return not close

    async def _connect(
        self, connections: wire.Connections
    ) -> tuple[str, Leader | None, wire.Reader, wire.Writer] | None:
        """A connection to the leader, or else to any voter; ``None``: nobody takes one."""
        view = self._view
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(0 if view.locked_out else _LEADER_SECONDS):
                while True:
                    if leader := await view.find_leader(None):
                        try:
                            return leader.address, leader, *await connections.open(leader.address)
                        except wire.NotSent:
                            view.doubt(leader)
        with contextlib.suppress(wire.NotSent):
            if address := view.responder:
                return address, None, *await connections.open(address)
        return None

    async def _tunnel(
        self, connections: wire.Connections, first: bytes, reader: wire.Reader, writer: wire.Writer
    ) -> bool:
        """Relay bytes until one side ends; ``False``: there is no other side."""
        if (connected := await self._connect(connections)) is None:
            return False
        address, _, answers, upstream = connected
        with contextlib.closing(upstream):
            upstream.write(first)
            await _first_of(_copy(reader, upstream), _copy(answers, writer), self._removal(address))
        return True

    async def _grpc(self, preface: bytes, reader: wire.Reader, writer: wire.Writer) -> None:
        if (connected := await self._connect(self._http2)) is None:
            return await refuse(reader, writer, _NO_MEMBER)
        address, leader, answers, upstream = connected
        relay = Relay(writer)

        async def send_away() -> None:
            moved = leader.superseded.wait() if leader else self._view.find_leader(None)
            # A client that comes during the drain would only come back at once.
            await _first_of(moved, *([] if self._draining.is_set() else [self._draining.wait()]))
            relay.send_away()
            await asyncio.Event().wait()

        with contextlib.closing(upstream):
            upstream.write(preface)
            try:
                # Its SETTINGS. A frozen member must not make this task fail its health check.
                writer.write(await asyncio.wait_for(read_frame(answers), _GREETING_SECONDS))
            except wire.BROKEN:
                return await refuse(reader, writer, _NO_MEMBER)
            try:
                frames = relay.requests(reader, upstream), relay.answers(answers)
                return await _first_of(*frames, send_away(), self._removal(address))
            finally:
                relay.end()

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


class _Retry(Exception):
    """The request has had no effect."""


class _Unknown(Exception):
    """The request may have had its effect."""


@dataclass(frozen=True, slots=True)
class _Request:
    head: wire.Head
    body: bytes
    client: wire.Writer
    close: bool

    def answer(self, status: int, body: object) -> None:
        self.client.write(wire.json_response(status, body, close=self.close))

    def fail(self, reason: str) -> None:
        self.answer(503, {"error": reason, "code": _UNAVAILABLE, "message": reason})


class Forwarder:
    """Forwards JSON requests. ``connections`` and ``gateway`` do not use the launcher's
    identity."""

    def __init__(self, view: View, connections: wire.Connections, gateway: Gateway) -> None:
        self._view = view
        self._connections = connections
        self._gateway = gateway
        self._revision = 0
        """The revision of a response that was forwarded: every later write has a higher one."""

    async def forward(self, head: wire.Head, body: bytes, client: wire.Writer, close: bool) -> None:
        """Answer the request. Raises one of ``wire.BROKEN`` if an answer breaks off half-way."""
        request = _Request(head.replaced(connection=""), body, client, close)
        clock = asyncio.get_running_loop().time
        deadline, pause = clock() + _RETRY_SECONDS, _PAUSE_SECONDS
        reason = "no member of etcd leads"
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
        return request.fail(f"not served within {_RETRY_SECONDS:.0f} s: {reason}")

    async def _try(self, request: _Request, leader: Leader) -> None:
        reads, before = request.head.target == _READ, self._revision
        sent, answering = request.head.with_body(request.body), False
        try:
            async with asyncio.timeout(_ANSWER_SECONDS) as limit:
                with leader.trying(limit, 0.0 if reads else _RETRY_SECONDS):
                    async with self._connections.exchange(leader.address, sent) as (head, reader):
                        if not head.target.startswith("5"):
                            answering = True
                            return await self._pass_on(request, leader, head, reader)
                        error = await wire.read_body(head, reader, _ERROR_BYTES)
        except wire.NotSent as unsent:
            raise _Retry(str(unsent)) from None
        except wire.BROKEN as broken:
            if answering:
                raise
            reason = f"the leader {leader.address} did not answer"
            if reads:
                raise _Retry(reason) from None
            self._view.doubt(leader)
            # After a timeout the leader may live, and pass the write on at any time.
            if request.head.target != _PUT or isinstance(broken, TimeoutError):
                raise _Unknown(reason) from None
            return await self._settle(request, leader, before)
        if reads or any(words in error for words in _NOT_APPLIED):
            raise _Retry(f"the leader {leader.address} answered {error.decode(errors='replace')}")
        request.client.write(_for_client(head, request).with_body(error))
        return None

    async def _pass_on(
        self, request: _Request, leader: Leader, head: wire.Head, reader: wire.Reader
    ) -> None:
        """Pass the answer on. A long one is never held whole."""
        client, ours = request.client, _for_client(head, request)
        if not head.get("transfer-encoding"):
            body = await wire.read_body(head, reader, int(head.get("content-length") or 0))
            self._note(body, leader)
            client.write(ours.with_body(body))
            return
        client.write(ours.encode())
        first = True
        async for piece in wire.read_pieces(head, reader):
            if first:
                self._note(piece, leader)
                first = False
            client.write(b"%x\r\n%b\r\n" % (len(piece), piece))
            await client.drain()
        client.write(b"0\r\n\r\n")

    def _note(self, answer: bytes, leader: Leader) -> None:
        if header := _HEADER.search(answer, 0, 256):
            self._revision = int(header[1])
            if int(header[2]) > leader.term:
                self._view.doubt(leader)

    async def _settle(self, request: _Request, dead: Leader, before: int) -> None:
        """Decide a put whose connection broke; ``before``: a revision from before it was sent."""
        unknown = _Unknown(f"the leader {dead.address} died")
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
        except (NoAnswer, Invalid, TimeoutError, ValueError, LookupError, TypeError):
            raise unknown from None
        if not done.get("succeeded"):
            raise unknown
        request.answer(200, {"header": done["header"]})

    async def _history(self, request: _Request, leader: Leader, key: str, before: int) -> list[Any]:
        """The key's entry at each revision after ``before`` at which it existed."""
        now = await self._txn(request, leader, [{"request_range": {"key": key}}])
        newest = int(now["header"]["revision"])
        if not 0 <= newest - before <= _REVISIONS:
            raise LookupError("the history is too long, or another cluster's")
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
        self, request: _Request, leader: Leader, then: Sequence[Any], when: Sequence[Any] = ()
    ) -> Any:
        """A transaction with the client's own headers, and so with its rights."""
        head = wire.Head("POST /v3/kv/txn HTTP/1.1", request.head.headers)
        body = json.dumps({"compare": when, "success": then}).encode()
        return await self._gateway.send(leader.address, head, body)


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


def _for_client(head: wire.Head, request: _Request) -> wire.Head:
    return head.replaced(connection="close" if request.close else "", trailer="")


# As much of HTTP/2 (RFC 9113) as it takes to relay a gRPC connection, and to end it well.


PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
_HEADERS, _RST_STREAM, _SETTINGS, _GOAWAY, _CONTINUATION = 1, 3, 4, 7, 9
_END_STREAM, _ACK, _END_HEADERS = 1, 1, 4
_LAST_STREAM = 2**31 - 1
_CLIENT_SECONDS = 2.5


class Relay:
    """One client's connection. It passes whole frames, so ours can go between any two."""

    def __init__(self, client: wire.Writer) -> None:
        self._client = client
        self._streams: set[int] = set()
        """The streams whose response has begun and not ended: watches and leases."""

    async def requests(self, reader: wire.Reader, upstream: wire.Writer) -> None:
        """Pass the client's frames on. Raises one of ``wire.BROKEN`` at their end."""
        while True:
            frame = await read_frame(reader)
            if frame[3] == _RST_STREAM:
                self._streams.discard(_stream(frame))
            upstream.write(frame)
            await upstream.drain()

    async def answers(self, reader: wire.Reader) -> None:
        """Pass the server's frames on. Raises as :meth:`requests` does."""
        while True:
            frame = await read_frame(reader)
            if frame[3] == _HEADERS and not frame[4] & _END_STREAM:
                self._streams.add(_stream(frame))
            elif frame[3] in (_HEADERS, _RST_STREAM):
                self._streams.discard(_stream(frame))
            self._client.write(frame)
            await self._client.drain()

    def send_away(self) -> None:
        """Have the client open another connection for new calls. No call fails by that."""
        self._client.write(_goaway(_LAST_STREAM))

    def end(self) -> None:
        """End open streams with UNAVAILABLE, after which etcd's client resumes a watch. If the
        connection only closed after a GOAWAY, that of 3.5.1 would cancel the watch for good."""
        ends = (_status(stream, b"", "the member has gone") for stream in self._streams)
        self._client.write(b"".join(ends))


async def read_frame(reader: wire.Reader) -> bytes:
    """The next frame, with those that continue its headers: nothing may come between them."""
    whole = b""
    while True:
        head = await reader.readexactly(9)
        whole += head + await reader.readexactly(int.from_bytes(head[:3]))
        if head[3] not in (_HEADERS, _CONTINUATION) or head[4] & _END_HEADERS:
            return whole


async def refuse(reader: wire.Reader, writer: wire.Writer, reason: str) -> None:
    """Answer the first call with UNAVAILABLE. Any status passes a load balancer's health check."""
    writer.write(_frame(_SETTINGS) + _frame(_SETTINGS, _ACK))
    async with asyncio.timeout(_CLIENT_SECONDS):
        while (frame := await read_frame(reader))[3] != _HEADERS:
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
