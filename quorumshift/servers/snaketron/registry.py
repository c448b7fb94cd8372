"""Reads the live nodes from the ``servers`` table, in which SnakeTron's nodes register."""

import ipaddress
import ssl
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from quorumshift.adapters.connection import Deadline, build_private_ca_context
from quorumshift.config.keys import TLS
from quorumshift.domain.errors import InvalidConfiguration, MissingResource
from quorumshift.servers.snaketron.postgres import (
    Credentials,
    Session,
    SignInRefused,
    translate_database_error,
)
from quorumshift.servers.snaketron.view import RegisteredServers, Server

VERIFY_FULL, OFF = TLS

_LIVE_SERVERS_QUERY = """
SELECT id, ip_address::text, grpc_port, grpc_address::text, status::text,
       pg_typeof(last_heartbeat)::text
FROM servers
WHERE (region::text = :region OR CAST(:region AS text) = '')
  AND (last_heartbeat > (now() AT TIME ZONE 'utc') - interval '30 seconds'
       OR pg_typeof(last_heartbeat)::text NOT LIKE 'timestamp%')
  AND ip_address IS NOT NULL
  AND status::text IS DISTINCT FROM 'offline'
ORDER BY id
"""
"""Only the database's clock decides who is alive. The times in ``last_heartbeat`` are UTC without a
zone. A column with a zone (``timestamptz``) means the same, because the session's zone is UTC. Rows
of any other type are returned, so that :func:`_parse_row` can reject them. An ``ip_address`` may be
text or ``inet``."""


class PostgresRegistry:
    """Implements ``view.NodeRegistry``.

    ``secret``: read for each query, so that a new password is used at once.
    ``region``: the value to match in the ``region`` column. An empty string matches any.
    ``port``: where every node must answer.
    ``tls``: ``verify-full`` or ``off``.
    ``ca_file``: the CA certificates to trust (PEM), or ``None`` for the system's.
    ``timeout``: seconds for one query, from the connection to the last row. Each query has a
    connection of its own, and a transaction that cannot write.
    """

    def __init__(
        self,
        secret: Callable[[], Credentials],
        *,
        region: str,
        port: int,
        tls: str,
        ca_file: Path | None,
        timeout: float = 2.0,
    ) -> None:
        if tls not in (VERIFY_FULL, OFF):
            raise InvalidConfiguration(f"database.tls: must be {VERIFY_FULL} or {OFF}, not {tls!r}")
        self._secret = secret
        self._region = region
        self._port = port
        self._tls = tls
        self._ca_file = ca_file
        self._timeout = timeout
        self._tls_context: ssl.SSLContext | None = None

    def servers(self) -> RegisteredServers:
        """List the live servers.

        Raises ``Transient`` if the database cannot answer now, ``MissingResource`` if it refuses,
        and ``InvalidConfiguration`` if the CA file cannot be used.
        """
        return collect_live_servers(self._fetch_rows(), self._port)

    def _fetch_rows(self) -> list[Row]:
        """Query the live servers. If signing in fails and the secret has since changed, retry
        once."""
        credentials = self._secret()
        try:
            return self._run_query(credentials)
        except SignInRefused as error:
            reloaded = self._secret()  # the password may have changed since
            if reloaded == credentials:
                raise MissingResource(str(error)) from None
        try:
            return self._run_query(reloaded)
        except SignInRefused as error:
            raise MissingResource(str(error)) from None

    def _run_query(self, credentials: Credentials) -> list[Row]:
        """Query the live servers on a new connection, and translate any error into one of ours."""
        context = self._load_tls_context()
        deadline = Deadline(self._timeout)
        try:
            with Session(credentials, context, deadline) as session:
                rows = session.read(_LIVE_SERVERS_QUERY, region=self._region)
            return [_parse_row(row) for row in rows]
        except MissingResource:
            raise
        except Exception as error:  # pg8000 may raise anything if the server is not PostgreSQL
            raise translate_database_error(error, credentials, self._timeout) from error

    def _load_tls_context(self) -> ssl.SSLContext | None:
        """Return the TLS context, which is created on first use, or ``None`` if TLS is off."""
        if self._tls == OFF:
            return None
        if self._tls_context is None:
            try:
                self._tls_context = build_private_ca_context(cafile=self._ca_file)
            except (OSError, ValueError) as error:
                raise InvalidConfiguration(
                    f"database.ca_file: cannot load {self._ca_file} ({error}). The file must "
                    "contain the database's CA certificates in PEM format"
                ) from None
        return self._tls_context


