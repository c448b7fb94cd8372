"""Sends the test requests of ``service.trial_path`` and ``service.websocket_path``."""

from collections.abc import Iterable
from dataclasses import dataclass

from quorumshift.ports.traffic import Probe, Reply

_REQUESTS_PER_TASK = 3
"""How many requests go through the test listener for each green task."""
_MAX_REQUESTS = 30
"""The limit on test requests for all tasks together."""


@dataclass(frozen=True, slots=True)
class TrialRequests:
    """``path`` and ``websocket_path`` are empty if there is no such test. ``port`` is where a task
    serves them, or 0 if tasks can't be tested directly."""

    probe: Probe
    test_url: str
    path: str
    websocket_path: str
    port: int

    @property
    def url(self) -> str:
        """The trial path on the test listener."""
        return self.test_url.rstrip("/") + self.path

    def send_to_tasks(self, tasks: Iterable[str]) -> str:
        """Send the requests to each task's own address, and return the first failure, if any.

        A service may reject all requests that bypass its load balancer, so a failure proves nothing
        alone.
        """
        trials = ((self.probe.get, self.path), (self.probe.websocket, self.websocket_path))
        for task in tasks if self.port else ():
            for send, path in trials:
                if path and not (reply := send(f"http://{task}:{self.port}{path}")).ok:
                    return reply.text
        return ""

    def send_to_listener(self, green_count: int) -> Iterable[Reply]:
        """Send enough requests through the test listener to reach every green task."""
        count = count_requests(green_count)
        for _ in range(count if self.path else 0):
            yield self.probe.get(self.url)
        if self.websocket_path:
            for _ in range(1 if self.path else count):
                yield self.probe.websocket(self.test_url.rstrip("/") + self.websocket_path)


def count_requests(green_count: int) -> int:
    """Return how many requests go through the test listener."""
    return min(_MAX_REQUESTS, _REQUESTS_PER_TASK * green_count)
