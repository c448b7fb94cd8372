"""Connections that stay open for the other questions of one look.

A look asks each node four times or more, and a TLS handshake costs several times as much processor
time as a question. No change is sent over such a connection: if it broke, nobody could tell whether
the change was sent.
"""

from __future__ import annotations

import socket
import threading


class OpenConnections:
    """At most one for each address. Threads may share it, and may outlast it."""

    def __init__(self) -> None:
        self._idle: dict[str, socket.socket] = {}
        self._closed = False
        self._lock = threading.Lock()

    def take(self, address: str) -> socket.socket | None:
        """The connection to this node, which is the caller's from now on."""
        with self._lock:
            return self._idle.pop(address, None)

    def keep(self, address: str, connection: socket.socket) -> None:
        """Take over a connection whose last answer was read to its end."""
        with self._lock:
            if self._closed or self._idle.setdefault(address, connection) is not connection:
                connection.close()

    def close(self) -> None:
        """Close them all, and those that come later."""
        with self._lock:
            self._closed = True
            while self._idle:
                self._idle.popitem()[1].close()
