"""The HTTP/1.1 client: :func:`request` for any response, :func:`post` for a node's JSON object.

It follows no redirect and uses no proxy. Its deadlines and errors are those of
:mod:`~quorumshift.adapters.connection`.
"""

from __future__ import annotations

import contextlib
import http.client
import json
import math
import socket
import ssl
import threading
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any, NamedTuple, cast
from urllib.parse import urlsplit

from quorumshift.adapters.connection import (
    CONNECT_SECONDS,
    LONGEST_TEXT,
    MOST_BYTES,
    PLAIN,
    Deadline,
    DeadlineReader,
    NoReply,
    Security,
    awaiting_reply,
    connect,
    endpoint,
)

SUCCESS = range(200, 300)
NO_PAGE, COMMON_NAME = "404 page not found", "CommonName of client"
"""How Go's plain-text errors begin. No other text is quoted: a stranger may echo our token."""
_REFUSED = (http.client.UNAUTHORIZED, http.client.FORBIDDEN)
_STRANGER = "is another program listening on this port?"


@dataclass(frozen=True, slots=True)
class JsonResponse:
    """An HTTP status, and the JSON object that came with it."""

    status: int
    body: Mapping[str, Any]

    @property
    def ok(self) -> bool:
        """Whether the status is 200."""
        return self.status == http.client.OK

    @property
    def message(self) -> str:
        """The beginning of the error text; empty when there is none."""
        return str(self.body.get("message") or self.body.get("error") or "")[:LONGEST_TEXT]

    def __str__(self) -> str:
        return f"{self.status} {self.message!r}"


@dataclass(frozen=True, slots=True)
class Upload:
    """A file to send. ``size``: in bytes. Whatever ``pieces`` raises reaches the caller."""

    size: int
    pieces: Iterable[bytes]


class ConnectionPool:
    """Keeps one idle connection for each address. Threads may share it, and may outlast it.

    An observation calls each node four times or more, and a TLS handshake costs several times as
    much processor time as a call. No change is sent over a reused connection: if it broke, nobody
    could tell whether the change was sent.
    """

    def __init__(self) -> None:
        self._idle: dict[str, socket.socket] = {}
        self._closed = False
        self._lock = threading.Lock()

    def has(self, address: str) -> bool:
        """Whether there is an idle connection to this node."""
        return address in self._idle

    def take(self, address: str) -> socket.socket | None:
        """Return the idle connection to this node, which the caller then owns."""
        with self._lock:
            return self._idle.pop(address, None)

    def keep(self, address: str, connection: socket.socket) -> None:
        """Take over a connection whose last response was read to its end."""
        with self._lock:
            if self._closed or self._idle.setdefault(address, connection) is not connection:
                connection.close()

    def close(self) -> None:
        """Close all connections, and those that are returned later."""
        with self._lock:
            self._closed = True
            while self._idle:
                self._idle.popitem()[1].close()


def split_url(url: str) -> tuple[str, int, str]:
    """Split a URL into host, port, and path with query."""
    parts = urlsplit(url)
    port = parts.port or (443 if parts.scheme == "https" else 80)
    return parts.hostname or "", port, (parts.path or "/") + (parts.query and f"?{parts.query}")


@contextlib.contextmanager
def request(
    address: str,
    port: int,
    path: str,
    body: Mapping[str, object] | Upload,
    seconds: float,
    security: Security = PLAIN,
    method: str = "POST",
    *,
    headers: Mapping[str, str] | None = None,
    connect_seconds: float = math.inf,
    reply_seconds: float = math.inf,
    pool: ConnectionPool | None = None,
) -> Iterator[http.client.HTTPResponse]:
    """Send one request, and give the response, whose body is still to be read.

    ``seconds`` covers connecting, sending and reading. ``reply_seconds``: the most of them after
    the request was sent. ``pool``: only for a request that may be sent twice. Raises ``NotSent`` or
    ``NoReply``, the latter also if the caller cannot read or parse the body. A refusal has changed
    nothing, so the request is then repeated with ``security.old_token``.
    """
    deadline = Deadline(seconds)
    repeats = security.old_token and not isinstance(body, Upload)
    old = [replace(security, token=security.old_token)] if repeats else []
    for one in (security, *old):
        limits = _Limits(deadline, connect_seconds, reply_seconds)
        with _exchange(address, port, path, body, one, method, headers, limits, pool) as response:
            if response.status not in _REFUSED or not old or one is old[0]:
                yield response
                return


class _Limits(NamedTuple):
    deadline: Deadline
    connect_seconds: float
    reply_seconds: float


