"""The load itself: an open loop, which keeps its rate however slow the answers are.

A request's time counts from the moment it was due, not from when it could be sent, so a stall is
seen by every request that had to wait for it. No request is tried twice, and none takes part in
the load balancer's stickiness: each goes where the weights send it.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import random
import secrets
import time
from dataclasses import dataclass, replace
from pathlib import Path

import aiohttp
from yarl import URL

from awsstage.core.limits import within_limit
from quorumshift_rehearsal.counting.failures import Overwrites
from quorumshift_rehearsal.counting.protocols import (
    ETCD_JSON,
    GET,
    KV,
    EtcdJson,
    KeyValues,
    Request,
)
from quorumshift_rehearsal.counting.read_back import ReadBack, value_of
from quorumshift_rehearsal.instances import read_instances
from quorumshift_rehearsal.load.discovery import Endpoints, Response
from quorumshift_rehearsal.load.tally import Tally
from quorumshift_rehearsal.reporting import standard_input, write_report

TIMEOUT_SECONDS = 10.0
CONNECTIONS = 256
KEEP_ALIVE_SECONDS = 30.0
"""How long an idle connection is used again. Half of the load balancer's idle timeout (60 s): who
keeps a connection for as long as the other side sends, now and then, into one that just closes."""
_REPORT_SECONDS = 0.5


_TARGET = "X-Awsstage-Target"
"""A request with this header makes the embedded load balancer name the task that has answered."""


@dataclass(frozen=True, slots=True)
class Service:
    """How the service is asked. ``path``: for the protocol that has only one.

    Only the samples name their version in an answer. Of any other program it is 1 if the task that
    answers has the image ``first`` in the file ``instances``, and otherwise 2.
    """

    protocol: str = KV
    path: str = ""
    instances: Path | None = None
    first: str = ""
    hot_keys: bool = False
    hosts: Path | None = None
    """Without a load balancer: the stage's DNS, in which the nodes have these ``names``."""
    names: tuple[str, ...] = ()


SAMPLE = Service()


def run(
    url: str, rate: int, writes: int, service: Service, kind: type[Generator] | None = None
) -> int:
    """Put load on ``url`` until asked to finish; ``writes``: percent. Returns the exit code."""
    return asyncio.run(_run(url, rate, writes, service, kind))


async def _run(
    url: str, rate: int, writes: int, service: Service, kind: type[Generator] | None
) -> int:
    commands = await standard_input()
    async with _session(service) as session:
        generator = (kind or Generator)(session, url, rate, writes, service)
        await generator.connect()
        told = asyncio.create_task(commands.readline())
        endless = [asyncio.create_task(generator.issue()), asyncio.create_task(_report(generator))]
        hot = HotKeys(session, url, generator.protocol) if service.hot_keys else None
        endless += [asyncio.create_task(hot.overwrite())] if hot else []
        ended, _ = await asyncio.wait([told, *endless], return_when=asyncio.FIRST_COMPLETED)
        for task in ended:
            task.result()  # raises what went wrong in one that should not have ended
        for task in (endless[0], *endless[2:]):
            task.cancel()
        order = told.result().split()
        if order[:1] != [b"finish"]:
            return 0  # nobody is there to read a result
        await generator.settle()
        seconds = float(order[1])
        overwrites = asyncio.create_task(hot.finish(seconds)) if hot else None
        lost, unreadable = await generator.read_back(seconds)
        acknowledged = len(generator.acknowledged)
        result = generator.tally.result(acknowledged=acknowledged, lost=lost, unreadable=unreadable)
        result = replace(result, overwrites=await overwrites if overwrites else None)
        endless[1].cancel()
        write_report(result=result)
    return 0


