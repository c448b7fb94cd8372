"""Measures writes and linearizable reads on three nodes of each example, beside running peers.

python -m benchmarks.throughput --examples go --rounds 3
python -m benchmarks.throughput --peer hraftd 127.0.0.1:11000 4711,4712,4713
"""

import argparse
import contextlib
import statistics
import subprocess
import tempfile
from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

import psutil

from benchmarks.page import format_caption, format_table
from tests.servers.examples.cluster import KV_PORT, ExampleBench
from tests.servers.examples.programs import TOOLS, build_hashicorp, run_cargo, run_go

_LOAD = TOOLS / "throughput-load"


class Cell(NamedTuple):
    """One column of the table."""

    operation: str
    clients: int


class Sample(NamedTuple):
    per_second: float
    cpu_microseconds: float


@dataclass(frozen=True)
class Target:
    """A running cluster. ``requests`` has a template of ``load.go`` for each operation."""

    name: str
    find_leader: Callable[[], str]
    processes: Sequence[psutil.Process]
    requests: dict[str, str]


CELLS = [Cell(operation, clients) for operation in ("Write", "Read") for clients in (1, 64)]
Samples = dict[tuple[str, Cell], list[Sample]]


def _build_rust() -> str:
    run_cargo("build", "--locked", "--release")
    return str(TOOLS / "cargo" / "release" / "kv")


_EXAMPLES: dict[str, Callable[[], str]] = {"go": build_hashicorp, "rust": _build_rust}


def main() -> None:
    options = _parse_options()
    run_go("build", "-o", str(_LOAD), "load.go", folder=Path(__file__).parent)
    programs = {name: _EXAMPLES[name]() for name in options.examples}
    requests = {"Write": options.peer_write, "Read": options.peer_read}
    with contextlib.ExitStack() as exits:
        targets = [_describe_peer(*peer, requests=requests) for peer in options.peer]
        targets += [_start_example(name, program, exits) for name, program in programs.items()]
        samples = _run_rounds(targets, options.rounds, options.seconds)
    command = f"python -m benchmarks.throughput --rounds {options.rounds}"
    print(format_caption(f"{command} --seconds {options.seconds:g}"), end="\n\n")
    print(format_results([target.name for target in targets], samples))


def _parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.throughput")
    parser.add_argument("--examples", nargs="+", choices=_EXAMPLES, default=list(_EXAMPLES))
    parser.add_argument(
        "--peer",
        nargs=3,
        action="append",
        default=[],
        metavar=("NAME", "HOST:PORT", "PID,..."),
        help="a running cluster's leader, and all its processes; the first peer is the baseline",
    )
    parser.add_argument("--peer-write", default='POST /key {"KEY":"VALUE"}')
    parser.add_argument("--peer-read", default="GET /key/KEY")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=2, help="for each cell of each round")
    return parser.parse_args()


def _describe_peer(name: str, leader: str, pids: str, *, requests: dict[str, str]) -> Target:
    processes = [psutil.Process(int(pid)) for pid in pids.split(",")]
    return Target(name, lambda: leader, processes, requests)


def _start_example(name: str, program: str, exits: contextlib.ExitStack) -> Target:
    folder = Path(exits.enter_context(tempfile.TemporaryDirectory()))
    cluster = exits.enter_context(contextlib.closing(ExampleBench(folder, program)))
    cluster.found(spares=0)
    return Target(
        name.title(),
        lambda: f"{cluster.leader()}:{KV_PORT}",
        [process for voter in cluster.voters for process in cluster.processes(voter).members()],
        {"Write": 'PUT /kv/KEY {"value":"VALUE"}', "Read": "GET /kv/KEY"},
    )


def _run_rounds(targets: list[Target], rounds: int, seconds: float) -> Samples:
    """Each round starts with another target, so that a busy moment doesn't always hit the same."""
    for target in targets:
        _measure(target, Cell("Write", 64), seconds)  # warms up, and writes the keys
    samples: Samples = defaultdict(list)
    for number in range(rounds):
        first = number % len(targets)
        for cell in CELLS:
            for target in targets[first:] + targets[:first]:
                samples[target.name, cell].append(_measure(target, cell, seconds))
    return samples


def _measure(target: Target, cell: Cell, seconds: float) -> Sample:
    def read_cpu_seconds() -> float:
        times = [process.cpu_times() for process in target.processes]
        return float(sum(one.user + one.system for one in times))

    command = [
        str(_LOAD),
        f"-address={target.find_leader()}",
        f"-request={target.requests[cell.operation]}",
        f"-clients={cell.clients}",
        f"-duration={seconds}s",
    ]
    before = read_cpu_seconds()
    count, elapsed = map(float, subprocess.check_output(command).split())
    return Sample(count / elapsed, (read_cpu_seconds() - before) / count * 1e6)


def format_results(names: Sequence[str], samples: Samples) -> str:
    """Format the medians, and the medians of each round's ratio to the first cluster."""

    def format_medians(name: str, cell: Cell) -> str:
        rate, cpu = map(statistics.median, zip(*samples[name, cell], strict=True))
        return f"{rate:,.0f} / {cpu:,.0f}"

    def format_ratios(name: str, cell: Cell) -> str:
        pairs = list(zip(samples[name, cell], samples[names[0], cell], strict=True))
        rate = statistics.median(own.per_second / base.per_second for own, base in pairs)
        cpu = statistics.median(own.cpu_microseconds / base.cpu_microseconds for own, base in pairs)
        return f"{rate:.2f} / {cpu:.2f}"

    head = [
        "Requests a second / CPU µs each",
        *(f"{one.operation}, {one.clients}" for one in CELLS),
    ]
    rows = [[name, *(format_medians(name, cell) for cell in CELLS)] for name in names]
    rows += [
        [f"{name} ÷ {names[0]}", *(format_ratios(name, cell) for cell in CELLS)]
        for name in names[1:]
    ]
    return format_table(head, rows)


if __name__ == "__main__":
    main()
