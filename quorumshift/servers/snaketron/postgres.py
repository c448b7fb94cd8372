"""Makes one short connection to PostgreSQL, with one deadline, and explains its errors.

Something other than PostgreSQL may listen on the port: it may refuse, hang, send one byte
at a time or send nonsense. So we open the socket ourselves, with TLS, and pg8000 reads and writes
through it.
"""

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

_SECRET_KEYS = ("host", "port", "username", "password", "dbname")


@dataclass(frozen=True, slots=True)
class Credentials:
    """The database's secret, in the form of Amazon RDS: a JSON object with these keys."""

    host: str
    port: int
    username: str
    password: str = field(repr=False)
    dbname: str


class DatabaseSecret:
    """Reads the database credentials from the secret with this name or ARN. Each call reads the
    secret again, so that a new password takes effect immediately."""

    def __init__(self, secretsmanager: Any, name: str) -> None:
        self._secret = JsonSecret(
            secretsmanager,
            name,
            whose="the database secret",
            key="database.secret",
            content=", ".join(_SECRET_KEYS),
        )

    def __call__(self) -> Credentials:
        """Read the secret. Raises ``MissingResource`` if it cannot be read or lacks a key;
        the error never quotes the secret."""
        secret = self._secret
        values = secret.read()
        missing = [key for key in _SECRET_KEYS if values.get(key) in (None, "")]
        if missing:
            looks_rds_managed = "host" in missing and "password" not in missing
            secret.refuse(
                f"is missing {', '.join(missing)}",
                f"set its value to a JSON object with the keys {secret.content}"
                + (" (RDS-managed secrets do not include host)" if looks_rds_managed else ""),
            )
        return Credentials(
            host=secret.text(values, "host"),
            port=self._parse_port(values),
            username=secret.text(values, "username"),
            password=secret.text(values, "password"),
            dbname=secret.text(values, "dbname"),
        )

    def _parse_port(self, values: dict[str, Any]) -> int:
        text = str(values["port"])
        if not (text.isascii() and text.isdigit() and 0 < int(text) < 65536):
            self._secret.refuse("has a port that is not a number from 1 to 65535", "RDS uses 5432")
        return int(text)


APPLICATION = "quorumshift"
_SSL_REQUEST = struct.pack("!ii", 8, 80877103)
"""SSLRequest (PostgreSQL's documentation, "Message Formats")."""
_MAX_MESSAGE_BYTES = 1 << 20
"""More than any message to us needs: a row takes about 400 bytes."""
_STATEMENT_TIMEOUT_FRACTION = 0.8
"""The server's share of the remaining time, so that it times out first and can report why."""


class NoTls(Exception):
    """The server does not speak TLS."""


class NotPostgres(Exception):
    """The server's response doesn't follow PostgreSQL's protocol."""


