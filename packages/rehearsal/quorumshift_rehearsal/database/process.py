"""``python -m quorumshift_rehearsal.database.process``: runs PostgreSQL until the rehearsal ends.

It reads a :class:`ServerSpec` as JSON from standard input, to keep passwords out of the process
list.
"""

import asyncio
import ctypes
import json
import os
import signal
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from awsstage.core.processes import die_with_parent
from quorumshift_rehearsal.database.tls_proxy import TlsProxy

PORT = 5432
DATABASE = "snaketron"
USER = "snaketron"
READER = "quorumshift"
"""The user that can only read the ``servers`` table."""
SUPERUSER = "postgres"
READY_FILE = "ready"
"""The file that is created in the data folder once clients can connect."""

_ENVIRONMENT = {"PATH": "/usr/bin:/bin", "LC_ALL": "C", "TZ": "UTC"}
"""The server's whole environment, so that it inherits no variable that changes its settings."""

_SETTINGS = {
    "autovacuum": "off",
    "dynamic_shared_memory_type": "mmap",  # stored in the data folder, and so deleted with it
    "fsync": "off",
    "full_page_writes": "off",
    "io_method": "sync",
    "jit": "off",
    "listen_addresses": "",
    "log_checkpoints": "off",
    "log_timezone": "UTC",
    "max_connections": "100",
    "max_logical_replication_workers": "0",
    "max_wal_senders": "0",
    "max_wal_size": "32MB",
    "max_worker_processes": "0",
    "min_wal_size": "2MB",
    "password_encryption": "scram-sha-256",
    "port": str(PORT),
    "shared_buffers": "8MB",
    "synchronous_commit": "off",
    "timezone": "UTC",
    "unix_socket_permissions": "0700",
    "wal_level": "minimal",
}
"""Settings that minimize memory and processes. The data doesn't have to survive a crash."""

_CREATE_SERVERS_TABLE = """
CREATE TABLE servers (
    id serial PRIMARY KEY,
    ip_address varchar(45),
    grpc_port integer DEFAULT 50051,
    raft_port integer DEFAULT 50052,
    grpc_address varchar(255),
    last_heartbeat timestamp,
    region varchar(50),
    created_at timestamp,
    status varchar(20),
    current_game_count integer,
    max_game_capacity integer
)
"""
"""SnakeTron's table, which the real service creates in its migrations."""

_PR_SET_PDEATHSIG = 1
_POLL_SECONDS = 0.005


@dataclass(frozen=True, slots=True)
class ServerSpec:
    """How to run the server.

    ``installation``, ``data``: PostgreSQL's installation folder, and an empty data folder.
    ``certificate``: the server's certificate and key, as PEM.
    ``passwords``: each database user's password.
    ``uid``, ``gid``: the user to switch to, if any.
    ``preload``: the library from :mod:`fake_user`, if it is needed.
    """

    installation: str
    data: str
    address: str
    tls_only: bool
    certificate: str
    passwords: dict[str, str]
    uid: int | None
    gid: int | None
    preload: str


def main() -> None:
    """Switch to the server's user, create the database, and serve it behind the TLS proxy."""
    die_with_parent()
    spec = ServerSpec(**json.load(sys.stdin))
    os.setsid()  # leave it to the rehearsal to handle Ctrl-C
    if spec.uid is not None and spec.gid is not None:
        os.setgroups([])
        os.setgid(spec.gid)
        os.setuid(spec.uid)
        die_with_parent()  # changing the user clears the parent-death signal
    if spec.preload:
        _ENVIRONMENT["LD_PRELOAD"] = spec.preload
    os.umask(0o077)
    os.chdir(spec.data)
    _initialize_database(spec)
    asyncio.run(_serve(spec))


async def _serve(spec: ServerSpec) -> None:
    """Run PostgreSQL and its proxy until the server exits or SIGTERM arrives, then exit."""
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    server = await asyncio.create_subprocess_exec(
        *(_program_path(spec, "postgres"), "-D", spec.data, *_format_options(_SETTINGS)),
        *_format_options({"unix_socket_directories": spec.data}),
        env=_ENVIRONMENT,
        preexec_fn=_build_preexec_fn(os.getpid()),
    )
    server_exit = asyncio.ensure_future(server.wait())
    try:
        await _start_proxy(spec, server_exit)
        stop_requested = asyncio.ensure_future(stop.wait())
        await asyncio.wait({server_exit, stop_requested}, return_when=asyncio.FIRST_COMPLETED)
    finally:
        if not server_exit.done():
            # On SIGQUIT, PostgreSQL stops its children and leaves no shared memory behind.
            server.send_signal(signal.SIGQUIT)
        await server_exit
    sys.exit(0 if stop.is_set() else f"PostgreSQL exited with code {server.returncode}")