def _session(service: Service = SAMPLE) -> aiohttp.ClientSession:
    session = aiohttp.ClientSession(
        connector=aiohttp.TCPConnector(
            limit=CONNECTIONS,
            keepalive_timeout=KEEP_ALIVE_SECONDS,
            resolver=Endpoints(service.hosts, service.names) if service.hosts else None,
            use_dns_cache=False,
        ),
        response_class=Response,
        timeout=aiohttp.ClientTimeout(total=TIMEOUT_SECONDS),
        cookie_jar=aiohttp.DummyCookieJar(),
        headers={_TARGET: "?"},
    )
    # aiohttp sends a request again when a kept-alive connection turns out to be closed. Here that
    # is a failed request like any other; there is no public switch (tests hold this one).
    session._retry_connection = False
    return session


class Generator:
    """Sends requests and keeps the score. ``writes``: percent of the requests."""

    def __init__(
        self,
        session: aiohttp.ClientSession,
        url: str,
        rate: int,
        writes: int,
        service: Service = SAMPLE,
    ) -> None:
        self.tally = Tally()
        self.acknowledged: list[str] = []
        self._session = session
        self._url = url.rstrip("/")
        self._rate = rate
        self._writes = writes
        self._service = service
        self.protocol = EtcdJson() if service.protocol == ETCD_JSON else KeyValues()
        self._digests: dict[str, str] = {}
        self._run = secrets.token_hex(4)
        self._clock = asyncio.get_running_loop().time
        self._began = self._clock()
        self._under_way: set[asyncio.Task[None]] = set()

    async def connect(self) -> None:
        """Connect, unless each request does that."""

    async def issue(self) -> None:
        """Start a request whenever one is due, for ever."""
        number = 0
        self._began = self._clock()
        self.tally.began = time.time()
        while True:
            due = number / self._rate
            ahead = due - self.elapsed()
            if ahead > 0:
                await asyncio.sleep(ahead)
            self._start(number, due)
            number += 1

    def elapsed(self) -> float:
        """Seconds since the first request."""
        return self._clock() - self._began

    async def settle(self) -> None:
        """Wait for the requests that are under way; each ends within the timeout."""
        while self._under_way:
            await asyncio.wait(self._under_way)

    def _start(self, number: int, due: float) -> None:
        spread = number * self._writes % 100 < self._writes  # evenly over the time
        write = spread or not self.acknowledged
        key = f"{self._run}-{number:08d}" if write else random.choice(self.acknowledged)
        if self._service.protocol == GET:
            write, key = False, ""
        task = asyncio.create_task(self._request(write, key, due))
        self._under_way.add(task)
        task.add_done_callback(self._under_way.discard)

    async def _request(self, write: bool, key: str, due: float) -> None:
        version, error = await self._send(write, key)
        if write and error is None:
            self.acknowledged.append(key)
        self.tally.add(
            due=due, took=self.elapsed() - due, write=write, version=version, error=error
        )

    async def _send(self, write: bool, key: str) -> tuple[str | None, str | None]:
        """Returns the version that has answered, and what was wrong."""
        version: str | None = None
        error: str | None = None
        if not key:
            method, path, body = "GET", self._service.path, None
        elif write:
            method, path, body = self.protocol.write(key, value_of(key))
        else:
            method, path, body = self.protocol.read(key)
        url = URL(self._url + path, encoded=True)
        try:
            async with self._session.request(method, url, data=body) as response:
                version = response.headers.get("X-Version") or self._version(
                    response.headers.get(_TARGET) or getattr(response, "peer", None)
                )
                answer = await response.read()
                expected = value_of(key) if key and not write else None
                error = _wrong(response.status, answer, expected, self.protocol)
        except TimeoutError:
            error = f"no response within {TIMEOUT_SECONDS:.0f} s"
        except (aiohttp.ClientError, OSError) as broken:
            error = f"{type(broken).__name__}: {broken}"
        return version, None if error is None else f"{method}: {error}"

    def _version(self, address: str | None) -> str | None:
        instances = self._service.instances
        if address is None or instances is None:
            return None
        if address not in self._digests:
            self._digests |= read_instances(instances)
        digest = self._digests.get(address)
        return digest and ("1" if digest == self._service.first else "2")

    async def read_back(self, seconds: float) -> tuple[int, int]:
        """How many acknowledged writes are lost, and how many could not be read in time."""
        if self._service.protocol == GET:
            return 0, 0
        stored = ReadBack(self._session, self._url, f"{self._run}-", self.protocol)
        return await stored.compare(self.acknowledged, seconds)


