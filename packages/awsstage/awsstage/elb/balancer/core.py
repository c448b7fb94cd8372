"""The balancer process's main loop: applies the desired state, and reports health and metrics."""

import asyncio
import json
import os
import sys
import time
from collections.abc import Callable
from typing import Any

from awsstage.core.statistics import METRIC_PERIOD_SECONDS, Statistic
from awsstage.elb.balancer import state
from awsstage.elb.balancer.clients import Listener
from awsstage.elb.balancer.counters import BalancerCounters, GroupCounters
from awsstage.elb.balancer.groups import Group, Target
from awsstage.elb.balancer.routing import Router
from awsstage.elb.balancer.state import parse_desired_state

_IDLE_CHECK_SECONDS = 1.0
_LAG_SAMPLE_SECONDS = 0.05


class Balancer:
    """Runs all listeners and target groups.

    ``send_message`` sends a message to the engine, in the protocol described above :func:`serve`.
    """

    def __init__(
        self, address: str, speed: float, send_message: Callable[[dict[str, Any]], None]
    ) -> None:
        self.address = address
        self.speed = speed
        self._send_message = send_message
        self._groups: dict[str, Group] = {}
        self._listeners: dict[str, Listener] = {}
        self._counters: dict[str, BalancerCounters] = {}
        self._loop_lag = Statistic()
        self._background_tasks: list[asyncio.Task[None]] = []

    async def apply(self, desired: state.DesiredState) -> list[dict[str, Any]]:
        """Apply the desired state, and return the listeners that couldn't be opened, and why.

        Target groups are updated first. Each listener's rules then change in one assignment, so a
        request sees either the old rules or the new ones.
        """
        for spec in desired.groups:
            if spec.arn not in self._groups:
                self._groups[spec.arn] = Group(spec, self.address, self.speed, self._report_health)
            self._groups[spec.arn].apply(spec)
        for listener in desired.listeners:
            self._counters.setdefault(listener.balancer, BalancerCounters())
            running = self._listeners.get(listener.arn)
            if running is not None and running.spec.port == listener.port:
                running.router = Router(listener.rules, self._groups)
                running.spec = listener
        desired_arns = {group.arn for group in desired.groups}
        for arn in [arn for arn in self._groups if arn not in desired_arns]:
            self._groups.pop(arn).close()
        return await self._sync_listeners(desired)

    async def run(self) -> None:
        """Start the background tasks, and report metrics every simulated minute until cancelled."""
        loop = asyncio.get_running_loop()
        self._background_tasks = [
            loop.create_task(self._expire_idle_connections()),
            loop.create_task(self._measure_loop_lag()),
        ]
        period = METRIC_PERIOD_SECONDS / self.speed
        bucket = int(time.time() // period)
        while True:
            await asyncio.sleep(max(0.0, (bucket + 1) * period - time.time()))
            if (now := int(time.time() // period)) > bucket:
                self._flush_metrics(bucket)
                bucket = now

    async def _sync_listeners(self, desired: state.DesiredState) -> list[dict[str, Any]]:
        """Close obsolete listeners and open new ones. Return those that couldn't be opened."""
        desired_keys = {(spec.arn, spec.port) for spec in desired.listeners}
        for listener in list(self._listeners.values()):
            if (listener.spec.arn, listener.spec.port) not in desired_keys:
                self._listeners.pop(listener.spec.arn).close()
        refused = []
        for spec in desired.listeners:
            if spec.arn in self._listeners:
                continue
            router = Router(spec.rules, self._groups)
            listener = Listener(spec, router, self._counters[spec.balancer])
            try:
                await listener.open(self.address)
            except OSError as error:
                refused.append(
                    {
                        "listener": spec.arn,
                        "port": spec.port,
                        "error": os.strerror(error.errno or 0),
                    }
                )
            else:
                self._listeners[spec.arn] = listener
        return refused

    def _report_health(self, target: Target) -> None:
        health_state, reason, description = target.health
        self._send_message(
            {
                "kind": "health",
                "group": target.group.spec.arn,
                "id": target.spec.id,
                "port": target.spec.port,
                "registration": target.spec.registration,
                "state": health_state,
                "reason": reason,
                "description": description,
            }
        )

    def _flush_metrics(self, bucket: int) -> None:
        """Send the engine the counters for the period numbered ``bucket``, and reset them."""
        groups, balancers = {}, {}
        for arn, group in self._groups.items():
            group.sample()
            groups[arn] = group.counters.to_json()
            group.counters = GroupCounters()
        for name, counters in self._counters.items():
            balancers[name] = counters.to_json()
            counters.requests = 0
            counters.own = {}
        lag = self._loop_lag.to_json()
        self._loop_lag = Statistic()
        metrics = {"groups": groups, "balancers": balancers, "late": lag}
        self._send_message({"kind": "metrics", "bucket": bucket, **metrics})

    async def _measure_loop_lag(self) -> None:
        """Keep sampling how late a timer fires, to tell an overloaded machine from slow targets."""
        loop = asyncio.get_running_loop()
        while True:
            due = loop.time() + _LAG_SAMPLE_SECONDS
            await asyncio.sleep(_LAG_SAMPLE_SECONDS)
            self._loop_lag.add(loop.time() - due)

    async def _expire_idle_connections(self) -> None:
        """Periodically close idle connections. Targets get the shortest timeout of any listener."""
        while True:
            await asyncio.sleep(_IDLE_CHECK_SECONDS)
            idle_timeout = min(
                (listener.spec.idle_timeout for listener in self._listeners.values()), default=60.0
            )
            for listener in self._listeners.values():
                listener.sweep()
            for group in self._groups.values():
                group.sweep(idle_timeout)


# The engine (`elb/engine.py`) and this process exchange JSON objects, one per line.
#
# The engine writes `{"version": 3, "desired": <DesiredState>}` to standard input, and closes it to
# stop the process. The process writes these messages to standard output:
#
# - `{"kind": "ready"}` once it's reading its input.
# - `{"kind": "applied", "version": 3, "refused": [{"listener", "port", "error"}]}` when a state has
#   taken effect. `refused` lists listeners that couldn't be opened. The next state retries them.
# - `{"kind": "health", "group", "id", "port", "registration", "state", "reason", "description"}`
#   when a target's health changes. A target's last state is `unused` with `Target.NotRegistered`.
# - `{"kind": "metrics", "bucket", "groups": {arn: …}, "balancers": {name: …}, "late": {…}}` after
#   each simulated minute. `bucket` numbers those minutes since 1970, and `late` has statistics of
#   the event loop's lag, in seconds.


_MAX_LINE_BYTES = 1 << 24


async def serve(address: str, speed: float) -> None:
    """Run the load balancer, and apply each state from standard input until the input is closed."""
    loop = asyncio.get_running_loop()
    reader = asyncio.StreamReader(limit=_MAX_LINE_BYTES)
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), sys.stdin)
    writer, _ = await loop.connect_write_pipe(asyncio.Protocol, sys.stdout)

    def send_message(message: dict[str, Any]) -> None:
        writer.write(json.dumps(message, separators=(",", ":")).encode() + b"\n")

    balancer = Balancer(address, speed, send_message)
    metrics_task = loop.create_task(balancer.run())
    send_message({"kind": "ready"})
    while line := await reader.readline():
        update = json.loads(line)
        refused = await balancer.apply(parse_desired_state(update["desired"]))
        send_message({"kind": "applied", "version": update["version"], "refused": refused})
    metrics_task.cancel()
