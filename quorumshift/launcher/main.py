"""Parses the launcher's command: ``SERVER [OPTION…]`` runs a task, and ``health`` checks it."""

from __future__ import annotations

import socket
from collections.abc import Sequence
from importlib import import_module

HEALTH_SOCKET = "launcher.sock"
"""The health socket, in the working directory that a container shares with its health check."""
_HEALTH_SECONDS = 4.0


def main(server: str, module: str, arguments: Sequence[str]) -> int | str:
    """Return the exit code, or the error to exit with. ``module``: ``ServerKind.launcher``."""
    match arguments:
        case ["health"]:
            return _health()
        case [first, *options] if first == server:
            # Imported only now, because a health check must start fast.
            return import_module(module).launch(options, HEALTH_SOCKET)
    return (
        f"usage: quorumshift-launcher {server} [{server.upper()}_OPTION...] | "
        "quorumshift-launcher health"
    )


def _health() -> int | str:
    """Pass while the launcher responds, even without a quorum. ECS stops an unhealthy task, and its
    disk may hold the last copy of the data."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(_HEALTH_SECONDS)
        try:
            connection.connect(HEALTH_SOCKET)
            connection.recv(1)
        except OSError as error:
            return f"the launcher did not respond on {HEALTH_SOCKET}: {error}"
    return 0
