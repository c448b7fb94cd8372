"""Starts child processes that never outlive the simulation.

Each of our Python children asks the kernel to kill it when its parent dies (``PR_SET_PDEATHSIG``),
so even SIGKILL leaves nothing behind. The kernel treats the *thread* that started a child as its
parent, so a single long-lived thread starts them all. Third-party programs make no such request, so
the code that starts one must ensure that it stops.
"""

import ctypes
import os
import queue
import signal
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from concurrent.futures import Future
from dataclasses import dataclass
from pathlib import Path
from typing import IO

_PR_SET_PDEATHSIG = 1
_PARENT_PID_VARIABLE = "AWSSTAGE_PARENT"


def die_with_parent() -> None:
    """Ask the kernel to kill this process when its parent ends. Every Python child calls this
    first."""
    ctypes.CDLL(None, use_errno=True).prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
    parent = os.environ.get(_PARENT_PID_VARIABLE)
    if parent is not None and os.getppid() != int(parent):
        os._exit(1)  # the parent ended before the prctl call


def build_child_environment(env: Mapping[str, str] | None = None) -> dict[str, str]:
    """Return ``env``, or this process's environment, plus our PID for :func:`die_with_parent`."""
    return {**(os.environ if env is None else env), _PARENT_PID_VARIABLE: str(os.getpid())}


class Spawner:
    """Starts children from one thread and ends them all in :meth:`close`."""

    def __init__(self) -> None:
        self._requests: queue.SimpleQueue[
            tuple[_SpawnRequest, Future[subprocess.Popen[bytes]]] | None
        ]
        self._requests = queue.SimpleQueue()
        self._children: list[subprocess.Popen[bytes]] = []
        self._thread = threading.Thread(target=self._run, name="spawner", daemon=True)
        self._thread.start()

    def python(
        self,
        module: str,
        *arguments: str,
        env: Mapping[str, str] | None = None,
        log: Path,
        stdin: int | None = subprocess.DEVNULL,
        stdout: int | None = None,
        cwd: Path | None = None,
    ) -> subprocess.Popen[bytes]:
        """Start ``python -m module arguments``. Output goes to ``log``, unless ``stdout`` redirects
        it.

        ``env`` is the child's whole environment, and defaults to this process's. The child must
        call :func:`die_with_parent` first.
        """
        command = [sys.executable, "-m", module, *arguments]
        return self._start(
            _SpawnRequest(command, build_child_environment(env), log, stdin, stdout, cwd)
        )

    def program(
        self,
        command: Sequence[str],
        env: Mapping[str, str],
        log: Path,
        cwd: Path,
        pass_fds: Sequence[int] = (),
    ) -> subprocess.Popen[bytes]:
        """Start any program from ``env``'s PATH, in a session of its own, where the terminal's
        Ctrl-C does not reach it. Raises ``OSError``."""
        return self._start(
            _SpawnRequest(command, env, log, subprocess.DEVNULL, None, cwd, True, pass_fds)
        )

    def _start(self, request: _SpawnRequest) -> subprocess.Popen[bytes]:
        """Have the spawner thread start a child, and wait until it has."""
        future: Future[subprocess.Popen[bytes]] = Future()
        self._requests.put((request, future))
        return future.result()

    def close(self, grace: float = 3.0) -> None:
        """Send SIGTERM to all running children, and SIGKILL to any that doesn't exit within
        ``grace`` seconds. Then stop the spawner thread."""
        running = [child for child in self._children if child.poll() is None]
        for child in running:
            child.terminate()
        for child in running:
            try:
                child.wait(grace)
            except subprocess.TimeoutExpired:
                child.kill()
                child.wait()
        self._requests.put(None)

    def _run(self) -> None:
        """Start each requested child, until :meth:`close` queues ``None``."""
        while (item := self._requests.get()) is not None:
            request, future = item
            try:
                child = request.start()
            except Exception as error:  # noqa: BLE001 # raised again in the caller's thread
                future.set_exception(error)
            else:
                self._children = [*(c for c in self._children if c.returncode is None), child]
                future.set_result(child)


@dataclass(frozen=True, slots=True)
class _SpawnRequest:
    command: Sequence[str]
    env: Mapping[str, str]
    log: Path
    stdin: int | None
    stdout: int | None
    cwd: Path | None
    session: bool = False
    pass_fds: Sequence[int] = ()

    def start(self) -> subprocess.Popen[bytes]:
        with self.log.open("ab") as log:
            output: int | IO[bytes] = log if self.stdout is None else self.stdout
            return subprocess.Popen(
                self.command,
                env=self.env,
                stdin=self.stdin,
                stdout=output,
                stderr=log,
                cwd=self.cwd,
                start_new_session=self.session,
                pass_fds=self.pass_fds,
            )
