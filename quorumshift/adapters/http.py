"""The HTTP/1.1 client: :func:`request` for any response, :func:`post` for a node's JSON object.

It follows no redirect and uses no proxy. Its deadlines and errors are those of
:mod:`~quorumshift.adapters.connection`.

An ``address`` is a host, or a ``host:port`` that overrides the ``port`` argument.
"""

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
    Stalled,
    TimedOut,
    awaiting_reply,
    connect,
    endpoint,
)

SUCCESS = range(200, 300)
NO_PAGE, COMMON_NAME = "404 page not found", "CommonName of client"
"""How Go's plain-text errors begin. No other text is quoted: a server may echo our token."""
_AUTH_FAILURES = (http.client.UNAUTHORIZED, http.client.FORBIDDEN)
STALL_SECONDS = 60.0
"""How long a snapshot's transfer may make no progress. A lost host never resets its connections."""
_SLOWEST_LOAD_BYTES_PER_SECOND = 10_000_000
"""The receiver of an upload loads it before it responds."""
_WRONG_SERVER_HINT = "is another program listening on this port?"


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
    """A file to send. ``size``: in bytes, or ``None`` to send it in chunks. Whatever ``pieces``
    raises reaches the caller."""

    size: int | None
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
    query = f"?{parts.query}" if parts.query else ""
    return parts.hostname or "", port, (parts.path or "/") + query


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
    stall_seconds: float = math.inf,
    pool: ConnectionPool | None = None,
) -> Iterator[http.client.HTTPResponse]:
    """Send a request, and yield the response with its body unread.

    ``seconds`` covers connecting, sending and reading. ``connect_seconds`` and ``reply_seconds``
    further limit the first and last of these. ``stall_seconds`` limits each wait for the peer,
    except for a reply with its own limit. Pass ``pool`` only if the request is safe to send twice.

    A 401 or 403 has changed nothing, so the request is repeated with any ``security.old_token``,
    unless it's an upload. Raises ``NotSent`` or ``NoReply``, the latter even if it's the caller
    that fails to read or parse the body.
    """
    deadline = Deadline(seconds, stall_seconds)
    can_retry = security.old_token and not isinstance(body, Upload)
    fallbacks = [replace(security, token=security.old_token)] if can_retry else []
    for attempt in (security, *fallbacks):
        limits = _Limits(deadline, connect_seconds, reply_seconds)
        with _request_once(
            address, port, path, body, attempt, method, headers, limits, pool
        ) as response:
            if response.status not in _AUTH_FAILURES or not fallbacks or attempt is fallbacks[0]:
                yield response
                return


class _Limits(NamedTuple):
    deadline: Deadline
    connect_seconds: float
    reply_seconds: float


