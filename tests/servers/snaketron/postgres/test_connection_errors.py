"""Tests how the registry classifies connection and protocol errors from fake PostgreSQL servers.

``MissingResource`` is permanent, and ``Transient`` is retried. PostgreSQL responds to a TLS request
with ``S`` to accept it, or ``N`` to decline it.

``respond_in_turn`` sends one reply per client message, and then stalls.
"""

import contextlib
import socket
import struct
import time
from collections.abc import Callable, Iterator

import pytest

from awsstage.core.block import take_block
from quorumshift.domain.errors import MissingResource, Transient
from quorumshift.servers.snaketron.postgres import Credentials, translate_database_error
from tests.servers.snaketron.postgres.bench import (
    build_error_response,
    build_postgres_message,
    build_registry,
    respond_in_turn,
    run_fake_database,
)

pytestmark = pytest.mark.extended

CREDENTIALS = Credentials("10.0.0.9", 5432, "snaketron", "hunter2", "snaketron")
AUTHENTICATION_OK = build_postgres_message(b"R", struct.pack("!i", 0))
READY_FOR_QUERY = build_postgres_message(b"Z", b"I")


@pytest.fixture(scope="module")
def address() -> Iterator[str]:
    """An unused address for the fake server."""
    block = take_block()
    yield block.database
    block.lock.close()


def dripping(client: socket.socket) -> None:
    """Send an endless message, one byte at a time."""
    client.recv(1 << 16)
    client.sendall(b"N" + struct.pack("!i", 1000))
    with contextlib.suppress(OSError):
        while True:
            client.sendall(b"x")
            time.sleep(0.05)


def closing(client: socket.socket) -> None:
    """Close the connection after the client's first message."""
    client.recv(1 << 16)


@pytest.mark.parametrize(
    ("tls", "talk"),
    [
        ("verify-full", respond_in_turn()),
        ("verify-full", respond_in_turn(b"S")),
        ("off", respond_in_turn()),
        ("off", respond_in_turn(AUTHENTICATION_OK)),
        ("off", respond_in_turn(AUTHENTICATION_OK + READY_FOR_QUERY)),
        ("off", dripping),
    ],
)
def test_query_times_out_when_the_server_stalls_at_any_stage(
    address: str, tls: str, talk: Callable[[socket.socket], None]
) -> None:
    with run_fake_database(address, talk, CREDENTIALS) as there:
        began = time.monotonic()
        with pytest.raises(
            Transient, match=r"did not respond within 0\.5 s; the query will be retried"
        ):
            build_registry(there, tls=tls, timeout=0.5).servers()
        assert 0.4 < time.monotonic() - began < 30


@pytest.mark.parametrize(
    ("tls", "talk"),
    [
        ("verify-full", closing),
        (
            "verify-full",
            respond_in_turn(build_error_response("53300", "sorry, too many clients already")),
        ),
        ("off", closing),
    ],
)
def test_connection_closed_or_rejected_at_startup_is_a_transient_error(
    address: str, tls: str, talk: Callable[[socket.socket], None]
) -> None:
    with (
        run_fake_database(address, talk, CREDENTIALS) as there,
        pytest.raises(Transient, match="could not be reached"),
    ):
        build_registry(there, tls=tls).servers()


@pytest.mark.parametrize(
    ("code", "text"),
    [
        ("57P03", "the database system is starting up"),
        ("57P01", "terminating connection due to administrator command"),
        ("53300", "sorry, too many clients already"),
        ("40001", "conflict with recovery"),
        ("58030", "could not read file"),
        ("XX000", "something unheard of"),
    ],
)
def test_temporary_and_unknown_sqlstate_errors_are_transient(
    address: str, code: str, text: str
) -> None:
    with (
        run_fake_database(
            address, respond_in_turn(build_error_response(code, text)), CREDENTIALS
        ) as there,
        pytest.raises(
            Transient, match=rf"could not run the query \({text}, {code}\); .* be retried"
        ),
    ):
        build_registry(there, tls="off").servers()


def test_server_crash_after_authentication_is_a_transient_error(address: str) -> None:
    crash = build_error_response(
        "57P02", "terminating connection because of crash of another server process"
    )
    with (
        run_fake_database(
            address,
            respond_in_turn(AUTHENTICATION_OK + READY_FOR_QUERY, crash + READY_FOR_QUERY),
            CREDENTIALS,
        ) as there,
        pytest.raises(Transient, match="crash of another server process, 57P02"),
    ):
        build_registry(there, tls="off").servers()


@pytest.mark.parametrize(
    ("tls", "talk", "said"),
    [
        ("verify-full", respond_in_turn(b"N"), "does not accept TLS. Enable TLS on the database"),
        (
            "verify-full",
            respond_in_turn(b"HTTP/1.1 400 Bad Request\r\n\r\n"),
            r"\(unexpected response b'H'\)",
        ),
        (
            "verify-full",
            respond_in_turn(b"S" + b"no TLS at all" * 9),
            "the TLS handshake with .* failed",
        ),
        (
            "off",
            respond_in_turn(b"HTTP/1.1 400 Bad Request\r\n\r\n"),
            "invalid message length of 14",  # "TTP/", read as a length, is about 1.4 billion
        ),
        (
            "off",
            respond_in_turn(b"?" + struct.pack("!i", 4)),
            "did not return a valid PostgreSQL response",
        ),
        (
            "off",
            respond_in_turn(build_postgres_message(b"R", struct.pack("!i", 7))),
            "Authentication method 7",  # GSSAPI
        ),
        (
            "off",
            # SASL with an unknown mechanism.
            respond_in_turn(build_postgres_message(b"R", struct.pack("!i", 10) + b"X\0\0")),
            "valid PostgreSQL response",
        ),
        (
            "off",
            respond_in_turn(b"R" + struct.pack("!i", -9)),
            "did not return a valid PostgreSQL response",
        ),
    ],
)
def test_non_postgresql_or_incompatible_server_is_a_permanent_error(
    address: str, tls: str, talk: Callable[[socket.socket], None], said: str
) -> None:
    with (
        run_fake_database(address, talk, CREDENTIALS) as there,
        pytest.raises(MissingResource, match=said) as caught,
    ):
        build_registry(there, tls=tls).servers()
    assert CREDENTIALS.password not in str(caught.value)


def test_refused_connection_is_a_transient_error(address: str) -> None:
    with pytest.raises(Transient, match=rf"{address}:5432 could not be reached \(connection ref"):
        build_registry(CREDENTIALS, host=address).servers()


def test_unknown_host_is_permanent_but_a_temporary_dns_failure_is_transient() -> None:
    error = translate_database_error(
        socket.gaierror(socket.EAI_NONAME, "Name or service not known"), CREDENTIALS, 2
    )
    assert isinstance(error, MissingResource)
    assert "host not found. Fix host in the secret" in str(error)
    error = translate_database_error(socket.gaierror(socket.EAI_AGAIN, "Try again"), CREDENTIALS, 2)
    assert isinstance(error, Transient)
