"""A minimal BusyBox image. It supports only ``httpd -f -p PORT``, which always returns 404, and a
shell command that first checks a port: ``nc -z -w SECONDS HOST PORT && exec httpd …``."""

import socket
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from awsstage.core.processes import die_with_parent
from awsstage.core.task_metadata import own_address


class Handler(BaseHTTPRequestHandler):
    """Behaves like an httpd that has no files to serve."""

    def do_GET(self) -> None:
        self.send_error(404)

    def log_message(self, format: str, *args: object) -> None:
        """Log nothing, like BusyBox's httpd."""


def main(arguments: list[str]) -> int:
    """Run httpd until killed. For any other command, return 127 ("command not found")."""
    die_with_parent()
    match arguments:
        case ["httpd", "-f", "-p", port]:
            ThreadingHTTPServer((own_address(), int(port)), Handler).serve_forever()
        case ["sh", "-c", script]:
            return main(script.split())
        case ["nc", "-z", "-w", seconds, host, port, "&&", "exec", *command]:
            try:
                socket.create_connection((host, int(port)), float(seconds)).close()
            except OSError:
                return 1
            return main(command)
    print(f"{' '.join(arguments)}: not supported by the simulated BusyBox; see {__name__}")
    return 127


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
