"""Tells whether a task would accept a connection to ``localhost``.

All simulated tasks share one loopback interface, so requests to ``localhost`` go to the task's own
address instead. That would hide a server that binds only this address. A server can show that it
binds both by setting ``SO_REUSEPORT``, which lets every task hold a socket on ``127.0.0.1``.
"""

import contextlib
import os
import re
from collections.abc import Iterable, Iterator
from pathlib import Path

_PORT = re.compile(r"http://(?:localhost|127\.0\.0\.1)(?::(\d+))?(?![\w.-])")
_LISTENING = "0A"
_REACHED_ADDRESSES = {"0100007F", "0" * 8, "0" * 32, f"{'0' * 24}01000000"}
"""127.0.0.1, 0.0.0.0, :: and ::1, as /proc/net/tcp prints them on a little-endian machine."""


def list_localhost_ports(words: Iterable[str]) -> set[int]:
    """Return the port of each ``http://localhost`` URL in a command."""
    return {int(match[1] or 80) for word in words for match in _PORT.finditer(word)}


def list_ports_on_localhost(pids: Iterable[int]) -> set[int]:
    """Return the TCP ports on which one of these processes accepts connections to localhost."""
    sockets = {link for pid in pids for link in _list_open_files(pid)}
    ports = set()
    for table in ("tcp", "tcp6"):
        with contextlib.suppress(FileNotFoundError):  # IPv6 may be off
            for line in Path(f"/proc/net/{table}").read_text().splitlines()[1:]:
                _, local, _, state, *_, inode = line.split()[:10]
                address, port = local.split(":")
                is_reached = state == _LISTENING and address in _REACHED_ADDRESSES
                if is_reached and f"socket:[{inode}]" in sockets:
                    ports.add(int(port, 16))
    return ports


def _list_open_files(pid: int) -> Iterator[str]:
    with contextlib.suppress(OSError):  # the process has ended
        for descriptor in Path(f"/proc/{pid}/fd").iterdir():
            with contextlib.suppress(OSError):
                yield os.readlink(descriptor)
