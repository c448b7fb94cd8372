"""AWS out of order: for a while no call of a function is answered.

What AWS does by itself goes on: CodeDeploy's stages and hook invocations, ECS, executions,
schedules.
"""

from __future__ import annotations

import threading
import time

from awsstage.core.world import World

Answer = tuple[int, list[tuple[str, str]], bytes]
UNAVAILABLE: Answer = (503, [("Content-Type", "text/plain")], b"")


class Outage:
    """``seconds`` are AWS's, as CodeDeploy's hour is."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._lock = threading.Lock()
        self._until = 0.0
        self._refused = 0
        self.unrouted: set[str] = set()
        """The services that no function reaches, as IAM names them."""

    def begin(self, seconds: float) -> None:
        """From now on."""
        with self._lock:
            self._until = time.monotonic() + self._world.real(seconds)
        said = f"AWS APIs will be unreachable from Lambda functions for {seconds:.0f} s"
        self._world.events.say("fault", said)

    def answer(self, caller: str, service: str = "") -> Answer | None:
        """What this caller gets instead of an answer; ``None``: AWS answers. Empty: it is no
        function."""
        with self._lock:
            is_down = service in self.unrouted or time.monotonic() < self._until
            if not (caller and is_down):
                return None
            self._refused += 1
            return UNAVAILABLE

    def end(self) -> int:
        """Wait for its end; how many calls got no answer."""
        while (left := self._until - time.monotonic()) > 0:
            if self._world.stopping.wait(left):
                break
        self._world.events.say(
            "fault", f"AWS APIs are reachable again; {self._refused} calls failed during the outage"
        )
        return self._refused
