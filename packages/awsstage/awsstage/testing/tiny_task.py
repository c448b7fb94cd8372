"""A minimal task for tests: an HTTP server that answers ``/health`` and reports its environment.

The BEHAVIOUR variable selects a fault: ``exit`` exits immediately, ``unhealthy`` returns status
500, and ``stubborn`` ignores SIGTERM. A child process runs alongside, as a service's database
would.
"""

import json
import os
import signal
import subprocess
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from awsstage.core.processes import die_with_parent
from awsstage.core.task_metadata import own_address

BEHAVIOUR = os.environ["BEHAVIOUR"]


class Handler(BaseHTTPRequestHandler):
    """``GET /health`` and ``GET /environment``. Only ``/missing`` returns 404."""

    def do_GET(self) -> None:
        if self.path == "/missing":
            self.send_error(404)
            return
        body = json.dumps(dict(os.environ)) if self.path == "/environment" else "OK"
        self.send_response(500 if BEHAVIOUR == "unhealthy" else 200)
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, format: str, *args: object) -> None:
        """Don't log requests."""


def main() -> None:
    """Serve until killed."""
    die_with_parent()
    if BEHAVIOUR == "exit":
        print("told to exit")
        sys.exit(1)
    if BEHAVIOUR == "stubborn":
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
    child = subprocess.Popen([sys.executable, "-c", "import time; time.sleep(60)"])
    print("child", child.pid)
    server = ThreadingHTTPServer((own_address(), 8080), Handler)
    server.serve_forever()


if __name__ == "__main__":
    main()
