"""Provides a deterministic scheduler that runs the simulation in virtual time.

Each Lambda invocation, execution and deployment is a *process*: a greenlet that yields whenever it
waits. The real handlers therefore interleave as they do on AWS, but identically in every run.
"""

import functools
import heapq
import itertools
from collections.abc import Callable
from typing import Any

from greenlet import GreenletExit, getcurrent, greenlet

Deed = Callable[[], Any]
FOREVER = float("inf")


class Killed(GreenletExit):
    """Raised in a process that is killed while it waits. ``except Exception`` doesn't catch it."""


class Process:
    """A simulated thread. Once it's ``over``, its result is in ``value``, ``error`` or
    ``killed``."""

    def __init__(self, hub: Hub, action: Deed, ended: Callable[[Process], None] | None) -> None:
        self.over = False
        self.value: Any = None
        self.error: Exception | None = None
        self.killed = False
        self._hub = hub
        self._ended = ended
        self._waiting: list[greenlet] = []
        self._deed = action
        self._body: greenlet | None = None

    def run(self) -> None:
        """Run the action and store its result. Only the greenlet that :meth:`go` picks calls
        this."""
        try:
            self.value = self._deed()
        except Exception as error:  # noqa: BLE001 # kept for the waiting process
            self.error = error
        except GreenletExit:
            self.killed = True
        self._end()

    def _end(self) -> None:
        if self.over:
            return
        self.over = True
        for waiter in self._waiting:
            self._hub.after(0, functools.partial(_resume_greenlet, waiter))
        if self._ended is not None:
            self._hub.after(0, functools.partial(self._ended, self))

    def go(self) -> None:
        """Start the process on a free greenlet. Only the scheduler calls this."""
        if not self.over:
            self._body = self._hub.free_body()
            self._body.switch(self)

    def kill(self) -> None:
        """Kill the process at its current wait, as soon as the scheduler has control."""
        if not self.over:
            self._hub.after(0, self._kill)

    def _kill(self) -> None:
        if self.over:
            return
        if self._body is not None:
            self._body.throw(Killed())
        else:
            self.killed = True
            self._end()

    def join(self) -> None:
        """Wait for the process to end. Call this only from another process."""
        if not self.over:
            current = getcurrent()
            self._waiting.append(current)
            self._hub.main.switch()


def _resume_greenlet(waiter: greenlet) -> None:
    if not waiter.dead:
        waiter.switch()


class Signal:
    """An event that processes can wait for."""

    def __init__(self, hub: Hub) -> None:
        self._hub = hub
        self._waiting: list[Deed] = []

    def ring(self) -> None:
        """Wake all waiting processes."""
        waiting, self._waiting = self._waiting, []
        for wake in waiting:
            self._hub.after(0, wake)

    def wait(self, seconds: float) -> None:
        """Wait for :meth:`ring`, for at most ``seconds``. Call this only from a process."""
        current, woken = getcurrent(), False

        def wake() -> None:
            nonlocal woken
            if not woken and not current.dead:
                woken = True
                current.switch()

        self._waiting.append(wake)
        if seconds < FOREVER:
            self._hub.after(seconds, wake)
        self._hub.main.switch()


class Hub:
    """The scheduler and its clock.

    ``now``: the virtual time, in epoch seconds.
    ``passed``: called with each new time, before the actions that are due then.
    ``looks``: called after each action, to check the invariants.
    """

    def __init__(self, now: float, passed: Callable[[float], None]) -> None:
        self.now = now
        self.looks: Deed = lambda: None
        self.main = getcurrent()
        self._passed = passed
        self._due: list[tuple[float, int, Deed]] = []
        self._count = itertools.count()
        self._end = now
        self._bodies: list[greenlet] = []
        self._free: list[greenlet] = []

    def free_body(self) -> greenlet:
        """Return an idle greenlet. They are reused, because creating one costs more than running
        most processes."""
        if self._free:
            return self._free.pop()
        self._bodies.append(greenlet(self._work, parent=self.main))
        return self._bodies[-1]

    def _work(self, process: Process) -> None:
        """Run processes one after another on this greenlet. Retire it after a kill, because the
        killed process may still have a wake-up scheduled."""
        while True:
            process.run()
            if process.killed:
                return
            self._free.append(getcurrent())
            process = self.main.switch()

    def after(self, seconds: float, action: Deed) -> None:
        """Schedule an action for this many seconds from now."""
        when = self.now + seconds if seconds > 0 else self.now
        heapq.heappush(self._due, (when, next(self._count), action))

    def spawn(self, action: Deed, ended: Callable[[Process], None] | None = None) -> Process:
        """Start a process at the current time. ``ended`` is called when it ends."""
        process = Process(self, action, ended)
        self.after(0, process.go)
        return process

    def sleep(self, seconds: float) -> None:
        """Suspend the current process for this long."""
        when, due = self.now + seconds, self._due
        if self.now <= when <= self._end and not (due and due[0][0] <= when):
            self.looks()  # nothing else is due first, so there's no need to yield
            self._passed(when)
            self.now = when
            return
        current = getcurrent()
        assert current is not self.main, "the hub itself never waits"
        self.after(seconds, functools.partial(_resume_greenlet, current))
        self.main.switch()

    def run(self, until: Callable[[], bool], longest: float) -> None:
        """Run until ``until()`` is true, nothing is scheduled, or ``longest`` seconds have
        passed."""
        self._end = self.now + longest
        while self._due and not until():
            when, _, action = self._due[0]
            if when > self._end:
                self.now = self._end
                return
            heapq.heappop(self._due)
            if when > self.now:
                self._passed(when)
                self.now = when
            action()
            self.looks()

    def close(self) -> None:
        """Drop the scheduled actions, and end all greenlets. A suspended greenlet keeps its
        references alive, and the garbage collector can't free them."""
        for body in self._bodies:
            if not body.dead:
                body.throw(GreenletExit())
        self._due.clear()
