"""Saves a snapshot of three launchers' etcd, and restores it onto them while a client writes."""

import contextlib
import json
import os
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from awsstage.server import EmbeddedAws
from benchmarks.page import ROOT, Section, format_caption, format_table
from benchmarks.restore.function import BUCKET, connect_to_s3
from benchmarks.restore.throttle import wait_throttled
from quorumshift.domain.snapshots.memory import DEFAULT_MEGABYTES
from quorumshift_rehearsal.programs.etcd import find_etcd
from tests.launcher.tasks import launch_fleet, put_key
from tests.rehearsal.fleet import find_etcd_leader, until

MEGABYTES = (200, 2000)
MAX_FUNCTION_MEGABYTES = 200
MAX_SLOWDOWN_PER_BYTE = 1.5
"""Time counts as linear if the larger snapshot takes at most this much longer per byte."""
_VALUE_BYTES = 250_000
_SNAPSHOT = "2027-01-15/benchmark.db"
QUOTA = str(8 << 30)
_WRITE_PAUSE_SECONDS = 0.05


class Usage(NamedTuple):
    """What one function needed."""

    seconds: float
    cpu_seconds: float
    peak_bytes: int


class Run(NamedTuple):
    """The results for a snapshot of ``size`` bytes. ``outage`` is the longest time between two
    acknowledged writes, and ``bare`` the time for etcd's own restore and start, in seconds."""

    size: int
    save: Usage
    restore: Usage
    outage: float
    bare: float

    @property
    def outage_target(self) -> float:
        return 10 + 1.5 * self.bare


def measure(command: str) -> Section:
    """Run the benchmark for each size."""
    # A process can start the simulated AWS only once.
    with ProcessPoolExecutor(1, max_tasks_per_child=1) as processes:
        small, large = runs = list(processes.map(_run_once, MEGABYTES))
    columns = [_format_column(run) for run in runs]
    rows = [(label, *(column[label] for column in columns)) for label in columns[0]]
    head = (f"etcd {find_etcd().version}", *(f"{run.size / 1e6:,.0f} MB" for run in runs))
    allowed_ratio = MAX_SLOWDOWN_PER_BYTE * large.size / small.size
    peak_bytes = max(usage.peak_bytes for run in runs for usage in (run.save, run.restore))
    missed = {
        f"a function used more than {MAX_FUNCTION_MEGABYTES} MB": peak_bytes
        > MAX_FUNCTION_MEGABYTES * 1e6,
        "saving isn't linear": large.save.seconds > allowed_ratio * small.save.seconds,
        "restoring isn't linear": large.restore.seconds > allowed_ratio * small.restore.seconds,
        "writes failed for too long": any(run.outage > run.outage_target for run in runs),
    }
    parts = (format_caption(command), format_table(head, rows))
    return Section(
        "\n\n".join(parts),
        tuple(text for text, is_missed in missed.items() if is_missed),
    )


def format_usage(save: Usage, restore: Usage) -> dict[str, str]:
    """Return the table's cells about the two functions, by label."""
    column = {}
    for action, usage in (("Save", save), ("Restore", restore)):
        column[f"{action}: duration"] = f"{usage.seconds:.1f} s"
        column[f"{action}: the function's CPU time"] = f"{usage.cpu_seconds:.1f} s"
        column[f"{action}: the function's peak memory"] = f"{usage.peak_bytes / 1e6:.0f} MB"
    return column


def _format_column(run: Run) -> dict[str, str]:
    return format_usage(run.save, run.restore) | {
        "Time without writes": f"{run.outage:.1f} s",
        "Bare restore and start": f"{run.bare:.1f} s",
        "Target for the time without writes": f"{run.outage_target:.1f} s",
    }


