"""Times observing NATS and comparing its replicas, with 1,000 streams under load."""

import asyncio
import contextlib
import itertools
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from benchmarks.page import Section, format_section, format_spread
from guard_tests.servers.nats.cluster import NatsBench, find_nats_binary
from quorumshift.domain.cluster.replica_consistency import Agreement

STREAMS, CONSUMERS = 1000, 100
RUNS = 9


def measure(command: str) -> Section:
    """Create the streams, then time polls and comparisons while one client writes to them."""
    with (
        tempfile.TemporaryDirectory() as folder,
        contextlib.closing(NatsBench(Path(folder), find_nats_binary())) as bench,
    ):
        bench.wait_whole()
        for first in range(0, STREAMS, 20):
            bench.do(lambda js, first=first: _create_streams(js, range(first, first + 20)))
        bench.wait_whole()
        with _write_in_background(bench) as write_seconds:
            poll_seconds, compare_seconds, comparisons = [], [], []
            for _ in range(RUNS):  # as in a deployment, each comparison follows a poll
                poll_seconds.append(_time_call(bench.view)[0])
                took, comparison = _time_call(lambda: bench.control.compare(bench.voters))
                compare_seconds.append(took)
                comparisons.append(comparison)
    agreed = sum(result.agreement is Agreement.AGREE for result in comparisons)
    rows = [
        ("a poll under load, s", format_spread(poll_seconds, 2)),
        ("a comparison under load, s", format_spread(compare_seconds, 2)),
        (f"comparisons of {comparisons[-1].subjects:,} groups that agreed", f"{agreed} of {RUNS}"),
        ("a write meanwhile, s", format_spread(write_seconds, 3)),
    ]
    missed = tuple(
        result.sentence for result in comparisons if result.agreement is not Agreement.AGREE
    )
    return Section(format_section(command, rows), missed)


async def _create_streams(js: Any, numbers: range) -> None:
    """Create these streams concurrently. The first ``CONSUMERS`` streams also get a consumer."""
    client = js._nc.jetstream(timeout=20)

    async def create(number: int) -> None:
        await client.add_stream(name=f"s{number}", num_replicas=3)
        if number < CONSUMERS:
            await client.add_consumer(f"s{number}", durable_name="worker")

    await asyncio.gather(*map(create, numbers))


def _time_call(call: Callable[[], Any]) -> tuple[float, Any]:
    begun = time.perf_counter()
    result = call()
    return time.perf_counter() - begun, result


@contextlib.contextmanager
def _write_in_background(bench: NatsBench) -> Iterator[list[float]]:
    """Write to each stream in turn, and yield a growing list of durations, including timeouts."""
    done = threading.Event()
    seconds: list[float] = []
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
