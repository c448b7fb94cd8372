"""Makes a version fail only after it has joined: its server crashes, or hangs."""

from __future__ import annotations

import contextlib
import math
import signal
import threading
import time
from collections.abc import Iterator

from awsstage.core.world import World
from awsstage.ecs.engine import EcsEngine
from awsstage.ecs.tasks.record import TaskRecord
from quorumshift.domain.cluster.observation import RaftRole
from quorumshift_rehearsal.observer import Observer
from quorumshift_rehearsal.waiting import POLL_SECONDS

SECONDS = 60.0
"""AWS's seconds for which the version votes well."""
_LEAST_SECONDS = 3.0
"""Real seconds. The functions and the servers get no faster with the rehearsal's speed, so that
minute has a floor, as the bake has."""
CRASH, HANG = signal.SIGKILL, signal.SIGSTOP


class LateFailure:
    """Made while the good version runs: every task with another image is bad. Its server gets the
    signal ``how`` a minute after it has begun to vote, also after a restart, and whether or not the
    cluster can spare it. ``count``: how often that has happened."""

    def __init__(
        self, world: World, ecs: EcsEngine, observer: Observer, how: signal.Signals
    ) -> None:
        self._world, self._ecs, self._observer, self._how = world, ecs, observer, how
        self._good = {task.image_digest for task in ecs.tasks() if task.wanted}
        self._due: dict[TaskRecord, float] = {}
        """When each bad voter fails next."""
        self.count = 0

    @contextlib.contextmanager
    def in_effect(self) -> Iterator[None]:
        """The version fails until this is left."""
        over = threading.Event()

        def watch() -> None:
            while not over.wait(POLL_SECONDS):
                self._poll()

        thread = threading.Thread(target=watch, name="fault", daemon=True)
        thread.start()
        try:
            yield
        finally:
            over.set()
            thread.join()

    def is_bad(self, task: TaskRecord) -> bool:
        """Whether the server of this running task is to fail."""
        return task.image_digest not in self._good

    def _poll(self) -> None:
        members, now = self._observer.snapshot().members, time.monotonic()
        voting = {
            one.address for one in members if one.standing is RaftRole.VOTER and one.answering
        }
        for task in self._ecs.tasks():
            if task.pid is None or not self.is_bad(task):
                continue
            if task.address in voting:
                self._due.setdefault(task, now + max(self._world.real(SECONDS), _LEAST_SECONDS))
            # A launcher restarts its server so soon that the observer may not miss it.
            if now >= self._due.get(task, math.inf):
                del self._due[task]
                if task.address in voting:
                    self._strike(task)

    def _strike(self, task: TaskRecord) -> None:
        with contextlib.suppress(LookupError):  # the task has just ended
            self._ecs.signal_server(task.arn, self._how)
            self.count += 1
            does = "hangs" if self._how is HANG else "crashes"
            said = f"the server at {task.address} {does} one minute after joining"
            self._world.events.say("fault", said, node=task.address)
