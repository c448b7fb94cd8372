"""Measures the launcher's memory use, and the latency of forwarded and direct writes."""

from __future__ import annotations

import json
import statistics
import tempfile
import time
from http.client import HTTPConnection
from pathlib import Path

from benchmarks.memory import read_peak_memory_bytes
from benchmarks.page import Section, format_section
from quorumshift_rehearsal.programs.etcd import find_etcd
from tests.launcher.tasks import b64, launch_fleet
from tests.rehearsal.fleet import find_etcd_leader, until

WRITES = 2000
MAX_MEGABYTES = 40
MAX_LATENCY_RATIO = 2


def measure(command: str) -> Section:
    """Start three voters and a non-member task, and alternate between writing directly to the
    leader and writing through the non-member's launcher."""
    with tempfile.TemporaryDirectory() as folder, launch_fleet(Path(folder)) as fleet:
        connections = (
            HTTPConnection(until(lambda: find_etcd_leader(list(fleet.tasks))), 2379),
            HTTPConnection(fleet.listening(), 8080),
        )
        timings = [
            [_time_write(connection, number) for connection in connections]
            for number in range(WRITES)
        ]
        megabytes = max(read_peak_memory_bytes(task.pid) for task in fleet.tasks.values()) / 1e6
        kilobytes = fleet.launcher.stat().st_size / 1e3
    direct, forwarded = (1000 * statistics.median(times) for times in zip(*timings, strict=True))
    rows = [
        ("etcd", find_etcd().version),
        ("the launcher's file, kB", f"{kilobytes:.0f}"),
        ("its peak resident memory, MB", f"{megabytes:.1f}"),
        (f"median of {WRITES:,} JSON writes to the leader, ms", f"{direct:.2f}"),
        ("the same through a launcher, ms", f"{forwarded:.2f}"),
        ("ratio", f"{forwarded / direct:.2f}"),
    ]
    missed = {
        f"more than {MAX_MEGABYTES} MB": megabytes > MAX_MEGABYTES,
        f"more than {MAX_LATENCY_RATIO} times a direct write": forwarded
        > MAX_LATENCY_RATIO * direct,
    }
    return Section(
        format_section(command, rows),
        tuple(text for text, is_missed in missed.items() if is_missed),
    )


def _time_write(connection: HTTPConnection, number: int) -> float:
    body = json.dumps({"key": b64(f"key-{number}"), "value": b64("x" * 100)}).encode()
    began = time.perf_counter()
    connection.request("POST", "/v3/kv/put", body)
    response = connection.getresponse()
    answer = response.read()
    if response.status != 200:
        raise RuntimeError(f"a write to {connection.host} failed: {answer!r}")
    return time.perf_counter() - began
