"""Asks a task or a listener as its users do: by HTTP, and by opening a WebSocket.

We connect to a listener by the name of its load balancer, but its certificate is for the name that
users connect to. So the certificate is checked for that name, as strictly as any other.
"""

from __future__ import annotations

import base64
import functools
import hashlib
import http.client
import math
import os
import ssl
import time
import urllib.parse
from concurrent.futures import ThreadPoolExecutor

from quorumshift.ports.traffic import LoadSeen, Reply, StatusSeen

_GUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
"""RFC 6455, section 1.3."""
_AT_ONCE = 50
"""The most requests under way at one time."""


class HttpProbe:
    """Implements ``ports.Probe``. Each request has a connection of its own, so that a load balancer
    chooses a task again.

    ``timeout``: seconds for a connection, and for each reply. ``host``: the name that users connect
    to; empty: the one in the URL. It is only used for HTTPS: a task is asked by HTTP at its own
    address.
    """

    def __init__(self, timeout: float = 5.0, host: str = "") -> None:
        self._timeout = timeout
        self._host = host

    def get(self, url: str) -> Reply:
        """Whether ``GET url`` is answered with 200 to 299."""
        seen = self.status(url, self._timeout)
        return Reply(_is_well(seen.code), seen.text)

    def status(self, url: str, seconds: float) -> StatusSeen:
        """How ``GET url`` is answered. ``seconds``: for a connection, and for the answer."""
        where = urllib.parse.urlsplit(url)
        connection = self._connect(where, seconds)
        try:
            headers = {**self._host_header(where), "Connection": "close"}
            connection.request("GET", _target(where), headers=headers)
            answer = connection.getresponse()
            body = answer.read(200)
        except (OSError, http.client.HTTPException) as error:
            return StatusSeen(0, f"GET {url}: {no_answer(error)}")
        finally:
            connection.close()
        said = "" if _is_well(answer.status) else f" {body[:80].decode(errors='replace')!r}"
        return StatusSeen(answer.status, f"GET {url}: {answer.status}{said}")

    def load(self, url: str, requests: int, seconds: int) -> LoadSeen:
        """Send so many requests, evenly over this time. A request that waits for others counts from
        when it was due, as its user would."""
        began = time.monotonic()

        def ask(number: int) -> tuple[float, Reply]:
            due = began + seconds * number / requests
            time.sleep(max(0.0, due - time.monotonic()))
            reply = self.get(url)
            return time.monotonic() - due, reply

        with ThreadPoolExecutor(_AT_ONCE) as pool:
            answers = list(pool.map(ask, range(requests)))
        times = sorted(took for took, _ in answers)
        slow = times[math.ceil(0.99 * requests) - 1]
        failed = tuple(reply.text for _, reply in answers if not reply.ok)
        return LoadSeen(requests, failed, round(slow * 1000))

    def websocket(self, url: str) -> Reply:
        """Whether a WebSocket opens at ``url`` (RFC 6455, section 4)."""
        where = urllib.parse.urlsplit(url)
        key = base64.b64encode(os.urandom(16)).decode()
        expected = base64.b64encode(hashlib.sha1((key + _GUID).encode()).digest()).decode()
        headers = {
            **self._host_header(where),
            "Connection": "Upgrade",
            "Upgrade": "websocket",
            "Sec-WebSocket-Version": "13",
            "Sec-WebSocket-Key": key,
        }
        connection = self._connect(where, self._timeout)
        try:
            connection.request("GET", _target(where), headers=headers)
            answer = connection.getresponse()
            accepted = answer.getheader("Sec-WebSocket-Accept")
        except (OSError, http.client.HTTPException) as error:
            return Reply(False, f"WebSocket {url}: {no_answer(error)}")
        finally:
            connection.close()
        ok = answer.status == 101 and accepted == expected
        return Reply(ok, f"WebSocket {url}: {answer.status}{'' if ok else ', no handshake'}")

    def _host_header(self, where: urllib.parse.SplitResult) -> dict[str, str]:
        return {"Host": self._host} if self._host and where.scheme == "https" else {}

    def _connect(
        self, where: urllib.parse.SplitResult, seconds: float
    ) -> http.client.HTTPConnection:
        name = where.hostname or ""
        if where.scheme == "https":
            secured = _HttpsConnection(name, where.port, timeout=seconds)
            secured.certified, secured.context = self._host or name, self._context
            return secured
        return http.client.HTTPConnection(name, where.port, timeout=seconds)

    @functools.cached_property
    def _context(self) -> ssl.SSLContext:
        """Trusts the system's authorities."""
        return ssl.create_default_context()


class _HttpsConnection(http.client.HTTPConnection):
    """HTTPS to a server whose certificate is for the name ``certified``, and trusted by
    ``context``."""

    default_port = http.client.HTTPS_PORT
    certified: str
    context: ssl.SSLContext

    def connect(self) -> None:
        """Raises ``OSError``, which includes ``ssl.SSLError``."""
        super().connect()
        self.sock = self.context.wrap_socket(self.sock, server_hostname=self.certified)


def _is_well(status: int) -> bool:
    return 200 <= status < 300


def _target(where: urllib.parse.SplitResult) -> str:
    """What the request line names: the path with its query."""
    path = where.path or "/"
    return f"{path}?{where.query}" if where.query else path


def no_answer(error: Exception) -> str:
    """Why a request got no answer, for a person."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return (
            f"the certificate is not trusted ({error.verify_message}); it must be for "
            "load_balancer.host and signed by a public authority"
        )
    return f"no answer ({type(error).__name__}: {error})"