def _wrong(status: int, answer: bytes, expected: str | None, protocol: KeyValues) -> str | None:
    if not 200 <= status < 300:
        return f"{status} {_reason(answer)}"
    if expected is None:
        return None
    try:
        value = protocol.value(json.loads(answer))
    except (ValueError, LookupError):
        return f"{status}, but the response body is unexpected: {answer[:200]!r}"
    return None if value == expected else f"{status}, but the value is wrong: {value[:50]!r}"


def _reason(answer: bytes) -> str:
    """The service's own reason where it is one, so that equal failures read alike."""
    try:
        return str(json.loads(answer)["error"])
    except (ValueError, KeyError, TypeError):
        return answer[:200].decode(errors="replace")


async def _report(generator: Generator) -> None:
    while True:
        await asyncio.sleep(_REPORT_SECONDS)
        write_report(snapshot=generator.tally.snapshot(generator.elapsed()))


# A few keys that are overwritten all the time, and read at once.
#
# A key that is written only once cannot show a read that is a moment old, nor a write that an older
# one has undone. Here each write has a higher number, and one request follows the other. So a read
# must give the last number that was acknowledged, or that of a write that failed: nobody knows
# whether or when that one took effect.


KEYS = ("hot-1", "hot-2", "hot-3")
PAUSE_SECONDS = 0.08
"""Between a read and the next write, so that 0.3 s hold several of both."""
_EXAMPLES = 3
_FAILED = (aiohttp.ClientError, OSError, ValueError, LookupError)


class HotKeys:
    """Writes and reads :data:`KEYS` at ``url``."""

    def __init__(self, session: aiohttp.ClientSession, url: str, protocol: KeyValues) -> None:
        self._session = session
        self._url = url
        self._protocol = protocol
        self._acknowledged: dict[str, str] = {}
        self._unknown: set[tuple[str, str]] = set()
        self._reads = 0
        self._stale: list[str] = []

    async def overwrite(self) -> None:
        """Until cancelled."""
        for number, key in enumerate(itertools.cycle(KEYS)):
            write = (key, str(number))
            self._unknown.add(write)
            with contextlib.suppress(*_FAILED):
                await self._ask(self._protocol.write(*write))
                self._unknown.remove(write)
                self._acknowledged[key] = write[1]
                if wrong := await self._read(key):
                    self._stale.append(f"stale read: {wrong}")
            await asyncio.sleep(PAUSE_SECONDS)

    async def finish(self, seconds: float) -> Overwrites:
        """Read each key once more, for at most ``seconds``."""
        lost, left = [], list(self._acknowledged)
        with contextlib.suppress(TimeoutError):
            async with within_limit(seconds):
                while left:
                    with contextlib.suppress(*_FAILED):
                        if wrong := await self._read(left[-1]):
                            lost.append(f"lost update: {wrong}")
                        left.pop()
                    await asyncio.sleep(PAUSE_SECONDS)
        examples = (*lost, *self._stale)[:_EXAMPLES]
        return Overwrites(self._reads, len(self._stale), len(lost), examples)

    async def _read(self, key: str) -> str:
        """What is wrong with the key's value; empty: nothing."""
        answer = await self._ask(self._protocol.read(key), missing=404)
        value = "" if answer is None else self._protocol.value(answer)
        self._reads += 1
        if value == self._acknowledged[key] or (key, value) in self._unknown:
            return ""
        return f"{key} was {value[:20]!r} after {self._acknowledged[key]!r} was acknowledged"

    async def _ask(self, request: Request, missing: int = 0) -> object:
        method, path, body = request
        async with self._session.request(method, self._url + path, data=body) as response:
            if response.status == missing:
                return None
            response.raise_for_status()
            return json.loads(await response.read())
