"""Passes a connection of a Network Load Balancer's TCP listener on to one target, byte for byte."""

from __future__ import annotations

import asyncio

from awsstage.elb.balancer.groups import Group, TargetConnection


class Stream(asyncio.Protocol):
    """The client's side. It lasts until either side closes, or its target has drained."""

    tunnel = True
    _client: asyncio.Transport
    _connecting: asyncio.Task[None]

    def __init__(self, group: Group | None) -> None:
        self._group = group
        self._target: TargetConnection | None = None
        self._early = b""
        self._ended = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._client = transport
        self._connecting = asyncio.get_running_loop().create_task(self._connect())

    async def _connect(self) -> None:
        target = self._group.pick() if self._group else None
        try:
            if target is None:
                raise ConnectionRefusedError
            self._target = await target.connect(target.group.source)
        except OSError:
            self._client.abort()
            return
        self._target.exchange = self
        self._target.transport.write(self._early)
        if self._ended:
            self._target.transport.write_eof()

    def data_received(self, data: bytes) -> None:
        if self._target is None:
            self._early += data  # early Python 3.11 ignores a pause in connection_made
        else:
            self._target.transport.write(data)

    def eof_received(self) -> bool:
        self._ended = True
        if self._target is not None:
            self._target.transport.write_eof()
        return True  # the answer may still come

    def connection_lost(self, exc: Exception | None) -> None:
        self._connecting.cancel()
        if self._target is not None:
            self._target.close()

    def pause_writing(self) -> None:
        if self._target is not None:
            self._target.hold(True)

    def resume_writing(self) -> None:
        if self._target is not None:
            self._target.hold(False)

    def from_target(self, data: bytes) -> None:
        """Pass it on."""
        self._client.write(data)

    def target_lost(self) -> None:
        """Close the client's side too."""
        self._client.close()

    def hold_client(self, paused: bool) -> None:
        """Pause or resume reading, because the target is slow or has caught up."""
        if paused:
            self._client.pause_reading()
        else:
            self._client.resume_reading()
