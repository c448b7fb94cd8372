"""Base classes for a long operation, such as a deployment, that runs in an interruptible thread."""

import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field

from awsstage.core.limits import LoadAwareTimeout
from awsstage.core.world import World

POLL_SECONDS = 0.1
"""Real seconds between two polls."""


class StageEnds(Exception):
    """The simulation is stopping, so the thread must exit without doing or logging anything
    more."""


@dataclass(kw_only=True, eq=False)
class InterruptibleOperation:
    """The state that an operation's thread shares with other threads.

    ``interruption``: the exception to raise in the thread, once it has been interrupted.
    ``final``: whether interruptions are now ignored.
    ``changed``: notified whenever something changes that the thread may be waiting for.
    """

    interruption: Exception | None = None
    final: bool = False
    changed: threading.Condition = field(default_factory=threading.Condition, repr=False)

    def interrupt(self, reason: Exception) -> bool:
        """Ask the thread to raise ``reason``. Return ``False`` if it has already been
        interrupted."""
        with self.changed:
            if self.interruption is not None:
                return False
            self.interruption = reason
            self.changed.notify_all()
            return True


class InterruptibleRunner:
    """The base class for the code that an operation's thread runs. Its waits can be interrupted."""

    def __init__(self, world: World, operation: InterruptibleOperation) -> None:
        self.world = world
        self._operation = operation

    def raise_if_interrupted(self) -> None:
        """Raise :class:`StageEnds` if the simulation is stopping, or else any pending
        interruption."""
        if self.world.stopping.is_set():
            raise StageEnds
        if self._operation.interruption is not None and not self._operation.final:
            raise self._operation.interruption

    def wait(self, predicate: Callable[[], bool], aws_seconds: float) -> bool:
        """Return whether ``predicate`` becomes true within ``aws_seconds`` of simulated time. It's
        called with the operation's lock held. Raises like :meth:`raise_if_interrupted`."""
        deadline = time.monotonic() + self.world.real(aws_seconds)
        with self._operation.changed:
            while True:
                self.raise_if_interrupted()
                seconds_left = deadline - time.monotonic()
                if predicate():
                    return True
                if seconds_left <= 0:
                    return False
                self._operation.changed.wait(min(seconds_left, POLL_SECONDS))

    def poll(self, predicate: Callable[[], bool], aws_seconds: float = float("inf")) -> bool:
        """Like :meth:`wait`, but ``predicate`` runs without the lock, so it may call AWS. The
        timeout is extended while the machine is overloaded."""
        limit = LoadAwareTimeout(self.world.real(aws_seconds))
        while not predicate():
            if limit.is_over():
                return False
            self.wait(lambda: False, POLL_SECONDS * self.world.speed)
        return True
