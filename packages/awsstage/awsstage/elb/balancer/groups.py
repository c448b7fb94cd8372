"""Target groups: their connection pools, health checks, draining and choice of targets.

A ``spec`` is an object's desired configuration, and ``source`` is the local address to connect
from. ``speed`` is the number of simulated seconds per real second.
"""

import asyncio
import socket
import time
from collections.abc import Callable, Collection
from typing import Protocol

from awsstage.core.limits import LoadAwareTimeout
from awsstage.elb.balancer import state
from awsstage.elb.balancer.counters import GroupCounters

# Targets and their connection pools.
#
# An idle connection is checked just before it's reused, so a target that has closed it causes no
# error. A target can still close it at the very moment of sending. That results in 502, as on an
# ALB ("configure the idle timeout of your application to be larger than the idle timeout configured
# for the load balancer").


CONNECT_TIMEOUT = 10.0  # real seconds, as on an ALB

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
NOT_REGISTERED = (
    "unused",
    "Target.NotRegistered",
    "Target is not registered to the target group",
)


class Target:
    """One registration of an address in a target group.

    ``health``: the state, reason and description for DescribeTargetHealth.
    ``successes``, ``failures``: the number of consecutive health checks with that result.
    ``active``, ``idle``: the connections in use, and the pooled ones, most recently used last.
    ``watch``: the task that runs the health checks.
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
        """Take a reusable connection from the pool, if any, closing broken ones along the way."""
        while self.idle:
            connection = self.idle.pop()
            if connection.is_reusable():
                self.active.add(connection)
                return connection
            connection.close()
        return None

    async def connect(self, source: str) -> TargetConnection:
        """Open a new connection. Raises ``OSError`` (``TimeoutError`` after ten seconds)."""
        loop = asyncio.get_running_loop()
        sock = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
        try:
            sock.setblocking(False)
            sock.bind((source, 0))
            async with asyncio.timeout(CONNECT_TIMEOUT):
                await loop.sock_connect(sock, (self.spec.id, self.spec.port))
        except BaseException:
            sock.close()
            raise
        _, connection = await loop.create_connection(
            lambda: TargetConnection(self, sock), sock=sock
        )
        self.active.add(connection)
        return connection

    def release_connection(self, connection: TargetConnection) -> None:
        """Return a connection to the pool, or close it if the target has been deregistered."""
        self.active.discard(connection)
        connection.exchange = None
        if self.health is DRAINING or self.health is NOT_REGISTERED:
            connection.close()
        else:
            connection.mark_idle()
            self.idle.append(connection)

    def close_idle(self, cutoff: float | None = None) -> None:
        """Close the pooled connections: all of them, or those that were last used before
        ``cutoff``."""
        stale = [
            connection
            for connection in self.idle
            if cutoff is None or connection.last_active < cutoff
        ]
        self.idle = [connection for connection in self.idle if connection not in stale]
        for connection in stale:
            connection.close()

    def abort_tunnels(self) -> None:
        """Abort the target's WebSockets and TCP streams."""
        for connection in list(self.active):
            if connection.exchange is not None and connection.exchange.tunnel:
                connection.abort()

    def close_connections(self) -> None:
        """Close all connections immediately, including those with a request in progress."""
        self.close_idle()
        for connection in list(self.active):
            connection.abort()


class ConnectionUser(Protocol):
    """The HTTP exchange or TCP stream that is using a connection to a target.

    ``tunnel``: whether it relays raw bytes, as for a WebSocket, instead of a single request.
    """

    tunnel: bool

    def from_target(self, data: bytes) -> None:
        """Handle bytes received from the target."""

    def target_lost(self) -> None:
        """Handle the loss of the connection to the target."""

    def hold_client(self, paused: bool) -> None:
        """Pause or resume reading the request, because the target is slow or has caught up."""


