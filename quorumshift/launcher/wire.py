"""HTTP/1.1 on asyncio's streams. The library h11 parses and frames every message."""

from __future__ import annotations

import asyncio
import contextlib
import json
import socket
import ssl
from collections import defaultdict
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterable, Iterator
from http import HTTPStatus
from typing import Any, cast

import h11

Reader = asyncio.StreamReader
Writer = asyncio.StreamWriter
Headers = Iterable[tuple[bytes, bytes]]
"""Names are in small letters, as h11 gives them."""
PIECE = 65536
_HEAD_BYTES = 65536
_CONNECT_SECONDS = 2.0
_HANDSHAKE_SECONDS = 10.0
TLS_HANDSHAKE = b"\x16"
"""The first byte that a TLS client sends."""
_IDLE_CONNECTIONS = 64
"""The most idle connections that are kept for one address."""
_OF_ONE_HOP = frozenset(
    {b"connection", b"expect", b"http2-settings", b"keep-alive", b"trailer", b"upgrade"}
)
_FRAMING = frozenset({b"content-length", b"transfer-encoding"})


class Malformed(Exception):
    """The received bytes are not HTTP/1.1, or exceed a size limit."""


class NotSent(OSError):
    """No connection could be opened, so the request has had no effect."""


class NotTrusted(NotSent):
    """The server's certificate could not be verified."""


BROKEN = (OSError, EOFError, Malformed)
"""What reading from a connection, or writing to it, may raise."""


def path_of(request: h11.Request) -> str:
    """The request's path, without its query."""
    return request.target.decode().partition("?")[0]


def end_to_end(headers: Headers) -> list[tuple[bytes, bytes]]:
    """The headers that a proxy passes on (RFC 9110, 7.6.1)."""
    return [pair for pair in headers if pair[0] not in _OF_ONE_HOP]


def sized(headers: Headers, body: bytes) -> list[tuple[bytes, bytes]]:
    """The headers of a message that has exactly this body."""
    kept = (pair for pair in end_to_end(headers) if pair[0] not in _FRAMING)
    return [*kept, (b"content-length", b"%d" % len(body))]


@contextlib.contextmanager
def _as_malformed() -> Iterator[None]:
    try:
        yield
    except h11.ProtocolError as error:
        raise Malformed(str(error)[:200]) from None


class _Connection:
    """One end of a connection. Each method that reads or sends raises one of :data:`BROKEN`."""

    def __init__(self, role: Any, reader: Reader, writer: Writer) -> None:
        self.reader = reader
        self.writer = writer
        self._http = h11.Connection(role, _HEAD_BYTES)

    @property
    def reusable(self) -> bool:
        """Whether request and response are complete, and another request may follow."""
        return self._http.our_state is self._http.their_state is h11.DONE

    async def pieces(self) -> AsyncGenerator[bytes]:
        """The body that follows the head, piece by piece."""
        if self._http.they_are_waiting_for_100_continue:
            self._send(h11.InformationalResponse(status_code=100, headers=[], reason="Continue"))
        while isinstance(event := await self._receive(), h11.Data):
            yield bytes(event.data)

    async def body(self, limit: int) -> bytes:
        """The whole body, of ``limit`` bytes at most."""
        body = bytearray()
        async for piece in self.pieces():
            body += piece
            if len(body) > limit:
                raise Malformed(f"the body exceeds {limit:,} bytes")
        return bytes(body)

    async def _receive(self) -> Any:
        with _as_malformed():
            while (event := self._http.next_event()) is h11.NEED_DATA:
                self._http.receive_data(await self.reader.read(PIECE))
        if isinstance(event, h11.ConnectionClosed):
            raise EOFError("the connection was closed")
        return event

    def _send(self, *events: h11.Event) -> None:
        with _as_malformed():
            self.writer.write(b"".join(self._http.send(event) or b"" for event in events))


class Incoming(_Connection):
    """A client's connection. ``first``: its bytes that were already read."""

    def __init__(self, reader: Reader, writer: Writer, first: bytes = b"") -> None:
        super().__init__(h11.SERVER, reader, writer)
        self.closing = False
        """Whether the next response asks the client to close the connection."""
        self._method = b""
        if first:
            self._http.receive_data(first)

    @property
    def unread(self) -> bytes:
        """What was received after the last head or piece."""
        return self._http.trailing_data[0]

    async def request(self) -> h11.Request:
        """The head of the next request."""
        if self.reusable:
            self._http.start_next_cycle()
        self._method = b""
        request = await self._receive()
        self._method = request.method
        return request

    def respond(self, status: int, headers: Headers, body: bytes) -> None:
        """Send a whole response."""
        data = [] if self._method == b"HEAD" else [h11.Data(body)]
        self._send(self._head(status, sized(headers, body)), *data, h11.EndOfMessage())

    def respond_json(self, status: int, body: object) -> None:
        """Send a whole response with a JSON body."""
        self.respond(status, [(b"content-type", b"application/json")], json.dumps(body).encode())

    async def stream(self, status: int, headers: Headers, pieces: AsyncIterator[bytes]) -> None:
        """Send a response whose body is never held whole."""
        head = [self._head(status, end_to_end(headers))]
        async for piece in pieces:
            self._send(*head, h11.Data(piece))
            head = []
            await self.writer.drain()
        self._send(*head, h11.EndOfMessage())

    def _head(self, status: int, headers: Headers) -> h11.Response:
        closing = [(b"connection", b"close")] if self.closing else []
        reason = _REASONS.get(status, "")
        return h11.Response(status_code=status, headers=[*headers, *closing], reason=reason)


