"""One gRPC call on a connection of its own (gRPC's ``PROTOCOL-HTTP2.md``)."""

from __future__ import annotations

import contextlib
import functools
import socket
import ssl
import struct
import urllib.parse
from collections.abc import Iterator, Mapping
from typing import Any
from urllib.parse import unquote

from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.exceptions import H2Error

from quorumshift.adapters.deadline import Deadline
from quorumshift.adapters.http_probe import HttpProbe, no_answer
from quorumshift.config.settings import GRPC_TRIAL_METHOD
from quorumshift.ports.traffic import Reply

UNUSABLE = (OSError, ValueError, H2Error)
"""What :func:`call` raises."""
_MOST_BYTES = 1 << 20
_HEAD = struct.Struct(">xI")
"""Before each message: that it is not compressed, and its length."""
_STREAM = 1
_WINDOW = 1 << 22
"""Bytes that may be on their way. With HTTP/2's usual 64 kB, a snapshot would wait for each round
trip."""


class Declined(ValueError):
    """The call ended with a status other than OK. ``code``: gRPC's. ``http``: HTTP's, which is 200
    if a gRPC server has answered."""

    def __init__(self, headers: Mapping[Any, Any]) -> None:
        super().__init__(unquote(headers.get("grpc-message", "")))
        self.code: str = headers["grpc-status"]
        self.http: str = headers.get(":status", "")


def call(
    connection: socket.socket, headers: Mapping[str, str], request: bytes, deadline: Deadline
) -> Iterator[bytes]:
    """Send one message, and yield those of the answer as they come. ``headers``: ``:scheme``,
    ``:authority`` and ``:path``, then any metadata. Raises one of ``UNUSABLE``."""
    h2 = H2Connection(H2Configuration(header_encoding="utf-8"))
    h2.initiate_connection()
    sent = {":method": "POST", **headers, "content-type": "application/grpc", "te": "trailers"}
    h2.send_headers(_STREAM, list(sent.items()))
    h2.increment_flow_control_window(_WINDOW)
    h2.increment_flow_control_window(_WINDOW, _STREAM)
    h2.send_data(_STREAM, _HEAD.pack(len(request)) + request, end_stream=True)
    return _messages(_body(connection, h2, deadline))


def _body(connection: socket.socket, h2: H2Connection, deadline: Deadline) -> Iterator[bytes]:
    """The answer's bytes as they come. Raises ``Declined`` at its end."""
    headers: dict[Any, Any] = {}
    while "grpc-status" not in headers:
        connection.settimeout(deadline.left())
        connection.sendall(h2.data_to_send())
        if not (received := connection.recv(_MOST_BYTES)):
            raise ConnectionError("closed without an answer in gRPC")
        for event in h2.receive_data(received):
            if isinstance(event, events.ResponseReceived | events.TrailersReceived):
                headers.update(event.headers)
            elif isinstance(event, events.DataReceived):
                h2.acknowledge_received_data(event.flow_controlled_length, _STREAM)
                yield event.data
            elif (
                isinstance(event, events.StreamEnded | events.StreamReset)
                and "grpc-status" not in headers
            ):
                http = headers.get(":status", "200")
                seen = "" if http == "200" else f", but with HTTP {http}"
                raise ValueError(f"it ended without a status of gRPC{seen}")
    if headers["grpc-status"] != "0":
        raise Declined(headers)


def _messages(pieces: Iterator[bytes]) -> Iterator[bytes]:
    known = b""
    for piece in pieces:
        known += piece
        while len(known) >= _HEAD.size:
            end = _HEAD.size + _HEAD.unpack_from(known)[0]
            if end > _MOST_BYTES:
                raise ValueError(f"a message of {end:,} bytes")
            if end > len(known):
                break
            yield known[_HEAD.size : end]
            known = known[end:]


# Tries green through a listener whose target groups speak gRPC, and so refuse HTTP/1.1.


_UNIMPLEMENTED = "12"
_SERVING = b"\x08\x01"
"""``HealthCheckResponse`` with the status ``SERVING`` (``grpc/health/v1/health.proto``)."""


class GrpcProbe(HttpProbe):
    """Implements ``ports.Probe``. A path behind the URL ``listener`` is a gRPC method, which is
    called with an empty message. A task's own health check stays HTTP."""

    def __init__(self, listener: str, timeout: float = 5.0, host: str = "") -> None:
        super().__init__(timeout, host)
        self._listener = urllib.parse.urlsplit(listener).netloc

    def get(self, url: str) -> Reply:
        """Whether the call ends with OK. The standard health check must say ``SERVING``, or be
        unknown to the server: that answer too has come from a task."""
        where = urllib.parse.urlsplit(url)
        if where.netloc != self._listener:
            return super().get(url)
        standard = where.path == GRPC_TRIAL_METHOD
        try:
            answer = self._call(where)
        except Declined as error:
            ok = standard and (error.http, error.code) == ("200", _UNIMPLEMENTED)
            return Reply(ok, f"gRPC {url}: status {error.code} {str(error)[:80]!r}")
        except UNUSABLE as error:
            return Reply(False, f"gRPC {url}: {no_answer(error)}")
        ok = not standard or answer == _SERVING
        return Reply(ok, f"gRPC {url}: {'OK' if ok else 'not SERVING'}")

    def _call(self, where: urllib.parse.SplitResult) -> bytes:
        """The last message of the answer."""
        deadline, last = Deadline(self._timeout), b""
        authority = self._host_header(where).get("Host", where.netloc)
        headers = {":scheme": where.scheme, ":authority": authority, ":path": where.path}
        with contextlib.closing(self._connect(where, self._timeout)) as connection:
            connection.connect()
            for message in call(connection.sock, headers, b"", deadline):
                last = message
        return last

    @functools.cached_property
    def _context(self) -> ssl.SSLContext:
        """A load balancer speaks HTTP/2 only if the handshake asks for it."""
        context = ssl.create_default_context()
        context.set_alpn_protocols(["h2"])
        return context
