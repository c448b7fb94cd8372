"""Relays a connection from a Network Load Balancer's TCP listener to one target, unchanged."""

import asyncio

from awsstage.elb.balancer.groups import Group, TargetConnection


class Stream(asyncio.Protocol):
    """A client's TCP connection, which lasts until either side closes or the target has drained."""

    tunnel = True
    _client: asyncio.Transport
    _connecting: asyncio.Task[None]

    def __init__(self, group: Group | None) -> None:
        self._group = group
        self._target: TargetConnection | None = None
        self._pending_data = b""
        self._client_sent_eof = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._client = transport
        self._connecting = asyncio.get_running_loop().create_task(self._connect())

    async def _connect(self) -> None:
        """Connect to a target and forward what has arrived so far, or else abort the client."""
        target = self._group.pick() if self._group else None
        try:
            if target is None:
                raise ConnectionRefusedError
            self._target = await target.connect(target.group.source)
        except OSError:
            self._client.abort()
            return
        self._target.exchange = self
        self._target.transport.write(self._pending_data)
        if self._client_sent_eof:
            self._target.transport.write_eof()

    def data_received(self, data: bytes) -> None:
        if self._target is None:
            self._pending_data += data
        else:
            self._target.transport.write(data)

    def eof_received(self) -> bool:
        self._client_sent_eof = True
        if self._target is not None:
            self._target.transport.write_eof()
        return True  # stay half-open, because the target may still respond

    def connection_lost(self, exc: Exception | None) -> None:
        self._connecting.cancel()
        if self._target is not None:
            self._target.close()

    def pause_writing(self) -> None:
        """Stop reading from the target while the client's write buffer is full."""
        if self._target is not None:
            self._target.set_reading_paused(True)

    def resume_writing(self) -> None:
        """Resume reading from the target, now that the client has caught up."""
        if self._target is not None:
            self._target.set_reading_paused(False)

    def from_target(self, data: bytes) -> None:
        """Forward the target's bytes to the client."""
        self._client.write(data)

    def target_lost(self) -> None:
        """Close the client's connection, because the target has disconnected."""
        self._client.close()

    def hold_client(self, paused: bool) -> None:
        """Pause or resume reading, because the target is slow or has caught up."""
        if paused:
            self._client.pause_reading()
        else:
            self._client.resume_reading()
