"""HTTP/1.1 on the launcher's connections.

h11 parses every head, and decodes every body that has no ``Content-Length``. That takes longer than
etcd needs for a whole request, so a head isn't parsed again if only its length has changed.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import json
import re
import socket
import ssl
from collections.abc import AsyncIterator, Callable, Iterable
from http import HTTPStatus
from typing import Any, NamedTuple

import h11

from quorumshift.launcher.channel import PIECE, Channel, ClientQueue

Headers = Iterable[tuple[bytes, bytes]]
"""The names are in lower case."""
CLIENT_SECONDS = 30.0
"""How long a client has to introduce itself, to finish a head, and to send a body."""
_CONNECT_SECONDS = 2.0
_IDLE_CONNECTIONS = 64
"""The most idle connections that are kept for one address."""
_CACHED_HEADS, _CACHED_HEAD_BYTES = 1024, 2048
_END_OF_HEAD = re.compile(rb"\n\r?\n")
_LENGTH = re.compile(rb"\r\n[Cc]ontent-[Ll]ength: (\d{1,18})(?=\r\n[^ \t])")
_CHUNKED = b"transfer-encoding: chunked\r\n"
_NOT_PASSED_ON = frozenset(
    {b"connection", b"expect", b"http2-settings", b"keep-alive", b"trailer", b"upgrade"}
    | {b"content-length", b"transfer-encoding"}
)
"""The headers that apply to only one connection (RFC 9110, 7.6.1)."""


class Malformed(OSError):
    """The received bytes are not HTTP/1.1, or exceed a size limit."""


class NotSent(OSError):
    """No connection could be opened, so the request has had no effect."""


class NotTrusted(NotSent):
    """The server's certificate could not be verified."""


BROKEN = (OSError, EOFError)
"""What reading from a connection, or writing to it, may raise."""


class Head(NamedTuple):
    """The start of a request or a response."""

    length: int | None
    """The value of ``Content-Length``, which isn't in ``headers``."""
    is_chunked: bool
    is_last: bool
    """Whether the connection ends after this request and its response."""
    first_line: bytes
    headers: tuple[tuple[bytes, bytes], ...]
    passed_on: bytes
    """The first line and the headers that a proxy passes on."""
    method: bytes = b""
    path: str = ""
    """The request's target, without its query."""
    status: int = 0

    def with_body(self, body: bytes) -> bytes:
        """Return the whole message to pass on."""
        return b"%bcontent-length: %d\r\n\r\n%b" % (self.passed_on, len(body), body)


def encode_headers(headers: Headers) -> bytes:
    """Return the headers' lines."""
    return b"".join(b"%b: %b\r\n" % pair for pair in headers)


def parse_head(role: Any, raw: bytes) -> Head:
    """Parse a head that an ``h11.SERVER`` or ``h11.CLIENT`` received. Raises :class:`Malformed`."""
    if len(raw) > _CACHED_HEAD_BYTES:
        return _parse(role, raw)
    if not (length := _LENGTH.search(raw)):
        return _parse_cached(role, raw)
    head = _parse_cached(role, raw[: length.start()] + raw[length.end() :])
    if head.length is not None or head.is_chunked:  # h11 decides between the two
        return _parse(role, raw)
    return Head(int(length[1]), *head[1:])


def _parse(role: Any, raw: bytes) -> Head:
    parser = h11.Connection(role, PIECE)
    if role is h11.CLIENT:
        parser.send(h11.Request(method="GET", target="/", headers=[("host", "")]))
    parser.receive_data(raw)
    event = _next_event(parser)
    if isinstance(event, h11.Request):
        first_line = b"%b %b HTTP/%b\r\n" % (event.method, event.target, event.http_version)
        details = event.method, event.target.decode().partition("?")[0], 0
    else:
        first_line = b"HTTP/1.1 %d %b\r\n" % (event.status_code, event.reason)
        details = b"", "", event.status_code
    values = dict(event.headers)
    is_chunked = b"transfer-encoding" in values
    length = None if is_chunked else values.get(b"content-length")
    return Head(
        None if length is None else int(length),
        is_chunked,
        event.http_version < b"1.1" or b"close" in values.get(b"connection", b"").lower(),
        first_line,
        tuple(pair for pair in event.headers if pair[0] != b"content-length"),
        first_line + encode_headers(_list_passed_on(event.headers)),
        *details,
    )


_parse_cached = functools.lru_cache(_CACHED_HEADS)(_parse)


def _list_passed_on(headers: Headers) -> list[tuple[bytes, bytes]]:
    return [pair for pair in headers if pair[0] not in _NOT_PASSED_ON]


