"""Parses the *head* of an HTTP message (its start line and headers), and rewrites it to proxy
it."""

from dataclasses import dataclass, field

from awsstage.elb.balancer.framing import Chunked, FixedLength, Framing, NoBody, UntilClose

MAX_HEAD_BYTES = 65536  # an ALB's limit for a whole request head

# Hop-by-hop headers apply to one connection, and are never forwarded (RFC 9110, section 7.6.1).
_HOP_BY_HOP = frozenset((b"connection", b"keep-alive", b"proxy-connection", b"te", b"upgrade"))
_PARSED_HEADERS = _HOP_BY_HOP | {
    b"content-length",
    b"transfer-encoding",
    b"host",
    b"cookie",
    b"x-forwarded-for",
}
_REPLACED_HEADERS = frozenset((b"x-forwarded-proto", b"x-forwarded-port"))


class BadHead(ValueError):
    """A head is malformed or unsupported. For a request, ``status`` is the error to respond
    with."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


@dataclass(slots=True)
class Request:
    """A parsed request head.

    ``target``: the path and query string.
    ``fields``: the header lines to forward.
    ``keep_alive``: whether the client wants its connection to stay open.
    ``upgrade``: the protocol to switch to, such as ``websocket``, or empty.
    ``forwarded``: the incoming ``X-Forwarded-For`` value.
    """

    method: bytes
    target: bytes
    is_http_11: bool
    fields: list[bytes]
    framing: Framing
    keep_alive: bool
    upgrade: bytes
    host: bytes
    cookie: bytes
    forwarded: bytes

    def to_target(self, client: bytes, port: bytes) -> bytes:
        """Serialize the head for the target, adding the client's address and the listener's port in
        ``X-Forwarded-*`` headers."""
        forwarded_for = self.forwarded + b", " + client if self.forwarded else client
        if self.upgrade:
            connection_headers = b"\r\nConnection: Upgrade\r\nUpgrade: " + self.upgrade
        elif self.is_http_11:
            connection_headers = b""
        else:
            connection_headers = b"\r\nConnection: close"
        return b"".join(
            (
                self.method,
                b" ",
                self.target,
                b" HTTP/1.1\r\n" if self.is_http_11 else b" HTTP/1.0\r\n",
                b"\r\n".join(self.fields),
                b"\r\nX-Forwarded-For: " if self.fields else b"X-Forwarded-For: ",
                forwarded_for,
                b"\r\nX-Forwarded-Proto: http\r\nX-Forwarded-Port: ",
                port,
                connection_headers,
                b"\r\n\r\n",
            )
        )

    def header(self, name: bytes) -> bytes:
        """Return the value of the header with this lowercase name, or ``b""`` if it's missing."""
        for line in self.fields:
            key, _, value = line.partition(b":")
            if key.lower() == name:
                return value.strip()
        return b""


@dataclass(slots=True)
class Response:
    """A parsed response head.

    ``line``, ``fields``: the status line, and the header lines to forward.
    ``reusable``: whether the connection to the target can carry another request.
    ``ends_on_close``: whether the body has no length, and ends when the connection closes.
    """

    status: int
    line: bytes
    fields: list[bytes]
    framing: Framing
    reusable: bool
    upgrade: bytes
    ends_on_close: bool

    def to_client(self, keep_alive: bool, is_http_11: bool, cookies: list[bytes]) -> bytes:
        """Serialize the head for the client, adding the cookies and any ``Connection`` header that
        its HTTP version needs."""
        lines = [self.line, *self.fields]
        lines += [b"Set-Cookie: " + cookie for cookie in cookies]
        if self.status == 101:
            lines += [b"Connection: Upgrade", b"Upgrade: " + self.upgrade]
        elif not keep_alive:
            lines.append(b"Connection: close")
        elif not is_http_11:
            lines.append(b"Connection: keep-alive")
        return b"\r\n".join(lines) + b"\r\n\r\n"


@dataclass(slots=True)
class _Headers:
    """The header lines to forward (``passed``), and the values that the proxy itself needs."""

    passed: list[bytes] = field(default_factory=list)
    length: bytes | None = None
    coding: bytes = b""
    connection: bytes = b""
    upgrade: bytes = b""
    host: bytes = b""
    cookie: bytes = b""
    forwarded: bytes = b""


