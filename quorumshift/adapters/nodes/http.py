"""Makes one HTTP call to one node, whose answer is a JSON object.

A look asks each node four times or more, and a TLS handshake costs several times as much
processor time as a question. No change is sent over such a connection: if it broke, nobody could
tell whether the change was sent.
"""

from __future__ import annotations

import contextlib
import http.client
import io
import json
import socket
import ssl
import threading
import time
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, cast

from quorumshift.adapters.deadline import Deadline, DeadlineReader
from quorumshift.adapters.nodes.calls import LONGEST_TEXT, NoReply, NotSent, endpoint
from quorumshift.adapters.nodes.security import NONE, Security


class OpenConnections:
    """At most one for each address. Threads may share it, and may outlast it."""

    def __init__(self) -> None:
        self._idle: dict[str, socket.socket] = {}
        self._closed = False
        self._lock = threading.Lock()

    def take(self, address: str) -> socket.socket | None:
        """The connection to this node, which is the caller's from now on."""
        with self._lock:
            return self._idle.pop(address, None)

    def keep(self, address: str, connection: socket.socket) -> None:
        """Take over a connection whose last answer was read to its end."""
        with self._lock:
            if self._closed or self._idle.setdefault(address, connection) is not connection:
                connection.close()

    def close(self) -> None:
        """Close them all, and those that come later."""
        with self._lock:
            self._closed = True
            while self._idle:
                self._idle.popitem()[1].close()


# One call to one node, whose answer is a JSON object.
#
# Something else may listen on the port: it may refuse, stay silent, send one byte at a time or send
# nonsense. Each of these raises :class:`~quorumshift.adapters.nodes.calls.NotSent` or
# :class:`~quorumshift.adapters.nodes.calls.NoReply` before the deadline, and nothing else.


MOST_BYTES = 1 << 20
"""More than any message to us needs: a member takes about 150 bytes, a piece of a snapshot 44
kB."""
CONNECTS_SECONDS = 5.0
_STRANGER = "does something else listen there?"
NO_PAGE, COMMON_NAME = "404 page not found", "CommonName of client"
"""What etcd says in plain text. No other text is quoted: a stranger may repeat our token."""
_UNUSABLE = (OSError, http.client.HTTPException, ValueError, RecursionError)
"""What is raised for an answer that is not JSON, or not complete."""


class TooSlow(NoReply):
    """The answer had begun, and did not end in time."""

    def __init__(self, seconds: float) -> None:
        super().__init__(f"the answer was not complete after {seconds:.0f} s")


class Closed(NoReply):
    """The connection was closed without a response."""


class Untrusted(NotSent):
    """The node's certificate cannot be verified."""


@dataclass(frozen=True, slots=True)
class JsonResponse:
    """``status``: of HTTP. ``body``: the JSON object."""

    status: int
    body: Mapping[str, Any]

    @property
    def ok(self) -> bool:
        """Whether the node did what it was asked."""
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


def post(
    address: str,
    port: int,
    path: str,
    body: Mapping[str, object] | Upload,
    seconds: float,
    security: Security = NONE,
    method: str = "POST",
    *,
    strict: bool = True,
    kept: OpenConnections | None = None,
) -> JsonResponse:
    """Send one request and read its response, all within ``seconds``. ``strict``: an answer that is
    no JSON object is unusable; otherwise its status counts, and its text is the message. ``kept``:
    where a connection is taken from, and left; only for a request that may be sent twice.

    Raises :class:`~quorumshift.adapters.nodes.calls.NotSent` or
    :class:`~quorumshift.adapters.nodes.calls.NoReply`, with a reason for people.
    """
    began, deadline = time.monotonic(), Deadline(seconds)
    connects = Deadline(min(seconds, CONNECTS_SECONDS)) if isinstance(body, Upload) else deadline
    used = kept.take(address) if kept else None
    host, port = endpoint(address, port)
    connection = connected(host, port, connects, security, used)
    with contextlib.closing(connection):
        try:
            response = _asked(connection, method, path, body, deadline, security.token)
            with contextlib.closing(response):
                text = response.read(MOST_BYTES)
                if kept and response.isclosed() and not response.will_close:
                    kept.keep(address, connection.sock)
                    connection.sock = None
            if security.token and not strict and response.status >= http.client.MULTIPLE_CHOICES:
                # A refusal is quoted, and may repeat the token.
                text = text.replace(security.token.removeprefix("Bearer ").encode(), b"***")
            return _read(response.status, text, strict=strict)
        except _UNUSABLE as error:
            if not (used and isinstance(error, ConnectionError | ssl.SSLError)):
                raise no_reply(port, error) from None
    # A server may close an idle connection at any time (RFC 9112, section 9.5).
    left = max(began + seconds - time.monotonic(), 0.0)
    return post(address, port, path, body, left, security, method, strict=strict)


