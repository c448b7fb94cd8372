"""A proxy that terminates TLS for a PostgreSQL that was built without it.

A client's first eight bytes, its *opening*, are a length and a code. They either request encryption
or begin a plaintext message. The proxy handles TLS, and forwards everything else unchanged to the
server's socket (PostgreSQL's documentation, "Message Flow": SSL session encryption).
"""

import asyncio
import contextlib
import socket
import ssl
import struct
from collections.abc import Coroutine
from pathlib import Path

_Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]

_SSL_REQUEST_CODE = 80877103
_GSSAPI_REQUEST_CODE = 80877104
_YES = b"S"
_NO = b"N"
_OPENING = struct.Struct("!ii")
_OPENING_SECONDS = 10.0
_TLS_SHUTDOWN_SECONDS = 0.2
"""How long a client has to confirm a TLS shutdown. One that isn't reading would delay our exit."""
_MAX_READ_BYTES = 1 << 16
_REFUSAL = (
    b"SFATAL\0VFATAL\0C28000\0Mno pg_hba.conf entry for this host, user and database, "
    b"no encryption\0\0"
)
"""PostgreSQL's error when pg_hba.conf has only ``hostssl`` lines, without the actual names."""


class TlsProxy:
    """Forwards TCP clients to the Unix socket ``server``. ``certificate`` is a PEM file with a
    certificate and its key."""

    def __init__(self, server: Path, certificate: Path, *, tls_only: bool) -> None:
        self._server = server
        self._tls_only = tls_only
        self._context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        self._context.load_cert_chain(certificate)
        self._tasks: set[asyncio.Task[None]] = set()

    async def listen(self, address: str, port: int) -> None:
        """Open the port, and serve clients in the background."""
        listener = socket.create_server((address, port))
        listener.setblocking(False)
        self._start_task(self._accept(listener))

    async def _accept(self, listener: socket.socket) -> None:
        loop = asyncio.get_running_loop()
        while True:
            client, _ = await loop.sock_accept(listener)
            client.setblocking(False)
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._start_task(self._serve(client))

    def _start_task(self, work: Coroutine[None, None, None]) -> None:
        """Run ``work`` in the background, keeping a reference so it isn't garbage collected."""
        task = asyncio.ensure_future(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _serve(self, client: socket.socket) -> None:
        """Negotiate TLS with one client, then relay its traffic until either side disconnects."""
        with client, contextlib.suppress(OSError, EOFError):
            async with asyncio.timeout(_OPENING_SECONDS):
                opening, tls = await _negotiate_encryption(client)
                if self._tls_only and not tls:
                    await _reject_plaintext(client, opening)
                    return
                client_reader, client_writer = await _open_streams(
                    client, self._context if tls else None
                )
            try:
                server_reader, server_writer = await asyncio.open_unix_connection(self._server)
                server_writer.write(opening)
                await _relay((client_reader, client_writer), (server_reader, server_writer))
            finally:
                client_writer.close()
                await client_writer.wait_closed()


async def _negotiate_encryption(client: socket.socket) -> tuple[bytes, bool]:
    """Accept a request for TLS, and decline any for GSSAPI. Return the bytes already read that the
    server must receive, and whether a TLS handshake follows."""
    while True:
        opening = await _read_exactly(client, _OPENING.size)
        code = _OPENING.unpack(opening)[1]
        if code == _SSL_REQUEST_CODE:
            await _send(client, _YES)
            return b"", True
        if code != _GSSAPI_REQUEST_CODE:
            return opening, False
        await _send(client, _NO)


async def _reject_plaintext(client: socket.socket, opening: bytes) -> None:
    """Read the rest of the startup message, send an error, and read until ``EOFError``.

    Closing a socket with unread data resets the connection, and the client would lose the error.
    """
    length: int = _OPENING.unpack(opening)[0]
    await _read_exactly(client, min(length, _MAX_READ_BYTES) - len(opening))
    await _send(client, b"E" + struct.pack("!i", 4 + len(_REFUSAL)) + _REFUSAL)
    client.shutdown(socket.SHUT_WR)
    while True:
        await _read_exactly(client, 1)


async def _read_exactly(client: socket.socket, size: int) -> bytes:
    """Read ``size`` bytes. Raises ``EOFError`` if the client disconnects first."""
    data = b""
    while len(data) < size:
        chunk = await asyncio.get_running_loop().sock_recv(client, size - len(data))
        if not chunk:
            raise EOFError
        data += chunk
    return data


async def _send(client: socket.socket, data: bytes) -> None:
    await asyncio.get_running_loop().sock_sendall(client, data)


async def _open_streams(client: socket.socket, context: ssl.SSLContext | None) -> _Streams:
    """Wrap an accepted socket in streams, after a TLS handshake if there's a ``context``."""
    loop = asyncio.get_running_loop()
    reader = asyncio.StreamReader()
    protocol = asyncio.StreamReaderProtocol(reader)
    transport, _ = await loop.connect_accepted_socket(
        lambda: protocol,
        client,
        ssl=context,
        ssl_shutdown_timeout=None if context is None else _TLS_SHUTDOWN_SECONDS,
    )
    return reader, asyncio.StreamWriter(transport, protocol, reader, loop)


async def _relay(client_streams: _Streams, server_streams: _Streams) -> None:
    """Copy data in both directions until one side closes. Its last data is still delivered."""
    client_reader, client_writer = client_streams
    server_reader, server_writer = server_streams
    pumps = {
        asyncio.ensure_future(_pump(client_reader, server_writer)),
        asyncio.ensure_future(_pump(server_reader, client_writer)),
    }
    try:
        await asyncio.wait(pumps, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for pump in pumps:
            pump.cancel()
        await asyncio.gather(*pumps, return_exceptions=True)
        server_writer.close()


async def _pump(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    while data := await reader.read(_MAX_READ_BYTES):
        writer.write(data)
        await writer.drain()
