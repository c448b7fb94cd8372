"""Makes one short connection to PostgreSQL, with one deadline, and explains its errors.

Something else than PostgreSQL may listen on the port: it may refuse, hang, send one byte
at a time or send nonsense. So we open the socket ourselves, with TLS, and pg8000 reads and writes
through it.
"""

from __future__ import annotations

import contextlib
import socket
import ssl
import struct
from dataclasses import dataclass, field
from types import TracebackType
from typing import Any

import pg8000.native

from quorumshift.adapters.aws.secrets import JsonSecret
from quorumshift.adapters.connection import Deadline, DeadlineReader
from quorumshift.domain.errors import MissingResource, QuorumshiftError, Transient

_KEYS = ("host", "port", "username", "password", "dbname")


@dataclass(frozen=True, slots=True)
class Credentials:
    """The database's secret, in the form of Amazon RDS: a JSON object with these keys."""

    host: str
    port: int
    username: str
    password: str = field(repr=False)
    dbname: str


class DatabaseSecret:
    """``name``: of the secret, or its ARN. Each call reads the secret again, so that a new password
    is used at once."""

    def __init__(self, secretsmanager: Any, name: str) -> None:
        self._secret = JsonSecret(
            secretsmanager,
            name,
            whose="the database secret",
            key="database.secret",
            content=", ".join(_KEYS),
        )

    def __call__(self) -> Credentials:
        """Read the secret. Raises ``MissingResource`` if it cannot be read or lacks a key;
        the error never quotes the secret."""
        secret = self._secret
        values = secret.read()
        missing = [key for key in _KEYS if values.get(key) in (None, "")]
        if missing:
            managed = "host" in missing and "password" not in missing
            secret.refuse(
                f"is missing {', '.join(missing)}",
                f"set its value to a JSON object with the keys {secret.content}"
                + (" (RDS-managed secrets do not include host)" if managed else ""),
            )
        return Credentials(
            host=secret.text(values, "host"),
            port=self._port(values),
            username=secret.text(values, "username"),
            password=secret.text(values, "password"),
            dbname=secret.text(values, "dbname"),
        )

    def _port(self, values: dict[str, Any]) -> int:
        given = str(values["port"])
        if not (given.isascii() and given.isdigit() and 0 < int(given) < 65536):
            self._secret.refuse("has a port that is not a number from 1 to 65535", "RDS uses 5432")
        return int(given)


APPLICATION = "quorumshift"
_ASK_FOR_TLS = struct.pack("!ii", 8, 80877103)
"""SSLRequest (PostgreSQL's documentation, "Message Formats")."""
_MOST_BYTES = 1 << 20
"""More than any message to us needs: a row takes about 400 bytes."""
_SERVERS_PART = 0.8
"""The server gets this part of the time that is left. So it gives up before we do, and can say
why."""


class NoTls(Exception):
    """The server does not speak TLS."""


class NotPostgres(Exception):
    """Something else than PostgreSQL listens there."""


class Session:
    """A connection that is signed in.

    Creating and using it raises ``OSError``, pg8000's errors, :class:`NoTls`, :class:`NotPostgres`,
    and anything else that pg8000 raises when a server does not follow the protocol.
    """

    def __init__(
        self, credentials: Credentials, context: ssl.SSLContext | None, deadline: Deadline
    ) -> None:
        """``context``: verifies the server; ``None``: no TLS."""
        self._deadline = deadline
        self._wire = _Wire(_connect(credentials, context, deadline), deadline)
        try:
            self._connection = pg8000.native.Connection(
                credentials.username,
                password=credentials.password,
                database=credentials.dbname,
                sock=self._wire,
                ssl_context=False,
                application_name=APPLICATION,
            )
        except BaseException:
            self._wire.close()
            raise

    def __enter__(self) -> Session:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        with contextlib.suppress(pg8000.native.Error):
            self._connection.close()
        self._wire.close()

    def read(self, query: str, **values: str) -> list[list[Any]]:
        """The rows of one query, in a transaction that cannot write and ends with the session. Its
        time zone is UTC, whatever the role's is."""
        milliseconds = max(1, int(self._deadline.timeout() * 1000 * _SERVERS_PART))
        self._connection.run(
            "START TRANSACTION READ ONLY; SET LOCAL TIME ZONE 'UTC'; "
            f"SET LOCAL statement_timeout = {milliseconds}"
        )
        return list(self._connection.run(query, **values))


def _connect(
    credentials: Credentials, context: ssl.SSLContext | None, deadline: Deadline
) -> socket.socket:
    connection = socket.create_connection(
        (credentials.host, credentials.port), timeout=deadline.timeout()
    )
    try:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return connection if context is None else _secured(connection, context, credentials.host)
    except BaseException:
        connection.close()
        raise


def _secured(connection: socket.socket, context: ssl.SSLContext, host: str) -> ssl.SSLSocket:
    connection.sendall(_ASK_FOR_TLS)
    match connection.recv(1):
        case b"S":
            return context.wrap_socket(connection, server_hostname=host)
        case b"N":
            raise NoTls
        case b"" | b"E":  # the server could not begin, for instance because of too many clients
            raise ConnectionResetError("connection closed before the TLS handshake")
        case other:
            raise NotPostgres(f"unexpected response {other!r}")


