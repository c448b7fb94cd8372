"""Which nodes are alive: the table ``servers``, in which SnakeTron's nodes register themselves."""

from __future__ import annotations

import ssl
from collections.abc import Callable
from pathlib import Path
from typing import Any

from quorumshift.adapters.aws.secretsmanager.database import Credentials
from quorumshift.adapters.deadline import Deadline
from quorumshift.adapters.postgres.errors import SignInRefused, translated
from quorumshift.adapters.postgres.rows import Row, registered
from quorumshift.adapters.postgres.session import Session
from quorumshift.domain.description.choices import TLS
from quorumshift.domain.errors import InvalidConfiguration, MissingResource
from quorumshift.ports.raft import Registered

VERIFY_FULL, OFF = TLS

_ALIVE = """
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
of any other type are returned, so that :func:`_read` can refuse them. An ``ip_address`` may be text
or ``inet``."""


class PostgresRegistry:
    """Implements ``ports.NodeRegistry``.

    ``secret``: read for each question, so that a new password is used at once.
    ``region``: the value in the table's column; empty: any.
    ``port``: where every node must answer.
    ``tls``: ``verify-full`` or ``off``.
    ``ca_file``: the authorities to trust (PEM); ``None``: the system's.
    ``timeout``: seconds for one question, from the connection to the last row. Each question has a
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
            raise InvalidConfiguration(f"database.tls: {tls!r} is neither {VERIFY_FULL} nor {OFF}")
        self._secret = secret
        self._region = region
        self._port = port
        self._tls = tls
        self._ca_file = ca_file
        self._timeout = timeout
        self._made: ssl.SSLContext | None = None

    def servers(self) -> Registered:
        """Who is alive now.

        Raises ``Transient`` if the database cannot answer now, ``MissingResource`` if it refuses,
        and ``InvalidConfiguration`` if the CA file cannot be used.
        """
        return registered(self._rows(), self._port)

    def _rows(self) -> list[Row]:
        credentials = self._secret()
        try:
            return self._ask(credentials)
        except SignInRefused as refused:
            again = self._secret()  # the password may have changed since
            if again == credentials:
                raise MissingResource(str(refused)) from None
        try:
            return self._ask(again)
        except SignInRefused as refused:
            raise MissingResource(str(refused)) from None

    def _ask(self, credentials: Credentials) -> list[Row]:
        context = self._context()
        deadline = Deadline(self._timeout)
        try:
            with Session(credentials, context, deadline) as session:
                rows = session.read(_ALIVE, region=self._region)
            return [_read(row) for row in rows]
        except MissingResource:
            raise
        except Exception as error:  # pg8000 may raise anything if the server is not PostgreSQL
            raise translated(error, credentials, self._timeout) from error

    def _context(self) -> ssl.SSLContext | None:
        if self._tls == OFF:
            return None
        if self._made is None:
            try:
                self._made = ssl.create_default_context(cafile=self._ca_file)
            except (OSError, ValueError) as error:
                raise InvalidConfiguration(
                    f"database.ca_file: {self._ca_file} cannot be used ({error}); put the "
                    "certificates (PEM) of the database's authority there"
                ) from None
        return self._made


def _read(row: list[Any]) -> Row:
    *values, heartbeat = row
    if not str(heartbeat).startswith("timestamp"):
        raise MissingResource(
            f"the column last_heartbeat of servers has the type {heartbeat}, so nobody can tell "
            "when a server was last alive; it must be timestamp (UTC) or timestamptz"
        )
    return Row(*values)
