"""Opens a TCP or TLS connection under a deadline, for the HTTP client and the gRPC client.

Anything may listen on a port. It may refuse, hang, send one byte at a time or send nonsense. Each
of these raises :class:`NotSent` or :class:`NoReply` before the deadline. The difference matters for
a membership change: only after ``NoReply`` may it have been made.
"""

from __future__ import annotations

import contextlib
import http.client
import io
import math
import re
import socket
import ssl
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, TypeVar, cast

LONGEST_TEXT = 160
"""How many characters of a node's response a message quotes."""
MOST_BYTES = 1 << 20
"""The size limit of a message. A member takes about 150 bytes, a chunk of a snapshot 44 kB."""
CONNECT_SECONDS = 5.0
"""The limit for connecting, where the call itself may take minutes."""
LOCALHOST = "127.0.0.1"
_WITH_PORT = re.compile(r"(?:\[(.+)\]|([^:]+)):(\d+)")
_UNUSABLE = (OSError, http.client.HTTPException, ValueError, RecursionError)
"""What a broken connection or a malformed response raises."""

_T = TypeVar("_T")


class CallFailed(Exception):
    """A call got no usable response. ``cause``: the underlying error, if there is one."""

    def __init__(self, message: str = "", cause: Exception | None = None) -> None:
        super().__init__(message)
        self.cause = cause


class NotSent(CallFailed):
    """There was no connection, so the server did not get the request."""


class Untrusted(NotSent):
    """The server's certificate cannot be verified."""


class NoReply(CallFailed):
    """The server may have received the request, but no usable response came back."""


class TimedOut(NoReply):
    """The response was not complete at the deadline."""


class Stalled(NoReply):
    """A long transfer stopped making progress."""


class Closed(NoReply):
    """The connection was closed without a response."""


@dataclass(frozen=True, slots=True)
class Security:
    """How a request is protected.

    ``tls``: verifies the server; ``None``: no TLS.
    ``name``: what the server's certificate must name; empty: its address. If ``tls`` checks no
    name, these are patterns with commas between them, of which one must fit.
    ``token``: the value of ``header``; empty: none is sent.
    ``old_token``: is sent instead if the server refuses ``token``.
    """

    tls: ssl.SSLContext | None = None
    name: str = ""
    token: str = field(default="", repr=False)
    old_token: str = field(default="", repr=False)
    header: str = "Authorization"

    @property
    def has_patterns(self) -> bool:
        """Whether each node may have a name of its own."""
        return is_pattern(self.name)


def is_pattern(name: str) -> bool:
    """Whether ``raft.tls_name`` stands for several names."""
    return "*" in name or "," in name


def fitting_name(connection: ssl.SSLSocket | ssl.SSLObject, patterns: str) -> str:
    """Return the name in a verified certificate that fits. A ``*`` never stands for a dot. Raises
    ``Untrusted``."""
    listed: Any = (connection.getpeercert() or {}).get("subjectAltName", ())
    names = [value for kind, value in listed if kind == "DNS"]
    each = (re.escape(one).replace(r"\*", r"[^.]*") for one in patterns.split(","))
    wanted = re.compile("|".join(each), re.I)
    if found := next(filter(wanted.fullmatch, names), ""):
        return found
    has = ", ".join(names)[:LONGEST_TEXT] or "no host name"
    raise Untrusted(f"its certificate is not trusted: issued for {has}, expected {patterns}")


def accept_patterns(tls: ssl.SSLContext, patterns: str) -> None:
    """Have a context compare the server's name with patterns. ``connect`` does that for a socket,
    and this class for a client of asyncio, before it sends anything."""

    class Named(ssl.SSLObject):
        def do_handshake(self) -> None:
            super().do_handshake()
            try:
                fitting_name(self, patterns)
            except Untrusted as error:
                refusal = ssl.SSLCertVerificationError(str(error))
                refusal.verify_message = str(error).partition(": ")[2]
                raise refusal from None

    tls.check_hostname, tls.sslobject_class = False, Named


PLAIN = Security()


class Deadline:
    """A time limit for a whole call. A socket's own timeout restarts with every byte, so a peer
    that sends one byte at a time could hold the caller for ever. ``stall_seconds`` limits each
    single wait."""

    def __init__(self, seconds: float, stall_seconds: float = math.inf) -> None:
        self.seconds = seconds
        self._stall_seconds = stall_seconds
        self._end = time.monotonic() + seconds

    def timeout(self) -> float:
        """Return the seconds that are left. Raises ``TimeoutError`` when there are none."""
        left = self._end - time.monotonic()
        if left <= 0:
            raise TimeoutError("timed out")
        return min(left, self._stall_seconds)

    def remaining(self) -> float:
        """Return the seconds that are left, but at least 0.01: a follow-up call gets a chance."""
        return max(self._end - time.monotonic(), 0.01)


class DeadlineReader(io.RawIOBase):
    """Reads a socket as a file. Each read raises ``TimeoutError`` at the deadline."""

    def __init__(self, connection: socket.socket, deadline: Deadline) -> None:
        self._connection = connection
        self._deadline = deadline

    def readable(self) -> bool:
        """Return ``True``: the stream can be read."""
        return True

    def readinto(self, buffer: Any) -> int:
        """Read what has arrived, at most as much as ``buffer`` holds; 0 at the end."""
        self._connection.settimeout(self._deadline.timeout())
        return self._connection.recv_into(buffer)

    def makefile(self, _mode: str) -> io.BufferedReader:
        """Return a buffered reader. It is all that ``HTTPResponse`` needs of a socket."""
        return io.BufferedReader(self)


