"""Tests reading SnakeTron's ``servers`` table (the registry) from a real PostgreSQL.

A server is alive if its heartbeat's ``age`` is under 30 seconds. ``MissingResource`` is a permanent
error that an operator must fix, and ``Transient`` is retried.

``table.add`` inserts a row and returns its ID, counting from 1. Rows and ``build_registry`` default
to region us-east-1 and port 50051. ``FakeSecret`` returns its next credentials on each read.
"""

import contextlib
import time
import traceback
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from awsstage.core.block import take_block
from awsstage.core.world import World
from quorumshift.domain.errors import InvalidConfiguration, MissingResource, Transient
from quorumshift.servers.snaketron import postgres as session
from quorumshift.servers.snaketron.registry import PostgresRegistry
from quorumshift.servers.snaketron.view import RegisteredServers, Server
from quorumshift_rehearsal.database.authority import ca_file
from quorumshift_rehearsal.database.server import Database
from tests.servers.snaketron.postgres.bench import (
    PORT,
    REGION,
    FakeSecret,
    ServersTable,
    build_registry,
    connect,
    forward_to,
    run_fake_database,
)

pytestmark = pytest.mark.extended


@pytest.fixture(scope="session")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    world = World(block=take_block(), speed=60, directory=tmp_path_factory.mktemp("postgres"))
    try:
        yield world
    finally:
        world.processes.close()


def stop_the_clock(database: Database) -> None:
    """Freeze ``now()`` for all later sessions, so that heartbeats don't age during a test."""
    with contextlib.closing(ServersTable(database)) as table:
        ((now,),) = table.run("SELECT now()::text")
        body = f"SELECT '{now}'::timestamptz"
        table.run(f"CREATE FUNCTION public.now() RETURNS timestamptz LANGUAGE sql AS $${body}$$")
        table.run(f"ALTER DATABASE {table.credentials.dbname} SET search_path = public, pg_catalog")


@pytest.fixture(scope="session")
def database(world: World) -> Iterator[Database]:
    database = Database(world, world.block.database)
    try:
        database.start()
        stop_the_clock(database)
        yield database
    finally:
        database.stop()


@pytest.fixture
def table(database: Database) -> Iterator[ServersTable]:
    """An empty ``servers`` table."""
    table = ServersTable(database)
    table.run("TRUNCATE servers RESTART IDENTITY")
    yield table
    table.close()


@pytest.fixture
def elsewhere(world: World) -> str:
    """An address at which nobody listens."""
    return f"{world.block.prefix}.5"


@pytest.mark.seam("postgres")
def test_registry_skips_stale_offline_addressless_and_other_region_rows(
    table: ServersTable,
) -> None:
    young = table.add("10.0.0.1", age=29)
    table.add("10.0.0.2", age=31)
    table.add("10.0.0.3", age=None)
    table.add(None)
    table.add("10.0.0.5", region="eu-west-1")
    table.add("10.0.0.6", status="offline")
    draining = table.add("10.0.0.7", status="draining")
    quiet = table.add("10.0.0.8", status=None)
    assert build_registry(table.credentials).servers() == RegisteredServers(
        (
            Server(young, "10.0.0.1", "active"),
            Server(draining, "10.0.0.7", "draining"),
            Server(quiet, "10.0.0.8", ""),
        )
    )


@contextlib.contextmanager
def alter_columns(table: ServersTable, *columns: str) -> Iterator[None]:
    """Apply these ``ALTER COLUMN`` clauses. On exit, empty the table and restore the original
    types."""
    table.run("CREATE TABLE kept (LIKE servers INCLUDING ALL)")
    try:
        for column in columns:
            table.run(f"ALTER TABLE servers ALTER COLUMN {column}")
        yield
    finally:
        table.run("TRUNCATE servers")
        for name, kind in table.run(
            "SELECT attname::text, format_type(atttypid, atttypmod) FROM pg_attribute "
            "WHERE attrelid = 'kept'::regclass AND attnum > 0"
        ):
            if name != "id":
                table.run(f"ALTER TABLE servers ALTER COLUMN {name} TYPE {kind} USING NULL")
        table.run("DROP TABLE kept")


