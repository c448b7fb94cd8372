"""Generates open-loop load, which keeps its request rate however slow the responses are.

Latency is measured from when a request was due, not from when it was sent, so a stall counts
against every request that it delays. Requests are never retried. They also ignore the load
balancer's stickiness cookies, so each is routed by the current weights.
"""

import asyncio
import contextlib
import itertools
import json
import random
import secrets
import time
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import aiohttp
from yarl import URL

from awsstage.core.limits import within_limit
from quorumshift_rehearsal.counting.failures import Overwrites, WriteTimes, count_restored_writes
from quorumshift_rehearsal.counting.protocols import (
    ETCD_JSON,
    GET,
    KV,
    EtcdJsonProtocol,
    KeyValueProtocol,
    Request,
)
from quorumshift_rehearsal.counting.read_back import ReadBack, value_for_key
from quorumshift_rehearsal.credentials import Credentials
from quorumshift_rehearsal.instances import read_instances
from quorumshift_rehearsal.load.discovery import CloudMapResolver, ResponseWithPeer
from quorumshift_rehearsal.load.login import EtcdLogin
from quorumshift_rehearsal.load.tally import Tally
from quorumshift_rehearsal.reporting import open_standard_input, write_report

TIMEOUT_SECONDS = 10.0
CONNECTIONS = 256
KEEP_ALIVE_SECONDS = 30.0
"""How long an idle connection can be reused: half of the load balancer's 60 s idle timeout. With
equal timeouts, a request would occasionally be sent on a connection that's closing."""
_REPORT_SECONDS = 0.5


_TARGET_HEADER = "X-Awsstage-Target"
"""Asks the simulated load balancer to report which task served the request."""


@dataclass(frozen=True, slots=True)
class ServiceOptions:
    """Describes how to send requests to the service.

    ``path``: the path that the ``get`` protocol requests.
    ``instances``: the simulator's task list, which has each task's image digest.
    ``first``: the image digest of version 1. Any other digest is version 2. This is needed because
    only the sample services report their version in responses.
    ``hot_keys``: whether to also run ``HotKeys``.
    """

    protocol: str = KV
    path: str = ""
    instances: Path | None = None
    first: str = ""
    hot_keys: bool = False
    hosts: Path | None = None
    """The simulator's DNS file, in which to look up ``names`` if there's no load balancer."""
    names: tuple[str, ...] = ()
    credentials: Credentials = field(default_factory=Credentials)
    write: str = ""
    read: str = ""
    """``rehearsal.write`` and ``rehearsal.read``, for the ``own`` protocol."""


SAMPLE = ServiceOptions()


def run(
    url: str,
    rate: int,
    writes: int,
    service: ServiceOptions,
    generator_class: type[Generator] | None = None,
) -> int:
    """Send load to ``url`` until asked to finish, and return the exit code. ``writes`` is a
    percentage."""
    return asyncio.run(_run(url, rate, writes, service, generator_class))


async def _run(
    url: str,
    rate: int,
    writes: int,
    service: ServiceOptions,
    generator_class: type[Generator] | None,
) -> int:
    """Send load until ``finish SECONDS [SINCE UNTIL]`` arrives on standard input, then read the
    writes back for at most that long, and report the result. ``SINCE`` and ``UNTIL`` are the
    ``snapshot_gap`` of ``Load.finish``."""
    commands = await open_standard_input()
    async with _create_session(service) as session:
        generator = (generator_class or Generator)(session, url, rate, writes, service)
        await generator.connect()
        next_command = asyncio.create_task(commands.readline())
        senders = [asyncio.create_task(generator.issue())]
        reporter = asyncio.create_task(_report_progress(generator))
        hot_keys = HotKeys(session, url, generator.protocol) if service.hot_keys else None
        if hot_keys:
            senders.append(asyncio.create_task(hot_keys.overwrite()))
        ended, _ = await asyncio.wait(
            [next_command, reporter, *senders], return_when=asyncio.FIRST_COMPLETED
        )
        for task in ended:
            task.result()  # re-raise the error if a background task crashed
        for task in senders:
            task.cancel()
        command = next_command.result().split()
        if command[:1] != [b"finish"]:
            return 0  # standard input was closed, so nobody would read a result
        await generator.settle()
        seconds, *snapshot_gap = map(float, command[1:])
        overwrites = asyncio.create_task(hot_keys.finish(seconds)) if hot_keys else None
        lost, unreadable = await generator.read_back(seconds)
        acknowledged = len(generator.acknowledged)
        result = generator.tally.result(
            acknowledged=acknowledged, lost=len(lost), unreadable=unreadable
        )
        if snapshot_gap:
            restore = count_restored_writes(
                generator.write_times, lost, *snapshot_gap, were_all_read=not unreadable
            )
            result = replace(result, restore=restore)
        result = replace(result, overwrites=await overwrites if overwrites else None)
        reporter.cancel()
        write_report(result=result)
    return 0


