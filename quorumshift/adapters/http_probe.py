"""Probes a task or a listener as its users would: over HTTP, and by opening a WebSocket.

We connect to a listener by the name of its load balancer, but its certificate is for the name that
users connect to. So the certificate is checked for that name, as strictly as any other.
"""

import base64
import functools
import hashlib
import math
import os
import ssl
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from http.client import HTTPResponse

from quorumshift.adapters import http
from quorumshift.adapters.connection import PLAIN, CallFailed, Security
from quorumshift.ports.traffic import LoadProbeResult, Reply, StatusProbeResult

_WEBSOCKET_GUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
"""RFC 6455, section 1.3."""
_MAX_CONCURRENT_REQUESTS = 50


class HttpProbe:
    """Implements ``ports.Probe``. Each request opens a new connection, so that the load balancer
    chooses a task again.

    ``timeout``: seconds for one request.
    ``host``: the name that users connect to, by default the URL's. It only applies to HTTPS,
    because a task is probed over HTTP at its own address.
    """

    def __init__(self, timeout: float = 5.0, host: str = "") -> None:
        self._timeout = timeout
        self._host = host

    def get(self, url: str) -> Reply:
        """Whether ``GET url`` is answered with 200 to 299."""
        result = self.status(url, self._timeout)
        return Reply(result.code in http.SUCCESS, result.text)

    def status(self, url: str, seconds: float) -> StatusProbeResult:
        """Return how ``GET url`` is answered within ``seconds``."""
        try:
            with self._get(url, seconds, {"Connection": "close"}) as response:
                body = response.read(200)
        except CallFailed as error:
            return StatusProbeResult(code=0, text=f"GET {url}: {describe_call_failure(error)}")
        status = response.status
        quoted = "" if status in http.SUCCESS else f" {body[:80].decode(errors='replace')!r}"
        return StatusProbeResult(status, f"GET {url}: {status}{quoted}")

    def load(self, url: str, requests: int, seconds: int) -> LoadProbeResult:
        """Send requests at a steady rate, and report the failures and p99 latency. Latency is
        measured from each request's scheduled time, so it includes queuing, as it would for a user.
        """
        began = time.monotonic()

        def ask(number: int) -> tuple[float, Reply]:
            due = began + seconds * number / requests
            time.sleep(max(0.0, due - time.monotonic()))
            reply = self.get(url)
            return time.monotonic() - due, reply

        with ThreadPoolExecutor(_MAX_CONCURRENT_REQUESTS) as pool:
            results = list(pool.map(ask, range(requests)))
        latencies = sorted(latency for latency, _ in results)
        p99_seconds = latencies[math.ceil(0.99 * requests) - 1]
        failed = tuple(reply.text for _, reply in results if not reply.ok)
        return LoadProbeResult(requests, failed, round(p99_seconds * 1000))

    def websocket(self, url: str) -> Reply:
        """Whether a WebSocket opens at ``url`` (RFC 6455, section 4)."""
        key = base64.b64encode(os.urandom(16)).decode()
        expected = base64.b64encode(
            hashlib.sha1((key + _WEBSOCKET_GUID).encode()).digest()
        ).decode()
        headers = {
            "Connection": "Upgrade",
            "Upgrade": "websocket",
            "Sec-WebSocket-Version": "13",
            "Sec-WebSocket-Key": key,
        }
        try:
            with self._get(url, self._timeout, headers) as response:
                accepted = response.getheader("Sec-WebSocket-Accept")
        except CallFailed as error:
            return Reply(False, f"WebSocket {url}: {describe_call_failure(error)}")
        ok = response.status == 101 and accepted == expected
        return Reply(ok, f"WebSocket {url}: {response.status}{'' if ok else ', no handshake'}")

    def _get(
        self, url: str, seconds: float, headers: dict[str, str]
    ) -> AbstractContextManager[HTTPResponse]:
        security = self._choose_security(url)
        if security.name:
            headers["Host"] = security.name
        return http.request(
            *http.split_url(url),
            body={},
            seconds=seconds,
            security=security,
            method="GET",
            headers=headers,
        )

    def _choose_security(self, url: str) -> Security:
        return Security(tls=self._context, name=self._host) if url.startswith("https:") else PLAIN

    @functools.cached_property
    def _context(self) -> ssl.SSLContext:
        """Build a TLS context that trusts the system's certificate authorities."""
        return ssl.create_default_context()


def describe_call_failure(error: CallFailed) -> str:
    """Return why a request got no response, for the operator."""
    if isinstance(error.cause, ssl.SSLCertVerificationError):
        return (
            f"the certificate is not trusted ({error.cause.verify_message}); it must match "
            "load_balancer.host and be signed by a public CA"
        )
    return f"no response ({type(error.cause).__name__}: {error.cause})"
