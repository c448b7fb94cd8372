"""Makes a version fail only after it has joined: its server crashes, or hangs."""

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

HEALTHY_SECONDS = 60.0
"""Simulated time for which a bad task works as a voter before it fails."""
_MIN_HEALTHY_REAL_SECONDS = 3.0
"""Like the bake, this period needs a minimum, because the Lambda functions and the servers don't
speed up with the simulated clock."""
CRASH, HANG = signal.SIGKILL, signal.SIGSTOP


class LateFailure:
    """Sends ``failure_signal`` to each bad task's server a minute after it becomes a voter.

    Create it while the good version is running, because any other image counts as bad. A server
    fails again after each restart, even if the cluster can't spare it. ``count`` is the number of
    failures so far.
    """

    def __init__(
        self, world: World, ecs: EcsEngine, observer: Observer, failure_signal: signal.Signals
    ) -> None:
        self._world = world
        self._ecs = ecs
        self._observer = observer
        self._signal = failure_signal
        self._good_digests = {task.image_digest for task in ecs.tasks() if task.wanted}
        self._fails_at: dict[TaskRecord, float] = {}
        """When each bad voter fails next."""
        self.count = 0

    @contextlib.contextmanager
    def in_effect(self) -> Iterator[None]:
        """Keep failing bad tasks from a background thread until the ``with`` block exits."""
        finished = threading.Event()

        def watch() -> None:
            while not finished.wait(POLL_SECONDS):
                self._poll()

        thread = threading.Thread(target=watch, name="fault", daemon=True)
        thread.start()
        try:
            yield
        finally:
            finished.set()
            thread.join()

    def is_bad(self, task: TaskRecord) -> bool:
        """Return whether this running task's server should fail."""
        return task.image_digest not in self._good_digests

    def _poll(self) -> None:
        """Start a timer for each bad voter that has none, and fail those whose timer has
        expired."""
        members = self._observer.snapshot().members
        now = time.monotonic()
        voters = {
            member.address
            for member in members
            if member.standing is RaftRole.VOTER and member.answering
        }
        for task in self._ecs.tasks():
            if task.pid is None or not self.is_bad(task):
                continue
            if task.address in voters:
                self._fails_at.setdefault(
                    task, now + max(self._world.real(HEALTHY_SECONDS), _MIN_HEALTHY_REAL_SECONDS)
                )
            # Reset the timer now: a launcher may restart its server before the observer notices.
            if now >= self._fails_at.get(task, math.inf):
                del self._fails_at[task]
                if task.address in voters:
                    self._fail_server(task)

    def _fail_server(self, task: TaskRecord) -> None:
        with contextlib.suppress(LookupError):  # the task has just ended
            self._ecs.signal_server(task.arn, self._signal)
            self.count += 1
            verb = "hangs" if self._signal is HANG else "crashes"
            message = f"the server at {task.address} {verb} one minute after joining"
            self._world.events.say("fault", message, node=task.address)
