"""As much of HTTP/2 (RFC 9113) as it takes to relay a gRPC connection and end it gracefully.

Only the nine bytes before each frame are read. etcd judges the rest.
"""

from __future__ import annotations

import asyncio
import contextlib
import struct
from collections.abc import Callable

from quorumshift.launcher import wire
from quorumshift.launcher.channel import PIECE, Channel

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
_DATA, _HEADERS, _RST_STREAM, _SETTINGS, _PING, _GOAWAY, _CONTINUATION = 0, 1, 3, 4, 6, 7, 9
_END_STREAM, _ACK, _END_HEADERS = 1, 1, 4
_HEAD = struct.Struct("!IBI")
"""The start of a frame: its length and type in one number, its flags and its stream."""
_HEAD_BYTES = _HEAD.size
_LAST_STREAM = 2**31 - 1
_FRAME_BYTES = 2**24 + 8
"""The longest frame that HTTP/2 can express."""
_OUR_PING = b"launcher"
_CLIENT_SECONDS = 2.5
_STREAM_BYTES = 32 << 10
"""What an open stream costs etcd."""
_COPIES = 3
"""How often etcd holds a request in memory while it handles it."""


class Relay:
    """Follows one client's connection. The client gets only whole frames, so ours can go between
    any two.

    ``is_drained`` is set when the client has seen our GOAWAY, and etcd has finished every call that
    came before that. Watches and leases don't count, and are known by a request that never ends.

    ``note_memory`` gets an estimate of the bytes that etcd needs for the open streams.
    """

    def __init__(self, client: Channel, note_memory: Callable[[int], object] = int) -> None:
        self.is_drained = asyncio.Event()
        self._client = client
        self._note_memory = note_memory
        self._calls: dict[int, int] = {}
        """The streams whose response hasn't begun, and the size of each one's request."""
        self._call_bytes = 0
        self._streams: set[int] = set()
        """The streams whose response has begun and not ended, such as watches and leases."""
        self._ended_requests: set[int] = set()
        """The streams of both kinds on which the client has sent its whole request."""
        self._has_goaway = False
        self._has_ping = False
        self._has_ping_reply = False
        self._request_start = b""
        self._request_bytes_left = 0
        self._held_response = b""

    def inspect_requests(self, piece: bytes) -> bytes:
        """Note the calls that begin in a piece from the client, and return the whole piece."""
        data = self._request_start + piece
        size, position = len(data), self._request_bytes_left
        while position + _HEAD_BYTES <= size:
            length_and_type, flags, stream = _HEAD.unpack_from(data, position)
            length, kind = length_and_type >> 8, length_and_type & 0xFF
            if kind == _PING and flags & _ACK and self._has_ping:
                payload = data[position + _HEAD_BYTES :][: len(_OUR_PING)]
                if len(payload) < len(_OUR_PING):
                    break
                self._has_ping_reply |= payload == _OUR_PING
            elif stream:
                self._note_request(kind, flags, stream, length)
            position += _HEAD_BYTES + length
        self._request_start, self._request_bytes_left = data[position:], max(position - size, 0)
        self._note_progress()
        return piece

    def _note_request(self, kind: int, flags: int, stream: int, length: int) -> None:
        """A gRPC request is one HEADERS frame, followed by DATA frames. RST_STREAM cancels it."""
        if kind == _HEADERS:
            self._calls.setdefault(stream, 0)
        elif kind == _RST_STREAM:
            self._forget(stream)
        if stream in self._calls:
            self._calls[stream] += length
            self._call_bytes += length
        is_open = stream in self._calls or stream in self._streams
        if kind == _DATA and flags & _END_STREAM and is_open:
            self._ended_requests.add(stream)

    def inspect_responses(self, piece: bytes) -> bytes | memoryview:
        """Note the responses in a piece from etcd, and return what the client may get now.

        That ends where we could insert a frame of our own: after a whole frame, but not within a
        header block, whose frames must be consecutive. The rest waits for the next piece.
        """
        data = self._held_response + piece
        size, position, safe_end = len(data), 0, 0
        while position + _HEAD_BYTES <= size:
            length_and_type, flags, stream = _HEAD.unpack_from(data, position)
            length, kind = length_and_type >> 8, length_and_type & 0xFF
            position += _HEAD_BYTES + length
            if position > size:
                break
            if kind != _DATA:
                self._note_response(kind, flags, stream)
            is_within_headers = kind in (_HEADERS, _CONTINUATION) and not flags & _END_HEADERS
            if not is_within_headers:
                safe_end = position
        self._held_response = data[safe_end:]
        if len(self._held_response) > _FRAME_BYTES:
            raise wire.Malformed("the header block is too large")
        self._note_progress()
        return data if safe_end == size else memoryview(data)[:safe_end]

    def _note_response(self, kind: int, flags: int, stream: int) -> None:
        """A gRPC response has two HEADERS frames. The first begins it, and the second, which has
        its status, ends the stream. A call that fails at once gets only the second."""
        if kind == _HEADERS and not flags & _END_STREAM:
            self._call_bytes -= self._calls.pop(stream, 0)
            self._streams.add(stream)
        elif kind in (_HEADERS, _RST_STREAM):
            self._forget(stream)
        elif kind == _GOAWAY:
            self._has_goaway = True

    def _forget(self, stream: int) -> None:
        self._call_bytes -= self._calls.pop(stream, 0)
        self._streams.discard(stream)
        self._ended_requests.discard(stream)

    def _note_progress(self) -> None:
        streams = len(self._calls) + len(self._streams)
        self._note_memory(streams * _STREAM_BYTES + self._call_bytes * _COPIES)
        if self._has_ping_reply and not self._calls and not self._ended_requests:
            self.is_drained.set()

    def send_away(self) -> None:
        """Have the client open another connection for new calls. No call fails because of that."""
        if not self._has_goaway:  # a later GOAWAY must not name a higher stream (section 6.8)
            self._has_goaway = True
            self._client.write(_encode_goaway(_LAST_STREAM))
        if not self._has_ping:  # its reply follows any call that crossed the GOAWAY
            self._has_ping = True
            self._client.write(_encode_frame(_PING, payload=_OUR_PING))

    def end(self) -> None:
        """End the open streams with UNAVAILABLE, after which etcd's client resumes a watch. If the
        connection just closed after a GOAWAY, the client of 3.5.1 would cancel the watch."""
        reason = "the etcd member is no longer available"
        self._client.write(b"".join(_encode_status(one, b"", reason) for one in self._streams))
        self.is_drained.set()


