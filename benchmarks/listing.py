"""How long ``quorumshift list`` takes in a region with many guards and pipelines."""

import time

from benchmarks.page import Section, format_section, format_spread
from guard_tests.cli.fake_region import Region

GUARDS = 100
PIPELINES = 20
CALL_SECONDS = 0.05
GOAL_SECONDS = 10.0
RUNS = 5


def measure(command: str) -> Section:
    """Time the real command against fake AWS clients that respond after a fixed delay."""
    region = Region(GUARDS, CALL_SECONDS, pipelines=PIPELINES)
    seconds = []
    for _ in range(RUNS):
        began = time.perf_counter()
        exit_code, output = region.listed()
        seconds.append(time.perf_counter() - began)
        if exit_code or (len(output["guards"]), len(output["pipelines"])) != (GUARDS, PIPELINES):
            raise SystemExit(f"`list` has failed: {output}")
    rows = [
        (
            f"seconds for {GUARDS} guards and {PIPELINES} pipelines, at "
            f"{CALL_SECONDS * 1000:g} ms a call",
            format_spread(seconds),
        ),
        ("calls", f"{len(region.calls) // RUNS:,}"),
    ]
    missed = [f"`list` takes {GOAL_SECONDS:g} s or more"] if max(seconds) >= GOAL_SECONDS else []
    return Section(format_section(command, rows), tuple(missed))
