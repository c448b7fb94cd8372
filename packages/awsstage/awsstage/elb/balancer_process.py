"""Starts the balancer process and exchanges messages with it, as ``balancer/core.py`` describes."""

import dataclasses
import json
import subprocess
import threading
from collections.abc import Callable, Mapping
from typing import Any

from awsstage.core.limits import wait_on
from awsstage.core.world import World
from awsstage.elb.balancer.state import DesiredState

_APPLY_SECONDS = 10.0
_START_SECONDS = 60.0
"""Long enough for the process to import its modules on a busy machine."""

Handler = Callable[[dict[str, Any]], None]


class BalancerProcess:
    """The engine's handle on the balancer process.

    ``handlers``: the callback for each kind of message. They run in the reader thread.
    ``on_exit``: called with an error message if the process exits unexpectedly.
    ``refused``: the port and error, by ARN, of each listener that the last state failed to open.
    """

    def __init__(
        self, world: World, handlers: Mapping[str, Handler], on_exit: Callable[[str], None]
    ) -> None:
        self.refused: dict[str, tuple[int, str]] = {}
        self.log = world.directory / "balancer.log"
        self._on_exit = on_exit
        self._handlers = dict(handlers) | {"ready": self._on_ready, "applied": self._on_applied}
        self._applied_handler = handlers["applied"]
        self._changed = threading.Condition()
        self._ready = False
        self._stopping = False
        self._sent: DesiredState | None = None
        self._version = 0
        self._applied_version = 0
        self._pending: dict[int, DesiredState] = {}
        self._child = world.processes.python(
            "awsstage.elb.balancer",
            "--address",
            world.block.balancer,
            "--speed",
            str(world.speed),
            log=self.log,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        self._reader_thread = threading.Thread(
            target=self._read_messages, name="balancer-reports", daemon=True
        )
        self._reader_thread.start()

    @property
    def pid(self) -> int:
        """The balancer's process ID."""
        return self._child.pid

    @property
    def sent(self) -> DesiredState | None:
        """The state that was sent last."""
        return self._sent

    def wait_until_ready(self) -> None:
        """Wait for the process to start. Raises ``RuntimeError`` if it exits or takes a minute."""
        self._wait_until(lambda: self._ready or self._child.poll() is not None, _START_SECONDS)
        if not self._ready:
            raise RuntimeError(f"the load balancer failed to start; see {self.log}")

    def send(self, desired: DesiredState) -> int:
        """Send the state if it has changed, and return its version number for :meth:`wait_for`."""
        with self._changed:
            if desired != self._sent and not self._stopping:
                self._version += 1
                message = {"version": self._version, "desired": dataclasses.asdict(desired)}
                assert self._child.stdin is not None
                self._child.stdin.write(json.dumps(message, separators=(",", ":")).encode() + b"\n")
                self._child.stdin.flush()
                self._sent = self._pending[self._version] = desired
            return self._version

    def wait_for(self, version: int) -> None:
        """Wait until this version is applied. Raises ``RuntimeError`` after ten seconds."""
        if not self._wait_until(lambda: self._applied_version >= version):
            raise RuntimeError(
                f"the load balancer has not applied state {version} within {_APPLY_SECONDS:g} s;"
                f" see {self.log}"
            )

    def stop(self) -> None:
        """Stop the process by closing its input, or kill it if necessary. This frees its ports."""
        with self._changed:
            self._stopping = True
            assert self._child.stdin is not None
            self._child.stdin.close()
        try:
            self._child.wait(3)
        except subprocess.TimeoutExpired:
            self._child.kill()
            self._child.wait()
        self._reader_thread.join(3)
        assert self._child.stdout is not None
        self._child.stdout.close()

    def _read_messages(self) -> None:
        """Dispatch the process's messages until it exits, and report an unexpected exit."""
        assert self._child.stdout is not None
        for line in self._child.stdout:
            message = json.loads(line)
            self._handlers[message["kind"]](message)
        if not self._stopping:
            code = self._child.wait()
            self._on_exit(
                f"the load balancer exited unexpectedly with status {code}; see {self.log}"
            )

    def _on_ready(self, _: dict[str, Any]) -> None:
        with self._changed:
            self._ready = True
            self._changed.notify_all()

    def _on_applied(self, message: dict[str, Any]) -> None:
        """Record that a state has taken effect, wake the waiting threads, and notify the engine."""
        refused = {
            failure["listener"]: (failure["port"], failure["error"])
            for failure in message["refused"]
        }
        with self._changed:
            desired = self._pending.pop(message["version"])
            self.refused = refused
            self._applied_version = message["version"]
            self._changed.notify_all()
        self._applied_handler({"desired": desired, "refused": refused})

    def _wait_until(self, condition: Callable[[], bool], seconds: float = _APPLY_SECONDS) -> bool:
        """Return whether the condition became true before the timeout."""
        with self._changed:
            return wait_on(self._changed, condition, seconds)