class TargetConnection(asyncio.Protocol):
    """The load balancer's side of a connection to a target."""

    __slots__ = ("_paused", "_socket", "exchange", "last_active", "target", "transport")

    transport: asyncio.Transport

    def __init__(self, target: Target, sock: socket.socket) -> None:
        self.target = target
        self.exchange: ConnectionUser | None = None
        self.last_active = time.monotonic()
        self._socket = sock
        self._paused = False

    def is_reusable(self) -> bool:
        """Whether the connection is open and has no unexpected data, so that a read would block."""
        if self.transport.is_closing():
            return False
        try:
            self._socket.recv(1, socket.MSG_PEEK)
        except BlockingIOError, InterruptedError:
            return True
        except OSError:
            return False
        return False

    def mark_idle(self) -> None:
        """Restart the idle timer and resume reading, before the connection returns to the pool."""
        self.last_active = time.monotonic()
        self.set_reading_paused(False)

    def set_reading_paused(self, paused: bool) -> None:
        """Pause or resume reading from the target, because the client is slow or has caught up."""
        if paused is not self._paused and not self.transport.is_closing():
            self._paused = paused
            if paused:
                self.transport.pause_reading()
            else:
                self.transport.resume_reading()

    def close(self) -> None:
        """Close the connection after flushing pending writes, without notifying the exchange."""
        self.target.active.discard(self)
        self.exchange = None
        self.transport.close()

    def abort(self) -> None:
        """Close the connection immediately. The exchange is notified through ``target_lost``."""
        self.transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self.transport = transport

    def data_received(self, data: bytes) -> None:
        if self.exchange is None:
            self.transport.abort()  # the target sent data without a request
            return
        self.last_active = time.monotonic()
        self.exchange.from_target(data)

    def connection_lost(self, exc: Exception | None) -> None:
        self.target.active.discard(self)
        if self in self.target.idle:
            self.target.idle.remove(self)
        if self.exchange is not None:
            exchange, self.exchange = self.exchange, None
            exchange.target_lost()

    def pause_writing(self) -> None:
        """Stop reading from the client while the target's write buffer is full."""
        if self.exchange is not None:
            self.exchange.hold_client(True)

    def resume_writing(self) -> None:
        """Resume reading from the client, now that the target has caught up."""
        if self.exchange is not None:
            self.exchange.hold_client(False)


# Health checks. Each check opens a new connection, and closes it after the response.
#
# A new target is `initial` until one check succeeds ("after your target is registered, it must pass
# one health check to be considered healthy"), or its consecutive failures reach the unhealthy
# threshold. The interval is in simulated time, but the timeout is in real time, because the target
# is a real process on a busy machine. For the same reason, a refused connection doesn't count
# during a new target's `STARTUP_GRACE_SECONDS`. After a healthy target times out, the next interval
# is also in real time, so that the target has as long to recover as on AWS.


MIN_INTERVAL_SECONDS = 0.1
STARTUP_GRACE_SECONDS = 60.0
"""Real seconds that a process may take to start listening. A sample's node needed 13 when it shared
two cores with five busy programs."""
_MAX_RESPONSE_BYTES = 65536

CheckResult = tuple[str, str, str]
"""A health state, reason and description."""
REFUSED: CheckResult = "unhealthy", "Target.FailedHealthChecks", "Health checks failed"
TIMED_OUT: CheckResult = "unhealthy", "Target.Timeout", "Request timed out"


async def run_health_checks(target: Target) -> None:
    """Check the target's health at its group's interval, until cancelled.

    The interval runs from the start of a check, so only a check that outlasts it delays the next.
    """
    loop = asyncio.get_running_loop()
    startup_grace = LoadAwareTimeout(
        STARTUP_GRACE_SECONDS, interval=target.group.spec.health.interval / target.group.speed
    )
    while True:
        began = loop.time()
        check, speed = target.group.spec.health, target.group.speed
        result = await check_health(target.spec, check, target.group.source, check.timeout)
        starting = target.health[0] == "initial" and not startup_grace.is_over()
        if result != REFUSED or not starting:
            record_check_result(target, result)
        needs_recovery_time = result == TIMED_OUT and target.health == HEALTHY
        interval = (
            check.interval
            if needs_recovery_time
            else max(check.interval / speed, MIN_INTERVAL_SECONDS)
        )
        await asyncio.sleep(max(0.0, began + interval - loop.time()))