@pytest.mark.parametrize("zone", ["UTC", "Europe/Berlin", "America/Los_Angeles"])
@pytest.mark.parametrize("columns", ["none", "inet", "zone", "both"])
def test_inet_and_timestamptz_columns_give_the_same_servers_in_any_time_zone(
    table: ServersTable, columns: str, zone: str
) -> None:
    changes = {
        "inet": "ip_address TYPE inet USING ip_address::inet",
        "zone": "last_heartbeat TYPE timestamptz USING last_heartbeat AT TIME ZONE 'utc'",
    }
    asked = [one for name, one in changes.items() if columns in (name, "both")]
    young = table.add("10.0.0.1", age=25, grpc_address="10.0.0.1:50051")
    table.add("10.0.0.2", age=31)
    table.add("10.0.0.3", age=3600)
    six = table.add("2001:db8::5", age=0)
    user = table.credentials.username
    table.run(f"ALTER ROLE {user} SET timezone = '{zone}'")
    try:
        with alter_columns(table, *asked):
            found = build_registry(table.credentials).servers()
    finally:
        table.run(f"ALTER ROLE {user} RESET timezone")
    assert found == RegisteredServers(
        (Server(young, "10.0.0.1", "active"), Server(six, "2001:db8::5", "active"))
    )


def test_heartbeat_column_of_type_date_is_rejected(table: ServersTable) -> None:
    table.add("10.0.0.1", age=3600)
    with (
        alter_columns(table, "last_heartbeat TYPE date"),
        pytest.raises(MissingResource, match="last_heartbeat column has type date"),
    ):
        build_registry(table.credentials).servers()


def test_cidr_range_is_reported_as_an_invalid_ip_address(table: ServersTable) -> None:
    table.add("10.0.0.0/24")
    with alter_columns(table, "ip_address TYPE inet USING ip_address::inet"):
        (said,) = build_registry(table.credentials).servers().unknown
    assert "has an invalid ip_address '10.0.0.0/24'" in said


def test_empty_table_lists_no_servers(table: ServersTable) -> None:
    assert build_registry(table.credentials).servers() == RegisteredServers(())


def test_invalid_and_duplicate_rows_are_reported_and_skipped(table: ServersTable) -> None:
    table.add("10.0.0")
    table.add("10.0.0.2", grpc_address="10.0.0.3:50051")
    table.add("10.0.0.4", grpc_port=50061)
    old, new = table.add("10.0.0.5"), table.add("10.0.0.5")
    table.add("10.0.0.6", age=31)
    again = table.add("10.0.0.6", grpc_address="10.0.0.6:50051")
    found = build_registry(table.credentials).servers()
    assert {server.raft_id for server in found.servers} == {new, again}
    assert [said.split(" in the")[0].split(" as alive")[0] for said in found.unknown] == [
        "server 1",
        "server 2",
        "server 3",
        f"the servers table lists both {old} and {new}",
    ]


@pytest.mark.parametrize("off", [-7200.0, 7200.0])
def test_client_clock_skew_does_not_affect_which_servers_are_listed(
    table: ServersTable, monkeypatch: pytest.MonkeyPatch, off: float
) -> None:
    now = time.time
    table.add("10.0.0.1", age=29)
    table.add("10.0.0.2", age=31)
    monkeypatch.setattr(time, "time", lambda: now() + off)
    (server,) = build_registry(table.credentials).servers().servers
    assert server.address == "10.0.0.1"


@pytest.mark.parametrize("zone", ["Asia/Tokyo", "America/Los_Angeles"])
def test_the_sessions_time_zone_does_not_affect_which_servers_are_listed(
    table: ServersTable, zone: str
) -> None:
    table.add("10.0.0.1", age=29)
    table.add("10.0.0.2", age=31)
    table.run(f"ALTER ROLE snaketron SET timezone = '{zone}'")
    try:
        (server,) = build_registry(table.credentials).servers().servers
    finally:
        table.run("ALTER ROLE snaketron RESET timezone")
    assert server.address == "10.0.0.1"


def test_region_filter_is_safe_from_sql_injection_and_an_empty_region_matches_all(
    table: ServersTable,
) -> None:
    for number, region in enumerate(("us-east-1", "x' OR 'a'='a", "'; DROP TABLE servers; --"), 1):
        table.add(f"10.0.0.{number}", region=region)
    for number, region in enumerate(("us-east-1", "x' OR 'a'='a", "'; DROP TABLE servers; --"), 1):
        (server,) = build_registry(table.credentials, region=region).servers().servers
        assert server.address == f"10.0.0.{number}"
    assert build_registry(table.credentials, region="' OR ''='").servers() == RegisteredServers(())
    assert len(build_registry(table.credentials, region="").servers().servers) == 3


