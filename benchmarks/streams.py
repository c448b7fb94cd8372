"""What it costs to observe NATS and to compare its copies, with 1,000 streams under load."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from benchmarks.page import Section, section, spread
from quorumshift.domain.cluster.replica_consistency import Agreement
from tests.servers.nats.cluster import NatsBench, binary

STREAMS, CONSUMERS = 1000, 100
TIMES = 9


def measure(command: str) -> Section:
    """Each stream has three replicas, and one client writes to them in turn."""
    with (
        tempfile.TemporaryDirectory() as folder,
        contextlib.closing(NatsBench(Path(folder), binary())) as bench,
    ):
        bench.wait_whole()
        for first in range(0, STREAMS, 20):
            bench.do(lambda js, first=first: _create(js, range(first, first + 20)))
        bench.wait_whole()
        with _writing(bench) as writes:
            polls, seconds, found = [], [], []
            for _ in range(TIMES):  # as in a deployment, each comparison follows a poll
                polls.append(_timed(bench.view)[0])
                took, comparison = _timed(lambda: bench.control.compare(bench.voters))
                seconds.append(took)
                found.append(comparison)
    agreed = sum(one.agreement is Agreement.AGREE for one in found)
    rows = [
        ("a poll under load, s", spread(polls, 2)),
        ("a comparison under load, s", spread(seconds, 2)),
        (f"comparisons of {found[-1].subjects:,} groups that agreed", f"{agreed} of {TIMES}"),
        ("a write meanwhile, s", spread(writes, 3)),
    ]
    missed = tuple(one.sentence for one in found if one.agreement is not Agreement.AGREE)
    return Section(section(command, rows), missed)


async def _create(js: Any, numbers: range) -> None:
    patient = js._nc.jetstream(timeout=20)

    async def create(number: int) -> None:
        await patient.add_stream(name=f"s{number}", num_replicas=3)
        if number < CONSUMERS:
            await patient.add_consumer(f"s{number}", durable_name="worker")

    await asyncio.gather(*map(create, numbers))


def _timed(call: Callable[[], Any]) -> tuple[float, Any]:
    begun, result = time.perf_counter(), call()
    return time.perf_counter() - begun, result


@contextlib.contextmanager
def _writing(bench: NatsBench) -> Iterator[list[float]]:
    """Yields the seconds that each write took, also one that failed."""
    done, seconds = threading.Event(), []
    names = itertools.cycle(f"s{number}" for number in range(STREAMS))

    async def write(js: Any) -> None:
        while not done.is_set():
            begun = time.perf_counter()
            with contextlib.suppress(TimeoutError):
                await js.publish(next(names), b"x", timeout=10)
            seconds.append(time.perf_counter() - begun)
            await asyncio.sleep(0.005)

    thread = threading.Thread(target=bench.as_app, args=(bench.voters[0], write))
    thread.start()
    try:
        yield seconds
    finally:
        done.set()
        thread.join()