@contextlib.contextmanager
def _exchange(  # those of request
    address: str,
    port: int,
    path: str,
    body: Mapping[str, object] | Upload,
    security: Security,
    method: str,
    headers: Mapping[str, str] | None,
    limits: _Limits,
    pool: ConnectionPool | None,
) -> Iterator[http.client.HTTPResponse]:
    deadline, connect_seconds, reply_seconds = limits
    seconds = deadline.seconds
    host, port = endpoint(address, port)
    sent = {**(headers or {}), **({security.header: security.token} if security.token else {})}
    connection = http.client.HTTPConnection("", port)
    connection.host, connection.default_port = host, 443 if security.tls else 80
    idle = pool.take(address) if pool else None
    connection.sock = opened = idle or connect(host, port, min(seconds, connect_seconds), security)
    with contextlib.closing(connection), awaiting_reply(port, seconds):
        opened.settimeout(deadline.timeout())
        if isinstance(body, Upload):
            sent |= {"Content-Type": "application/octet-stream", "Content-Length": str(body.size)}
            connection.request(method, path, _under_deadline(opened, body.pieces, deadline), sent)
        elif body or method == "POST":
            sent["Content-Type"] = "application/json"
            connection.request(method, path, json.dumps(body).encode(), sent)
        else:
            connection.request(method, path, headers=sent)
        if reply_seconds < deadline.remaining():
            deadline = Deadline(reply_seconds)
        reader = cast(socket.socket, DeadlineReader(opened, deadline))
        with contextlib.closing(http.client.HTTPResponse(reader, method=method)) as response:
            response.begin()
            yield response
            if pool and response.isclosed() and not response.will_close:
                pool.keep(address, opened)
                connection.sock = None


def _under_deadline(
    connection: socket.socket, pieces: Iterable[bytes], deadline: Deadline
) -> Iterator[bytes]:
    for piece in pieces:
        connection.settimeout(deadline.timeout())
        yield piece


def post(
    address: str,
    port: int,
    path: str,
    body: Mapping[str, object] | Upload,
    seconds: float,
    security: Security = PLAIN,
    method: str = "POST",
    *,
    strict: bool = True,
    pool: ConnectionPool | None = None,
) -> JsonResponse:
    """Send one :func:`request` to a node, and read its JSON object. ``strict``: any other response
    raises ``NoReply``; otherwise its status counts, and its text is the message."""
    deadline, reused = Deadline(seconds), pool is not None and pool.has(address)
    limit = CONNECT_SECONDS if isinstance(body, Upload) else seconds
    try:
        with request(
            address, port, path, body, seconds, security, method, connect_seconds=limit, pool=pool
        ) as response:
            text = response.read(MOST_BYTES)
            if security.token and not strict and response.status >= http.client.MULTIPLE_CHOICES:
                # A refusal is quoted, and may echo the token.
                for token in filter(None, (security.token, security.old_token)):
                    text = text.replace(token.removeprefix("Bearer ").encode(), b"***")
            return _parse(response.status, text, strict=strict)
    except NoReply as error:
        if not (reused and isinstance(error.cause, ConnectionError | ssl.SSLError)):
            raise
    # A server may close an idle connection at any time (RFC 9112, section 9.5).
    return post(address, port, path, body, deadline.remaining(), security, method, strict=strict)


def _parse(status: int, text: bytes, *, strict: bool) -> JsonResponse:
    try:
        parsed = json.loads(text)
    except ValueError:
        parsed = None
    if isinstance(parsed, dict):
        return JsonResponse(status, parsed)
    quoted = text[:LONGEST_TEXT].decode(errors="replace").strip()
    if strict:
        known = next((one for one in (NO_PAGE, COMMON_NAME) if quoted.startswith(one)), _STRANGER)
        raise ValueError(f"the HTTP {status} response is not a JSON object: {known}")
    return JsonResponse(status, {"error": quoted} if quoted else {})


def stream(
    address: str, port: int, path: str, seconds: float, security: Security = PLAIN
) -> Iterator[Mapping[str, Any]]:
    """Send one :func:`request` to a gRPC gateway, and yield each message as it arrives. A stream
    that ends early looks complete, so the caller must know its end."""
    with request(
        address, port, path, {}, seconds, security, connect_seconds=CONNECT_SECONDS
    ) as response:
        while line := response.readline(MOST_BYTES):
            message = json.loads(line)
            if "result" not in message:
                raise ValueError(str(message.get("error") or message)[:LONGEST_TEXT])
            yield message["result"]