@contextlib.contextmanager
def _request_once(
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
    """Make one attempt at :func:`request`, and return the connection to ``pool`` if it's
    reusable."""
    deadline, connect_seconds, reply_seconds = limits
    seconds = deadline.seconds
    host, port = endpoint(address, port)
    all_headers = {
        **(headers or {}),
        **({security.header: security.token} if security.token else {}),
    }
    connection = http.client.HTTPConnection("", port)
    connection.host = host
    connection.default_port = 443 if security.tls else 80
    idle = pool.take(address) if pool else None
    connection.sock = sock = idle or connect(host, port, min(seconds, connect_seconds), security)
    with contextlib.closing(connection), awaiting_reply(port, seconds):
        sock.settimeout(deadline.timeout())
        if isinstance(body, Upload):
            all_headers["Content-Type"] = "application/octet-stream"
            if body.size is not None:
                all_headers["Content-Length"] = str(body.size)
            connection.request(
                method, path, _iterate_with_deadline(sock, body.pieces, deadline), all_headers
            )
        elif body or method == "POST":
            all_headers["Content-Type"] = "application/json"
            connection.request(method, path, json.dumps(body).encode(), all_headers)
        else:
            connection.request(method, path, headers=all_headers)
        if reply_seconds < deadline.remaining():
            deadline = Deadline(reply_seconds)
        reader = cast(socket.socket, DeadlineReader(sock, deadline))
        with contextlib.closing(http.client.HTTPResponse(reader, method=method)) as response:
            response.begin()
            yield response
            if pool and response.isclosed() and not response.will_close:
                pool.keep(address, sock)
                connection.sock = None  # so that closing the connection leaves the socket open


def _iterate_with_deadline(
    connection: socket.socket, pieces: Iterable[bytes], deadline: Deadline
) -> Iterator[bytes]:
    """Yield each piece of an upload, after setting the socket's timeout to the time remaining."""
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
    """Send a :func:`request` to a node and parse its JSON object. Retry once if a pooled connection
    broke.

    A body that isn't a JSON object raises ``NoReply`` if ``strict``, and otherwise becomes the
    response's message.
    """
    deadline = Deadline(seconds)
    reused = pool is not None and pool.has(address)
    try:
        with (
            _transfer(address, port, path, body, seconds, security)
            if isinstance(body, Upload)
            else request(address, port, path, body, seconds, security, method, pool=pool)
        ) as response:
            text = response.read(MOST_BYTES)
            if security.token and not strict and response.status >= http.client.MULTIPLE_CHOICES:
                # A refusal is quoted, and may echo the token.
                for token in filter(None, (security.token, security.old_token)):
                    text = text.replace(token.removeprefix("Bearer ").encode(), b"***")
            return _parse_response(response.status, text, strict=strict)
    except NoReply as error:
        if not (reused and isinstance(error.cause, ConnectionError | ssl.SSLError)):
            raise
    # A server may close an idle connection at any time (RFC 9112, section 9.5).
    return post(address, port, path, body, deadline.remaining(), security, method, strict=strict)


@contextlib.contextmanager
def _transfer(
    address: str,
    port: int,
    path: str,
    body: Mapping[str, object] | Upload,
    seconds: float,
    security: Security,
) -> Iterator[http.client.HTTPResponse]:
    """Send a :func:`request` that may take minutes. Raises ``Stalled`` if the peer goes silent."""
    deadline, reply_seconds = Deadline(seconds), math.inf
    if isinstance(body, Upload) and body.size is not None:
        reply_seconds = STALL_SECONDS + body.size / _SLOWEST_LOAD_BYTES_PER_SECOND
    try:
        with request(
            address,
            port,
            path,
            body,
            seconds,
            security,
            connect_seconds=CONNECT_SECONDS,
            reply_seconds=reply_seconds,
            stall_seconds=STALL_SECONDS,
        ) as response:
            yield response
    except TimedOut as error:
        if deadline.remaining() < 1:
            raise
        raise Stalled("the task has stopped responding", error.cause) from None


def _parse_response(status: int, text: bytes, *, strict: bool) -> JsonResponse:
    """Parse a JSON object. Any other body raises ``ValueError`` if ``strict``, and otherwise
    becomes the response's error text."""
    try:
        parsed = json.loads(text)
    except ValueError:
        parsed = None
    if isinstance(parsed, dict):
        return JsonResponse(status, parsed)
    quoted = text[:LONGEST_TEXT].decode(errors="replace").strip()
    if strict:
        hint = next(
            (prefix for prefix in (NO_PAGE, COMMON_NAME) if quoted.startswith(prefix)),
            _WRONG_SERVER_HINT,
        )
        raise ValueError(f"the HTTP {status} response is not a JSON object: {hint}")
    return JsonResponse(status, {"error": quoted} if quoted else {})


def stream(
    address: str, port: int, path: str, seconds: float, security: Security = PLAIN
) -> Iterator[Mapping[str, Any]]:
    """Send one :func:`request` to a gRPC gateway, and yield each message as it arrives. A stream
    that ends early looks complete, so the caller must know its end."""
    with _transfer(address, port, path, {}, seconds, security) as response:
        while line := response.readline(MOST_BYTES):
            message = json.loads(line)
            if "result" not in message:
                raise ValueError(str(message.get("error") or message)[:LONGEST_TEXT])
            yield message["result"]