def _create_session(service: ServiceOptions = SAMPLE) -> aiohttp.ClientSession:
    session = aiohttp.ClientSession(
        connector=aiohttp.TCPConnector(
            limit=CONNECTIONS,
            keepalive_timeout=KEEP_ALIVE_SECONDS,
            resolver=CloudMapResolver(service.hosts, service.names) if service.hosts else None,
            use_dns_cache=False,
            ssl=service.credentials.build_tls() or True,
        ),
        middlewares=[EtcdLogin(service.credentials)] if service.credentials.username else (),
        response_class=ResponseWithPeer,
        timeout=aiohttp.ClientTimeout(total=TIMEOUT_SECONDS),
        cookie_jar=aiohttp.DummyCookieJar(),
        headers={_TARGET_HEADER: "?"},
    )
    # aiohttp sends a request again when a kept-alive connection turns out to be closed. Here that
    # is a failed request like any other; there is no public switch (tests cover this one).
    session._retry_connection = False
    return session


class Generator:
    """Sends requests and counts the results. ``writes`` is the percentage of writes."""

    def __init__(
        self,
        session: aiohttp.ClientSession,
        url: str,
        rate: int,
        writes: int,
        service: ServiceOptions = SAMPLE,
    ) -> None:
        self.tally = Tally(rate)
        self.acknowledged: list[str] = []
        self.write_times: dict[str, WriteTimes] = {}
        self._session = session
        self._url = url.rstrip("/")
        self._rate = rate
        self._write_percent = writes
        self._service = service
        self.protocol = EtcdJsonProtocol() if service.protocol == ETCD_JSON else KeyValueProtocol()
        self._digests: dict[str, str] = {}
        self._run_id = secrets.token_hex(4)
        self._clock = asyncio.get_running_loop().time
        self._began = self._clock()
        self._in_flight: set[asyncio.Task[None]] = set()

    async def connect(self) -> None:
        """Let a subclass connect its client before the load starts. HTTP connects on demand."""

    async def issue(self) -> None:
        """Start each request when it's due, until cancelled."""
        number = 0
        self._began = self._clock()
        self.tally.began = time.time()
        while True:
            due = number / self._rate
            delay = due - self.elapsed()
            if delay > 0:
                await asyncio.sleep(delay)
            self._start_request(number, due)
            number += 1

    def elapsed(self) -> float:
        """Return the seconds since the first request."""
        return self._clock() - self._began

    async def settle(self) -> None:
        """Wait until all requests in flight have completed or timed out."""
        while self._in_flight:
            await asyncio.wait(self._in_flight)

    def _start_request(self, number: int, due: float) -> None:
        """Start a write of a new key, or a read of an acknowledged key, in the background."""
        # This is true for the requested percentage of request numbers, evenly spaced.
        write_is_due = number * self._write_percent % 100 < self._write_percent
        write = write_is_due or not self.acknowledged
        key = f"{self._run_id}-{number:08d}" if write else random.choice(self.acknowledged)
        if self._service.protocol == GET:
            write, key = False, ""
        task = asyncio.create_task(self._request(write, key, due))
        self._in_flight.add(task)
        task.add_done_callback(self._in_flight.discard)

    async def _request(self, write: bool, key: str, due: float) -> None:
        """Send one request, and record its result."""
        sent_at = time.time()
        version, error = await self._send(write, key)
        if write and error is None:
            self.acknowledged.append(key)
            self.write_times[key] = WriteTimes(sent_at, time.time())
        self.tally.add(
            due=due, took=self.elapsed() - due, write=write, version=version, error=error
        )

    async def _send(self, write: bool, key: str) -> tuple[str | None, str | None]:
        """Send one request, and return the version that served it and an error message, if any."""
        version: str | None = None
        error: str | None = None
        method, path, body = self._build_request(write, key)
        try:
            async with self._open(method, path, body) as response:
                version = response.headers.get("X-Version") or self._version(
                    response.headers.get(_TARGET_HEADER) or getattr(response, "peer", None)
                )
                content = await response.read()
                expected = value_for_key(key) if key and not write else None
                error = self._explain_bad_response(response.status, content, expected)
        except TimeoutError:
            error = f"no response within {TIMEOUT_SECONDS:.0f} s"
        except (aiohttp.ClientError, OSError) as exception:
            error = f"{type(exception).__name__}: {exception}"
        return version, None if error is None else f"{method}: {error}"

    def _build_request(self, write: bool, key: str) -> Request:
        """Build a write or a read. An empty ``key`` requests the ``get`` protocol's fixed path."""
        if not key:
            return "GET", self._service.path, None
        return self.protocol.write(key, value_for_key(key)) if write else self.protocol.read(key)

    def _open(
        self, method: str, path: str, body: bytes | None, **options: Any
    ) -> contextlib.AbstractAsyncContextManager[aiohttp.ClientResponse]:
        url = URL(self._url + path, encoded=True)
        return self._session.request(method, url, data=body, **options)

    def _explain_bad_response(self, status: int, body: bytes, expected: str | None) -> str | None:
        """Return what's wrong with a response, or ``None``. ``expected`` is a read's value."""
        if not 200 <= status < 300:
            return f"{status} {_parse_error(body)}"
        if expected is None:
            return None
        try:
            value = self.protocol.value(json.loads(body))
        except ValueError, LookupError:
            return f"{status}, but the response body is unexpected: {body[:200]!r}"
        return None if value == expected else f"{status}, but the value is wrong: {value[:50]!r}"

    def _version(self, address: str | None) -> str | None:
        """Return the version ("1" or "2") of the task at ``address``, or ``None`` if it's
        unknown."""
        instances = self._service.instances
        if address is None or instances is None:
            return None
        if address not in self._digests:
            self._digests |= read_instances(instances)
        digest = self._digests.get(address)
        if not digest:
            return digest
        return "1" if digest == self._service.first else "2"

    async def read_back(self, seconds: float) -> tuple[set[str], int]:
        """Return the acknowledged keys that were lost, and how many couldn't be read in time."""
        if self._service.protocol == GET:
            return set(), 0
        reader = ReadBack(self._session, self._url, f"{self._run_id}-", self.protocol)
        return await reader.compare(self.acknowledged, seconds)