async def _start_proxy(spec: ServerSpec, server_exit: asyncio.Future[int]) -> None:
    """Once PostgreSQL is ready, start the TLS proxy and create the ready file. Give up if
    PostgreSQL exits first."""
    data = Path(spec.data)
    certificate = data / "server.pem"
    certificate.write_text(spec.certificate)
    while not _is_ready(data):
        if server_exit.done():
            return
        await asyncio.sleep(_POLL_SECONDS)
    proxy = TlsProxy(data / f".s.PGSQL.{PORT}", certificate, tls_only=spec.tls_only)
    try:
        await proxy.listen(spec.address, PORT)
    except OSError as error:
        sys.exit(f"cannot listen on {spec.address}:{PORT}: {error.strerror}")
    (data / READY_FILE).touch()


def _build_preexec_fn(parent_pid: int) -> Callable[[], None]:
    """Return a ``preexec_fn`` that makes the child quit when its parent dies.

    It runs between fork and exec, so everything that it needs is looked up beforehand.
    """
    prctl = ctypes.CDLL(None).prctl
    getppid = os.getppid
    exit_now = os._exit
    sigquit = int(signal.SIGQUIT)

    def set_death_signal() -> None:
        prctl(_PR_SET_PDEATHSIG, sigquit)
        if getppid() != parent_pid:
            exit_now(1)

    return set_death_signal


def _is_ready(data: Path) -> bool:
    """Whether the status line of the server's PID file says "ready", as ``pg_ctl`` checks."""
    try:
        lines = (data / "postmaster.pid").read_text().splitlines()
    except FileNotFoundError:
        return False
    return len(lines) >= 8 and lines[7].strip() == "ready"


def _initialize_database(spec: ServerSpec) -> None:
    """Run ``initdb``, and create the users, the database and the ``servers`` table."""
    _run_or_exit(
        [
            _program_path(spec, "initdb"),
            f"--pgdata={spec.data}",
            f"--username={SUPERUSER}",
            *("--auth=reject", "--encoding=UTF8", "--locale=C", "--wal-segsize=1"),
            *("--no-sync", "--no-instructions"),
        ],
        "",
    )
    # No escaping is needed: the names are constants, and the passwords are hexadecimal.
    _execute_sql(
        spec,
        "template1",
        f"ALTER ROLE {SUPERUSER} PASSWORD '{spec.passwords[SUPERUSER]}'",
        f"CREATE ROLE {USER} LOGIN PASSWORD '{spec.passwords[USER]}'",
        f"CREATE ROLE {READER} LOGIN PASSWORD '{spec.passwords[READER]}'",
        f"CREATE DATABASE {DATABASE} OWNER {USER}",
    )
    _execute_sql(
        spec,
        DATABASE,
        _CREATE_SERVERS_TABLE,
        f"ALTER TABLE servers OWNER TO {USER}",
        f"GRANT SELECT ON servers TO {READER}",
    )
    (Path(spec.data) / "pg_hba.conf").write_text("local all all scram-sha-256\n")


def _execute_sql(spec: ServerSpec, database: str, *statements: str) -> None:
    """Run SQL in single-user mode, before the server starts, so that no client can interfere."""
    settings = {
        **{name: _SETTINGS[name] for name in ("fsync", "log_checkpoints", "shared_buffers")},
        "exit_on_error": "on",
        "log_min_error_statement": "panic",  # the statements contain passwords
    }
    command = [_program_path(spec, "postgres"), "--single", "-j", "-D", spec.data]
    _run_or_exit(
        [*command, *_format_options(settings), database],
        "".join(f"{sql};\n\n" for sql in statements),
    )


def _format_options(settings: dict[str, str]) -> list[str]:
    return [part for name, value in settings.items() for part in ("-c", f"{name}={value}")]


def _program_path(spec: ServerSpec, name: str) -> str:
    return str(Path(spec.installation) / "bin" / name)


def _run_or_exit(command: list[str], stdin: str) -> None:
    result = subprocess.run(
        command,
        input=stdin.encode(),
        stdout=subprocess.DEVNULL,
        env=_ENVIRONMENT,
        preexec_fn=_build_preexec_fn(os.getpid()),
        check=False,
    )
    if result.returncode != 0:
        sys.exit(f"{command[0]} exited with code {result.returncode}")


if __name__ == "__main__":
    main()
