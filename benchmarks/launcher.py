"""Measures the launcher's data path beside etcd's own port, ``etcd grpc-proxy`` and HAProxy.

One voter and the proxy share a core, as in the starter's task, and the clients use another.
"""

import contextlib
import os
import re
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

import psutil

from benchmarks.memory import read_peak_memory_bytes
from benchmarks.page import Section, format_caption, format_table
from quorumshift_rehearsal.programs.etcd import find_etcd
from tests.etcd_clients.program import EtcdLoad
from tests.launcher.secure import (
    Application,
    build_secure_variables,
    read_client_secret,
    write_pem_files,
)
from tests.launcher.tasks import launch_fleet, put_key
from tests.rehearsal.fleet import until

MAX_MEGABYTES = 60
MAX_TIMES_DIRECT = 2
_WARM_UP_SECONDS, _SECONDS = 0.3, 1.0
_MEGABYTE = 1_000_000
_DIRECT, _LAUNCHER, _GRPC_PROXY, _HAPROXY = "direct", "launcher", "grpc-proxy", "HAProxy"
_PORTS = {_DIRECT: 2379, _LAUNCHER: 8080, _GRPC_PROXY: 8081, _HAPROXY: 8082}
LOADS: dict[str, dict[str, object]] = {
    "gRPC get, 1": {"load": "get"},
    "gRPC get, 500": {"load": "get", "connections": 500},
    "gRPC put, 50": {"load": "put", "connections": 50},
    "gRPC get of 1 MB, 10": {"load": "get", "connections": 10, "bytes": _MEGABYTE},
    "gRPC put of 1 MB, 10": {"load": "put", "connections": 10, "bytes": _MEGABYTE},
    "5,000 watches, 500": {"load": "watch", "connections": 500, "callers": 10},
    "JSON get, 1": {"load": "json-get"},
    "JSON get, 500": {"load": "json-get", "connections": 500},
    "JSON put, 50": {"load": "json-put", "connections": 50},
    "JSON get of 1 MB, 10": {"load": "json-get", "connections": 10, "bytes": _MEGABYTE},
}
"""The options of ``etcd-clients``. Each label ends with the number of connections."""


class Sample(NamedTuple):
    """``cpu`` is the seconds per request of etcd and the proxy together."""

    cpu: float
    per_second: float
    p99_seconds: float
    megabytes: float


def measure(command: str, match: str, runs: int) -> Section:
    """Measure each load whose label matches, without and with ``raft.secure``."""
    rows, missed = [], []
    for is_secure in (False, True):
        for name, options in LOADS.items():
            label = f"{name}, TLS" if is_secure else name
            if re.search(match, label):
                samples = _measure_load(options, runs, is_secure=is_secure)
                rows.append(_format_row(label, samples))
                print(*rows[-1], sep=" | ", file=sys.stderr)  # the whole table takes a while
                missed += [f"{label}: {goal}" for goal in _list_missed_goals(samples)]
    head = (
        f"Load and connections, etcd {find_etcd().version}",
        "Direct CPU, µs",
        *("Launcher", "`grpc-proxy`", "HAProxy"),
        *("Per second", "p99, ms", "Memory, MB"),
    )
    return Section(f"{format_caption(command)}\n\n{format_table(head, rows)}", tuple(missed))


def _format_row(label: str, samples: Mapping[str, Sample]) -> tuple[str, ...]:
    direct, launcher = samples[_DIRECT], samples[_LAUNCHER]
    proxies = [samples.get(route) for route in (_LAUNCHER, _GRPC_PROXY, _HAPROXY)]
    return (
        label,
        f"{direct.cpu * 1e6:,.0f}",
        *(f"{proxy.cpu / direct.cpu:.2f}" if proxy else "–" for proxy in proxies),
        f"{direct.per_second:,.0f} → {launcher.per_second:,.0f}",
        f"{direct.p99_seconds * 1000:,.1f} → {launcher.p99_seconds * 1000:,.1f}",
        " / ".join(f"{proxy.megabytes:.0f}" if proxy else "–" for proxy in proxies),
    )


def _list_missed_goals(samples: Mapping[str, Sample]) -> list[str]:
    launcher = samples[_LAUNCHER]
    goals = {
        "more CPU time than grpc-proxy": launcher.cpu > samples.get(_GRPC_PROXY, launcher).cpu,
        f"more than {MAX_TIMES_DIRECT} times etcd's CPU time": (
            launcher.cpu > MAX_TIMES_DIRECT * samples[_DIRECT].cpu
        ),
        f"more than {MAX_MEGABYTES} MB": launcher.megabytes > MAX_MEGABYTES,
    }
    return [text for text, is_missed in goals.items() if is_missed]


