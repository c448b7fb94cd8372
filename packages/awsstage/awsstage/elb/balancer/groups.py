"""A target group: its targets, their connections and health checks, and the choice among them."""

from __future__ import annotations

import asyncio
import socket
import time
from collections.abc import Callable, Collection
from typing import Protocol

from awsstage.core.limits import Limit
from awsstage.elb.balancer import state
from awsstage.elb.balancer.counters import GroupCounters

# A target and the connections to it.
#
# A connection is reused only while nothing has arrived on it: the kernel is asked right before a
# request is sent, so a target that closed an idle connection costs nothing. What remains is the
# target that closes in the very moment of sending; ALB answers 502 then ("configure the idle
# timeout of your application to be larger than the idle timeout configured for the load balancer"),
# and so does this one.


CONNECT_TIMEOUT = 10.0  # ALB's, in real seconds

INITIAL = ("initial", "Elb.InitialHealthChecking", "Initial health checks in progress")
HEALTHY = ("healthy", "", "")
DRAINING = (
    "draining",
    "Target.DeregistrationInProgress",
    "Target deregistration is in progress",
)
UNUSED = (
    "unused",
    "Target.NotInUse",
    "Target group is not configured to receive traffic from the load balancer",
)
GONE = (
    "unused",
    "Target.NotRegistered",
    "Target is not registered to the target group",
)


class Target:
    """One registration of an address in a group.

    ``health``: state, reason and description as DescribeTargetHealth has them. ``active``: the
    connections in use; ``idle``: those that wait, the most recently used last.
    """

    __slots__ = ("active", "failures", "group", "health", "idle", "spec", "successes", "watch")

    def __init__(self, group: Group, spec: state.Target) -> None:
        self.group = group
        self.spec = spec
        self.health = UNUSED
        self.successes = 0
        self.failures = 0
        self.idle: list[TargetConnection] = []
        self.active: set[TargetConnection] = set()
        self.watch: asyncio.Task[None] | None = None

    def take_idle(self) -> TargetConnection | None:
        """A connection that is still good, if there is one."""
        while self.idle:
            connection = self.idle.pop()
            if connection.quiet():
                self.active.add(connection)
                return connection
            connection.close()
        return None

    async def connect(self, source: str) -> TargetConnection:
        """A new connection. Raises ``OSError`` (``TimeoutError`` after ten seconds)."""
        loop = asyncio.get_running_loop()
        link = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
        try:
            link.setblocking(False)
            link.bind((source, 0))
            async with asyncio.timeout(CONNECT_TIMEOUT):
                await loop.sock_connect(link, (self.spec.id, self.spec.port))
        except BaseException:
            link.close()
            raise
        _, connection = await loop.create_connection(
            lambda: TargetConnection(self, link), sock=link
        )
        self.active.add(connection)
        return connection

    def give_back(self, connection: TargetConnection) -> None:
        """The exchange is over and the connection may serve another."""
        self.active.discard(connection)
        connection.exchange = None
        if self.health is DRAINING or self.health is GONE:
            connection.close()
        else:
            connection.rest()
            self.idle.append(connection)

    def close_idle(self, before: float | None = None) -> None:
        """Close the connections that nobody uses (since ``before``, if given)."""
        stale = [one for one in self.idle if before is None or one.touched < before]
        self.idle = [one for one in self.idle if one not in stale]
        for connection in stale:
            connection.close()

    def cut_tunnels(self) -> None:
        """Close the WebSockets."""
        for connection in list(self.active):
            if connection.exchange is not None and connection.exchange.tunnel:
                connection.abort()

    def cut(self) -> None:
        """Close everything, now."""
        self.close_idle()
        for connection in list(self.active):
            connection.abort()


class Borrower(Protocol):
    """The exchange that uses a connection to a target. ``tunnel``: it is a WebSocket."""

    tunnel: bool

    def from_target(self, data: bytes) -> None:
        """Take more of the response."""

    def target_lost(self) -> None:
        """The target's side is closed."""

    def hold_client(self, paused: bool) -> None:
        """Pause or resume reading the request, because the target is slow or has caught up."""


