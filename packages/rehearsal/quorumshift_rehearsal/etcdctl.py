"""An unmodified etcdctl as a user of the launcher: it writes, holds a watch and keeps a lease.

It speaks gRPC to the service's name in Cloud Map. This machine cannot resolve that name for it, so
a relay stands for the lookup: it connects to one of the name's addresses, as etcdctl itself would.
"""

from __future__ import annotations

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
from quorumshift_rehearsal.programs.etcd import find_etcd
from quorumshift_rehearsal.result import GrpcClient
from quorumshift_rehearsal.waiting import NotSeen, wait_for

_PREFIX, _LEASED = "grpc/", "grpc-lease"
_MARK = "REHEARSAL_CLIENT_OF"
_LEASE_SECONDS = 15
_PAUSE_SECONDS = 0.2
_CATCH_UP_SECONDS = 20.0


class Etcdctl:
    """``addresses``: resolves the name. ``endpoint``: where any etcdctl can connect."""

    def __init__(self, world: World, addresses: Callable[[], Sequence[str]], port: int) -> None:
        self._world = world
        self._relay = _Relay(world.block.aws, addresses, port)
        self.endpoint = f"{world.block.aws}:{self._relay.server_address[1]}"
        self._command = [str(find_etcd().files["etcdctl"]), f"--endpoints={self.endpoint}"]
        self._events = world.directory / "etcdctl-watch.log"
        self._log = world.directory / "etcdctl.log"
        self._acknowledged: set[str] = set()
        self._failed = 0
        self._reaper = Reaper()
        self._finishing = threading.Event()
        self._writer = threading.Thread(target=self._write, name="etcdctl", daemon=True)

    def start(self) -> None:
        """Begin. Raises ``RuntimeError`` if etcdctl is not served."""
        lease = (self._run("lease", "grant", str(_LEASE_SECONDS)) or "").split()[1:2]
        if not lease or self._run("put", _LEASED, "held", f"--lease={lease[0]}") is None:
            raise RuntimeError(
                f"etcdctl got no successful response from {self.endpoint}; see {self._log}"
            )
        # From the first revision, so that it does not matter when the watch begins.
        self._keep(self._events, "watch", "--rev=1", "--prefix", _PREFIX)
        self._keep(self._world.directory / "etcdctl-lease.log", "lease", "keep-alive", lease[0])
        self._writer.start()

    def finish(self, *, quorum: bool) -> GrpcClient | None:
        """Stop writing, and compare. ``None``: nothing can be read back."""
        self._finishing.set()
        self._writer.join()
        stored = self._run("get", "--prefix", "grpc", "--keys-only") if quorum else None
        if stored is None:
            return None
        keys = set(stored.split())
        with contextlib.suppress(NotSeen):
            wait_for(self._world, lambda: not self._unseen(), "etcdctl's watch", _CATCH_UP_SECONDS)
        return GrpcClient(
            acknowledged=len(self._acknowledged),
            failed=self._failed,
            lost=len(self._acknowledged - keys),
            events_lost=len(self._unseen()),
            lease_kept=_LEASED in keys,
        )

    def close(self) -> None:
        """End everything."""
        self._finishing.set()
        self._relay.shutdown()
        self._relay.server_close()
        self._reaper.close()

    def _keep(self, log: Path, *arguments: str) -> None:
        """Run it until the rehearsal ends, also by SIGKILL."""
        self._reaper.watch(f"{_MARK}={self.endpoint}")
        variables = {_MARK: self.endpoint}
        self._world.processes.program([*self._command, *arguments], variables, log, log.parent)

    def _unseen(self) -> set[str]:
        return self._acknowledged - set(self._events.read_text().split())

    def _write(self) -> None:
        while not self._finishing.wait(_PAUSE_SECONDS):
            key = f"{_PREFIX}{len(self._acknowledged) + self._failed:06d}"
            if self._run("put", key, "written") is None:
                self._failed += 1
            else:
                self._acknowledged.add(key)

    def _run(self, *arguments: str) -> str | None:
        """What it prints; ``None`` if it fails, which it does within five seconds."""
        with self._log.open("ab") as log:
            ran = subprocess.run(
                [*self._command, *arguments], stdout=subprocess.PIPE, stderr=log, env={}, text=True
            )
        return None if ran.returncode else ran.stdout


class _Relay(socketserver.ThreadingTCPServer):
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
                threading.Thread(target=_copy, args=(request, task), daemon=True).start()
                _copy(task, request)
            return


def _copy(source: socket.socket, target: socket.socket) -> None:
    with contextlib.suppress(OSError):
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while piece := source.recv(65536):
            target.sendall(piece)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)