class _Wire:
    """The parts of a socket, and of the file that it makes, that pg8000 uses."""

    def __init__(self, connection: socket.socket, deadline: Deadline) -> None:
        self._connection = connection
        self._deadline = deadline
        self._reader = DeadlineReader(connection, deadline)
        self._unsent = bytearray()

    def makefile(self, mode: str) -> _Wire:
        """Return this object as its own file. ``mode`` is always ``rwb`` here."""
        return self

    def read(self, size: int) -> bytes:
        """Some bytes, at most ``size``. Unlike a file it raises ``OSError`` at the end."""
        if not 0 <= size <= _MOST_BYTES:
            raise NotPostgres(f"invalid message length of {size} bytes")
        if size == 0:
            return b""
        if some := self._reader.read(size):
            return some
        raise ConnectionResetError("connection closed by the server")

    def write(self, data: bytes) -> None:
        """Keep the bytes until :meth:`flush`."""
        self._unsent += data

    def flush(self) -> None:
        """Send the bytes. A failure is ignored: the server may have sent a reason, which is read
        next, and reading raises if there is none."""
        with contextlib.suppress(OSError):
            self._connection.settimeout(self._deadline.timeout())
            self._connection.sendall(self._unsent)
        self._unsent.clear()

    def close(self) -> None:
        """End the connection."""
        self._connection.close()


# Classifies database errors: those that a retry may cure, and those that the operator must fix.


_MOST_TEXT = 200
_WRONG_PASSWORD = "28P01"
_AGAIN = "the query will be retried"
_ADVICE = {
    "3D000": "fix dbname in the secret",
    "42501": "GRANT SELECT ON servers to the secret's user",
    "42703": "run the service's migrations, or fix dbname in the secret",
    "42P01": "run the service's migrations, or fix dbname in the secret",
}
_ADVICE_OF_CLASS = {
    "22": "fix database.region",
    "25": '"servers" must be a table or a read-only view',
    "28": (
        "allow the secret's user to connect. If the error is `no encryption`, set database.tls = "
        "verify-full"
    ),
}
_PERMANENT = frozenset({"0A", "22", "25", "26", "28", "34", "3D", "3F", "42"})
"""Classes of SQLSTATE that another try does not cure. Some of the others: 08 connection, 40
conflict, 53 too many connections, 55 lock, 57 timeout, shutting down or starting up, 58 disk."""


class SignInRefused(Exception):
    """User and password were not accepted. The text is for the operator."""


def translated(
    error: Exception, credentials: Credentials, timeout: float
) -> QuorumshiftError | SignInRefused:
    """A session's ``error`` as ``Transient``, ``MissingResource`` or :class:`SignInRefused`.
    ``timeout``: the session's, in seconds."""
    where = f"the database {credentials.dbname} at {credentials.host}:{credentials.port}"
    if isinstance(error, pg8000.native.InterfaceError) and isinstance(error.__cause__, OSError):
        error = error.__cause__
    match error:
        case pg8000.native.DatabaseError():
            return _of_server(where, error.args[0] if error.args else {})
        case TimeoutError():
            return Transient(f"{where} did not respond within {timeout:g} s; {_AGAIN}")
        case socket.gaierror(errno=socket.EAI_NONAME):
            return MissingResource(
                f"cannot connect to {where}: host not found. Fix host in the secret"
            )
        case ssl.SSLCertVerificationError():
            return MissingResource(
                f"{where} presented an untrusted certificate ({error.verify_message}). "
                "database.ca_file must contain the CA certificate, and host in the secret must "
                "match a name in the server's certificate"
            )
        case ssl.SSLError() if not isinstance(error, ssl.SSLEOFError | ssl.SSLZeroReturnError):
            return MissingResource(
                f"the TLS handshake with {where} failed "
                f"({error.reason or 'no reason was given'}). The server must support TLS 1.2 or "
                "later"
            )
        case OSError():
            return Transient(f"{where} could not be reached ({_reason(error)}); {_AGAIN}")
        case NoTls():
            return MissingResource(
                f"{where} does not accept TLS. Enable TLS on the database, or set database.tls = "
                "off if the network is trusted"
            )
        case _:
            seen = error if isinstance(error, NotPostgres | pg8000.native.Error) else ""
            return MissingResource(
                f"{where} did not return a valid PostgreSQL response "
                f"({str(seen)[:_MOST_TEXT] or type(error).__name__}). Check host and port in the "
                "secret"
            )


def _of_server(where: str, fields: dict[str, Any]) -> QuorumshiftError | SignInRefused:
    code = str(fields.get("C") or "")
    text = f"{str(fields.get('M') or 'no message')[:_MOST_TEXT]}, {code or 'no code'}"
    if code == _WRONG_PASSWORD:
        return SignInRefused(
            f"{where} rejected the username and password, even after the secret was reloaded. Fix "
            "the secret or wait for its rotation to finish, then try again"
        )
    if code[:2] in _PERMANENT:
        advice = _ADVICE.get(code) or _ADVICE_OF_CLASS.get(code[:2])
        return MissingResource(
            f"{where} rejected the query for live servers ({text}); "
            + (advice or 'check that "servers" is the service\'s table')
        )
    return Transient(f"{where} could not run the query ({text}); {_AGAIN}")


def _reason(error: OSError) -> str:
    return (error.strerror or str(error) or type(error).__name__)[:_MOST_TEXT].lower()