@contextlib.contextmanager
def replace_table_with_view(table: ServersTable, status: str) -> Iterator[None]:
    """Temporarily replace ``servers`` with a one-row view. ``status`` is an SQL expression that's
    evaluated in the reader's session."""
    table.run("ALTER TABLE servers RENAME TO servers_kept")
    table.run(
        "CREATE VIEW servers AS SELECT 1 AS id, '10.0.0.1' AS ip_address, 50051 AS grpc_port, "
        "NULL::text AS grpc_address, (now() AT TIME ZONE 'utc') AS last_heartbeat, "
        f"'us-east-1' AS region, ({status})::text AS status"
    )
    table.run("GRANT SELECT ON servers TO snaketron")
    try:
        yield
    finally:
        table.run("DROP VIEW servers")
        table.run("ALTER TABLE servers_kept RENAME TO servers")


def test_session_sets_its_application_name_and_is_read_only(table: ServersTable) -> None:
    said = "current_setting('application_name') || ' ' || current_setting('transaction_read_only')"
    with replace_table_with_view(table, said):
        (server,) = build_registry(table.credentials).servers().servers
    assert server.status == "quorumshift on"

    table.run("CREATE TABLE wrote (what text)")
    table.run(
        "CREATE FUNCTION write() RETURNS text LANGUAGE sql VOLATILE SECURITY DEFINER AS "
        "$$ INSERT INTO wrote VALUES ('x') RETURNING what $$"
    )
    try:
        with (
            replace_table_with_view(table, "write()"),
            pytest.raises(MissingResource, match=r"read-only transaction.*a read-only view"),
        ):
            build_registry(table.credentials).servers()
        assert table.run("SELECT * FROM wrote") == []
    finally:
        table.run("DROP FUNCTION write")
        table.run("DROP TABLE wrote")


def test_a_rotated_password_is_read_again_once(table: ServersTable) -> None:
    table.add("10.0.0.1")
    secret = FakeSecret(replace(table.credentials, password="of yesterday"), table.credentials)
    assert len(build_registry(secret).servers().servers) == 1
    assert secret.reads == 2


@pytest.mark.parametrize("later", ["of yesterday", "of tomorrow"])
def test_rejected_password_is_reported_without_being_revealed(
    table: ServersTable, later: str
) -> None:
    wrong = replace(table.credentials, password="of yesterday")
    secret = FakeSecret(wrong, replace(wrong, password=later))
    with pytest.raises(MissingResource, match="rejected the username and password") as caught:
        build_registry(secret).servers()
    assert secret.reads == 2
    told = "".join(traceback.format_exception(caught.value))
    assert f"{table.credentials.host}:5432" in told
    assert "of yesterday" not in told
    assert later not in told
    assert "of yesterday" not in repr(wrong)


@pytest.mark.parametrize(
    ("broken", "mended", "said"),
    [
        (
            "ALTER TABLE servers RENAME TO away",
            "ALTER TABLE away RENAME TO servers",
            r'"servers" does not exist, 42P01\); run the service\'s migrations',
        ),
        (
            "ALTER TABLE servers RENAME last_heartbeat TO beat",
            "ALTER TABLE servers RENAME beat TO last_heartbeat",
            r'"last_heartbeat" does not exist, 42703\); run the service\'s migrations',
        ),
        (
            "REVOKE ALL ON servers FROM snaketron",
            "GRANT ALL ON servers TO snaketron",
            "permission denied for table servers, 42501.*GRANT SELECT ON servers",
        ),
        (
            "ALTER ROLE snaketron NOLOGIN",
            "ALTER ROLE snaketron LOGIN",
            "not permitted to log in, 28000.*allow the secret's user to connect",
        ),
    ],
)
def test_schema_and_permission_errors_are_permanent_and_suggest_a_fix(
    table: ServersTable, broken: str, mended: str, said: str
) -> None:
    table.run(broken)
    try:
        with pytest.raises(MissingResource, match=said):
            build_registry(table.credentials).servers()
    finally:
        table.run(mended)
    assert build_registry(table.credentials).servers() == RegisteredServers(())


def test_missing_database_error_suggests_fixing_dbname(table: ServersTable) -> None:
    with pytest.raises(MissingResource, match=r'"other" does not exist, 3D000\); fix dbname'):
        build_registry(table.credentials, dbname="other").servers()