def _next_event(parser: h11.Connection) -> Any:
    try:
        return parser.next_event()
    except h11.ProtocolError as error:
        raise Malformed(str(error)[:200]) from None


class _Connection:
    """One end of a connection. Each coroutine raises one of :data:`BROKEN`."""

    def __init__(self, channel: Channel) -> None:
        self.channel = channel
        self.has_read_body = False
        self.is_closing = False
        """Whether the connection ends after the current request."""
        self._bytes_left = 0
        self._decoder: h11.Connection | None = None

    async def read_piece(self) -> bytes:
        """Return the next piece of the body. It's empty only at the end."""
        while not (piece := self.take_piece()) and not self.has_read_body:
            await self._receive_body()
        return piece

    def take_piece(self) -> bytes:
        """Return as much of the body as has arrived."""
        if self._decoder:
            return self._decode(self._decoder)
        piece = self.channel.take(self._bytes_left)
        self._bytes_left -= len(piece)
        self.has_read_body = not self._bytes_left
        return piece

    async def pieces(self) -> AsyncIterator[bytes]:
        """Yield the body, piece by piece."""
        while piece := await self.read_piece():
            yield piece

    async def body(self, limit: int, note_size: Callable[[int], object] = int) -> bytes:
        """Return the whole body, which may have at most ``limit`` bytes. ``note_size`` gets its
        size as it grows."""
        body = bytearray()
        while not self.has_read_body:
            body += await self.read_piece()
            if len(body) > limit:
                raise Malformed(f"the body exceeds {limit:,} bytes")
            note_size(len(body))
        return bytes(body)

    async def _receive_body(self) -> None:
        if self._decoder and isinstance(self.channel.read_error, EOFError):
            self._decoder.receive_data(b"")  # this may be how the body ends
        else:
            await self.channel.receive()

    def _decode(self, decoder: h11.Connection) -> bytes:
        if self.channel.received:
            decoder.receive_data(self.channel.take(len(self.channel.received)))
        pieces = []
        while isinstance(event := _next_event(decoder), h11.Data):
            pieces.append(event.data)
        if isinstance(event, h11.EndOfMessage):
            self.channel.received, _ = decoder.trailing_data
            self._decoder, self.has_read_body = None, True
        return b"".join(pieces)

    async def _read_head(self, role: Any) -> Head:
        channel = self.channel
        while not (end := _END_OF_HEAD.search(channel.received)):
            if len(channel.received) > PIECE or b"" < channel.received < b"!":
                raise Malformed("the head is too long, or is not HTTP")
            await channel.receive()
        head = parse_head(role, channel.take(end.end()))
        self.is_closing, self.has_read_body = head.is_last, False
        self._bytes_left = head.length or 0
        if head.is_chunked or (head.length is None and head.status >= HTTPStatus.OK):
            self._decoder = decoder = h11.Connection(h11.CLIENT, PIECE)
            decoder.receive_data(b"HTTP/1.1 200\r\n%b\r\n" % (_CHUNKED * head.is_chunked))
            decoder.next_event()
        return head


class Incoming(_Connection):
    """A client's connection."""

    _head: Head | None = None
    _has_continued = False

    async def request(self) -> Head:
        """Return the head of the next request. A connection may be idle between requests."""
        self._head, self._has_continued = None, False
        while not self.channel.received:
            await self.channel.receive()
        if _END_OF_HEAD.search(self.channel.received):  # a timer is too costly for every request
            self._head = await self._read_head(h11.SERVER)
        else:
            async with asyncio.timeout(CLIENT_SECONDS):
                self._head = await self._read_head(h11.SERVER)
        return self._head

    async def body(self, limit: int, note_size: Callable[[int], object] = int) -> bytes:
        """Like :meth:`_Connection.body`, with a deadline."""
        try:
            async with asyncio.timeout(CLIENT_SECONDS):
                return await super().body(limit, note_size)
        except TimeoutError:
            raise Malformed(f"the body did not arrive within {CLIENT_SECONDS:.0f} s") from None

    async def _receive_body(self) -> None:
        if not self._has_continued and self._head:
            self._has_continued = True
            if dict(self._head.headers).get(b"expect", b"").lower() == b"100-continue":
                self.channel.write(b"HTTP/1.1 100 Continue\r\n\r\n")
        await super()._receive_body()

    def respond(self, start: bytes, body: bytes) -> None:
        """Send a whole response. ``start`` is its first line and headers."""
        is_head = self._head and self._head.method == b"HEAD"
        self.channel.write(self._end_head(start, len(body)) + (b"" if is_head else body))

    def respond_json(self, status: int, body: object) -> None:
        """Send a whole response with a JSON body."""
        start = f"HTTP/1.1 {status} {HTTPStatus(status).phrase}\r\n"
        self.respond(
            f"{start}content-type: application/json\r\n".encode(), json.dumps(body).encode()
        )

    async def pass_on(self, head: Head, first_piece: bytes, server: Outgoing) -> None:
        """Send a server's response without ever holding its whole body."""
        channel, piece = self.channel, first_piece
        length = len(piece) if server.has_read_body else head.length
        start = self._end_head(head.passed_on, length)
        while True:
            if length is None:
                chunk = b"%x\r\n%b\r\n" % (len(piece), piece) if piece else b""
                piece = chunk + b"0\r\n\r\n" * server.has_read_body
            channel.write(start + piece)
            if server.has_read_body:
                return
            await channel.drain()
            start, piece = b"", await server.read_piece()

    def _end_head(self, start: bytes, length: int | None) -> bytes:
        framing = _CHUNKED if length is None else b"content-length: %d\r\n" % length
        return b"%b%b%b\r\n" % (start, framing, b"connection: close\r\n" * self.is_closing)


