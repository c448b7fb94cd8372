"""Checks that run before the simulation starts."""

import socket
from collections.abc import Iterable


class CannotStart(Exception):
    """The simulation can't currently run on this machine. Nothing was started."""


def check_ports(endpoints: Iterable[tuple[str, int]]) -> None:
    """Raise :class:`CannotStart` for the first (address, port) pair that is already in use."""
    for address, port in endpoints:
        with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as probe:
            # Ignore connections that linger from an earlier run, as the servers do.
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind((address, port))
                probe.listen(1)
            except OSError as error:
                raise CannotStart(
                    f"cannot listen on {address}:{port} ({error.strerror}). Another process may "
                    "be using the port, possibly on all addresses. Find it with `ss -ltnp sport "
                    f"= :{port}`, stop it, then try again"
                ) from None
