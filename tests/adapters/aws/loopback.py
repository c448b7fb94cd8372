"""A loopback HTTP server that gives scripted AWS responses to botocore and the AWS CLI."""

import contextlib
import functools
import threading
import urllib.parse
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import botocore.session
from botocore.config import Config

from quorumshift.adapters.aws.call_limits import CallLimits
from quorumshift.adapters.aws.client import Client


@dataclass(frozen=True, slots=True)
class Reply:
    """An HTTP response. The special value ``DROPPED`` closes the connection without responding."""

    body: bytes
    status: int = 200
    headers: dict[str, str] = field(default_factory=dict)


DROPPED = Reply(b"", 0)
SIGN_IN_PAGE = Reply(
    b"<!DOCTYPE html><html><body>Please sign in</body></html>",
    headers={"Content-Type": "text/html"},
)


@contextlib.contextmanager
def serve_fake_aws(answer: Callable[[str, bytes], Reply]) -> Iterator[str]:
    """Run the server and yield its URL. ``answer`` receives the operation name and request body."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
            reply = answer(
                _parse_operation(self.headers.get("X-Amz-Target"), self.path, body), body
            )
            if reply is DROPPED:
                self.close_connection = True
                return
            self.send_response(reply.status)
            for name, value in reply.headers.items():
                self.send_header(name, value)
            self.send_header("Content-Length", str(len(reply.body)))
            self.end_headers()
            self.wfile.write(reply.body)

        do_GET = do_POST

        def log_message(self, format: str, *arguments: Any) -> None:
            """Suppress request logging."""

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    thread = threading.Thread(target=server.serve_forever, args=(0.01,))
    thread.start()
    try:
        yield f"http://127.0.0.1:{server.server_address[1]}"
    finally:
        server.shutdown()
        thread.join()
        server.server_close()


def make_loopback_client(service: str, url: str, limits: CallLimits | None = None) -> Client:
    """Return a real client for ``service`` that sends its requests to ``url``."""
    config = limits.config() if limits else Config(retries={"total_max_attempts": 2})

    def make() -> Any:
        return get_shared_session().create_client(
            service, region_name="us-east-1", endpoint_url=url, config=config
        )

    return Client(make, limits)


@functools.cache
def get_shared_session() -> botocore.session.Session:
    """Return one session for all clients, so that service models are loaded only once.

    It is created on first use in a test, and so after any import of moto.
    """
    shared_session = botocore.session.Session()
    shared_session.set_credentials("testing", "testing")
    return shared_session


def _parse_operation(target: str | None, path: str, body: bytes) -> str:
    if target:
        return target.rpartition(".")[2]
    (action,) = urllib.parse.parse_qs(body.decode("latin-1")).get("Action", [path])
    return action
