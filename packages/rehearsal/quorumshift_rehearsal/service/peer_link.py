"""Forwards one peer connection (a *link*) to etcd, and can throttle it or simulate a partition.

A real partition is silent, so a *cut* link isn't closed. We only stop reading it. Data in flight,
and even a close, waits in the kernel's buffers, like unacknowledged TCP packets.

The difference matters to etcd. It notices a broken connection at once, logs an error and redials
every 100 ms. Only Raft notices silence: followers miss heartbeats, and a leader steps down after an
election timeout without a quorum. The connections survive for minutes, because etcd 3.5 doesn't use
the dialler that has its five-second read timeout. When the partition ends, they resume with the
delayed data.

During a partition, the kernel still accepts new connections, so a peer waits for a response instead
of a connection. Those links are aborted when the partition ends. etcd then redials, and ends up
with no more connections than if its packets had been lost.
"""

import asyncio
from collections.abc import Callable
from enum import Enum, auto

SLOW_BYTES_PER_SECOND = 1000
"""The rate of each throttled connection. A leader's heartbeats need about half of this, and
replicating 25 writes a second needs four times as much."""
UNTHROTTLED_BYTES = 2000
"""How much a connection sends before throttling starts. etcd can't start without the member
list."""
_SLICE_SECONDS = 0.05
_SLICE_BYTES = int(SLOW_BYTES_PER_SECOND * _SLICE_SECONDS)


class _PauseReason(Enum):
    """Why reading is paused: etcd isn't connected yet, the link is cut, the other end's write
    buffer is full, or throttled data is still pending."""

    OPENING = auto()
    CUT = auto()
    FULL = auto()
    SLOW = auto()


class LinkEnd(asyncio.Protocol):
    """One of a link's two sockets. Writes what it reads to ``other``, throttled if ``slow`` is set.

    ``ready`` is called when the socket has connected, and ``lost`` when it has closed.
    """

    other: LinkEnd

    def __init__(self, ready: Callable[[], None], lost: Callable[[], None]) -> None:
        self.transport: asyncio.Transport | None = None
        self.slow = False
        self._ready = ready
        self._lost = lost
        self._pause_reasons = {_PauseReason.OPENING}
        self._unthrottled_bytes = UNTHROTTLED_BYTES
        self._pending = b""

    def hold(self, reason: _PauseReason) -> None:
        """Pause reading until this reason and all others have been released."""
        self._pause_reasons.add(reason)
        if self.transport is not None:
            self.transport.pause_reading()

    def release(self, reason: _PauseReason) -> None:
        """Remove a reason for pausing, and resume reading if it was the last."""
        self._pause_reasons.discard(reason)
        if self.transport is not None and not self._pause_reasons:
            self.transport.resume_reading()

    def write(self, data: bytes) -> None:
        """Send data, if the socket has connected."""
        if self.transport is not None:
            self.transport.write(data)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self.transport = transport
        transport.pause_reading()
        self._ready()

    def connection_lost(self, exc: Exception | None) -> None:
        self._lost()

    def data_received(self, data: bytes) -> None:
        """Forward data. A slow end sends whatever exceeds its initial allowance in timed slices."""
        if not self.slow:
            self.other.write(data)
            return
        unthrottled = data[: self._unthrottled_bytes]
        self._pending = data[self._unthrottled_bytes :]
        self._unthrottled_bytes -= len(unthrottled)
        self.other.write(unthrottled)
        self._write_slice()

    def pause_writing(self) -> None:
        self.other.hold(_PauseReason.FULL)

    def resume_writing(self) -> None:
        self.other.release(_PauseReason.FULL)

    def _write_slice(self) -> None:
        """Forward a slice of the throttled data, unless the link is cut, and schedule the next.
        Resume reading once nothing is pending."""
        if not self._pending:
            self.release(_PauseReason.SLOW)
            return
        self.hold(_PauseReason.SLOW)
        if _PauseReason.CUT not in self._pause_reasons:
            self.other.write(self._pending[:_SLICE_BYTES])
            self._pending = self._pending[_SLICE_BYTES:]
        if self.transport is not None and not self.transport.is_closing():
            asyncio.get_running_loop().call_later(_SLICE_SECONDS, self._write_slice)


class Link:
    """A peer's connection to this node, paired with a connection to the local etcd.

    ``accepted``: called when the peer has connected. The link then waits for :meth:`open`.
    ``ended``: called when either connection closes.
    ``caller``: the connecting node's address, which is known only if that node also has a relay.
    """

    def __init__(self, accepted: Callable[[Link], None], ended: Callable[[Link], None]) -> None:
        self.caller: str | None = None
        self.peer = LinkEnd(lambda: accepted(self), self._close_both_ends)
        self._etcd = LinkEnd(self._start_forwarding, self._close_both_ends)
        self.peer.other, self._etcd.other = self._etcd, self.peer
        self._ended = ended
        self._opening: asyncio.Task[None] | None = None

    def open(self, address: str, port: int, *, slow_in: bool, slow_out: bool) -> None:
        """Connect to etcd and start forwarding. ``slow_in`` throttles the traffic to etcd, and
        ``slow_out`` the traffic from it."""
        self.peer.slow, self._etcd.slow = slow_in, slow_out
        self._opening = asyncio.create_task(self._connect(address, port))

    def cut(self) -> None:
        """Stop forwarding in both directions, without closing anything."""
        for end in (self.peer, self._etcd):
            end.hold(_PauseReason.CUT)

    def mend(self) -> None:
        """Resume forwarding after a cut. Abort the link if it was accepted during the cut."""
        if self._opening is None:
            self.abort()
        for end in (self.peer, self._etcd):
            end.release(_PauseReason.CUT)

    def abort(self) -> None:
        """Close both connections immediately, discarding buffered data."""
        if self._opening is not None:
            self._opening.cancel()
        for end in (self.peer, self._etcd):
            if end.transport is not None:
                end.transport.abort()

    async def _connect(self, address: str, port: int) -> None:
        try:
            await asyncio.get_running_loop().create_connection(lambda: self._etcd, address, port)
        except OSError:  # etcd isn't running, so the peer's connection must fail too
            self.abort()

    def _start_forwarding(self) -> None:
        for end in (self.peer, self._etcd):
            end.release(_PauseReason.OPENING)

    def _close_both_ends(self) -> None:
        """Report that one end has closed, and close the other after it flushes its buffer."""
        self._ended(self)
        for end in (self.peer, self._etcd):
            if end.transport is not None:
                end.transport.close()