def read_request(head: bytes) -> Request:
    """Parse a request head. Raises :class:`BadHead` with status 400, 501 or 505, like an ALB."""
    start_line, *lines = head.split(b"\r\n")
    words = start_line.split(b" ")
    if len(words) != 3 or not words[0] or not words[1]:
        raise BadHead(400, "the request line is malformed")
    method, target, version = words
    if version not in (b"HTTP/1.1", b"HTTP/1.0"):
        raise BadHead(505, "only HTTP/1.0 and HTTP/1.1 are spoken here")
    is_http_11 = version == b"HTTP/1.1"
    headers = _parse_headers(lines)
    if is_http_11 and not headers.host:
        raise BadHead(400, "the header Host is missing")
    connection = headers.connection.lower()
    keep_alive = b"close" not in connection if is_http_11 else b"keep-alive" in connection
    return Request(
        method,
        target,
        is_http_11,
        headers.passed,
        _choose_framing(headers, NoBody()),
        keep_alive,
        headers.upgrade if b"upgrade" in connection else b"",
        headers.host,
        headers.cookie,
        headers.forwarded,
    )


def read_response(head: bytes, method: bytes) -> Response:
    """Parse the head of the response to a request with this ``method``. Raises :class:`BadHead`."""
    start_line, *lines = head.split(b"\r\n")
    version, _, rest = start_line.partition(b" ")
    code = rest[:3]
    if not version.startswith(b"HTTP/1.") or len(code) != 3 or not code.isdigit():
        raise BadHead(502, "the target's status line is malformed")
    status = int(code)
    headers = _parse_headers(lines)
    bodiless = method == b"HEAD" or status in (204, 304) or status < 200
    framing = NoBody() if bodiless else _choose_framing(headers, UntilClose())
    connection = headers.connection.lower()
    keep_alive = (
        b"keep-alive" in connection if version == b"HTTP/1.0" else b"close" not in connection
    )
    ends_on_close = isinstance(framing, UntilClose)
    return Response(
        status,
        b"HTTP/1.1 " + rest,
        headers.passed,
        framing,
        keep_alive and not ends_on_close,
        headers.upgrade,
        ends_on_close,
    )


def _parse_headers(lines: list[bytes]) -> _Headers:
    """Validate the header lines, extract the proxy's values, and select the lines to forward."""
    headers = _Headers()
    passed = headers.passed
    for line in lines:
        name, colon, value = line.partition(b":")
        if not colon or not name or name[:1] in b" \t" or name[-1:] in b" \t":
            raise BadHead(400, "a header line is malformed")
        key = name.lower()
        if key in _PARSED_HEADERS:
            _record_header(headers, key, value.strip(), line)
        elif key not in _REPLACED_HEADERS:
            passed.append(line)
    _drop_connection_options(headers)
    return headers


def _record_header(headers: _Headers, key: bytes, value: bytes, line: bytes) -> None:
    """Store the value of one of the ``_PARSED_HEADERS``, merging or rejecting duplicates.

    The line is also forwarded, unless it's hop-by-hop or ``X-Forwarded-For``, which is rebuilt
    later.
    """
    if key == b"content-length":
        if not value.isdigit() or (headers.length is not None and headers.length != value):
            raise BadHead(400, "Content-Length is no number, or there are two")
        if headers.length is None:
            headers.passed.append(line)
        headers.length = value
        return
    if key == b"transfer-encoding":
        headers.coding = headers.coding + b"," + value if headers.coding else value
    elif key == b"connection":
        headers.connection = headers.connection + b"," + value if headers.connection else value
    elif key == b"upgrade":
        headers.upgrade = value
    elif key == b"host":
        if headers.host:
            raise BadHead(400, "there are two Host headers")
        headers.host = value
    elif key == b"cookie":
        headers.cookie = headers.cookie + b"; " + value if headers.cookie else value
    elif key == b"x-forwarded-for":
        headers.forwarded = headers.forwarded + b", " + value if headers.forwarded else value
        return
    if key not in _HOP_BY_HOP:
        headers.passed.append(line)


def _drop_connection_options(headers: _Headers) -> None:
    """Drop the headers listed in ``Connection``, which apply only to this hop. Those needed to
    frame and route the message always stay."""
    if not headers.connection or headers.connection.lower() in (
        b"keep-alive",
        b"close",
        b"upgrade",
    ):
        return
    hop_headers = {word.strip().lower() for word in headers.connection.split(b",")}
    hop_headers -= {b"content-length", b"transfer-encoding", b"host"}
    headers.passed[:] = [
        line for line in headers.passed if line.partition(b":")[0].lower() not in hop_headers
    ]


def _choose_framing(headers: _Headers, default: Framing) -> Framing:
    """Return the framing that the headers specify for the body, or ``default`` if there is none."""
    if headers.coding:
        if headers.length is not None:
            raise BadHead(400, "both Content-Length and Transfer-Encoding: which is meant?")
        if headers.coding.lower() != b"chunked":
            raise BadHead(501, "the only transfer coding spoken here is chunked")
        return Chunked()
    if headers.length is not None:
        return FixedLength(int(headers.length)) if headers.length.strip(b"0") else NoBody()
    return default