def stream(
    address: str, port: int, path: str, seconds: float, security: Security = NONE
) -> Iterator[Mapping[str, Any]]:
    """Send one request, and give each message of the answer as it comes, all within ``seconds``.

    Raises like :func:`post`, and :class:`TooSlow`. An answer that ends early looks like one that is
    complete: the caller must know its end.
    """
    deadline = Deadline(seconds)
    connects = Deadline(min(seconds, CONNECTS_SECONDS))
    connection = connected(address, port, connects, security)
    with contextlib.closing(connection):
        try:
            asked = _asked(connection, "POST", path, {}, deadline, security.token)
            with contextlib.closing(asked) as response:
                while line := response.readline(MOST_BYTES):
                    message = json.loads(line)
                    if "result" not in message:
                        raise ValueError(str(message.get("error") or message)[:LONGEST_TEXT])
                    yield message["result"]
        except TimeoutError:
            raise TooSlow(seconds) from None
        except _UNUSABLE as error:
            raise no_reply(port, error) from None


def no_reply(port: int, error: Exception) -> NoReply:
    """What to raise if this went wrong after the connection was made."""
    kind = Closed if isinstance(error, ConnectionError) else NoReply
    return kind(f"no usable answer on port {port} ({_reason(error)})")


def speaks_tls(address: str, port: int, seconds: float) -> bool:
    """Whether a TLS handshake gets an answer there. Nothing is sent after the handshake."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE  # it does not matter who answers: we tell it nothing
    try:
        with (
            socket.create_connection(endpoint(address, port), timeout=seconds) as connection,
            context.wrap_socket(connection),
        ):
            return True
    except ssl.SSLError as error:  # an alert is a part of TLS too
        return "ALERT" in (error.reason or "")
    except (OSError, ValueError):
        return False


def connected(
    address: str,
    port: int,
    deadline: Deadline,
    security: Security,
    used: socket.socket | None = None,
) -> http.client.HTTPConnection:
    """A connection on which nothing was sent yet, or the ``used`` one. Raises ``NotSent``."""
    token = security.token
    if not (token.isascii() and token.isprintable()):  # a library's own error would quote it
        if used:
            used.close()
        raise NotSent("the token has characters that no header may have, such as a line break")
    if used:
        connection = http.client.HTTPConnection(address, port)
        connection.sock = used
        return connection
    try:
        connection = http.client.HTTPConnection(address, port, timeout=deadline.left())
        connection.connect()
        if security.tls is not None:
            connection.sock.settimeout(deadline.left())
            connection.sock = security.tls.wrap_socket(
                connection.sock, server_hostname=security.name or address
            )
    except ssl.SSLCertVerificationError as error:
        raise Untrusted(f"its certificate is not trusted: {error.verify_message}") from None
    except (ssl.SSLEOFError, ssl.SSLZeroReturnError):  # which of them depends on OpenSSL
        raise NotSent(f"port {port} was closed, as if it did not speak TLS") from None
    except (OSError, http.client.HTTPException, ValueError) as error:
        raise NotSent(f"no connection to port {port} ({_reason(error)})") from None
    return connection


def _asked(
    connection: http.client.HTTPConnection,
    method: str,
    path: str,
    body: Mapping[str, object] | Upload,
    deadline: Deadline,
    token: str,
) -> http.client.HTTPResponse:
    """The response, whose body is still to be read."""
    connection.sock.settimeout(deadline.left())
    headers = {"Authorization": token} if token else {}
    if isinstance(body, Upload):
        headers |= {"Content-Type": "application/octet-stream", "Content-Length": str(body.size)}
        connection.request(method, path, _in_time(connection, body.pieces, deadline), headers)
    elif body or method == "POST":
        headers["Content-Type"] = "application/json"
        connection.request(method, path, json.dumps(body).encode(), headers)
    else:
        connection.request(method, path, headers=headers)
    readable = cast(socket.socket, _Readable(connection.sock, deadline))
    response = http.client.HTTPResponse(readable, method=method)
    try:
        response.begin()
    except BaseException:
        response.close()
        raise
    return response


def _in_time(
    connection: http.client.HTTPConnection, pieces: Iterable[bytes], deadline: Deadline
) -> Iterator[bytes]:
    """The pieces. Each may only take what is left of the whole time."""
    for piece in pieces:
        connection.sock.settimeout(deadline.left())
        yield piece


def _read(status: int, text: bytes, *, strict: bool) -> JsonResponse:
    try:
        parsed = json.loads(text)
    except ValueError:
        parsed = None
    if isinstance(parsed, dict):
        return JsonResponse(status, parsed)
    said = text[:LONGEST_TEXT].decode(errors="replace").strip()
    if strict:
        known = next((one for one in (NO_PAGE, COMMON_NAME) if said.startswith(one)), _STRANGER)
        raise ValueError(f"HTTP {status}, and no JSON object: {known}")
    return JsonResponse(status, {"error": said} if said else {})


def _reason(error: Exception) -> str:
    if isinstance(error, OSError) and error.strerror:
        return error.strerror.lower()
    return str(error)[:LONGEST_TEXT] or type(error).__name__


class _Readable:
    """The part of a socket that ``HTTPResponse`` uses."""

    def __init__(self, connection: socket.socket, deadline: Deadline) -> None:
        self._connection = connection
        self._deadline = deadline

    def makefile(self, mode: str) -> io.BufferedReader:
        """``mode`` is always ``rb`` here."""
        return io.BufferedReader(DeadlineReader(self._connection, self._deadline))
