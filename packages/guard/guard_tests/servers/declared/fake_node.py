"""A local HTTP server that stands in for a declared server's node."""

import contextlib
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

JSON, HTML = "application/json", "text/html"
STATE = {
    "status": "green",
    "term": 1,
    "ok": True,
    "ip": "127.0.0.1",
    "list": [{"a/b": 2}],
    "role": "leader",
}
RESPONSES_BY_PATH = {
    "/ready": (200, JSON, "{}"),
    "/empty": (204, JSON, ""),
    "/busy": (503, JSON, '{"status": "green"}'),
    "/state": (200, JSON, json.dumps(STATE)),
    "/text": (200, "text/plain", "fine"),
    "/huge": (200, JSON, json.dumps({"status": "green", "more": "x" * 2**20})),
    "/deep": (200, JSON, "[" * 100_000),
    "/moved": (302, HTML, ""),
    "/login": (200, HTML, "<html>Sign in</html>"),
    "/secret": (401, JSON, "{}"),
    "/critical": (503, JSON, '{"queues": [{"name": "jobs"}]}'),
}


class Node(BaseHTTPRequestHandler):
    def do_GET(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        self.server.asked.append((self.command, self.path, body, self.headers["Authorization"]))
        self.server.key = self.headers["X-Key"]
        if self.path == "/dropped":
            return
        status, content_type, text = RESPONSES_BY_PATH.get(
            self.path.partition("?")[0], self.server.otherwise
        )
        self.send_response(status)
        self.send_header("Content-Type", content_type)
        self.end_headers()
        self.wfile.write(text.encode())

    do_POST = do_PUT = do_GET

    def log_message(self, *_):
        pass


@contextlib.contextmanager
def serve_fake_node():
    """Run the server and yield it, with these extra attributes:

    ``address``: its host and port.
    ``asked``: the method, path, body and Authorization header of each request.
    ``key``: the last request's X-Key header.
    ``otherwise``: the status, content type and body for unknown paths.

    A request for ``/dropped`` gets no response.
    """
    with ThreadingHTTPServer(("127.0.0.1", 0), Node) as server:
        server.asked, server.otherwise = [], (404, JSON, "{}")
        server.address = f"127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield server
        finally:
            server.shutdown()
