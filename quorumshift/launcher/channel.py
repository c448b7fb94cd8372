"""TCP and TLS connections that are cheap enough to carry all of a task's client traffic.

asyncio's streams switch tasks for every read, and keep a 256 KiB buffer for each TLS connection.
A :class:`Channel` can instead pass what it reads straight to another one.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import select
import socket
import ssl
from collections import deque
from collections.abc import Callable
from typing import Any

PIECE = 65536
"""The most that is read at once."""
TLS_HANDSHAKE = b"\x16"
"""The first byte that a TLS client sends."""
_READ, _WRITE = 1, 4
"""The values of ``EPOLLIN`` and ``EPOLLOUT``."""
_NOT_READY = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)
_HANDSHAKE_SECONDS = 10.0
_TLS_RECORD_BYTES = 16384
_SOCKETS_PER_TURN = 32


class Poller:
    """Has the event loop call back whenever a socket is ready."""

    def watch(self, descriptor: int, events: int, callback: Callable[[], None]) -> None:
        """Replace the events that a socket is watched for."""
        loop = asyncio.get_running_loop()
        loop.remove_reader(descriptor)
        loop.remove_writer(descriptor)
        if events & _READ:
            loop.add_reader(descriptor, callback)
        if events & _WRITE:
            loop.add_writer(descriptor, callback)


class ClientQueue(Poller):
    """Keeps the clients' sockets apart from everything else that the launcher does.

    The event loop sees the whole queue as one socket, and serves only a few clients in each turn.
    So a health check or a control call never waits for the rest, however many there are.
    """

    def __init__(self) -> None:
        self._epoll = select.epoll()
        self._callbacks: dict[int, Callable[[], None]] = {}
        asyncio.get_running_loop().add_reader(self._epoll, self._serve_turn)

    def watch(self, descriptor: int, events: int, callback: Callable[[], None]) -> None:
        """See :class:`Poller`."""
        if not events:
            self._epoll.unregister(descriptor)
            del self._callbacks[descriptor]
        elif descriptor in self._callbacks:
            self._epoll.modify(descriptor, events)
        else:
            self._epoll.register(descriptor, events)
            self._callbacks[descriptor] = callback

    def _serve_turn(self) -> None:
        callbacks = self._callbacks
        for descriptor, _ in self._epoll.poll(0, _SOCKETS_PER_TURN):
            if callback := callbacks.get(descriptor):  # an earlier one may have ended it
                callback()


class Channel:
    """One end of a connection. Only one task may wait for it at a time.

    Its coroutines raise ``OSError`` if the connection breaks, and ``EOFError`` at its end.
    """

    def __init__(self, connection: socket.socket, poller: Poller | None = None) -> None:
        connection.setblocking(False)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket = connection
        self.received = b""
        """What has arrived and hasn't been taken. Reading pauses above :data:`PIECE` bytes."""
        self.unsent: deque[memoryview] = deque()
        self.read_error: Exception | None = None
        """Why nothing more will arrive."""
        self._write_error: Exception | None = None
        self._descriptor = connection.fileno()
        self._poller = poller or Poller()
        self._events = 0
        self._is_reading = False
        self._waiter: asyncio.Future[None] | None = None
        self._sink: Channel | None = None
        self._source: Channel | None = None
        self._inspect: Callable[[bytes], bytes | memoryview] = bytes

    @property
    def is_encrypted(self) -> bool:
        """Whether :meth:`start_tls` has been called."""
        return isinstance(self.socket, ssl.SSLSocket)

    @property
    def peer_certificate(self) -> dict[str, Any]:
        """The fields of the certificate that the peer has presented, if any."""
        return (isinstance(self.socket, ssl.SSLSocket) and self.socket.getpeercert()) or {}

    # These four prepare the connection, and must come before the first read or write.

    async def connect(self, address: str, port: int, seconds: float) -> None:
        """Connect the socket, which the peer has ``seconds`` to accept."""
        with contextlib.suppress(BlockingIOError):
            self.socket.connect((address, port))
        await self._wait_until_ready(_WRITE, seconds)
        if code := self.socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            raise OSError(code, os.strerror(code))

    async def peek(self, size: int) -> bytes:
        """Wait for the peer's first bytes, and return at most ``size`` without reading them."""
        while True:
            with contextlib.suppress(BlockingIOError):
                return self.socket.recv(size, socket.MSG_PEEK)
            await self._wait_until_ready(_READ)

    async def join(self, queue: ClientQueue) -> None:
        """Move to the clients' queue, and wait for a turn."""
        self._poller = queue
        await self._wait_until_ready(_READ)

    async def start_tls(
        self,
        context: ssl.SSLContext,
        server_name: str | None = None,
        seconds: float = _HANDSHAKE_SECONDS,
    ) -> None:
        """Complete a TLS handshake, as the server unless there is a ``server_name`` to verify. The
        peer has ``seconds`` for each of its messages."""
        self.socket = connection = context.wrap_socket(
            self.socket,
            server_side=server_name is None,
            server_hostname=server_name,
            do_handshake_on_connect=False,
        )
        while True:
            try:
                return connection.do_handshake()
            except ssl.SSLWantReadError:
                await self._wait_until_ready(_READ, seconds)
            except ssl.SSLWantWriteError:
                await self._wait_until_ready(_WRITE, seconds)

    def receive(self) -> asyncio.Future[None]:
        """Wait until :attr:`received` may have grown."""
        if self.read_error:
            raise self.read_error
        if not self._is_reading:
            self._is_reading = True
            self._update()
        return self._wait()

    def take(self, size: int) -> bytes:
        """Remove and return at most ``size`` bytes of :attr:`received`."""
        received = self.received
        self.received = received[size:]
        if len(received) > PIECE:
            self._update()
        return received[:size]

    async def read_exactly(self, size: int, seconds: float | None = None) -> bytes:
        """Wait for ``size`` bytes, which must not be more than :data:`PIECE`, and take them. The
        peer may be silent for ``seconds``."""
        while len(self.received) < size:
            await self._wait_for_peer(self.receive(), seconds)
        return self.take(size)

    def write(self, data: bytes | memoryview) -> None:
        """Send what the socket accepts, and the rest later. :meth:`drain` reports an error."""
        sent = 0
        if not self.unsent:
            try:  # noqa: SIM105 # contextlib.suppress() would cost as much as the call
                sent = self.socket.send(data)
            except OSError:  # _send() tries again, and tells a full socket from a broken one
                pass
        if sent < len(data):
            self.unsent.append(memoryview(data)[sent:])
            self._send()

    async def drain(self) -> None:
        """Wait until everything has been sent."""
        while self.unsent:
            await self._wait()
        if self._write_error:
            raise self._write_error

    async def relay_to(
        self, sink: Channel, inspect: Callable[[bytes], bytes | memoryview] = bytes
    ) -> None:
        """Write whatever arrives to ``sink``, and only as fast as that accepts it, until this
        connection ends. ``inspect`` gets each piece, and returns what to write."""
        self._sink, self._inspect, sink._source = sink, inspect, self
        try:
            if self.received:
                sink.write(inspect(self.take(len(self.received))))
            self._update()
            while True:
                await self.receive()
        finally:
            self._sink = sink._source = None
            self._inspect = bytes

    def close(self) -> None:
        """Close the connection, and discard anything that hasn't been sent."""
        self._fail(EOFError("the connection was closed"))
        if isinstance(self.socket, ssl.SSLSocket):
            with contextlib.suppress(OSError, ValueError):
                self.socket.unwrap()  # sends TLS's closing alert, and fails for lack of a reply
        self.socket.close()

    def _on_ready(self) -> None:
        """The poller calls this for any event, without saying which."""
        if not (self._is_reading or self.unsent):  # the connection is still being prepared
            self._wake()
            return
        if self.unsent:
            self._send()
        if self._events & _READ:
            self._read()

    def _read(self) -> None:
        """Pass what has arrived to the sink. Without one, keep it and wake the waiting task."""
        try:
            if not (data := self.socket.recv(PIECE)):
                raise EOFError("the connection was closed")
            if len(data) == _TLS_RECORD_BYTES:
                data = self._add_waiting_records(data)
            if self._sink:
                if passed := self._inspect(data):
                    self._sink.write(passed)
                return
            self.received += data
        except _NOT_READY:
            return
        except (OSError, EOFError) as error:
            self.read_error = error
        if self.read_error or len(self.received) > PIECE:
            self._update()  # stop reading
        self._wake()

    def _add_waiting_records(self, first: bytes) -> bytes:
        """TLS returns one record for each read. The next read reports any error again."""
        records = [first]
        with contextlib.suppress(OSError):
            while len(records) < PIECE // _TLS_RECORD_BYTES:
                records.append(self.socket.recv(_TLS_RECORD_BYTES))
        return b"".join(records)

    def _send(self) -> None:
        unsent = self.unsent
        try:
            while unsent:
                unsent[0] = unsent[0][self.socket.send(unsent[0]) :]
                if not unsent[0]:
                    unsent.popleft()
        except _NOT_READY:
            pass
        except OSError as error:
            self._fail(error)
        self._update()
        if self._source:
            self._source._update()
        elif not unsent:
            self._wake()

    def _fail(self, error: Exception) -> None:
        self.read_error = self.read_error or error
        self._write_error = self._write_error or error
        self.unsent.clear()
        self._update()
        self._wake()

    def _update(self) -> None:
        """Watch for the events that the connection can use now."""
        has_room = not self._sink.unsent if self._sink else len(self.received) <= PIECE
        reads = self._is_reading and has_room and not self.read_error
        self._watch((_READ if reads else 0) | (_WRITE if self.unsent else 0))

    def _watch(self, events: int) -> None:
        if events != self._events:
            self._events = events
            self._poller.watch(self._descriptor, events, self._on_ready)

    async def _wait_until_ready(self, events: int, seconds: float | None = None) -> None:
        self._watch(events)
        try:
            await self._wait_for_peer(self._wait(), seconds)
        finally:
            self._watch(0)

    async def _wait_for_peer(self, waiter: asyncio.Future[None], seconds: float | None) -> None:
        """Don't blame the peer for a wait in our own queue. In a rush of new clients, every attempt
        would time out, and be repeated."""
        while True:
            await asyncio.wait([waiter], timeout=seconds)
            if waiter.done():
                return
            poll = select.poll()
            poll.register(self._descriptor, self._events)
            if not poll.poll(0):
                raise TimeoutError

    def _wait(self) -> asyncio.Future[None]:
        self._waiter = asyncio.Future()
        return self._waiter

    def _wake(self) -> None:
        if self._waiter and not self._waiter.done():
            self._waiter.set_result(None)