class TargetConnection(asyncio.Protocol):
    """The load balancer's side of a connection to a target."""

    __slots__ = ("_link", "_paused", "exchange", "target", "touched", "transport")

    transport: asyncio.Transport

    def __init__(self, target: Target, link: socket.socket) -> None:
        self.target = target
        self.exchange: Borrower | None = None
        self.touched = time.monotonic()
        self._link = link
        self._paused = False

    def quiet(self) -> bool:
        """Still open, as far as the kernel knows, and nothing unasked for has come."""
        if self.transport.is_closing():
            return False
        try:
            self._link.recv(1, socket.MSG_PEEK)
        except (BlockingIOError, InterruptedError):
            return True
        except OSError:
            return False
        return False

    def rest(self) -> None:
        """Back to the idle ones."""
        self.touched = time.monotonic()
        self.hold(False)

    def hold(self, paused: bool) -> None:
        """Stop or go on reading, because the client is slow or has caught up."""
        if paused is not self._paused and not self.transport.is_closing():
            self._paused = paused
            if paused:
                self.transport.pause_reading()
            else:
                self.transport.resume_reading()

    def close(self) -> None:
        """Close after what is written has left."""
        self.target.active.discard(self)
        self.exchange = None
        self.transport.close()

    def abort(self) -> None:
        """Close now; the exchange learns of it as of a lost connection."""
        self.transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self.transport = transport

    def data_received(self, data: bytes) -> None:
        if self.exchange is None:
            self.transport.abort()  # an answer to nothing
            return
        self.touched = time.monotonic()
        self.exchange.from_target(data)

    def connection_lost(self, exc: Exception | None) -> None:
        self.target.active.discard(self)
        if self in self.target.idle:
            self.target.idle.remove(self)
        if self.exchange is not None:
            exchange, self.exchange = self.exchange, None
            exchange.target_lost()

    def pause_writing(self) -> None:
        if self.exchange is not None:
            self.exchange.hold_client(True)

    def resume_writing(self) -> None:
        if self.exchange is not None:
            self.exchange.hold_client(False)


# Health checks, as the target group says: a new connection each, closed after the answer.
#
# A fresh target is `initial` until one check succeeds ("after your target is registered, it must
# pass one health check to be considered healthy") or `unhealthy` many fail in a row. The interval
# is AWS's time and scaled. The timeout is not: the target that answers is a real process on a busy
# machine. For the same reason a refused connection is no failure in a fresh target's first
# :data:`REAL_START` seconds: its process is still starting. And after a healthy target has timed
# out, the interval is real too, so that it has as long to recover as on AWS.


SHORTEST_INTERVAL = 0.1
REAL_START = 60.0
"""Real seconds a process may take until it listens. Beside five busy programs on two cores, a node
of a sample needed 13."""
_ENOUGH = 65536

Verdict = tuple[str, str, str]
REFUSED: Verdict = "unhealthy", "Target.FailedHealthChecks", "Health checks failed"
TIMED_OUT: Verdict = "unhealthy", "Target.Timeout", "Request timed out"


async def watch(target: Target) -> None:
    """Check ``target`` until cancelled. The time an answer takes does not put off the next check,
    unless it takes longer than the interval."""
    loop = asyncio.get_running_loop()
    start = Limit(REAL_START, interval=target.group.spec.health.interval / target.group.speed)
    while True:
        began = loop.time()
        check, speed = target.group.spec.health, target.group.speed
        verdict = await ask(target.spec, check, target.group.source, check.timeout)
        starting = target.health[0] == "initial" and not start.is_over()
        if verdict != REFUSED or not starting:
            note(target, verdict)
        is_late = verdict == TIMED_OUT and target.health == HEALTHY
        interval = check.interval if is_late else max(check.interval / speed, SHORTEST_INTERVAL)
        await asyncio.sleep(max(0.0, began + interval - loop.time()))


def note(target: Target, verdict: Verdict) -> None:
    """Count one outcome and change the target's health when its thresholds say so."""
    check, now = target.group.spec.health, target.health[0]
    if verdict == HEALTHY:
        target.failures = 0
        target.successes += 1
        if now == "initial" or (now == "unhealthy" and target.successes >= check.healthy):
            target.group.changed(target, HEALTHY)
        return
    target.successes = 0
    target.failures += 1
    if now == "unhealthy":
        if verdict != target.health:
            target.group.changed(target, verdict)
    elif target.failures >= check.unhealthy:
        target.group.changed(target, verdict)


async def ask(spec: state.Target, check: state.HealthCheck, source: str, timeout: float) -> Verdict:
    """One check: ``HEALTHY``, or what DescribeTargetHealth gives as the reason."""
    port = check.port or spec.port
    try:
        async with asyncio.timeout(timeout):
            if check.tcp:
                _, writer = await asyncio.open_connection(spec.id, port, local_addr=(source, 0))
                writer.close()
                return HEALTHY
            status = await _get(spec.id, port, check.path, source)
    except TimeoutError:
        return TIMED_OUT
    except (OSError, ValueError):
        return REFUSED
    if matches(check.codes, status):
        return HEALTHY
    described = f"Health checks failed with these codes: [{status}]"
    return "unhealthy", "Target.ResponseCodeMismatch", described


async def _get(address: str, port: int, path: str, source: str) -> int:
    reader, writer = await asyncio.open_connection(address, port, local_addr=(source, 0))
    try:
        writer.write(
            f"GET {path} HTTP/1.1\r\nHost: {address}:{port}\r\nConnection: close\r\n"
            "User-Agent: ELB-HealthChecker/2.0\r\n\r\n".encode()
        )
        line = await reader.readline()
        version, status, *_ = line.split(b" ", 2)
        if not version.startswith(b"HTTP/1."):
            raise ValueError("no HTTP answer")
        code = int(status)
        await reader.read(_ENOUGH)
        return code
    finally:
        writer.close()


