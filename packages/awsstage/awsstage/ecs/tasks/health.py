"""The container health check of a task definition.

ECS runs the command in the container, and so does the stage; but for ``curl URL`` it makes the
request itself. ``localhost`` in a URL means the task's own address. The interval is AWS's time and
scaled; what a real process needs is not: its answer, and its start.
"""

from __future__ import annotations

import functools
import http.client
import re
import socket
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlsplit

from awsstage.core.limits import Limit
from awsstage.core.world import World
from awsstage.elb.balancer.groups import REAL_START

_URL = re.compile(r"""(?<=['"])https?://[^'"]+|https?://[^\s'"|;&]+""")
"""Between quotes, or up to what the shell would not pass on."""
_CURL = re.compile(r"(?<![\w.-])curl(?![\w./-])")
_LOCALHOST = re.compile(r"//(localhost|127\.0\.0\.1)(?![\w.-])")

LEAST_INTERVAL = 0.25
LEAST_COMMAND_INTERVAL = 0.5
LEAST_HEALTHY_COMMAND_INTERVAL = 3.0
"""Real seconds between two runs of a command, before and after its first success: each run costs
a process."""
LEAST_START_PERIOD = 10.0
"""Real seconds that a node may need to find its cluster, unless the task definition grants less."""


class CannotCheck(Exception):
    """The command is not one that the stage understands."""


@dataclass(frozen=True, slots=True)
class HealthCheck:
    """Real seconds. ``start_period``: failures in it do not count until the first success. It
    begins when the process listens: until then, time passes that a container would not need.
    ``command``: what is run, if no ``url`` is asked. ``unscaled_interval``: follows a timeout of a
    healthy container, which so has as long to recover as on AWS."""

    url: str
    interval: float
    timeout: float
    retries: int
    start_period: float
    command: tuple[str, ...] = ()
    unscaled_interval: float = 0.0


def at_own_address(words: Sequence[str], address: str) -> list[str]:
    """Point each URL with ``localhost`` at the task. On AWS its containers share that interface."""
    return [_LOCALHOST.sub(f"//{address}", word) for word in words]


def health_check(world: World, check: Mapping[str, Any], address: str) -> HealthCheck:
    """Read ``containerDefinitions[].healthCheck``. Raises :class:`CannotCheck`."""
    words = at_own_address(check.get("command", []), address)
    url, command = _url_or_command(words)
    least = LEAST_COMMAND_INTERVAL if command else LEAST_INTERVAL
    granted = check.get("startPeriod", 0)
    return HealthCheck(
        url=url,
        interval=max(least, world.real(check.get("interval", 30))),
        timeout=float(check.get("timeout", 5)),
        retries=int(check.get("retries", 3)),
        start_period=max(world.real(granted), min(granted, LEAST_START_PERIOD)),
        command=command,
        unscaled_interval=check.get("interval", 30),
    )


def _url_or_command(words: list[str]) -> tuple[str, tuple[str, ...]]:
    text = " ".join(words)
    if _CURL.search(text):
        if found := _URL.search(text):
            return found[0], ()
        raise CannotCheck(
            f"health check {text!r} contains no URL. Use the form `curl -f "
            "http://localhost:PORT/PATH || exit 1`"
        )
    match words:
        case ["CMD", program, *arguments]:
            return "", (program, *arguments)
        case ["CMD-SHELL", *script] if script:
            return "", ("/bin/sh", "-c", " ".join(script))
    raise CannotCheck(f"health check {text!r} must be CMD or CMD-SHELL followed by a command")


def ask(url: str, timeout: float) -> bool:
    """Whether ``curl -f`` would be content: an answer below 400 in time.

    Raises ``ConnectionRefusedError`` when nobody listens.
    """
    parts = urlsplit(url)
    connection = http.client.HTTPConnection(parts.hostname or "", parts.port, timeout=timeout)
    try:
        path = parts.path or "/"
        connection.request("GET", f"{path}?{parts.query}" if parts.query else path)
        return connection.getresponse().status < 400
    except ConnectionRefusedError:
        raise
    except (OSError, http.client.HTTPException):
        return False
    finally:
        connection.close()


def listens(address: str, ports: Sequence[int]) -> bool:
    """Whether one of the ports accepts a connection."""
    for port in ports:
        with socket.socket() as probe:
            probe.settimeout(1)
            if probe.connect_ex((address, port)) == 0:
                return True
    return False


def watch(
    check: HealthCheck,
    pause: Callable[[float], bool],
    report: Callable[[bool], None],
    run: Callable[[HealthCheck], bool] = lambda check: ask(check.url, check.timeout),
) -> None:
    """Ask until ``pause(seconds)`` says that the task has ended.

    ``report(healthy)`` is called for the first success, and when ``retries`` checks in a row have
    failed; then the watch is over, because ECS replaces the task. ``run(check)`` checks once,
    and raises ``ConnectionRefusedError`` for a failure while nobody listens.
    """
    new_limit = functools.partial(Limit, interval=check.interval + check.timeout)
    grace = new_limit(REAL_START)
    starting, succeeded = True, False
    failures = 0
    interval = check.interval
    is_late = False
    while not pause(check.unscaled_interval if is_late else interval):
        now = time.monotonic()
        try:
            healthy = run(check)
        except ConnectionRefusedError:
            if starting and not grace.is_over():
                continue
            healthy = False
        is_late = succeeded and not healthy and time.monotonic() - now >= check.timeout
        if starting:
            starting, grace = False, new_limit(check.start_period)
        if healthy:
            failures = 0
            if not succeeded:
                succeeded = True
                report(True)
                if check.command:
                    interval = max(interval, LEAST_HEALTHY_COMMAND_INTERVAL)
        elif succeeded or grace.is_over():
            failures += 1
            if failures >= check.retries:
                report(False)
                return
