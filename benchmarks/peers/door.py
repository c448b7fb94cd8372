"""What every tool talks to instead of AWS. It counts the calls and passes them on to the stage.

A service has one deployment at a time, and some tools only wait for a deployment that they have
created. So CreateDeployment is not passed on: its answer is the deployment that is under way.
"""

from __future__ import annotations

import contextlib
import json
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import urlsplit

from awsstage.core.calls import signature


class Door(ThreadingHTTPServer):
    """``deployment``: the one that is under way. ``keys``: the access key id of each call."""

    def __init__(self, stage: str) -> None:
        super().__init__(("127.0.0.1", 0), _Call)
        self.stage = urlsplit(stage).netloc
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.deployment = ""
        self.keys: list[str] = []


class _Call(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        door, body = self.server, self.rfile.read(int(self.headers.get("Content-Length", 0)))
        assert isinstance(door, Door)
        door.keys.append(signature({"HTTP_AUTHORIZATION": self.headers["Authorization"]}).key)
        if self.headers.get("X-Amz-Target", "").endswith(".CreateDeployment"):
            self._answer(200, [], json.dumps({"deploymentId": door.deployment}).encode())
            return
        with contextlib.closing(HTTPConnection(door.stage, timeout=60)) as stage:
            stage.request("POST", self.path, body, dict(self.headers))
            answer = stage.getresponse()
            self._answer(answer.status, answer.getheaders(), answer.read())

    def _answer(self, status: int, headers: list[tuple[str, str]], body: bytes) -> None:
        self.send_response(status)
        for name, value in headers:
            if name.lower().startswith(("content-type", "x-amz")):
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(body)))
        with contextlib.suppress(ConnectionError):  # its job was cancelled
            self.end_headers()
            self.wfile.write(body)

    def log_message(self, format: str, *args: Any) -> None:
        """Nothing: the tools have logs of their own."""
