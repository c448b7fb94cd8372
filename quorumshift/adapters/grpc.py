"""The gRPC client: one call on a connection of its own (gRPC's ``PROTOCOL-HTTP2.md``).

Its deadlines, TLS and errors are those of :mod:`~quorumshift.adapters.connection`.
"""

import socket
import struct
from collections.abc import Iterator, Mapping
from itertools import islice
from typing import Any
from urllib.parse import unquote, urlsplit

from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.exceptions import H2Error

from quorumshift.adapters.connection import (
    CONNECT_SECONDS,
    MOST_BYTES,
    PLAIN,
    CallFailed,
    Deadline,
    Security,
    awaiting_reply,
    connect,
    endpoint,
    url_host,
)
from quorumshift.adapters.http import split_url
from quorumshift.adapters.http_probe import HttpProbe, describe_call_failure
from quorumshift.config.settings import GRPC_TRIAL_METHOD
from quorumshift.ports.traffic import Reply

UNIMPLEMENTED = "UNIMPLEMENTED"
_CODES = {
    "1": "CANCELLED",
    "3": "INVALID_ARGUMENT",
    "4": "DEADLINE_EXCEEDED",
    "5": "NOT_FOUND",
    "6": "ALREADY_EXISTS",
    "7": "PERMISSION_DENIED",
    "8": "RESOURCE_EXHAUSTED",
    "9": "FAILED_PRECONDITION",
    "10": "ABORTED",
    "11": "OUT_OF_RANGE",
    "12": UNIMPLEMENTED,
    "13": "INTERNAL",
    "14": "UNAVAILABLE",
    "15": "DATA_LOSS",
    "16": "UNAUTHENTICATED",
}
"""``google/rpc/code.proto``. Any other number is ``UNKNOWN``."""
_PREFIX = struct.Struct(">?I")
"""Precedes each message: whether it is compressed, and its length."""
_TYPE_AT, _SETTINGS = 3, b"\x04"
"""The type of a server's first frame, and its offset (RFC 9113, sections 3.4 and 4.1)."""
_NOT_GRPC = "the server is not using gRPC"
_STREAM_ID = 1
_WINDOW_BYTES = 1 << 22
"""Bytes that may be in flight. With HTTP/2's usual 64 kB, a snapshot would wait for each round
trip."""
_SERVING = b"\x08\x01"
"""``HealthCheckResponse`` with the status ``SERVING`` (``grpc/health/v1/health.proto``)."""


class Declined(Exception):
    """The call ended with a status other than OK. ``code``: its name. ``http``: the HTTP status,
    which is 200 if a gRPC server has answered."""

    def __init__(self, headers: Mapping[Any, Any]) -> None:
        super().__init__(unquote(headers.get("grpc-message", "")))
        self.code = _CODES.get(headers["grpc-status"], "UNKNOWN")
        self.http: str = headers.get(":status", "")


def stream(
    address: str,
    port: int,
    method: str,
    request: bytes,
    seconds: float,
    security: Security = PLAIN,
    authority: str = "",
) -> Iterator[bytes]:
    """Send one message, and yield the response's messages as they arrive, all within ``seconds``.

    ``method`` has the form ``/package.Service/Method``. ``authority`` is the host name to send, by
    default the address. Raises ``NotSent``, ``NoReply`` or :class:`Declined`.
    """
    host, port = endpoint(address, port)
    headers = {
        ":method": "POST",
        ":scheme": "https" if security.tls else "http",
        ":authority": authority or f"{url_host(host)}:{port}",
        ":path": method,
        "content-type": "application/grpc",
        "te": "trailers",
        **({"authorization": security.token} if security.token else {}),
    }
    if security.tls:  # a server speaks HTTP/2 over TLS only if the handshake asks for it
        security.tls.set_alpn_protocols(["h2"])
    deadline = Deadline(seconds)
    with (
        connect(host, port, min(seconds, CONNECT_SECONDS), security) as connection,
        awaiting_reply(port, seconds, H2Error),
    ):
        h2 = H2Connection(H2Configuration(header_encoding="utf-8"))
        h2.initiate_connection()
        h2.send_headers(_STREAM_ID, list(headers.items()))
        h2.increment_flow_control_window(_WINDOW_BYTES)
        h2.increment_flow_control_window(_WINDOW_BYTES, _STREAM_ID)
        h2.send_data(_STREAM_ID, _PREFIX.pack(False, len(request)) + request, end_stream=True)
        yield from _split_messages(_receive_body(connection, h2, deadline))