async def read_first_frame(server: Channel, seconds: float) -> bytes:
    """Return the server's SETTINGS, which must reach the client before anything else."""
    head = await server.read_exactly(_HEAD_BYTES, seconds)
    return head + await server.read_exactly(min(int.from_bytes(head[:3]), PIECE), seconds)


async def refuse(client: Channel, reason: str) -> None:
    """Answer the first call with UNAVAILABLE. Any status passes a load balancer's health check."""
    client.write(_encode_frame(_SETTINGS) + _encode_frame(_SETTINGS, _ACK))
    async with asyncio.timeout(_CLIENT_SECONDS):
        while (head := await client.read_exactly(_HEAD_BYTES))[3] != _HEADERS:
            await client.read_exactly(min(int.from_bytes(head[:3]), PIECE))
        _, _, stream = _HEAD.unpack(head)
        opening = _encode_field(":status", "200")
        opening += _encode_field("content-type", "application/grpc")
        client.write(_encode_status(stream, opening, reason) + _encode_goaway(stream))
    await wait_for_close(client)


async def wait_for_close(client: Channel) -> None:
    """Let a client that has had a GOAWAY close first. Closing with unread bytes would reset the
    connection, and discard the end of the last response."""
    with contextlib.suppress(EOFError, TimeoutError):
        async with asyncio.timeout(_CLIENT_SECONDS):
            while True:
                await client.read_exactly(PIECE)


def _encode_status(stream: int, opening: bytes, reason: str) -> bytes:
    fields = opening + _encode_field("grpc-status", "14") + _encode_field("grpc-message", reason)
    return _encode_frame(_HEADERS, _END_STREAM | _END_HEADERS, stream, fields)


def _encode_field(name: str, value: str) -> bytes:
    """Encode a short literal that leaves HPACK's table unchanged (RFC 7541, 6.2.2)."""
    return b"\0%c%b%c%b" % (len(name), name.encode(), len(value), value.encode())


def _encode_goaway(last_stream: int) -> bytes:
    return _encode_frame(_GOAWAY, payload=last_stream.to_bytes(4) + bytes(4))


def _encode_frame(kind: int, flags: int = 0, stream: int = 0, payload: bytes = b"") -> bytes:
    return _HEAD.pack(len(payload) << 8 | kind, flags, stream) + payload
