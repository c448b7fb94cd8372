"""The sample SnakeTron keeps its secrets out of errors, and off connections without TLS."""

import contextlib
import socket
import threading

import pytest

from quorumshift_rehearsal.database.authority import ca_file
from quorumshift_rehearsal.service.node import InvalidNode
from quorumshift_rehearsal.snaketron.settings import read_settings
from quorumshift_rehearsal.snaketron.table import Table, Unreachable
from tests.rehearsal.fleet import Fleet

# The task's environment variables

ENVIRONMENT = {
    "QUORUMSHIFT_IMAGE_VERSION": "7",
    "QUORUMSHIFT_IMAGE_CONTRACT": "extended",
    "SNAKETRON_DB_HOST": "127.0.0.9",
    "SNAKETRON_DB_USER": "snaketron",
    "SNAKETRON_DB_PASS": "very secret",
    "SNAKETRON_DB_NAME": "snaketron",
    "SNAKETRON_JWT_SECRET": "also secret",
    "SNAKETRON_REGION": "us-east-1",
}


@pytest.fixture(autouse=True, scope="module")
def _of_aws(tmp_path_factory):
    """Adds what a task gets from AWS and its template."""
    with contextlib.closing(Fleet(tmp_path_factory.mktemp("aws"))) as fleet:
        ENVIRONMENT.update(fleet.environment("127.0.0.1"))
        yield


@pytest.mark.parametrize(
    ("name", "value", "said"),
    [
        ("QUORUMSHIFT_IMAGE_CONTRACT", "", "QUORUMSHIFT_IMAGE_CONTRACT is missing"),
        ("QUORUMSHIFT_IMAGE_CONTRACT", "old", "'old'; allowed: legacy, extended"),
        ("SNAKETRON_RAFT_PROMOTION", "both", "'both'; allowed: self, orchestrated"),
        ("SNAKETRON_DB_PASS", "", "SNAKETRON_DB_PASS is missing"),
        ("SNAKETRON_JWT_SECRET", "", "SNAKETRON_JWT_SECRET is missing"),
        ("SNAKETRON_DB_PORT", "many", "SNAKETRON_DB_PORT is 'many'"),
        ("SNAKETRON_GRPC_PORT", "65536", "SNAKETRON_GRPC_PORT is '65536'"),
        ("SNAKETRON_DB_CA", "/nowhere/ca.pem", "SNAKETRON_DB_CA is '/nowhere/ca.pem'"),
    ],
)
def test_missing_or_invalid_variable_is_reported_without_leaking_secrets(
    name: str, value: str, said: str
) -> None:
    with pytest.raises(InvalidNode, match=said) as raised:
        read_settings({**ENVIRONMENT, name: value})
    assert "secret" not in str(raised.value).lower().replace("snaketron_jwt_secret", "")


# The database


@pytest.mark.parametrize(
    ("offers", "ca", "said", "spoken_to"),
    [
        pytest.param(b"N", True, "does not support TLS", False, id="no-tls-where-it-is-a-must"),
        pytest.param(b"N", False, "network error", True, id="no-tls-where-nobody-asked-for-it"),
        pytest.param(b"", False, "closed the connection", False, id="no-answer"),
    ],
)
def test_database_login_is_sent_in_plain_text_only_if_no_ca_is_configured(
    offers: bytes, ca: bool, said: str, spoken_to: bool
) -> None:
    """``offers`` is the fake PostgreSQL server's reply to the TLS request, where ``N`` declines.
    ``said`` is the expected error, and ``spoken_to`` is whether the client still sends its user
    name."""
    received = []
    with socket.create_server(("127.0.0.1", 0)) as server:

        def serve() -> None:
            connection, _ = server.accept()
            with connection:
                connection.recv(8)
                connection.sendall(offers)
                received.append(connection.recv(1000) if offers else b"")

        thread = threading.Thread(target=serve)
        thread.start()
        variables = {
            "SNAKETRON_DB_HOST": "127.0.0.1",
            "SNAKETRON_DB_PORT": str(server.getsockname()[1]),
            "SNAKETRON_DB_CA": str(ca_file()) if ca else "",
        }
        with pytest.raises(Unreachable, match=said):
            Table(read_settings({**ENVIRONMENT, **variables})).rows()
        thread.join(5)
    assert [b"snaketron" in data for data in received] == [spoken_to]