def record_check_result(target: Target, result: CheckResult) -> None:
    """Count a health check's result, and update the target's health if it reaches a threshold.

    If the target is already unhealthy, a different failure only updates the reason.
    """
    check = target.group.spec.health
    current_state = target.health[0]
    if result == HEALTHY:
        target.failures = 0
        target.successes += 1
        if current_state == "initial" or (
            current_state == "unhealthy" and target.successes >= check.healthy
        ):
            target.group.changed(target, HEALTHY)
        return
    target.successes = 0
    target.failures += 1
    if current_state == "unhealthy":
        if result != target.health:
            target.group.changed(target, result)
    elif target.failures >= check.unhealthy:
        target.group.changed(target, result)


async def check_health(
    spec: state.Target, check: state.HealthCheck, source: str, timeout: float
) -> CheckResult:
    """Run one TCP or HTTP health check, and return ``HEALTHY`` or the details of the failure."""
    port = check.port or spec.port
    try:
        async with asyncio.timeout(timeout):
            if check.tcp:
                _, writer = await asyncio.open_connection(spec.id, port, local_addr=(source, 0))
                writer.close()
                return HEALTHY
            status = await _fetch_status(spec.id, port, check.path, source)
    except TimeoutError:
        return TIMED_OUT
    except OSError, ValueError:
        return REFUSED
    if matches_status(check.codes, status):
        return HEALTHY
    description = f"Health checks failed with these codes: [{status}]"
    return "unhealthy", "Target.ResponseCodeMismatch", description


async def _fetch_status(address: str, port: int, path: str, source: str) -> int:
    """Send a GET request, and return the status code. Raises ``ValueError`` if it's malformed."""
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
        await reader.read(_MAX_RESPONSE_BYTES)
        return code
    finally:
        writer.close()


def matches_status(codes: str, status: int) -> bool:
    """Whether the status satisfies an AWS matcher, such as ``200``, ``200,202`` or ``200-299``."""
    for part in codes.split(","):
        low, _, high = part.partition("-")
        if int(low) <= status <= int(high or low):
            return True
    return False


# Choosing a target within a group.
#
# As on an ALB, requests go round robin to the healthy targets, or to the unhealthy ones if none is
# healthy (fail-open). They never fail over to another group, and a draining target gets no new
# requests. An `initial` target gets none either, even when failing open (AWS doesn't document
# this), so a group with only such targets returns 503, like an empty group.


HealthCallback = Callable[[Target], None]

_DRAIN_POLL_SECONDS = 0.02