def _parse_row(row: list[Any]) -> Row:
    """Parse a query row, whose last value is the SQL type of the ``last_heartbeat`` column."""
    *values, heartbeat_type = row
    if not str(heartbeat_type).startswith("timestamp"):
        raise MissingResource(
            "cannot determine which servers are alive: the servers.last_heartbeat column has type "
            f"{heartbeat_type}, but must be timestamp (UTC) or timestamptz"
        )
    return Row(*values)


# Reads the rows of living servers, and refuses those that contradict themselves.


@dataclass(frozen=True, slots=True)
class Row:
    """One row of the table ``servers``. Each field is the column of that name."""

    id: int
    ip_address: str
    grpc_port: int | None
    grpc_address: str | None
    status: str | None


def collect_live_servers(rows: Iterable[Row], port: int) -> RegisteredServers:
    """Return one server per address, and a warning for each invalid or duplicate row. ``port`` is
    the gRPC port that every node must use.

    If two rows share an address, the higher ID wins: IDs increase, and a restarted node gets a new
    one.
    """
    newest: dict[str, Row] = {}
    warnings = []
    for row in sorted(rows, key=lambda row: row.id):
        address = _parse_ip(row.ip_address)
        problem = _explain_invalid_row(row, address, port)
        if address is None or problem is not None:
            warnings.append(f"server {row.id} in the servers table {problem}")
            continue
        if (older := newest.get(address)) is not None:
            warnings.append(
                f"the servers table lists both {older.id} and {row.id} as alive at {address}. "
                f"Using {row.id}, which is newer. Wait 30 s for server {older.id}'s heartbeat to "
                "expire, or stop the process that is still sending it"
            )
        newest[address] = row
    servers = (Server(str(row.id), address, row.status or "") for address, row in newest.items())
    return RegisteredServers(tuple(servers), tuple(warnings))


def _explain_invalid_row(row: Row, address: str | None, port: int) -> str | None:
    """Return why the row is unusable and how to fix it, or ``None`` if it's valid."""
    if address is None:
        problem = f"has an invalid ip_address {row.ip_address!r}"
        return f"{problem}. Fix or delete the row"
    if row.grpc_port != port:
        return (
            f"({address}) has grpc_port {row.grpc_port}, but raft.port is {port}. Change one to "
            "match the other"
        )
    if row.grpc_address and not _matches_endpoint(row.grpc_address, address, port):
        return (
            f"has ip_address {address}, which does not match its grpc_address "
            f"{row.grpc_address!r}. Restart the node so that it registers again, or fix the row"
        )
    return None


def _matches_endpoint(grpc_address: str, address: str, port: int) -> bool:
    """Whether ``[http://]host[:port]`` can refer to this address and port. A host name isn't
    resolved, and is assumed to match."""
    host_and_port = grpc_address.strip().rpartition("://")[2].rstrip("/")
    if _parse_ip(host_and_port) is not None:  # without a port; an IPv6 address has colons too
        return _parse_ip(host_and_port) == address
    host, colon, port_text = host_and_port.rpartition(":")
    if colon and port_text != str(port):
        return False
    ip = _parse_ip((host if colon else host_and_port).strip("[]"))
    return ip is None or ip == address


def _parse_ip(text: str) -> str | None:
    """Return the normalized IP address, or ``None`` if the text isn't one. PostgreSQL's ``inet``
    type formats an address as a network, such as ``10.0.0.1/32``."""
    try:
        network = ipaddress.ip_network(text.strip())
    except ValueError:
        return None
    return network.network_address.compressed if network.num_addresses == 1 else None
