"""Tests an etcd cluster with an unmodified etcdctl, which writes keys, watches them and keeps a
lease alive.

On AWS, etcdctl would connect to the service's Cloud Map name over gRPC. It can't resolve that name
on this machine, so it connects to a TCP relay, which forwards to one of the name's addresses.
"""

import contextlib
import socket
import socketserver
import subprocess
import threading
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from awsstage.core.world import World
from awsstage.ecs.tasks.processes import Reaper
from quorumshift_rehearsal.credentials import load_credentials
from quorumshift_rehearsal.programs.etcd import find_etcd
from quorumshift_rehearsal.result import GrpcClient
from quorumshift_rehearsal.waiting import NotSeen, wait_for

_PREFIX, _LEASED = "grpc/", "grpc-lease"
_REAPER_VARIABLE = "REHEARSAL_CLIENT_OF"
_LEASE_SECONDS = 15
_PAUSE_SECONDS = 0.2
_CATCH_UP_SECONDS = 20.0
_WRITE_SECONDS = 5
"""A write that takes longer counts as failed. This is etcdctl's default."""
_SETUP_SECONDS = 30
"""The timeout of the other commands, which measure nothing and must succeed on a busy machine."""


class Etcdctl:
    """Runs the etcdctl workload. ``addresses`` resolves the service's Cloud Map name, and
    ``endpoint`` is the relay's address, which any etcdctl with the ``variables`` can use."""

    def __init__(self, world: World, addresses: Callable[[], Sequence[str]], port: int) -> None:
        self._world = world
        self._relay = _Relay(world.block.aws, addresses, port)
        self.endpoint = f"{world.block.aws}:{self._relay.server_address[1]}"
        self.variables = load_credentials(world.directory).write_etcdctl_variables(world.directory)
        if self.variables:  # no certificate names the relay. The load generator verifies them.
            self.endpoint = f"https://{self.endpoint}"
            self.variables["ETCDCTL_INSECURE_SKIP_TLS_VERIFY"] = "true"
        self._program = str(find_etcd().files["etcdctl"])
        self._watch_log = world.directory / "etcdctl-watch.log"
        self._log = world.directory / "etcdctl.log"
        self._acknowledged: set[str] = set()
        self._failed = 0
        self._reaper = Reaper()
        self._finishing = threading.Event()
        self._writer = threading.Thread(
            target=self._write_until_finished, name="etcdctl", daemon=True
        )

    def start(self) -> None:
        """Store a key under a lease, then start the watch, the lease renewal and the writes. Raises
        ``RuntimeError`` if the first requests fail."""
        # etcdctl prints "lease ID granted with TTL(…)".
        lease = (self._run("lease", "grant", str(_LEASE_SECONDS)) or "").split()[1:2]
        if not lease or self._run("put", _LEASED, "held", f"--lease={lease[0]}") is None:
            error = self._log.read_text().strip().rpartition("\n")[2]
            raise RuntimeError(f"etcdctl failed on {self.endpoint} ({error}); see {self._log}")
        # From the first revision, so that it does not matter when the watch begins.
        self._start_in_background(self._watch_log, "watch", "--rev=1", "--prefix", _PREFIX)
        self._start_in_background(
            self._world.directory / "etcdctl-lease.log", "lease", "keep-alive", lease[0]
        )
        self._writer.start()

    def finish(self, *, quorum: bool) -> GrpcClient | None:
        """Stop writing, and compare the acknowledged writes with the stored keys and the watch's
        events. Return ``None`` if the keys can't be read, for example without a quorum."""
        self._finishing.set()
        self._writer.join()
        stored = self._run("get", "--prefix", "grpc", "--keys-only") if quorum else None
        if stored is None:
            return None
        keys = set(stored.split())
        with contextlib.suppress(NotSeen):
            wait_for(
                self._world,
                lambda: not self._find_missed_keys(),
                "etcdctl's watch",
                _CATCH_UP_SECONDS,
            )
        return GrpcClient(
            acknowledged=len(self._acknowledged),
            failed=self._failed,
            lost=len(self._acknowledged - keys),
            events_lost=len(self._find_missed_keys()),
            lease_kept=_LEASED in keys,
        )

    def close(self) -> None:
        """Stop the writes, the relay and the background etcdctl processes."""
        self._finishing.set()
        self._relay.shutdown()
        self._relay.server_close()
        self._reaper.close()

    def _start_in_background(self, log: Path, *arguments: str) -> None:
        """Run an etcdctl command until the rehearsal ends. The reaper finds the process by an
        environment variable, and stops it even if the rehearsal gets SIGKILL."""
        self._reaper.watch(f"{_REAPER_VARIABLE}={self.endpoint}")
        variables = self.variables | {_REAPER_VARIABLE: self.endpoint}
        command = self._build_command(arguments, _SETUP_SECONDS)
        self._world.processes.program(command, variables, log, log.parent)

    def _build_command(self, arguments: Sequence[str], seconds: int) -> list[str]:
        """The login counts towards the dial timeout, whose default is only two seconds."""
        timeouts = f"--dial-timeout={seconds}s", f"--command-timeout={seconds}s"
        return [self._program, f"--endpoints={self.endpoint}", *timeouts, *arguments]

    def _find_missed_keys(self) -> set[str]:
        """Return the acknowledged keys that the watch hasn't reported."""
        return self._acknowledged - set(self._watch_log.read_text().split())

    def _write_until_finished(self) -> None:
        while not self._finishing.wait(_PAUSE_SECONDS):
            key = f"{_PREFIX}{len(self._acknowledged) + self._failed:06d}"
            if self._run("put", key, "written", seconds=_WRITE_SECONDS) is None:
                self._failed += 1
            else:
                self._acknowledged.add(key)

    def _run(self, *arguments: str, seconds: int = _SETUP_SECONDS) -> str | None:
        """Run an etcdctl command, and return its output, or ``None`` if it fails."""
        with self._log.open("ab") as log:
            process = subprocess.run(
                self._build_command(arguments, seconds),
                stdout=subprocess.PIPE,
                stderr=log,
                env=self.variables,
                text=True,
            )
        return None if process.returncode else process.stdout


class _Relay(socketserver.ThreadingTCPServer):
    """A TCP proxy that forwards each connection to the first task that accepts it."""

    daemon_threads = True

    def __init__(self, address: str, addresses: Callable[[], Sequence[str]], port: int) -> None:
        super().__init__((address, 0), socketserver.BaseRequestHandler)
        self._addresses = addresses
        self._port = port
        threading.Thread(target=self.serve_forever, args=(0.1,), daemon=True).start()

    def finish_request(self, request: Any, client_address: Any) -> None:
        for address in self._addresses():
            try:
                task = socket.create_connection((address, self._port))
            except OSError:
                continue
            with task:
                threading.Thread(target=_forward, args=(request, task), daemon=True).start()
                _forward(task, request)
            return


def _forward(source: socket.socket, target: socket.socket) -> None:
    """Copy bytes until ``source`` closes or either socket fails, then shut down ``target``."""
    with contextlib.suppress(OSError):
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while chunk := source.recv(65536):
            target.sendall(chunk)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)
