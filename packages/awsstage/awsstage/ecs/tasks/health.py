"""Runs a task definition's container health check.

Like ECS, the simulator runs the command in the container, but for ``curl URL`` it sends the request
itself, if the image has curl (``Image.simulates_curl``). ``localhost`` in a URL means the task's
own address (but see ``localhost``). The interval speeds up with the simulated clock. The time that
a real process gets to start and to respond doesn't.
"""

import functools
import http.client
import re
import socket
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlsplit

from awsstage.core.limits import LoadAwareTimeout
from awsstage.core.world import World
from awsstage.elb.balancer.groups import STARTUP_GRACE_SECONDS

_URL = re.compile(r"""(?<=['"])https?://[^'"]+|https?://[^\s'"|;&]+""")
"""Matches a quoted URL, or an unquoted one up to the next shell separator."""
_CURL = re.compile(r"(?<![\w.-])curl(?![\w./-])")
_LOCALHOST = re.compile(r"//(localhost|127\.0\.0\.1)(?![\w.-])")

MIN_INTERVAL_SECONDS = 0.25
MIN_COMMAND_INTERVAL_SECONDS = 0.5
MIN_HEALTHY_COMMAND_INTERVAL_SECONDS = 3.0
"""These three intervals are real time. A command runs less often than an HTTP request, especially
after its first success, because each run starts a process."""
MIN_START_PERIOD_SECONDS = 10.0
"""Real seconds that a node may need to find its cluster, unless the task definition grants less."""


class CannotCheck(Exception):
    """The simulator doesn't support the health check's command."""


@dataclass(frozen=True, slots=True)
class HealthCheck:
    """A parsed health check, which has either a ``url`` or a ``command``. Times are real seconds.

    ``start_period``: how long failures are ignored before the first success. It begins once the
    process listens, because a real container wouldn't need the time before that.
    ``unscaled_interval``: the wait after a healthy container's check times out, which gives the
    container as long to recover as on AWS.
    """

    url: str
    interval: float
    timeout: float
    retries: int
    start_period: float
    command: tuple[str, ...] = ()
    unscaled_interval: float = 0.0


def replace_localhost(words: Sequence[str], address: str) -> list[str]:
    """Point each URL with ``localhost`` at the task. On AWS its containers share that interface."""
    return [_LOCALHOST.sub(f"//{address}", word) for word in words]


def parse_health_check(
    world: World, check: Mapping[str, Any], address: str, simulates_curl: bool = True
) -> HealthCheck:
    """Parse a container's ``healthCheck``, converting its times to real seconds. Raises
    :class:`CannotCheck`."""
    words = replace_localhost(check.get("command", []), address)
    url, command = _parse_command(words, simulates_curl)
    min_interval = MIN_COMMAND_INTERVAL_SECONDS if command else MIN_INTERVAL_SECONDS
    start_period = check.get("startPeriod", 0)
    return HealthCheck(
        url=url,
        interval=max(min_interval, world.real(check.get("interval", 30))),
        timeout=float(check.get("timeout", 5)),
        retries=int(check.get("retries", 3)),
        start_period=max(world.real(start_period), min(start_period, MIN_START_PERIOD_SECONDS)),
        command=command,
        unscaled_interval=check.get("interval", 30),
    )


def _parse_command(words: list[str], simulates_curl: bool) -> tuple[str, tuple[str, ...]]:
    """Return ``(url, ())`` for a curl command, and ``("", argv)`` for any other."""
    text = " ".join(words)
    if simulates_curl and _CURL.search(text):
        if url_match := _URL.search(text):
            return url_match[0], ()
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


def probe_url(url: str, timeout: float) -> bool:
    """Return whether the URL responds in time with a status below 400, as ``curl -f`` requires.

    Raises ``ConnectionRefusedError`` if nothing is listening.
    """
    parts = urlsplit(url)
    connection = http.client.HTTPConnection(parts.hostname or "", parts.port, timeout=timeout)
    try:
        path = parts.path or "/"
        connection.request("GET", f"{path}?{parts.query}" if parts.query else path)
        return connection.getresponse().status < 400
    except ConnectionRefusedError:
        raise
    except OSError, http.client.HTTPException:
        return False
    finally:
        connection.close()


def is_listening(address: str, ports: Sequence[int]) -> bool:
    """Return whether any of the ports accepts a connection."""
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
    run: Callable[[HealthCheck], bool] = lambda check: probe_url(check.url, check.timeout),
) -> None:
    """Repeat a health check until the task ends or becomes unhealthy, when ECS replaces it.

    ``pause(seconds)`` waits between checks, and returns true once the task has ended.
    ``report(healthy)`` is called on the first success, and after ``retries`` consecutive failures.
    ``run(check)`` checks once, and raises ``ConnectionRefusedError`` if nothing is listening.

    There are two grace periods: one for the process to start listening, then the start period.
    """
    new_limit = functools.partial(LoadAwareTimeout, interval=check.interval + check.timeout)
    grace = new_limit(STARTUP_GRACE_SECONDS)
    starting = True
    has_succeeded = False
    failures = 0
    interval = check.interval
    timed_out = False
    while not pause(check.unscaled_interval if timed_out else interval):
        started_at = time.monotonic()
        try:
            healthy = run(check)
        except ConnectionRefusedError:
            if starting and not grace.is_over():
                continue
            healthy = False
        timed_out = has_succeeded and not healthy and time.monotonic() - started_at >= check.timeout
        if starting:
            starting = False
            grace = new_limit(check.start_period)
        if healthy:
            failures = 0
            if not has_succeeded:
                has_succeeded = True
                report(True)
                if check.command:
                    interval = max(interval, MIN_HEALTHY_COMMAND_INTERVAL_SECONDS)
        elif has_succeeded or grace.is_over():
            failures += 1
            if failures >= check.retries:
                report(False)
                return
