"""BusyBox, as far as a task needs it: ``httpd -f -p PORT`` answers 404 to everything."""

from __future__ import annotations

import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from awsstage.core.processes import die_with_parent
from awsstage.core.task_metadata import own_address


class Handler(BaseHTTPRequestHandler):
    """There is no file to serve."""

    def do_GET(self) -> None:
        """404."""
        self.send_error(404)

    def log_message(self, format: str, *args: object) -> None:
        """Quiet, as httpd is."""


def main(arguments: list[str]) -> int:
    """Serve until killed."""
    die_with_parent()
    match arguments:
        case ["httpd", "-f", "-p", port]:
            ThreadingHTTPServer((own_address(), int(port)), Handler).serve_forever()
    print(f"{' '.join(arguments)}: not supported by the simulated BusyBox; see {__name__}")
    return 127


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
