"""Tests ``HttpProbe`` against a local HTTP server."""

import base64
import contextlib
import hashlib
import ssl
import threading
import time
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from quorumshift.adapters.http_probe import HttpProbe
from quorumshift_rehearsal.database.authority import ca_file, issue_certificate

WEBSOCKET_GUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"


class Site(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    hosts: list[str]

    def handle(self) -> None:
        with contextlib.suppress(ConnectionError):  # the probe hangs up once it has seen enough
            super().handle()

    def do_GET(self) -> None:
        self.hosts.append(self.headers["Host"])
        if self.path in ("/ws", "/liar"):
            key = self.headers["Sec-WebSocket-Key"] if self.path == "/ws" else "other"
            digest = hashlib.sha1((key + WEBSOCKET_GUID).encode()).digest()
            self.send_response(101)
            self.send_header("Upgrade", "websocket")
            self.send_header("Connection", "Upgrade")
            self.send_header("Sec-WebSocket-Accept", base64.b64encode(digest).decode())
            self.end_headers()
            return
        if self.path == "/silent":
            self.rfile.read()  # until the client gives up
            return
        if self.path == "/slow":
            time.sleep(0.2)
        if self.path == "/empty":
            self.send_response(204)
            self.end_headers()
            return
        healthy = self.path in ("/health", "/sealed?standbyok=true&code=200")
        body = b"OK" if healthy else b"broken"
        self.send_response(200 if healthy else 500)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        """Suppress request logging."""


def serve_site(certificates: Path | None = None) -> Iterator[str]:
    Site.hosts = []
    # A request that is still being handled must not reach the next test's list.
    handler = type("OwnSite", (Site,), {"hosts": Site.hosts})
    server = ThreadingHTTPServer(("127.0.0.1", 0), handler)
    if certificates:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificates)
        server.socket = context.wrap_socket(server.socket, server_side=True)
    thread = threading.Thread(target=server.serve_forever, args=(0.02,))
    thread.start()
    yield f"{'https' if certificates else 'http'}://127.0.0.1:{server.server_address[1]}"
    server.shutdown()
    thread.join()
    server.server_close()


@pytest.fixture
def site() -> Iterator[str]:
    yield from serve_site()


PUBLIC_HOST = "127.64.0.1"
"""Stands for the public hostname. The certificate is for this host, but the server is on
another."""


@pytest.fixture
def secured(tmp_path: Path) -> Iterator[str]:
    """Yield the URL of an HTTPS server whose certificate is for ``PUBLIC_HOST``."""
    file = tmp_path / "listener.pem"
    file.write_bytes(issue_certificate(PUBLIC_HOST))
    yield from serve_site(file)


@pytest.fixture
def trusted(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make the test CA a trusted system CA."""
    monkeypatch.setenv("SSL_CERT_FILE", str(ca_file()))


def test_get_succeeds_only_for_2xx_responses(site: str) -> None:
    probe = HttpProbe()
    assert probe.get(f"{site}/health").ok
    assert probe.get(f"{site}/sealed?standbyok=true&code=200").ok
    assert probe.get(f"{site}/empty").ok
    broken = probe.get(f"{site}/other")
    assert not broken.ok
    assert "500 'broken'" in broken.text


def test_status_returns_the_http_code_or_zero_on_timeout(site: str) -> None:
    probe = HttpProbe()
    assert probe.status(f"{site}/health", 5).code == 200
    broken = probe.status(f"{site}/broken", 5)
    assert (broken.code, broken.text) == (500, f"GET {site}/broken: 500 'broken'")
    slow = probe.status(f"{site}/silent", 0.05)
    assert slow.code == 0
    assert "no response" in slow.text


def test_load_reports_request_count_failures_and_p99_latency(site: str) -> None:
    probe = HttpProbe()
    fine = probe.load(f"{site}/health", 100, 1)  # 100 requests in one second
    assert (fine.total, fine.failed) == (100, ())
    assert Site.hosts.count(site.removeprefix("http://")) == 100
    slow = probe.load(f"{site}/slow", 200, 1)  # fifty at a time wait for each other
    assert slow.p99_ms >= 200  # /slow takes 0.2 s, and then returns 500
    assert len(slow.failed) == 200
    assert "500 'broken'" in slow.failed[0]


def test_a_websocket_opens_only_with_the_right_handshake(site: str) -> None:
    probe = HttpProbe()
    assert probe.websocket(f"{site}/ws").ok
    assert not probe.websocket(f"{site}/liar").ok
    assert not probe.websocket(f"{site}/health").ok


def test_refused_connection_is_returned_as_a_failure_instead_of_raised() -> None:
    probe = HttpProbe(timeout=1)
    assert "no response (ConnectionRefusedError" in probe.get("http://127.0.0.1:1/health").text
    assert not probe.websocket("http://127.0.0.1:1/ws").ok


@pytest.mark.usefixtures("trusted")
def test_certificate_is_verified_against_the_configured_host(secured: str) -> None:
    probe = HttpProbe(host=PUBLIC_HOST)
    assert probe.get(f"{secured}/health").ok
    assert probe.websocket(f"{secured}/ws").ok
    assert Site.hosts == [PUBLIC_HOST, PUBLIC_HOST]


@pytest.mark.usefixtures("trusted")
@pytest.mark.parametrize("host", ["", "127.64.0.2"])
def test_a_certificate_for_another_name_is_refused(secured: str, host: str) -> None:
    probe = HttpProbe(host=host)
    for reply in (probe.get(f"{secured}/health"), probe.websocket(f"{secured}/ws")):
        assert not reply.ok
        assert "the certificate is not trusted" in reply.text
        assert "load_balancer.host" in reply.text
    assert Site.hosts == []


def test_certificate_from_an_unknown_ca_is_refused(secured: str) -> None:
    reply = HttpProbe(host=PUBLIC_HOST).get(f"{secured}/health")
    assert "the certificate is not trusted" in reply.text
    assert Site.hosts == []


@pytest.mark.usefixtures("trusted")
def test_https_request_to_a_plaintext_server_is_returned_as_a_failure(site: str) -> None:
    reply = HttpProbe(timeout=2, host=PUBLIC_HOST).get(f"{site.replace('http:', 'https:')}/health")
    assert "no response (SSLError" in reply.text


def test_plain_http_uses_the_urls_address_as_the_host_header(site: str) -> None:
    assert HttpProbe(host=PUBLIC_HOST).get(f"{site}/health").ok
    assert Site.hosts == [site.removeprefix("http://")]