def _parse_error(body: bytes) -> str:
    """Return the body's ``error`` field, so that equal failures are grouped, or else its start."""
    try:
        return str(json.loads(body)["error"])
    except ValueError, KeyError, TypeError:
        return body[:200].decode(errors="replace").strip()


async def _report_progress(generator: Generator) -> None:
    while True:
        await asyncio.sleep(_REPORT_SECONDS)
        write_report(snapshot=generator.tally.snapshot(generator.elapsed()))


# Hot keys are overwritten continuously, and read straight after each write.
#
# A key that's written only once can't reveal a stale read or a lost update. Here, each write stores
# a higher number, and requests are sequential. A read must therefore return the last acknowledged
# number, or the number of a failed write, which may take effect at any time.


HOT_KEYS = ("hot-1", "hot-2", "hot-3")
PAUSE_SECONDS = 0.08
"""The pause between a read and the next write. Several of each must fit into 0.3 s."""
_MAX_EXAMPLES = 3
_REQUEST_ERRORS = (aiohttp.ClientError, OSError, ValueError, LookupError)


class HotKeys:
    """Detects stale reads and lost updates by overwriting and reading :data:`HOT_KEYS` at
    ``url``."""

    def __init__(
        self, session: aiohttp.ClientSession, url: str, protocol: KeyValueProtocol
    ) -> None:
        self._session = session
        self._url = url
        self._protocol = protocol
        self._acknowledged: dict[str, str] = {}
        self._unconfirmed_writes: set[tuple[str, str]] = set()
        self._reads = 0
        self._stale: list[str] = []

    async def overwrite(self) -> None:
        """Overwrite each key in turn and check that a read returns the new value, until
        cancelled."""
        for number, key in enumerate(itertools.cycle(HOT_KEYS)):
            value = str(number)
            write = (key, value)
            self._unconfirmed_writes.add(write)
            with contextlib.suppress(*_REQUEST_ERRORS):
                await self._fetch_json(self._protocol.write(*write))
                self._unconfirmed_writes.remove(write)
                self._acknowledged[key] = value
                if problem := await self._check_key(key):
                    self._stale.append(f"stale read: {problem}")
            await asyncio.sleep(PAUSE_SECONDS)

    async def finish(self, seconds: float) -> Overwrites:
        """Check each key's final value, retrying for at most ``seconds``, and return the counts."""
        lost = []
        unchecked = list(self._acknowledged)
        with contextlib.suppress(TimeoutError):
            async with within_limit(seconds):
                while unchecked:
                    with contextlib.suppress(*_REQUEST_ERRORS):
                        if problem := await self._check_key(unchecked[-1]):
                            lost.append(f"lost update: {problem}")
                        unchecked.pop()
                    await asyncio.sleep(PAUSE_SECONDS)
        examples = (*lost, *self._stale)[:_MAX_EXAMPLES]
        return Overwrites(self._reads, len(self._stale), len(lost), examples)

    async def _check_key(self, key: str) -> str:
        """Read a key, and describe the problem if its value is stale. Otherwise, return ""."""
        response = await self._fetch_json(self._protocol.read(key), missing=404)
        value = "" if response is None else self._protocol.value(response)
        self._reads += 1
        if value == self._acknowledged[key] or (key, value) in self._unconfirmed_writes:
            return ""
        return f"{key} was {value[:20]!r} after {self._acknowledged[key]!r} was acknowledged"

    async def _fetch_json(self, request: Request, missing: int = 0) -> object:
        """Send a request, and return its JSON response, or ``None`` if the status is
        ``missing``."""
        method, path, body = request
        async with self._session.request(method, self._url + path, data=body) as response:
            if response.status == missing:
                return None
            response.raise_for_status()
            return json.loads(await response.read())
