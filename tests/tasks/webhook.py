"""A fake Slack webhook server that listens on loopback, over TLS."""

import http.server
import json
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from quorumshift_rehearsal.database.authority import issue_certificate

ADDRESS = "127.0.0.1"


@dataclass(frozen=True)
class Answer:
    """An HTTP response, which the server sends after waiting for ``seconds``."""

    status: int = 200
    body: str = "ok"
    headers: dict[str, str] = field(default_factory=dict)
    seconds: float = 0.0


@dataclass
class Webhooks:
    """The fake server's state.

    ``answers`` lists each path's responses in order. The last one repeats, and other paths get a
    404. ``received`` has the path and payload of every request. ``ended`` is set on shutdown.
    """

    port: int
    answers: dict[str, list[Answer]] = field(default_factory=dict)
    received: list[tuple[str, Any]] = field(default_factory=list)
    ended: threading.Event = field(default_factory=threading.Event)

    def url(self, path: str) -> str:
        """The value for the secret."""
        return f"https://{ADDRESS}:{self.port}{path}"

    def answer(self, path: str) -> Answer:
        """The next answer at ``path``."""
        remaining = self.answers.get(path, [Answer(404, "no_service")])
        return remaining.pop(0) if len(remaining) > 1 else remaining[0]


@contextmanager
def serve_webhooks(folder: Path) -> Iterator[Webhooks]:
    """Run the server until the block ends. Its certificate is written to ``folder``."""
    pem = folder / "server.pem"
    pem.write_bytes(issue_certificate(ADDRESS))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pem)

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            assert self.headers["Content-Type"] == "application/json"
            slack.received.append((self.path, json.loads(body)))
            answer = slack.answer(self.path)
            slack.ended.wait(answer.seconds)
            self.send_response(answer.status)
            for name, value in answer.headers.items():
                self.send_header(name, value)
            self.send_header("Content-Length", str(len(answer.body)))
            self.end_headers()
            self.wfile.write(answer.body.encode())

        def log_message(self, format: str, *args: Any) -> None:
            """Keep requests out of the test output."""

    class Server(http.server.ThreadingHTTPServer):
        def handle_error(self, request: Any, client_address: Any) -> None:
            """Some tests close the connection on purpose."""

    with Server((ADDRESS, 0), Handler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        slack = Webhooks(server.server_address[1])
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.02})
        thread.start()
        try:
            yield slack
        finally:
            slack.ended.set()
            server.shutdown()
            thread.join()
