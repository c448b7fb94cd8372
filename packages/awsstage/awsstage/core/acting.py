"""A thread that acts something out, step by step, until it is done or somebody interrupts it."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field

from awsstage.core.limits import Limit
from awsstage.core.world import World

POLL_SECONDS = 0.1
"""Real seconds between two polls."""


class StageEnds(Exception):
    """The world is stopping: no more is done or said."""


@dataclass(kw_only=True, eq=False)
class Acted:
    """What is acted out. ``interruption``: why it must not go on. ``final``: no interruption counts
    any more. ``changed``: notified at each change of what its thread may wait for."""

    interruption: Exception | None = None
    final: bool = False
    changed: threading.Condition = field(default_factory=threading.Condition, repr=False)

    def interrupt(self, why: Exception) -> bool:
        """Ask its thread to end; the first reason counts."""
        with self.changed:
            if self.interruption is not None:
                return False
            self.interruption = why
            self.changed.notify_all()
            return True


class Actor:
    """What its thread does."""

    def __init__(self, world: World, acted: Acted) -> None:
        self.world = world
        self._acted = acted

    def go_on(self) -> None:
        """Raises the interruption, or :class:`StageEnds`."""
        if self.world.stopping.is_set():
            raise StageEnds
        if self._acted.interruption is not None and not self._acted.final:
            raise self._acted.interruption

    def wait(self, holds: Callable[[], bool], aws_seconds: float) -> bool:
        """Whether it held in time. Raises as :meth:`go_on` does."""
        deadline = time.monotonic() + self.world.real(aws_seconds)
        with self._acted.changed:
            while True:
                self.go_on()
                left = deadline - time.monotonic()
                if holds():
                    return True
                if left <= 0:
                    return False
                self._acted.changed.wait(min(left, POLL_SECONDS))

    def poll(self, holds: Callable[[], bool], aws_seconds: float = float("inf")) -> bool:
        """Whether it held in time; ``holds`` may call AWS."""
        limit = Limit(self.world.real(aws_seconds))
        while not holds():
            if limit.is_over():
                return False
            self.wait(lambda: False, POLL_SECONDS * self.world.speed)
        return True