def call(
    address: str, port: int, method: str, request: bytes, seconds: float, security: Security = PLAIN
) -> bytes:
    """Make a unary call, and return its one message. Raises as :func:`stream` does."""
    # This turns the ValueError into NoReply, whose message names the port.
    with awaiting_reply(endpoint(address, port)[1], seconds):
        messages = list(islice(stream(address, port, method, request, seconds, security), 2))
        if len(messages) != 1:
            raise ValueError(f"the response has {'more than one' if messages else 'no'} message")
        return messages[0]


def _receive_body(
    connection: socket.socket, h2: H2Connection, deadline: Deadline
) -> Iterator[bytes]:
    """Yield the response's bytes as they arrive. Raises ``Declined`` if the final status isn't
    OK."""
    headers: dict[Any, Any] = {}
    first_bytes = b""
    while "grpc-status" not in headers:
        connection.settimeout(deadline.timeout())
        connection.sendall(h2.data_to_send())
        if not (received := connection.recv(MOST_BYTES)):
            raise ConnectionError("connection closed without a gRPC response")
        # The first bytes of another protocol may look like the head of a frame that never comes.
        first_bytes += received[: _TYPE_AT + 1 - len(first_bytes)]
        if first_bytes[_TYPE_AT:] not in (b"", _SETTINGS):
            raise ValueError(_NOT_GRPC)
        try:
            new_events = h2.receive_data(received)
        except H2Error:
            raise ValueError(_NOT_GRPC) from None
        for event in new_events:
            if isinstance(event, events.ResponseReceived | events.TrailersReceived):
                headers.update(event.headers)
                if headers.get(":status") == "404":  # gRPC's http-grpc-status-mapping.md
                    headers.setdefault("grpc-status", "12")
            elif isinstance(event, events.DataReceived) and "grpc-status" not in headers:
                h2.acknowledge_received_data(event.flow_controlled_length, _STREAM_ID)
                yield event.data
            elif (
                isinstance(event, events.StreamEnded | events.StreamReset)
                and "grpc-status" not in headers
            ):
                http = headers.get(":status", "200")
                http_note = "" if http == "200" else f" (HTTP {http})"
                raise ValueError(f"the response has no gRPC status{http_note}")
    if headers["grpc-status"] != "0":
        raise Declined(headers)


def _split_messages(pieces: Iterator[bytes]) -> Iterator[bytes]:
    """Reassemble length-prefixed gRPC messages from the pieces of a response body."""
    buffered = b""
    for piece in pieces:
        buffered += piece
        while len(buffered) >= _PREFIX.size:
            compressed, length = _PREFIX.unpack_from(buffered)
            if compressed:  # we offer no compression
                raise ValueError(f"{_NOT_GRPC}, or is compressing its messages")
            if (end := _PREFIX.size + length) > MOST_BYTES:
                raise ValueError(f"a response message exceeds {MOST_BYTES:,} bytes")
            if end > len(buffered):
                break
            yield buffered[_PREFIX.size : end]
            buffered = buffered[end:]


class GrpcProbe(HttpProbe):
    """Probes through a listener whose target groups speak gRPC, and so refuse HTTP/1.1.

    A path under the URL ``listener`` is a gRPC method, which is called with an empty message. A
    task's own health check stays HTTP.
    """

    def __init__(self, listener: str, timeout: float = 5.0, host: str = "") -> None:
        super().__init__(timeout, host)
        self._listener = urlsplit(listener).netloc

    def get(self, url: str) -> Reply:
        """Call the URL's gRPC method, and report whether it succeeds.

        The standard health check must return ``SERVING``. ``UNIMPLEMENTED`` passes too, because it
        also proves that a task responded.
        """
        if urlsplit(url).netloc != self._listener:
            return super().get(url)
        host, port, method = split_url(url)
        security = self._choose_security(url)
        last_message = b""
        is_health_check = method == GRPC_TRIAL_METHOD
        authority = security.name or self._listener
        try:
            for message in stream(host, port, method, b"", self._timeout, security, authority):
                last_message = message
        except Declined as error:
            ok = is_health_check and (error.http, error.code) == ("200", UNIMPLEMENTED)
            return Reply(ok, f"gRPC {url}: status {error.code} {str(error)[:80]!r}")
        except CallFailed as error:
            return Reply(False, f"gRPC {url}: {describe_call_failure(error)}")
        ok = not is_health_check or last_message == _SERVING
        return Reply(ok, f"gRPC {url}: {'OK' if ok else 'not SERVING'}")