def test_too_many_connections_is_a_transient_error(table: ServersTable) -> None:
    table.run("ALTER ROLE snaketron CONNECTION LIMIT 0")
    try:
        with pytest.raises(Transient, match="too many connections"):
            build_registry(table.credentials).servers()
    finally:
        table.run("ALTER ROLE snaketron CONNECTION LIMIT -1")


def test_a_slow_statement_is_ended_by_the_server(
    table: ServersTable, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The statement timeout is cut to a hundredth, so that it expires long before the client's
    deadline."""
    assert 0 < session._STATEMENT_TIMEOUT_FRACTION < 1
    monkeypatch.setattr(
        session, "_STATEMENT_TIMEOUT_FRACTION", session._STATEMENT_TIMEOUT_FRACTION / 100
    )
    table.run("BEGIN; LOCK servers")
    try:
        with pytest.raises(Transient, match="statement timeout, 57014"):
            build_registry(table.credentials).servers()
    finally:
        table.run("ROLLBACK")


def test_connections_are_closed_after_successful_and_failed_queries(table: ServersTable) -> None:
    asked = build_registry(table.credentials)
    for _ in range(3):
        asked.servers()
    with pytest.raises(MissingResource):
        build_registry(table.credentials, dbname="other").servers()
    query = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'quorumshift'"
    deadline = time.monotonic() + 60
    while table.run(query) != [[0]]:
        assert time.monotonic() < deadline
        time.sleep(0.01)


def test_a_certificate_of_another_address_is_refused(table: ServersTable, elsewhere: str) -> None:
    with (
        run_fake_database(elsewhere, forward_to(table.credentials), table.credentials) as there,
        pytest.raises(MissingResource, match=f"IP address mismatch.*'{elsewhere}'.*host in the"),
    ):
        build_registry(there).servers()


def test_certificate_from_an_untrusted_ca_is_rejected(
    table: ServersTable, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With an empty cache directory, ``ca_file()`` creates a new CA."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    with pytest.raises(MissingResource, match=r"untrusted.*database\.ca_file must contain"):
        build_registry(table.credentials, ca=ca_file()).servers()


def test_private_ca_is_not_trusted_without_a_ca_file(table: ServersTable) -> None:
    asked = PostgresRegistry(
        FakeSecret(table.credentials), region=REGION, port=PORT, tls="verify-full", ca_file=None
    )
    with pytest.raises(MissingResource, match="an untrusted certificate"):
        asked.servers()


@pytest.mark.parametrize("content", [None, "no certificate"])
def test_missing_or_invalid_ca_file_is_a_configuration_error(
    table: ServersTable, tmp_path: Path, content: str | None
) -> None:
    file = tmp_path / "ca.pem"
    if content is not None:
        file.write_text(content)
    with pytest.raises(InvalidConfiguration, match=r"database\.ca_file: cannot load .*ca\.pem"):
        build_registry(table.credentials, ca=file).servers()


def test_tls_mode_must_be_verify_full_or_off(table: ServersTable) -> None:
    with pytest.raises(InvalidConfiguration, match="must be verify-full or off, not 'require'"):
        build_registry(table.credentials, tls="require")


def test_plaintext_connection_to_a_tls_only_server_suggests_verify_full(
    table: ServersTable,
) -> None:
    with pytest.raises(MissingResource, match=r"no encryption.*database\.tls = verify-full"):
        build_registry(table.credentials, tls="off").servers()


@pytest.mark.slow
def test_both_tls_modes_work_if_tls_is_optional_and_a_stopped_server_is_transient(
    world: World, elsewhere: str
) -> None:
    database = Database(world, elsewhere, tls_only=False)
    try:
        database.start()
        stop_the_clock(database)
        table = ServersTable(database)
        table.add("10.0.0.1")
        assert len(build_registry(table.credentials, tls="off").servers().servers) == 1
        assert len(build_registry(table.credentials).servers().servers) == 1
        table.close()
    finally:
        database.stop()
    with pytest.raises(Transient, match=rf"{elsewhere}:5432 could not be reached.*refused"):
        build_registry(table.credentials).servers()


def test_table_owner_can_insert_a_row_with_the_default_ports(table: ServersTable) -> None:
    owner = connect(table.credentials)
    owner.run("INSERT INTO servers (region) VALUES ('us-east-1')")
    owner.close()
    assert table.run("SELECT grpc_port, raft_port FROM servers") == [[50051, 50052]]
