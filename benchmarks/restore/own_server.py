"""Saves a snapshot of the Go example, tests it on an idle node, and restores it over the cluster
while a client writes."""

import contextlib
import os
import tempfile
from concurrent.futures import ProcessPoolExecutor
from itertools import pairwise
from pathlib import Path

from awsstage.core.block import take_block
from awsstage.core.world import World
from awsstage.server import EmbeddedAws
from benchmarks.page import Section, format_caption, format_table
from benchmarks.restore.function import BUCKET, connect_to_s3
from benchmarks.restore.run import format_usage, record_writes, run_function
from tests.servers.examples.cluster import HashicorpBench

MEGABYTES = (1, 500)
_VALUE_BYTES = 250_000


def measure(command: str) -> Section:
    """Run the benchmark for each size."""
    # A process can start the simulated AWS only once.
    with ProcessPoolExecutor(1, max_tasks_per_child=1) as processes:
        columns = list(processes.map(_run_once, MEGABYTES))
    rows = [(label, *(column[label] for column in columns)) for label in columns[0]]
    head = ("The Go example", *(f"{megabytes} MB" for megabytes in MEGABYTES))
    return Section(f"{format_caption(command)}\n\n{format_table(head, rows)}")


def _run_once(megabytes: int) -> dict[str, str]:
    with tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as exits:
        cluster = exits.enter_context(contextlib.closing(HashicorpBench(Path(name))))
        cluster.found()
        value, addresses = os.urandom(_VALUE_BYTES // 2).hex(), list(cluster.voters)
        for number in range(megabytes * 1_000_000 // _VALUE_BYTES):
            if not cluster.write(f"large-{number}", value, addresses[0]):
                raise RuntimeError(f"a write to {addresses[0]} failed")
        world = World(take_block(), speed=1.0, directory=Path(name))
        aws = EmbeddedAws(world, [])
        exits.callback(aws.stop)
        aws.start()
        connect_to_s3(world.endpoint).create_bucket(Bucket=BUCKET)
        save = run_function("save", world.endpoint, addresses, "http")
        test = run_function("test", world.endpoint, [cluster.spare(0)], "http")
        with record_writes(lambda: cluster.write("key", "value", addresses[-1])) as times:
            restore = run_function("restore", world.endpoint, addresses, "http")
    outage = max(later - earlier for earlier, later in pairwise(times))
    return format_usage(save, restore) | {
        "Time without writes": f"{outage:.1f} s",
        "Test restore: duration": f"{test.seconds:.1f} s",
        "Test restore: the function's peak memory": f"{test.peak_bytes / 1e6:.0f} MB",
    }
