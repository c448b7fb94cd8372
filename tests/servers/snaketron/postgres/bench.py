"""Provides access to the ``servers`` table in a real PostgreSQL, and fake database servers."""

import contextlib
import socket
import ssl
import struct
import threading
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pg8000.native

from quorumshift.servers.snaketron.postgres import Credentials
from quorumshift.servers.snaketron.registry import PostgresRegistry
from quorumshift_rehearsal.database.authority import ca_file
from quorumshift_rehearsal.database.server import Database
from tests.servers.etcd import fake_servers

REGION = "us-east-1"
PORT = 50051


class ServersTable:
    """A superuser's connection to the ``servers`` table. ``credentials`` belong to the table's
    owner."""

    def __init__(self, database: Database) -> None:
        self.database = database
        self.credentials = Credentials(**database.secret())
        self._superuser = connect(Credentials(**database.administrator()))

    def run(self, sql: str, **values: Any) -> list[list[Any]]:
        """Run SQL as the superuser, and return the rows."""
        return list(self._superuser.run(sql, **values) or ())

    def add(
        self,
        ip_address: str | None,
        *,
        age: float | None = 1,
        region: str = REGION,
        status: str | None = "active",
        grpc_port: int | None = PORT,
        grpc_address: str | None = None,
    ) -> str:
        """Insert a row and return its ID. ``age`` is the heartbeat's age in seconds, by the
        database's clock."""
        rows = self.run(
            "INSERT INTO servers (ip_address, grpc_port, grpc_address, last_heartbeat, region, "
            "status) VALUES (:ip, :port, :grpc, (now() AT TIME ZONE 'utc') - "
            "CAST(:age AS double precision) * interval '1 second', :region, :status) RETURNING id",
            ip=ip_address,
            port=grpc_port,
            grpc=grpc_address,
            age=age,
            region=region,
            status=status,
        )
        return str(rows[0][0])

    def close(self) -> None:
        """End the superuser's connection."""
        self._superuser.close()


def connect(credentials: Credentials) -> pg8000.native.Connection:
    """Connect with TLS, and verify the server's certificate."""
    return pg8000.native.Connection(
        credentials.username,
        host=credentials.host,
        port=credentials.port,
        database=credentials.dbname,
        password=credentials.password,
        ssl_context=ssl.create_default_context(cafile=ca_file()),
    )


class FakeSecret:
    """Returns the next credentials on each read, and then keeps returning the last ones."""

    def __init__(self, *readings: Credentials) -> None:
        self._readings = readings
        self.reads = 0

    def __call__(self) -> Credentials:
        self.reads += 1
        return self._readings[min(self.reads, len(self._readings)) - 1]


def build_registry(
    secret: Credentials | FakeSecret,
    *,
    region: str = REGION,
    tls: str = "verify-full",
    ca: Path | None = None,
    timeout: float = 30.0,
    **overrides: Any,
) -> PostgresRegistry:
    """Return the registry under test. ``overrides`` replaces fields of the credentials."""
    if isinstance(secret, Credentials):
        secret = FakeSecret(replace(secret, **overrides))
    return PostgresRegistry(
        secret, region=region, port=PORT, tls=tls, ca_file=ca or ca_file(), timeout=timeout
    )


def forward_to(database: Credentials) -> Callable[[socket.socket], None]:
    """Return a connection handler that proxies all traffic to the database."""

    def pump(source: socket.socket, destination: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                destination.sendall(data)
        with contextlib.suppress(OSError):
            destination.shutdown(socket.SHUT_WR)

    def talk(client: socket.socket) -> None:
        with socket.create_connection((database.host, database.port), 5) as server:
            response_thread = threading.Thread(target=pump, args=(server, client))
            response_thread.start()
            pump(client, server)
            response_thread.join()

    return talk


def respond_in_turn(*parts: bytes) -> Callable[[socket.socket], None]:
    """Return a connection handler that responds to each client message with the next of ``parts``,
    and then stays silent."""

    def talk(client: socket.socket) -> None:
        for part in parts:
            if not client.recv(1 << 16):
                return
            client.sendall(part)
        while client.recv(1 << 16):
            pass

    return talk


def build_postgres_message(kind: bytes, body: bytes) -> bytes:
    return kind + struct.pack("!i", 4 + len(body)) + body


def build_error_response(code: str, text: str) -> bytes:
    """Return a fatal ErrorResponse with this SQLSTATE code."""
    return build_postgres_message(b"E", f"SFATAL\0VFATAL\0C{code}\0M{text}\0\0".encode())


@contextlib.contextmanager
def run_fake_database(
    address: str, talk: Callable[[socket.socket], None], credentials: Credentials
) -> Iterator[Credentials]:
    """Handle connections to ``address`` with ``talk``, and yield a copy of the credentials that
    points there."""
    with fake_servers.run_fake_server(address, talk):
        yield replace(credentials, host=address, port=fake_servers.PORT)