def _run_once(megabytes: int) -> Run:
    """Measure one size."""
    with tempfile.TemporaryDirectory() as name, launch_fleet(Path(name), 0) as fleet:
        addresses = [fleet.start(ETCD_QUOTA_BACKEND_BYTES=QUOTA) for _ in range(3)]
        fleet.bootstrap()
        fill_database(until(lambda: find_etcd_leader(addresses)), megabytes)
        with contextlib.ExitStack() as exits:
            aws = EmbeddedAws(fleet.world, [])
            exits.callback(aws.stop)
            aws.start()
            s3 = connect_to_s3(fleet.world.endpoint)
            s3.create_bucket(Bucket=BUCKET)
            save = run_function("save", fleet.world.endpoint, addresses)
            file = Path(name) / "snapshot.db"
            file.write_bytes(s3.get_object(Bucket=BUCKET, Key=_SNAPSHOT)["Body"].read())
            bare = _time_bare_restore(file, fleet.world.block.task(len(addresses)))
            with record_writes(lambda: put_key(addresses[-1], "key", "value") == 200) as times:
                restore = run_function("restore", fleet.world.endpoint, addresses)
        outage = max(later - earlier for earlier, later in pairwise(times))
        return Run(file.stat().st_size, save, restore, outage, bare)


def fill_database(address: str, megabytes: int) -> None:
    value = os.urandom(_VALUE_BYTES // 2).hex()
    for number in range(megabytes * 1_000_000 // _VALUE_BYTES):
        if (status := put_key(address, f"large/{number}", value, port=2379)) != 200:
            raise RuntimeError(f"a write to {address} failed with status {status}")


def run_function(action: str, endpoint: str, addresses: list[str], server: str = "etcd") -> Usage:
    """Run a function's code with Lambda's CPU share for the default memory."""
    command = [sys.executable, "-m", "benchmarks.restore.function", server, action]
    command += [endpoint, _SNAPSHOT]
    with subprocess.Popen([*command, *addresses], cwd=ROOT, stdout=subprocess.PIPE) as process:
        try:
            wait_throttled(process, DEFAULT_MEGABYTES)
            output, _ = process.communicate()
        finally:
            process.kill()  # after an interruption, it may be paused
    if process.returncode:
        raise subprocess.CalledProcessError(process.returncode, command)
    return Usage(*json.loads(output))


def _time_bare_restore(file: Path, address: str) -> float:
    """Time ``etcdutl snapshot restore`` and etcd's start, up to its first acknowledged write."""
    programs = find_etcd().files
    client, peer = f"http://{address}:2379", f"http://{address}:2380"
    member = [
        f"--data-dir={file.with_name('bare')}",
        f"--initial-cluster=default={peer}",
        f"--initial-advertise-peer-urls={peer}",
    ]
    server = [
        f"--listen-peer-urls={peer}",
        f"--listen-client-urls={client}",
        f"--advertise-client-urls={client}",
        f"--quota-backend-bytes={QUOTA}",
    ]
    began = time.monotonic()
    restore = [programs["etcdutl"], "snapshot", "restore", file]
    subprocess.run([*map(str, restore), *member], check=True, capture_output=True)
    with subprocess.Popen([programs["etcd"], *member, *server], stderr=subprocess.DEVNULL) as etcd:
        try:
            until(lambda: put_key(address, "key", "value", port=2379) == 200, 600)
            return time.monotonic() - began
        finally:
            etcd.kill()


@contextlib.contextmanager
def record_writes(try_write: Callable[[], bool]) -> Iterator[list[float]]:
    """Keep writing, and yield the times of the acknowledgements. There is one before the block
    starts, and another after it has ended."""
    times: list[float] = []
    is_done = threading.Event()

    def write() -> None:
        while not is_done.wait(_WRITE_PAUSE_SECONDS):
            if try_write():
                times.append(time.monotonic())

    writer = threading.Thread(target=write)
    writer.start()
    try:
        until(lambda: times)
        yield times
        ended = time.monotonic()
        until(lambda: times[-1] > ended)
    finally:
        is_done.set()
        writer.join()