def connect(
    host: str, port: int, seconds: float, security: Security, *, after_greeting: bool = False
) -> socket.socket:
    """Return a new connection, after its TLS handshake if it has one. With ``after_greeting``, the
    server sends a line before that handshake. Raises ``NotSent``."""
    if not (security.token.isascii() and security.token.isprintable()):
        # A library's own error would quote the token.
        raise NotSent(
            "the token contains characters that are not allowed in an HTTP header, such as a line "
            "break"
        )
    deadline = Deadline(seconds)
    try:
        connection = socket.create_connection((host, port), deadline.timeout())
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if security.tls is None:
            return connection
        with connection:  # wrapping detaches it
            if after_greeting:
                DeadlineReader(connection, deadline).readline(MOST_BYTES)
            connection.settimeout(deadline.timeout())
            name = None if security.has_patterns else security.name or host
            secured = security.tls.wrap_socket(connection, server_hostname=name)
        with contextlib.ExitStack() as unless_trusted:
            unless_trusted.enter_context(secured)
            if security.has_patterns:
                fitting_name(secured, security.name)
            unless_trusted.pop_all()
        return secured
    except ssl.SSLCertVerificationError as error:
        raise Untrusted(f"its certificate is not trusted: {error.verify_message}", error) from None
    except (ssl.SSLEOFError, ssl.SSLZeroReturnError) as error:  # which of them depends on OpenSSL
        raise NotSent(
            f"port {port} closed the connection and may not be using TLS", error
        ) from None
    except _UNUSABLE as error:
        raise NotSent(f"cannot connect to port {port} ({_reason(error, seconds)})", error) from None


@contextlib.contextmanager
def awaiting_reply(port: int, seconds: float, *more: type[Exception]) -> Iterator[None]:
    """Raise ``NoReply`` for what goes wrong on an open connection. ``more``: the errors of the
    protocol's own library."""
    try:
        yield
    except (*_UNUSABLE, *more) as error:
        kind = Closed if isinstance(error, ConnectionError) else NoReply
        kind = TimedOut if isinstance(error, TimeoutError) else kind
        raise kind(f"no valid response on port {port} ({_reason(error, seconds)})", error) from None


def _reason(error: Exception, seconds: float) -> str:
    if isinstance(error, TimeoutError):
        return f"timed out after {round(seconds, 2):g} s"
    if isinstance(error, OSError) and error.strerror:
        return error.strerror.lower()
    return str(error)[:LONGEST_TEXT] or type(error).__name__


def name_at(address: str, port: int, seconds: float, security: Security) -> str:
    """Return the name that a node's certificate must have, for a client that takes no pattern.
    Raises ``NotSent``."""
    if not security.has_patterns:
        return security.name
    with connect(*endpoint(address, port), seconds, security) as connection:
        return fitting_name(cast("ssl.SSLSocket", connection), security.name)


def build_private_ca_context(
    *, cadata: str | None = None, cafile: Path | None = None
) -> ssl.SSLContext:
    """Build a TLS context that verifies servers against a team's own CA, as Go's clients do.

    Python's strict mode would reject a CA without the key usage extension, which is what
    ``openssl req -x509`` creates by default.
    """
    context = ssl.create_default_context(cadata=cadata, cafile=cafile)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


def speaks_tls(address: str, port: int, seconds: float) -> bool:
    """Whether the server answers a TLS handshake. Nothing is sent after the handshake."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE  # it does not matter who answers: we send it nothing
    try:
        connect(*endpoint(address, port), seconds, Security(context)).close()
    except NotSent as error:  # an alert is a part of TLS too
        return isinstance(error.cause, ssl.SSLError) and "ALERT" in (error.cause.reason or "")
    return True


def speaks_http2(address: str, port: int, seconds: float, security: Security) -> bool:
    """Whether the server answers HTTP/2's preface with its settings (RFC 9113, section 3.4). No
    request is sent. With TLS it offers no protocol, so only a server of gRPC alone says yes."""
    preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + b"\0\0\0\x04\0\0\0\0\0"
    deadline = Deadline(seconds)
    try:
        with connect(*endpoint(address, port), seconds, security) as connection:
            connection.sendall(preface)
            return io.BufferedReader(DeadlineReader(connection, deadline)).read(4)[3:] == b"\x04"
    except (NotSent, OSError):
        return False


def in_parallel(call: Callable[[str], _T], addresses: Sequence[str]) -> list[_T]:
    """Call all addresses at once, so that unreachable nodes cost one timeout together."""
    with ThreadPoolExecutor(max_workers=len(addresses) or 1) as pool:
        return list(pool.map(call, addresses))


def url_host(address: str) -> str:
    """Return an IP address as it is written in a URL."""
    return f"[{address}]" if ":" in address else address


def endpoint(address: str, port: int = 0) -> tuple[str, int]:
    """Return a node's host and port. A task has its own address and the service's ``port``. Nodes
    on one machine, which ``raft check`` accepts, have their own ports: ``127.0.0.1:22379``."""
    found = _WITH_PORT.fullmatch(address)
    return (found[1] or found[2], int(found[3])) if found else (address, port)


def has_port(address: str) -> bool:
    """Whether the address includes a port; see :func:`endpoint`."""
    return bool(_WITH_PORT.fullmatch(address))