def matches(codes: str, status: int) -> bool:
    """AWS's matcher: ``200``, ``200,202``, ``200-299``."""
    for part in codes.split(","):
        low, _, high = part.partition("-")
        if int(low) <= status <= int(high or low):
            return True
    return False


# A target group at work: who may be asked next.
#
# ALB's rules: requests go round robin to the healthy targets; when none is healthy, to all the
# unhealthy ones (it fails open); a group never helps out for another. A target that has not passed
# its first check yet gets nothing, even then (AWS does not say): a group that holds no others
# answers 503, as an empty one does. A target that drains gets no new request.


Report = Callable[[Target], None]

_POLL_SECONDS = 0.02


class Group:
    """``targets``: by (address, registration), the draining ones included."""

    def __init__(self, spec: state.Group, source: str, speed: float, report: Report) -> None:
        self.spec = spec
        self.source = source
        self.speed = speed
        self.counters = GroupCounters()
        self.targets: dict[tuple[str, int, int], Target] = {}
        self._report = report
        self._ready: list[Target] = []
        self._turn = 0

    def apply(self, spec: state.Group) -> None:
        """Become ``spec``: begin with new targets, drain those that are no longer named."""
        self.spec = spec
        named = {(one.id, one.port, one.registration): one for one in spec.targets}
        for key, target in self.targets.items():
            if key not in named and target.health is not DRAINING:
                self._drain(target)
        for key, one in named.items():
            if key not in self.targets:
                self.targets[key] = Target(self, one)
                if not spec.used:
                    self._report(self.targets[key])
            self._use(self.targets[key], spec.used)
        self._refresh()

    def pick(self, tried: Collection[Target] = ()) -> Target | None:
        """The next target that is not among ``tried``; ``None`` when there is no other."""
        ready = self._ready
        for _ in ready:
            self._turn += 1
            target = ready[self._turn % len(ready)]
            if target not in tried:
                return target
        return None

    def find(self, name: str) -> Target | None:
        """The target that a cookie names (see :func:`name_of`), if it still takes requests."""
        return next((target for target in self._ready if name_of(target) == name), None)

    def changed(self, target: Target, health: tuple[str, str, str]) -> None:
        """A target's health is another from now on; all who care learn of it."""
        target.health = health
        self._refresh()
        self.sample()
        self._report(target)

    def sample(self) -> None:
        """Note how many targets are healthy now; a group without targets reports nothing."""
        states = [target.health[0] for target in self.targets.values()]
        if self.spec.used and self.spec.targets:
            self.counters.healthy.add(states.count("healthy"))
            self.counters.unhealthy.add(states.count("unhealthy"))

    def close(self) -> None:
        """The group is no more."""
        for target in list(self.targets.values()):
            self._finish(target)

    def sweep(self, idle: float) -> None:
        """Close connections that have been idle for so many seconds."""
        before = time.monotonic() - idle
        for target in self.targets.values():
            target.close_idle(before)

    def _use(self, target: Target, used: bool) -> None:
        if used and target.watch is None:
            target.successes = target.failures = 0
            self.changed(target, INITIAL)
            target.watch = asyncio.get_running_loop().create_task(watch(target))
        elif not used and target.watch is not None:
            self._unwatch(target)
            self.changed(target, UNUSED)

    def _unwatch(self, target: Target) -> None:
        if target.watch is not None:
            target.watch.cancel()
            target.watch = None

    def _drain(self, target: Target) -> None:
        """No new requests; those under way may finish until the delay is over. ALB shows the
        target as draining for the whole delay, even if nothing is under way.

        The delay is scaled, requests take real time: they alone may go on until the unscaled delay
        is over.
        """
        self._unwatch(target)
        self.changed(target, DRAINING)
        target.close_idle()
        loop = asyncio.get_running_loop()
        delay = self.spec.delay if self.spec.used else 0.0
        loop.call_later(delay / self.speed, self._end_drain, target, loop.time() + delay)

    def _end_drain(self, target: Target, latest: float) -> None:
        loop = asyncio.get_running_loop()
        target.cut_tunnels()
        if target.active and loop.time() < latest:
            loop.call_later(_POLL_SECONDS, self._end_drain, target, latest)
        else:
            self._finish(target)

    def _finish(self, target: Target) -> None:
        if self.targets.get((target.spec.id, target.spec.port, target.spec.registration)) is target:
            self._unwatch(target)
            del self.targets[target.spec.id, target.spec.port, target.spec.registration]
            self.changed(target, GONE)
            target.cut()

    def _refresh(self) -> None:
        by_state: dict[str, list[Target]] = {"healthy": [], "unhealthy": []}
        for target in self.targets.values():
            by_state.setdefault(target.health[0], []).append(target)
        self._ready = by_state["healthy"] or by_state["unhealthy"]


def name_of(target: Target) -> str:
    """What a cookie calls a target."""
    spec = target.spec
    return f"{target.group.spec.arn}|{spec.id}:{spec.port}|{spec.registration}"
