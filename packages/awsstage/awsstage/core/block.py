"""Reserves a block of loopback addresses for one simulation.

Each simulation takes a /24 of 127.0.0.0/8, so that several can run on one machine. The reservation
is a socket name in Linux's abstract namespace (unix(7)). Like the loopback addresses, that name
belongs to the network namespace, so it works across users, home directories and temporary folders.
The kernel releases it however the process ends.
"""

import errno
import socket
from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol

from awsstage.core.preflight import CannotStart

BLOCKS = range(1, 201)
FIRST_TASK = 10
LAST_TASK = 250


class Reservation(Protocol):
    """A claim on an address block, which lasts until it's closed."""

    def close(self) -> None:
        """Release the block."""


@dataclass(frozen=True)
class Block:
    """A /24 of loopback addresses. ``prefix`` is their first three octets, and ``lock`` reserves
    them for as long as the simulation runs."""

    prefix: str
    lock: Reservation

    @property
    def aws(self) -> str:
        """The address of the simulated AWS API."""
        return f"{self.prefix}.1"

    @property
    def balancer(self) -> str:
        """The address of the load balancers."""
        return f"{self.prefix}.2"

    @property
    def database(self) -> str:
        """The address of the service's database, if it has one."""
        return f"{self.prefix}.3"

    def task(self, number: int) -> str:
        """Return the address of the ``number``-th task, counting from 0. As on AWS, addresses are
        reused as late as possible."""
        return f"{self.prefix}.{FIRST_TASK + number % (LAST_TASK - FIRST_TASK + 1)}"


def take_block(check: Callable[[Block], None] = lambda block: None) -> Block:
    """Reserve the first free block that passes ``check``, which should raise ``CannotStart`` if
    another program is using the block's addresses.

    Raises ``CannotStart`` with the first such error, or because all blocks are reserved.
    """
    first_error: CannotStart | None = None
    for number in BLOCKS:
        lock = _try_reserve(number)
        if lock is None:
            continue
        block = Block(prefix=f"127.72.{number}", lock=lock)
        try:
            check(block)
        except CannotStart as error:
            lock.close()
            first_error = first_error or error
            continue
        return block
    raise first_error or CannotStart(
        f"all {len(BLOCKS)} loopback address blocks are in use by other simulator instances (`ss "
        "-lx` lists them as @awsstage-block-…). Stop one, then try again"
    )


def _try_reserve(number: int) -> socket.socket | None:
    """Return the socket that reserves a block, or ``None`` if the block is taken."""
    lock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        lock.bind(f"\0awsstage-block-{number}")
        lock.listen(1)  # only a socket that listens is listed by `ss -lx`
    except OSError as error:
        lock.close()
        if error.errno != errno.EADDRINUSE:
            raise
        return None
    return lock