class Session:
    """A connection that is signed in.

    Creating and using it raises ``OSError``, pg8000's errors, :class:`NoTls`, :class:`NotPostgres`,
    and anything else that pg8000 raises when a server does not follow the protocol.
    """

    def __init__(
        self, credentials: Credentials, context: ssl.SSLContext | None, deadline: Deadline
    ) -> None:
        """Connect and sign in. ``context`` verifies the server's certificate, or is ``None`` for no
        TLS."""
        self._deadline = deadline
        self._wire = _DeadlineSocket(_connect(credentials, context, deadline), deadline)
        try:
            self._connection = pg8000.native.Connection(
                credentials.username,
                password=credentials.password,
                database=credentials.dbname,
                sock=self._wire,
                ssl_context=False,  # _connect has already set up any TLS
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
        """Run a query and return its rows, in a read-only transaction that ends with the session.
        The time zone is UTC, regardless of the role's setting."""
        milliseconds = max(1, int(self._deadline.timeout() * 1000 * _STATEMENT_TIMEOUT_FRACTION))
        self._connection.run(
            "START TRANSACTION READ ONLY; SET LOCAL TIME ZONE 'UTC'; "
            f"SET LOCAL statement_timeout = {milliseconds}"
        )
        return list(self._connection.run(query, **values))


def _connect(
    credentials: Credentials, context: ssl.SSLContext | None, deadline: Deadline
) -> socket.socket:
    """Open a socket to the database, and upgrade it to TLS if there's a ``context``."""
    connection = socket.create_connection(
        (credentials.host, credentials.port), timeout=deadline.timeout()
    )
    try:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return (
            connection
            if context is None
            else _upgrade_to_tls(connection, context, credentials.host)
        )
    except BaseException:
        connection.close()
        raise


def _upgrade_to_tls(connection: socket.socket, context: ssl.SSLContext, host: str) -> ssl.SSLSocket:
    """Send PostgreSQL's SSLRequest, and start the TLS handshake if the server accepts with
    ``S``."""
    connection.sendall(_SSL_REQUEST)
    match connection.recv(1):
        case b"S":
            return context.wrap_socket(connection, server_hostname=host)
        case b"N":
            raise NoTls
        case b"" | b"E":  # the server could not begin, for instance because of too many clients
            raise ConnectionResetError("connection closed before the TLS handshake")
        case other:
            raise NotPostgres(f"unexpected response {other!r}")


class _DeadlineSocket:
    """Stands in for both the socket and its file object in pg8000, and enforces our deadline."""

    def __init__(self, connection: socket.socket, deadline: Deadline) -> None:
        self._connection = connection
        self._deadline = deadline
        self._reader = DeadlineReader(connection, deadline)
        self._unsent = bytearray()

    def makefile(self, mode: str) -> _DeadlineSocket:
        """Return this object as its own file. ``mode`` is always ``rwb`` here."""
        return self

    def read(self, size: int) -> bytes:
        """Read up to ``size`` bytes. Unlike a file, this raises ``OSError`` at the end of the
        stream."""
        if not 0 <= size <= _MAX_MESSAGE_BYTES:
            raise NotPostgres(f"invalid message length of {size} bytes")
        if size == 0:
            return b""
        if data := self._reader.read(size):
            return data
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


_MAX_ERROR_CHARS = 200
_WRONG_PASSWORD = "28P01"
_RETRY_NOTE = "the query will be retried"
_ADVICE_BY_SQLSTATE = {
    "3D000": "fix dbname in the secret",
    "42501": "GRANT SELECT ON servers to the secret's user",
    "42703": "run the service's migrations, or fix dbname in the secret",
    "42P01": "run the service's migrations, or fix dbname in the secret",
}
_ADVICE_BY_SQLSTATE_CLASS = {
    "22": "fix database.region",
    "25": '"servers" must be a table or a read-only view',
    "28": (
        "allow the secret's user to connect. If the error is `no encryption`, set database.tls = "
        "verify-full"
    ),
}
_PERMANENT_SQLSTATE_CLASSES = frozenset({"0A", "22", "25", "26", "28", "34", "3D", "3F", "42"})
"""Classes of SQLSTATE that another try does not cure. Some of the others: 08 connection, 40
conflict, 53 too many connections, 55 lock, 57 timeout, shutting down or starting up, 58 disk."""


class SignInRefused(Exception):
    """User and password were not accepted. The text is for the operator."""


def translate_database_error(
    error: Exception, credentials: Credentials, timeout: float
) -> QuorumshiftError | SignInRefused:
    """Convert a session's error to ``Transient`` if a retry may help, :class:`SignInRefused` for a
    wrong password, or else ``MissingResource``. ``timeout`` is the session's limit in seconds."""
    database = f"the database {credentials.dbname} at {credentials.host}:{credentials.port}"
    if isinstance(error, pg8000.native.InterfaceError) and isinstance(error.__cause__, OSError):
        error = error.__cause__
    match error:
        case pg8000.native.DatabaseError():
            return _translate_server_error(database, error.args[0] if error.args else {})
        case TimeoutError():
            return Transient(f"{database} did not respond within {timeout:g} s; {_RETRY_NOTE}")
        case socket.gaierror(errno=socket.EAI_NONAME):
            return MissingResource(
                f"cannot connect to {database}: host not found. Fix host in the secret"
            )
        case ssl.SSLCertVerificationError():
            return MissingResource(
                f"{database} presented an untrusted certificate ({error.verify_message}). "
                "database.ca_file must contain the CA certificate, and host in the secret must "
                "match a name in the server's certificate"
            )
        case ssl.SSLError() if not isinstance(error, ssl.SSLEOFError | ssl.SSLZeroReturnError):
            return MissingResource(
                f"the TLS handshake with {database} failed "
                f"({error.reason or 'no reason was given'}). The server must support TLS 1.2 or "
                "later"
            )
        case OSError():
            return Transient(
                f"{database} could not be reached ({_describe_os_error(error)}); {_RETRY_NOTE}"
            )
        case NoTls():
            return MissingResource(
                f"{database} does not accept TLS. Enable TLS on the database, or set database.tls "
                "= off if the network is trusted"
            )
        case _:
            detail = error if isinstance(error, NotPostgres | pg8000.native.Error) else ""
            return MissingResource(
                f"{database} did not return a valid PostgreSQL response "
                f"({str(detail)[:_MAX_ERROR_CHARS] or type(error).__name__}). Check host and port "
                "in the secret"
            )


def _translate_server_error(
    database: str, fields: dict[str, Any]
) -> QuorumshiftError | SignInRefused:
    """Classify an error that PostgreSQL sent. Field ``C`` is its SQLSTATE, and ``M`` its
    message."""
    code = str(fields.get("C") or "")
    text = f"{str(fields.get('M') or 'no message')[:_MAX_ERROR_CHARS]}, {code or 'no code'}"
    if code == _WRONG_PASSWORD:
        return SignInRefused(
            f"{database} rejected the username and password, even after the secret was reloaded. "
            "Fix the secret or wait for its rotation to finish, then try again"
        )
    if code[:2] in _PERMANENT_SQLSTATE_CLASSES:
        advice = _ADVICE_BY_SQLSTATE.get(code) or _ADVICE_BY_SQLSTATE_CLASS.get(code[:2])
        return MissingResource(
            f"{database} rejected the query for live servers ({text}); "
            + (advice or 'check that "servers" is the service\'s table')
        )
    return Transient(f"{database} could not run the query ({text}); {_RETRY_NOTE}")


def _describe_os_error(error: OSError) -> str:
    return (error.strerror or str(error) or type(error).__name__)[:_MAX_ERROR_CHARS].lower()