def _measure_load(
    options: Mapping[str, object], runs: int, *, is_secure: bool
) -> dict[str, Sample]:
    """Start a voter, take turns among the routes, and return each route's medians."""
    variables = build_secure_variables(find_etcd().version) if is_secure else {}
    variables["ETCD_QUOTA_BACKEND_BYTES"] = str(8 << 30)
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        fleet = stack.enter_context(launch_fleet(folder, 0))
        address = fleet.listening(**variables)
        fleet.bootstrap()
        tls, login = fleet.disks[0] / "tls", {}
        if is_secure:
            application = Application.of(variables)
            until(lambda: application.can_write(address))
            files = write_pem_files(read_client_secret(variables), folder)
            options = {**options, **files}
            unnamed = {"cert": tls / "task.pem", "key": tls / "task.key"}
            login = {"user": f"app:{application.password}", **unnamed}
        else:
            until(lambda: put_key(address, "key", "value") == 200)
        proxies = {_DIRECT: 0, _LAUNCHER: fleet.tasks[address].pid}
        commands = {_HAPROXY: _build_haproxy_command(address, folder)}
        is_json = str(options["load"]).startswith("json")
        if not is_json:
            commands[_GRPC_PROXY] = _build_grpc_proxy_command(address, folder, tls)
        for route, command in commands.items():
            proxies[route] = stack.enter_context(_run_proxy(command, address, _PORTS[route]))
        etcd = psutil.Process(fleet.etcd(address))
        samples: dict[str, list[Sample]] = {route: [] for route in proxies}
        for _ in range(runs):
            for route, pid in proxies.items():
                # Neither etcd's JSON gateway nor grpc-proxy accepts a certificate with a name.
                own = {**options, **login} if is_json or route == _GRPC_PROXY else options
                with EtcdLoad(f"{address}:{_PORTS[route]}", **own) as load:
                    samples[route].append(_take_sample(load, etcd.pid, pid))
    etcd.wait()  # with a large database, it's slow to free the address that the next load uses
    return {
        route: Sample(*map(statistics.median, zip(*taken, strict=True)))
        for route, taken in samples.items()
    }


def _take_sample(load: EtcdLoad, etcd: int, proxy: int) -> Sample:
    """``etcd`` and ``proxy`` are process IDs. ``proxy`` is 0 for a direct connection."""
    servers = [psutil.Process(pid) for pid in (etcd, proxy) if pid]
    cores = sorted(os.sched_getaffinity(0))
    for server in servers:
        _pin(server, cores[0])
    _pin(psutil.Process(load.process.pid), cores[-1])
    time.sleep(_WARM_UP_SECONDS)
    load.read_results()
    began, cpu = time.monotonic(), _read_cpu_seconds(servers)
    time.sleep(_SECONDS)
    results = load.read_results()
    seconds, cpu = time.monotonic() - began, _read_cpu_seconds(servers) - cpu
    if results["failures"]:
        raise RuntimeError(f"calls failed: {results['failures']}")
    count = max(results["count"], 1)
    megabytes = read_peak_memory_bytes(proxy) / _MEGABYTE if proxy else 0
    return Sample(cpu / count, count / seconds, results["p99_seconds"], megabytes)


def _pin(process: psutil.Process, core: int) -> None:
    for thread in process.threads():
        with contextlib.suppress(ProcessLookupError):
            os.sched_setaffinity(thread.id, {core})


def _read_cpu_seconds(processes: list[psutil.Process]) -> float:
    return sum(sum(process.cpu_times()[:2]) for process in processes)


def _build_grpc_proxy_command(address: str, folder: Path, tls: Path) -> list[str]:
    """With TLS, it decrypts and encrypts again, as the launcher does."""
    flags = {
        "endpoints": f"{address}:{_PORTS[_DIRECT]}",
        "listen-addr": f"{address}:{_PORTS[_GRPC_PROXY]}",
        "advertise-client-url": f"{address}:{_PORTS[_GRPC_PROXY]}",
        "data-dir": folder / "grpc-proxy",
    }
    if tls.exists():
        flags["cacert"] = tls / "ca.pem"
        for suffix in ("", "-file"):  # its two sides
            flags |= {f"cert{suffix}": tls / "task.pem", f"key{suffix}": tls / "task.key"}
    options = (f"--{name}={value}" for name, value in flags.items())
    return [str(find_etcd().files["etcd"]), "grpc-proxy", "start", *options]


def _build_haproxy_command(address: str, folder: Path) -> list[str]:
    """It relays TCP without reading or decrypting it, which is the least that a proxy can do."""
    lines = (
        *("global", "nbthread 1", "maxconn 2000"),
        *("listen etcd", "mode tcp", f"bind {address}:{_PORTS[_HAPROXY]}"),
        *(f"timeout {side} 1h" for side in ("connect", "client", "server")),
        f"server own {address}:{_PORTS[_DIRECT]}",
    )
    file = folder / "haproxy.cfg"
    file.write_text("".join(f"{line}\n" for line in lines))
    return ["haproxy", "-db", "-f", str(file)]


@contextlib.contextmanager
def _run_proxy(command: list[str], address: str, port: int) -> Iterator[int]:
    """Yield the process's ID once it listens."""

    def is_listening() -> bool:
        with socket.socket() as connection:
            return connection.connect_ex((address, port)) == 0

    with subprocess.Popen(command, stderr=subprocess.DEVNULL) as process:
        try:
            until(is_listening)
            yield process.pid
        finally:
            process.kill()
