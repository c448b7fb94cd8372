"""HTTP/1.1 on asyncio's streams, as far as the launcher needs it (RFC 9112)."""

from __future__ import annotations

import asyncio
import contextlib
import json
import ssl
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass
from http import HTTPStatus

Reader = asyncio.StreamReader
Writer = asyncio.StreamWriter
PIECE = 65536
_CONNECT_SECONDS = 2.0
_IDLE_CONNECTIONS = 64
"""The most idle connections that are kept for one address."""


class Malformed(Exception):
    """The received bytes are not HTTP/1.1, or exceed a size limit."""


class NotSent(OSError):
    """No connection could be opened, so the request has had no effect."""


BROKEN = (OSError, EOFError, Malformed)
"""What reading from a connection, or writing to it, may raise."""


@dataclass(frozen=True, slots=True)
class Head:
    """The first line and the headers of a request or a response."""

    line: str
    headers: tuple[tuple[str, str], ...] = ()

    @property
    def target(self) -> str:
        """A request's path, or a response's status."""
        return self.line.split(" ")[1].partition("?")[0]

    @property
    def closes(self) -> bool:
        """Whether the connection ends after this exchange."""
        return "close" in self.get("connection").lower() or "HTTP/1.0" in self.line

    def get(self, name: str) -> str:
        """The values of a header, whose ``name`` is in small letters; empty: there is none."""
        return ",".join(value for key, value in self.headers if key.lower() == name)

    def replaced(self, **headers: str) -> Head:
        """Return a copy with these headers (``_`` stands for ``-``). An empty value removes one."""
        new = {name.replace("_", "-"): value for name, value in headers.items()}
        kept = [pair for pair in self.headers if pair[0].lower() not in new]
        return Head(self.line, (*kept, *(pair for pair in new.items() if pair[1])))

    def encode(self) -> bytes:
        """Encode the start line and headers for sending."""
        lines = (self.line, *(f"{name}: {value}" for name, value in self.headers), "", "")
        return "\r\n".join(lines).encode("latin-1")

    def with_body(self, body: bytes) -> bytes:
        """Encode the whole message, with this body."""
        sized = self.replaced(content_length=str(len(body)), transfer_encoding="", expect="")
        return sized.encode() + body


async def read_head(reader: Reader, first: bytes = b"") -> Head:
    """Read the next head; ``first``: its bytes that were already read. Raises a :data:`BROKEN`."""
    line, *rest = (first + await _until(reader, b"\r\n\r\n"))[:-4].decode("latin-1").split("\r\n")
    pairs = [each.partition(":") for each in rest]
    if line.count(" ") < 2 or not all(colon for _, colon, _ in pairs):
        raise Malformed("this is not HTTP/1.1")
    return Head(line, tuple((name, value.strip()) for name, _, value in pairs))


async def read_pieces(head: Head, reader: Reader) -> AsyncIterator[bytes]:
    """The body that follows ``head``, piece by piece. Raises one of :data:`BROKEN`."""
    chunked = "chunked" in head.get("transfer-encoding").lower()
    while True:
        if chunked:
            size = left = _size((await _until(reader, b"\r\n")).partition(b";")[0], 16)
        else:
            size = left = _size(head.get("content-length") or "0", 10)
        while left:
            piece = await reader.readexactly(min(left, PIECE))
            left -= len(piece)
            yield piece
        while chunked and await _until(reader, b"\r\n") != b"\r\n":  # the chunk's end, or trailers
            pass
        if not (chunked and size):
            return


async def read_body(head: Head, reader: Reader, limit: int) -> bytes:
    """The whole body, of ``limit`` bytes at most. Raises one of :data:`BROKEN`."""
    body = bytearray()
    async for piece in read_pieces(head, reader):
        body += piece
        if len(body) > limit:
            raise Malformed(f"the body has more than {limit:,} bytes")
    return bytes(body)


def json_response(status: int, body: object, *, close: bool = False) -> bytes:
    """Encode a complete HTTP response with a JSON body."""
    head = Head(f"HTTP/1.1 {status} {HTTPStatus(status).phrase}").replaced(
        content_type="application/json", connection="close" if close else ""
    )
    return head.with_body(json.dumps(body).encode())


async def serve(
    address: str, port: int, handle: Callable[[Reader, Writer], Awaitable[None]]
) -> asyncio.Server:
    """Listen, and pass each connection to ``handle``. A broken one is closed silently."""

    async def connected(reader: Reader, writer: Writer) -> None:
        with contextlib.closing(writer), contextlib.suppress(*BROKEN, asyncio.CancelledError):
            await handle(reader, writer)

    return await asyncio.start_server(connected, address, port, backlog=1024)


class Connections:
    """A pool of reusable connections to one port of any task."""

    def __init__(self, port: int, tls: ssl.SSLContext | None = None) -> None:
        self._port = port
        self._tls = tls
        self._idle: dict[str, list[tuple[Reader, Writer]]] = defaultdict(list)

    async def open(self, address: str) -> tuple[Reader, Writer]:
        """A new connection, which the caller closes. Raises :class:`NotSent`."""
        try:
            async with asyncio.timeout(_CONNECT_SECONDS):
                return await asyncio.open_connection(address, self._port, ssl=self._tls)
        except OSError as error:
            raise NotSent(f"{address} cannot be reached: {str(error) or 'timeout'}") from None

    @contextlib.asynccontextmanager
    async def exchange(self, address: str, request: bytes) -> AsyncIterator[tuple[Head, Reader]]:
        """Send a request, and give the head of its response. The caller reads the whole body, or
        raises. Raises :class:`NotSent`, or another one of :data:`BROKEN`."""
        reader, writer = self._take(address) or await self.open(address)
        try:
            writer.write(request)
            head = await read_head(reader)
            yield head, reader
        except BaseException:
            writer.close()
            raise
        if head.closes or len(self._idle[address]) >= _IDLE_CONNECTIONS:
            writer.close()
        else:
            self._idle[address].append((reader, writer))

    def _take(self, address: str) -> tuple[Reader, Writer] | None:
        for other in self._idle.keys() - {address}:
            self._prune(other, 0)  # else connections to a stopped task would stay forever
        self._prune(address, -1)
        return self._idle[address].pop() if self._idle[address] else None

    def _prune(self, address: str, end: int) -> None:
        """Close idle connections that the other side has closed, from one end of the list."""
        idle = self._idle[address]
        while idle and (idle[end][0].at_eof() or idle[end][1].is_closing()):
            idle.pop(end)[1].close()
        if not idle:
            del self._idle[address]

    def close(self) -> None:
        """Close the idle connections."""
        while self._idle:
            for _, writer in self._idle.popitem()[1]:
                writer.close()


async def _until(reader: Reader, end: bytes) -> bytes:
    try:
        return await reader.readuntil(end)
    except asyncio.LimitOverrunError:
        raise Malformed("the head is too long") from None


def _size(text: str | bytes, base: int) -> int:
    with contextlib.suppress(ValueError):
        if text.strip().isalnum():
            return int(text, base)
    raise Malformed("the body's length is no number")
