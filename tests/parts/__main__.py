"""Runs the extended suite, some parts, or all tests.

python -m tests.parts --seams
python -m tests.parts nats consul
"""

import argparse
import os
import shutil
import subprocess
import sys
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

from tests.parts.running import OUTPUT, Result, collect, run
from tests.parts.table import PARTS, Job, jobs_of
from tests.suites import EXTENDED

LOGS = Path("build", "test-logs")


def main() -> int:
    """Return 0 if every chosen test has run, and none has failed."""
    options = _parse_options()
    jobs = _select_jobs(options)
    parts = dict.fromkeys(job.part for job in jobs)
    programs = sorted({name for part in parts for name in PARTS[part]})
    install = ["bash", "scripts/servers.sh", *programs] if programs else []
    for part in parts:
        shutil.rmtree(LOGS / part, ignore_errors=True)
    results = []
    for result in run(jobs, options.cores, LOGS, install):
        results.append(result)
        print(f"{_format_results([result])}  {result.job.name}", flush=True)
        if result.logs:
            print((result.logs / OUTPUT).read_text(errors="replace"), flush=True)
    _print_summary(results)
    return 1 if any(result.logs for result in results) else 0


def _parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.parts")
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"of {', '.join(PARTS)}")
    parser.add_argument("--seams", action="store_true", help="only the extended suite")
    parser.add_argument(
        "--cores",
        type=int,
        default=len(os.sched_getaffinity(0)),
        help="how many the jobs share (default: all)",
    )
    options = parser.parse_args()
    if unknown := [part for part in options.parts if part not in PARTS]:
        parser.error(f"there is no part {unknown[0]!r}; choose from {', '.join(PARTS)}")
    if options.cores < 1:
        parser.error("--cores must be at least 1")
    return options


def _select_jobs(options: argparse.Namespace) -> list[Job]:
    cases = collect()
    if options.seams:
        cases = [case for case in cases if case.suite == EXTENDED]
    jobs = [job for job in jobs_of(cases) if job.part in (options.parts or PARTS)]
    return jobs or sys.exit("no test was chosen; tests/parts/table.py says which a part has")


def _format_results(results: Sequence[Result]) -> str:
    """Format the verdict, test count and run times of jobs that belong to one part."""
    verdict = "FAIL" if any(result.logs for result in results) else "ok"
    tests = sum(result.outcomes.total() for result in results)
    seconds = max(result.ended for result in results) - min(result.began for result in results)
    cpu_seconds = sum(result.processor_seconds for result in results)
    part = results[0].job.part
    return f"{verdict:4} {part:10} {tests:4} tests {seconds:4.0f} s, CPU {cpu_seconds:4.0f} s"


def _print_summary(results: Sequence[Result]) -> None:
    print()
    for part in PARTS:
        if part_results := [result for result in results if result.job.part == part]:
            print(_format_results(part_results))
    for result in results:
        for skip in result.skips:
            print(skip)
        if result.logs:
            print(f"the logs of {result.job.name} are in {result.logs}")
    total = sum((result.outcomes for result in results), Counter())
    if total["xfailed"]:
        print(f"{total['xfailed']} tests of known defects failed as expected")
    print(f"{total['passed']} passed, {total['failed']} failed, {total['skipped']} skipped")


if __name__ == "__main__":
    try:
        sys.exit(main())
    except subprocess.CalledProcessError as error:
        sys.exit(f"the tests need programs that `{' '.join(error.cmd)}` could not install")
    except KeyboardInterrupt:
        sys.exit(130)