class Outgoing(_Connection):
    """A connection to a server."""

    @property
    def is_reusable(self) -> bool:
        """Whether the last response is complete, and another request may follow."""
        channel = self.channel
        has_leftovers = channel.received or channel.unsent or channel.read_error
        return self.has_read_body and not (self.is_closing or has_leftovers)

    async def ask(self, method: str, target: str, headers: Headers, body: bytes) -> Head:
        """Send a request, and return the head of its response."""
        sized = [*_list_passed_on(headers), (b"content-length", b"%d" % len(body))]
        try:
            request = h11.Request(method=method, target=target, headers=sized)
        except h11.ProtocolError as error:
            raise Malformed(str(error)[:200]) from None
        return await self.send(h11.Connection(h11.CLIENT).send(request) + body)

    async def send(self, message: bytes) -> Head:
        """Like :meth:`ask`, for a request that's already encoded."""
        self.has_read_body = False
        self.channel.write(message)
        while (head := await self._read_head(h11.CLIENT)).status < HTTPStatus.OK:
            pass  # 100 Continue and the like
        return head


class Connections:
    """One caller's reusable connections to one port of any task.

    With a ``queue``, the caller is a client, and keeps only its connection to the latest address.
    """

    def __init__(
        self, port: int, tls: ssl.SSLContext | None = None, queue: ClientQueue | None = None
    ) -> None:
        self._port = port
        self._tls = tls
        self._queue = queue
        self._idle: dict[str, list[Outgoing]] = {}

    async def open(self, address: str) -> Channel:
        """Return a new connection, which the caller closes. Raises :class:`NotSent`."""
        try:
            with contextlib.ExitStack() as on_failure:
                channel = Channel(socket.socket(), self._queue)
                on_failure.callback(channel.close)
                await channel.connect(address, self._port, _CONNECT_SECONDS)
                if self._tls:
                    await channel.start_tls(self._tls, address, _CONNECT_SECONDS)
                on_failure.pop_all()
        except ssl.SSLCertVerificationError as error:
            raise NotTrusted(f"cannot verify {address}: {error.verify_message}") from None
        except OSError as error:
            raise NotSent(f"{address} cannot be reached: {str(error) or 'timeout'}") from None
        return channel

    async def borrow(self, address: str) -> Outgoing:
        """Return a connection for one request, and then :meth:`give_back`. Raises
        :class:`NotSent`."""
        idle = self._idle.get(address)
        while idle:
            if (server := idle.pop()).is_reusable:
                return server
            server.channel.close()
        self._close_unused()
        return Outgoing(await self.open(address))

    def give_back(self, address: str, server: Outgoing) -> None:
        """Keep a connection if its whole response was read, and otherwise close it."""
        idle = self._idle.setdefault(address, [])
        if server.is_reusable and len(idle) < _IDLE_CONNECTIONS:
            idle.append(server)
        else:
            server.channel.close()

    @contextlib.asynccontextmanager
    async def to(self, address: str) -> AsyncIterator[Outgoing]:
        """Borrow a connection for the duration of a ``with`` block."""
        server = await self.borrow(address)
        try:
            yield server
        finally:
            self.give_back(address, server)

    def _close_unused(self) -> None:
        """Without this, the connections to a stopped task would stay forever."""
        for address, idle in list(self._idle.items()):
            if self._queue or not any(server.is_reusable for server in idle):
                self._close(address)

    def _close(self, address: str) -> None:
        for server in self._idle.pop(address):
            server.channel.close()

    def close(self) -> None:
        """Close the idle connections."""
        for address in list(self._idle):
            self._close(address)
