"""Measures what saving a snapshot does to a client's latency, and estimates the schedule's cost.

The prices are AWS's list prices for us-east-1, without any free tier.
"""

import contextlib
import math
import statistics
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from typing import NamedTuple

from awsstage.server import EmbeddedAws
from benchmarks.cost import DAY, DAYS, PRICES
from benchmarks.page import Section, format_caption, format_table
from benchmarks.restore.function import BUCKET, connect_to_s3
from benchmarks.restore.run import QUOTA, fill_database, run_function
from quorumshift.adapters.aws.snapshot_bucket import PART_BYTES
from quorumshift.domain.snapshots.backups import compute_interval
from quorumshift.domain.snapshots.memory import DEFAULT_MEGABYTES
from quorumshift_rehearsal.programs.etcd import find_etcd
from tests.launcher.tasks import launch_fleet, put_key
from tests.rehearsal.fleet import find_etcd_leader, until

MEGABYTES = (10, 100, 2000)
_SAVING_SECONDS = 20
"""Small snapshots are repeated until they add up to this."""
_QUIET_SECONDS = 10
_WRITE_PAUSE_SECONDS = 0.01
_NAT_PRICE, _STORAGE_PRICE, _REQUEST_PRICE, _SCHEDULER_PRICE = 0.045, 0.023, 5e-6, 1e-6
_SECRET_PRICE = 5e-6
_CROSS_ZONE_PRICE = 0.02 * 2 / 3 * 4 / 3
"""The leader is in another zone two times out of three, and etcd sends Base64."""
_SECOND_PRICE = PRICES["GB-seconds"] * DEFAULT_MEGABYTES / 1024


class Run(NamedTuple):
    """One size's results, in seconds. ``quiet`` and ``saving`` are the latencies of the writes."""

    size: int
    seconds: float
    quiet: list[float]
    saving: list[float]


def measure(command: str) -> Section:
    """Run the benchmark for each size."""
    # A process can start the simulated AWS only once.
    with ProcessPoolExecutor(1, max_tasks_per_child=1) as processes:
        runs = list(processes.map(_run_once, MEGABYTES))
    columns = [_format_column(run) for run in runs]
    rows = [(label, *(column[label] for column in columns)) for label in columns[0]]
    head = (f"etcd {find_etcd().version}", *(f"{run.size / 1e6:,.0f} MB" for run in runs))
    return Section(f"{format_caption(command)}\n\n{format_table(head, rows)}")


def _format_column(run: Run) -> dict[str, str]:
    column = {}
    for label, percentile in (("median", 50), ("p99", 99)):
        quiet, saving = (
            statistics.quantiles(latencies, n=100)[percentile - 1]
            for latencies in (run.quiet, run.saving)
        )
        column[f"Write latency, {label}"] = (
            f"{saving / quiet:.1f} times ({quiet * 1000:.1f} to {saving * 1000:.1f} ms)"
        )
    interval = compute_interval(run.size)
    return column | {
        "Duration": f"{run.seconds:.1f} s",
        "Interval": f"{interval // 60} min",
        "Share of the time spent saving": f"{run.seconds / interval:.1%}",
        "Cost per month": f"${_estimate_monthly_cost(run, interval):.2f}",
    }


def _estimate_monthly_cost(run: Run, interval: int) -> float:
    """Assume that the data always changes, and that each minute's check takes a second."""
    gigabytes = run.size / 2**30
    check = PRICES["invocations"] + PRICES["traces"] + _SCHEDULER_PRICE + _SECOND_PRICE
    check += _SECRET_PRICE
    requests = 3 + math.ceil(run.size / PART_BYTES)  # it starts and ends an upload, and lists
    snapshot = (
        gigabytes * (_NAT_PRICE + _CROSS_ZONE_PRICE)
        + run.seconds * _SECOND_PRICE
        + requests * _REQUEST_PRICE
    )
    kept = 3600 // interval + 24 + DAYS
    return DAYS * DAY * (check / 60 + snapshot / interval) + kept * gigabytes * _STORAGE_PRICE


def _run_once(megabytes: int) -> Run:
    """Measure one size. The quiet periods come before and after the snapshots."""
    with tempfile.TemporaryDirectory() as name, launch_fleet(Path(name), 0) as fleet:
        addresses = [fleet.start(ETCD_QUOTA_BACKEND_BYTES=QUOTA) for _ in range(3)]
        fleet.bootstrap()
        leader = until(lambda: find_etcd_leader(addresses))
        fill_database(leader, megabytes)
        with contextlib.ExitStack() as exits:
            aws = EmbeddedAws(fleet.world, [])
            exits.callback(aws.stop)
            aws.start()
            s3 = connect_to_s3(fleet.world.endpoint)
            s3.create_bucket(Bucket=BUCKET)
            durations: list[float] = []
            saving: list[float] = []
            quiet = _measure_quiet_writes(leader)
            while sum(durations) < _SAVING_SECONDS:
                with _time_writes(leader) as writes:
                    durations.append(run_function("save", fleet.world.endpoint, addresses).seconds)
                began = time.monotonic() - durations[-1]  # leave out Python's start
                saving += (latency for at, latency in writes if at >= began)
                (saved,) = s3.list_objects_v2(Bucket=BUCKET)["Contents"]
                s3.delete_object(Bucket=BUCKET, Key=saved["Key"])  # moto can't overwrite it
            quiet += _measure_quiet_writes(leader)
        return Run(saved["Size"], statistics.median(durations), quiet, saving)


def _measure_quiet_writes(address: str) -> list[float]:
    with _time_writes(address) as writes:
        time.sleep(_QUIET_SECONDS)
    return [latency for _, latency in writes]


@contextlib.contextmanager
def _time_writes(address: str) -> Iterator[list[tuple[float, float]]]:
    """Keep writing to this member, and yield each write's start and latency. A failed write is
    repeated, and counts once."""
    writes: list[tuple[float, float]] = []
    is_done = threading.Event()

    def write() -> None:
        while not is_done.wait(_WRITE_PAUSE_SECONDS):
            began = time.monotonic()
            until(lambda: put_key(address, "key", "value", port=2379) == 200)
            writes.append((began, time.monotonic() - began))

    writer = threading.Thread(target=write)
    writer.start()
    try:
        yield writes
    finally:
        is_done.set()
        writer.join()