_REASONS = {status.value: status.phrase for status in HTTPStatus}


class Outgoing(_Connection):
    """A connection to a server."""

    def __init__(self, reader: Reader, writer: Writer) -> None:
        super().__init__(h11.CLIENT, reader, writer)

    @property
    def closed(self) -> bool:
        """Whether the server is known to have closed it."""
        return self.reader.at_eof() or self.writer.is_closing()

    async def ask(self, method: str, target: str, headers: Headers, body: bytes) -> h11.Response:
        """Send a request, and return the head of its response."""
        if self.reusable:
            self._http.start_next_cycle()
        with _as_malformed():
            request = h11.Request(method=method, target=target, headers=sized(headers, body))
        self._send(request, h11.Data(body), h11.EndOfMessage())
        while not isinstance(response := await self._receive(), h11.Response):
            pass  # 100 Continue and the like
        return response


async def serve(
    address: str,
    port: int,
    handle: Callable[[Reader, Writer], Awaitable[None]],
    tls: ssl.SSLContext | None = None,
) -> asyncio.Server:
    """Listen, and pass each connection to ``handle``. A broken one is closed silently. With
    ``tls``, the port accepts both TLS and plain text; see :func:`is_encrypted`."""

    async def connected(reader: Reader, writer: Writer) -> None:
        with contextlib.closing(writer), contextlib.suppress(*BROKEN, asyncio.CancelledError):
            if tls:
                await _start_tls_on_request(writer, tls)
            await handle(reader, writer)

    return await asyncio.start_server(connected, address, port, backlog=1024)


async def _start_tls_on_request(writer: Writer, tls: ssl.SSLContext) -> None:
    """Wait for the client's first byte without consuming it, and start TLS if it asks for that."""
    loop, is_readable = asyncio.get_running_loop(), asyncio.Event()
    transport = cast("asyncio.Transport", writer.transport)
    transport.pause_reading()
    with writer.get_extra_info("socket").dup() as duplicate:  # the transport owns the original
        loop.add_reader(duplicate, is_readable.set)
        try:
            await is_readable.wait()
        finally:
            loop.remove_reader(duplicate)
        first_byte = duplicate.recv(1, socket.MSG_PEEK)
    if first_byte == TLS_HANDSHAKE:
        await writer.start_tls(tls, ssl_handshake_timeout=_HANDSHAKE_SECONDS)
    else:
        transport.resume_reading()


def is_encrypted(writer: Writer) -> bool:
    """Whether this connection uses TLS."""
    return writer.get_extra_info("ssl_object") is not None


class Connections:
    """One caller's reusable connections to one port of any task."""

    def __init__(self, port: int, tls: ssl.SSLContext | None = None) -> None:
        self._port = port
        self._tls = tls
        self._idle: dict[str, list[Outgoing]] = defaultdict(list)

    async def open(self, address: str) -> tuple[Reader, Writer]:
        """A new connection, which the caller closes. Raises :class:`NotSent`."""
        try:
            async with asyncio.timeout(_CONNECT_SECONDS):
                return await asyncio.open_connection(address, self._port, ssl=self._tls)
        except ssl.SSLCertVerificationError as error:
            raise NotTrusted(f"cannot verify {address}: {error.verify_message}") from None
        except OSError as error:
            raise NotSent(f"{address} cannot be reached: {str(error) or 'timeout'}") from None

    @contextlib.asynccontextmanager
    async def to(self, address: str) -> AsyncIterator[Outgoing]:
        """A connection for one request. It is used again only if the whole response was read.
        Raises :class:`NotSent`."""
        server = self._take(address) or Outgoing(*await self.open(address))
        try:
            yield server
        finally:
            if server.reusable and len(self._idle[address]) < _IDLE_CONNECTIONS:
                self._idle[address].append(server)
            else:
                server.writer.close()

    def _take(self, address: str) -> Outgoing | None:
        for other in self._idle.keys() - {address}:
            self._prune(other, 0)  # else connections to a stopped task would stay forever
        self._prune(address, -1)
        return self._idle[address].pop() if self._idle[address] else None

    def _prune(self, address: str, end: int) -> None:
        """Close idle connections that the other side has closed, from one end of the list."""
        idle = self._idle[address]
        while idle and idle[end].closed:
            idle.pop(end).writer.close()
        if not idle:
            del self._idle[address]

    def close(self) -> None:
        """Close the idle connections."""
        while self._idle:
            for server in self._idle.popitem()[1]:
                server.writer.close()
