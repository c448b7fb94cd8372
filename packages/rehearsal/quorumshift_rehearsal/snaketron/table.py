"""A client for PostgreSQL's ``servers`` table, where SnakeTron's nodes register and get their IDs.

Every call opens its own connection, blocks, and raises :class:`Unreachable` if it fails.
"""

import contextlib
import socket
import ssl
import struct
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pg8000.native
from pg8000.exceptions import InterfaceError

from quorumshift_rehearsal.snaketron.settings import Settings

RAFT_PORT = 50052
_GRPC_PORT = 50051
_TIMEOUT_SECONDS = 3.0
"""Applies to connecting, and to each response."""
_ALIVE_SECONDS = 30
_TLS_REQUEST = struct.pack("!ii", 8, 80877103)

_REGISTER = """
    INSERT INTO servers (ip_address, grpc_port, raft_port, grpc_address, region, status, created_at)
    VALUES (:ip, :grpc_port, :raft_port, :grpc_address, :region, 'active', timezone('utc', now()))
    RETURNING id"""
_HEARTBEAT = """
    UPDATE servers SET last_heartbeat = timezone('utc', now()), status = :status
    WHERE id = CAST(:id AS integer)"""
_SET_STATUS = "UPDATE servers SET status = :status WHERE id = CAST(:id AS integer)"
_READ = """
    SELECT id, ip_address, grpc_address,
           coalesce(last_heartbeat > timezone('utc', now()) - make_interval(secs => :alive), false)
    FROM servers WHERE ip_address IS NOT NULL ORDER BY id"""


class Unreachable(Exception):
    """A database connection or query failed. The message says why."""


@dataclass(frozen=True, slots=True)
class Row:
    """A registered server. ``raft_id`` is decimal, ``grpc_address`` is ``host:port``, and ``alive``
    means that its last heartbeat is recent."""

    raft_id: str
    address: str
    grpc_address: str
    alive: bool


class Table:
    """A thread-safe client for the table.

    If a CA is configured, TLS is required. Otherwise, the client uses TLS with the system's CAs if
    the server offers it, and plaintext if not. It never accepts an unverified certificate.
    """

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._tls = ssl.create_default_context(cafile=settings.database.ca)

    def register(self) -> str:
        """Insert this node's row, and return its ID."""
        with self._connect() as connection:
            inserted = connection.run(
                _REGISTER,
                ip=self._settings.node.address,
                grpc_port=self._settings.grpc_port,
                raft_port=RAFT_PORT,
                grpc_address=self._settings.grpc_address,
                region=self._settings.region,
            )
        return str(inserted[0][0])

    def beat(self, raft_id: str, status: str) -> tuple[Row, ...]:
        """Update the node's heartbeat and status, and return all rows, oldest first."""
        with self._connect() as connection:
            connection.run(_HEARTBEAT, id=raft_id, status=status)
            return _fetch_rows(connection)

    def mark(self, raft_id: str, status: str) -> None:
        """Update the node's status, without a heartbeat."""
        with self._connect() as connection:
            connection.run(_SET_STATUS, id=raft_id, status=status)

    def rows(self) -> tuple[Row, ...]:
        """All rows that have an address, the oldest first."""
        with self._connect() as connection:
            return _fetch_rows(connection)

    @contextlib.contextmanager
    def _connect(self) -> Iterator[Any]:
        """Yield a new connection, and turn any error into :class:`Unreachable`."""
        database = self._settings.database
        try:
            with contextlib.closing(self._open_connection()) as connection:
                yield connection
        except Exception as error:  # pg8000 can raise any error when a server disconnects
            raise Unreachable(
                f"database {database.name} at {database.host}:{database.port}: "
                f"{_describe_error(error)}"
            ) from error

    def _open_connection(self) -> Any:
        database = self._settings.database
        sock = self._negotiate_tls(
            socket.create_connection((database.host, database.port), _TIMEOUT_SECONDS)
        )
        try:
            return pg8000.native.Connection(
                user=database.user,
                database=database.name,
                password=database.password,
                sock=sock,
                ssl_context=False,  # TLS has already been negotiated
            )
        except BaseException:
            sock.close()
            raise

    def _negotiate_tls(self, sock: socket.socket) -> socket.socket:
        """Request TLS, and return the socket to use. Plaintext is allowed only without a CA.

        pg8000 can't distinguish a server without TLS from one that disconnects, so we do this
        ourselves (PostgreSQL's documentation, "Message Flow": SSL session encryption).
        """
        try:
            sock.sendall(_TLS_REQUEST)
            answer = sock.recv(1)
            if answer == b"S":
                return self._tls.wrap_socket(sock, server_hostname=self._settings.database.host)
            if answer == b"N" and self._settings.database.ca is None:
                return sock
            raise OSError(
                "the server does not support TLS"
                if answer == b"N"
                else "the server closed the connection"
            )
        except OSError:
            sock.close()
            raise


def _fetch_rows(connection: Any) -> tuple[Row, ...]:
    return tuple(
        Row(str(raft_id), address, grpc_address or f"{address}:{_GRPC_PORT}", alive)
        for raft_id, address, grpc_address, alive in connection.run(_READ, alive=_ALIVE_SECONDS)
    )


def _describe_error(error: Exception) -> str:
    """Return an error's message. pg8000 has PostgreSQL's own in the ``M`` key of a dictionary."""
    details = error.args[0] if error.args else None
    if isinstance(details, dict):
        return str(details.get("M", details))
    if isinstance(error, InterfaceError):
        return str(error.__cause__ or error)
    return str(error) if isinstance(error, OSError) else f"{type(error).__name__}: {error}"