class Group:
    """A running target group, which calls ``report`` whenever a target's health changes.

    ``targets``: all targets, including draining ones, by (address, port, registration number).
    ``spec.used``: whether any listener forwards to the group.
    """

    def __init__(
        self, spec: state.Group, source: str, speed: float, report: HealthCallback
    ) -> None:
        self.spec = spec
        self.source = source
        self.speed = speed
        self.counters = GroupCounters()
        self.targets: dict[tuple[str, int, int], Target] = {}
        self._report = report
        self._ready: list[Target] = []  # the targets that can receive new requests
        self._turn = 0

    def apply(self, spec: state.Group) -> None:
        """Apply a new configuration: add new targets, and drain those that are no longer listed."""
        self.spec = spec
        desired = {
            (target_spec.id, target_spec.port, target_spec.registration): target_spec
            for target_spec in spec.targets
        }
        for key, target in self.targets.items():
            if key not in desired and target.health is not DRAINING:
                self._drain(target)
        for key, target_spec in desired.items():
            if key not in self.targets:
                self.targets[key] = Target(self, target_spec)
                if not spec.used:
                    self._report(self.targets[key])
            self._sync_health_checks(self.targets[key], spec.used)
        self._update_routable_targets()

    def pick(self, tried: Collection[Target] = ()) -> Target | None:
        """Return the next target in round-robin order that isn't in ``tried``, or ``None``."""
        routable = self._ready
        for _ in routable:
            self._turn += 1
            target = routable[self._turn % len(routable)]
            if target not in tried:
                return target
        return None

    def find(self, name: str) -> Target | None:
        """Return the target that a sticky cookie names, if it can still receive requests."""
        return next((target for target in self._ready if format_target_id(target) == name), None)

    def changed(self, target: Target, health: tuple[str, str, str]) -> None:
        """Set a target's health, update the routing and the metrics, and report the change."""
        target.health = health
        self._update_routable_targets()
        self.sample()
        self._report(target)

    def sample(self) -> None:
        """Record the healthy and unhealthy host counts, unless the group is empty or unused."""
        states = [target.health[0] for target in self.targets.values()]
        if self.spec.used and self.spec.targets:
            self.counters.healthy.add(states.count("healthy"))
            self.counters.unhealthy.add(states.count("unhealthy"))

    def close(self) -> None:
        """Remove all targets without draining them, because the group has been deleted."""
        for target in list(self.targets.values()):
            self._remove_target(target)

    def sweep(self, idle_seconds: float) -> None:
        """Close the pooled connections that have been idle for longer than this."""
        cutoff = time.monotonic() - idle_seconds
        for target in self.targets.values():
            target.close_idle(cutoff)

    def _sync_health_checks(self, target: Target, used: bool) -> None:
        """Start or stop a target's health checks, which run only while a listener uses the
        group."""
        if used and target.watch is None:
            target.successes = target.failures = 0
            self.changed(target, INITIAL)
            target.watch = asyncio.get_running_loop().create_task(run_health_checks(target))
        elif not used and target.watch is not None:
            self._stop_health_checks(target)
            self.changed(target, UNUSED)

    def _stop_health_checks(self, target: Target) -> None:
        if target.watch is not None:
            target.watch.cancel()
            target.watch = None

    def _drain(self, target: Target) -> None:
        """Stop routing to a target, and schedule its removal after the deregistration delay.

        As on an ALB, the target is ``draining`` for the whole delay, even if it's idle. The delay
        is in simulated time, but requests in progress get the same number of real seconds to
        finish.
        """
        self._stop_health_checks(target)
        self.changed(target, DRAINING)
        target.close_idle()
        loop = asyncio.get_running_loop()
        delay = self.spec.delay if self.spec.used else 0.0
        loop.call_later(delay / self.speed, self._end_drain, target, loop.time() + delay)

    def _end_drain(self, target: Target, deadline: float) -> None:
        """Abort the target's tunnels, and remove it when its requests end or the deadline
        passes."""
        loop = asyncio.get_running_loop()
        target.abort_tunnels()
        if target.active and loop.time() < deadline:
            loop.call_later(_DRAIN_POLL_SECONDS, self._end_drain, target, deadline)
        else:
            self._remove_target(target)

    def _remove_target(self, target: Target) -> None:
        """Remove a target and close its connections, unless it has already been removed."""
        if self.targets.get((target.spec.id, target.spec.port, target.spec.registration)) is target:
            self._stop_health_checks(target)
            del self.targets[target.spec.id, target.spec.port, target.spec.registration]
            self.changed(target, NOT_REGISTERED)
            target.close_connections()

    def _update_routable_targets(self) -> None:
        """Route to the healthy targets, or fail open to the unhealthy ones if there are none."""
        by_state: dict[str, list[Target]] = {"healthy": [], "unhealthy": []}
        for target in self.targets.values():
            by_state.setdefault(target.health[0], []).append(target)
        self._ready = by_state["healthy"] or by_state["unhealthy"]


def format_target_id(target: Target) -> str:
    """Return the string that identifies a target in a sticky cookie."""
    spec = target.spec
    return f"{target.group.spec.arn}|{spec.id}:{spec.port}|{spec.registration}"
