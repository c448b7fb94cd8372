"""Simulates an outage in which all AWS API calls from Lambda functions fail.

AWS's own activity continues: CodeDeploy's stages and hook invocations, ECS, Step Functions
executions and schedules.
"""

import threading
import time

from awsstage.core.world import World

HttpResponse = tuple[int, list[tuple[str, str]], bytes]
UNAVAILABLE: HttpResponse = (503, [("Content-Type", "text/plain")], b"")


class Outage:
    """Decides which API calls fail, and counts them."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._lock = threading.Lock()
        self._until = 0.0
        self._failed_calls = 0
        self.unrouted: set[str] = set()
        """The IAM prefixes of services that Lambda functions can't reach even without an outage."""

    def begin(self, seconds: float) -> None:
        """Start an outage that lasts for ``seconds`` of simulated time."""
        with self._lock:
            self._until = time.monotonic() + self._world.real(seconds)
        message = f"AWS APIs will be unreachable from Lambda functions for {seconds:.0f} s"
        self._world.events.say("fault", message)

    def answer(self, caller: str, service: str = "") -> HttpResponse | None:
        """Return the error response for a call that must fail, or ``None`` to let the call through.
        ``caller`` is a Lambda function's name, or empty for other callers, which are never
        affected."""
        with self._lock:
            is_down = service in self.unrouted or time.monotonic() < self._until
            if not (caller and is_down):
                return None
            self._failed_calls += 1
            return UNAVAILABLE

    def end(self) -> int:
        """Wait for the outage to end, and return the number of calls that failed."""
        while (seconds_left := self._until - time.monotonic()) > 0:
            if self._world.stopping.wait(seconds_left):
                break
        self._world.events.say(
            "fault",
            f"AWS APIs are reachable again; {self._failed_calls} calls failed during the outage",
        )
        return self._failed_calls
