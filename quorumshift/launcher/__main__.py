"""``quorumshift-launcher etcd [OPTION…]`` runs a task, and ``… health`` checks it."""

from __future__ import annotations

import socket
import sys
from collections.abc import Sequence

HEALTH_SOCKET = "launcher.sock"
"""In the working directory, which a container shares with its health check."""
_HEALTH_SECONDS = 4.0
_USAGE = "usage: quorumshift-launcher etcd [OPTION OF ETCD...] | quorumshift-launcher health"


def main(arguments: Sequence[str]) -> int | str:
    """Return the exit code, or the error to exit with."""
    match arguments:
        case ["health"]:
            return _health()
        case ["etcd", *options]:
            # Not at the top: a health check must start fast.
            from quorumshift.launcher.etcd.member import launch

            return launch(options, HEALTH_SOCKET)
    return _USAGE


def _health() -> int | str:
    """Pass while the launcher answers, with a quorum or without. ECS stops an unhealthy task, and
    its disk may hold the last copy of the data."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(_HEALTH_SECONDS)
        try:
            connection.connect(HEALTH_SOCKET)
            connection.recv(1)
        except OSError as error:
            return f"the launcher does not answer on {HEALTH_SOCKET}: {error}"
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
