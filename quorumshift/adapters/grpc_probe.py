"""Tries green through a listener whose target groups speak gRPC, and so refuse HTTP/1.1."""

from __future__ import annotations

import contextlib
import functools
import ssl
import urllib.parse

from quorumshift.adapters.deadline import Deadline
from quorumshift.adapters.grpc_call import UNUSABLE, Declined, call
from quorumshift.adapters.http_probe import HttpProbe, no_answer
from quorumshift.domain.description.load_balancer import GRPC_TRIAL_METHOD
from quorumshift.ports.traffic import Reply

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
