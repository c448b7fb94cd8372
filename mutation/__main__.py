"""``make mutants``: exits with 1 unless exactly those survive that ``survivors.toml`` explains.

make mutants ARGS="--only quorumshift/domain/recovery/rollback.py"
make mutants ARGS="--only quorumshift/domain/recovery/rollback.py --again"
"""

from __future__ import annotations

import argparse
import json
import os
import sys
from pathlib import Path

from mutation import run, traces
from mutation.places import CACHE
from mutation.run import Outcome
from mutation.since import is_new
from mutation.sites import Mutant
from mutation.survivors import compare, explained

LAST = CACHE / "survived.json"


def main() -> int:
    """Mutate, tell, compare."""
    options = _options()
    os.nice(10)
    files = list(run.of_files(options.only))
    if not files:
        sys.exit(f"No module is called so: {' '.join(options.only)}")
    if missing := [str(file) for file in options.tests if not file.is_file()]:
        sys.exit(f"No test file is called so: {' '.join(missing)}")
    run.prepare()
    choice = run.Choice(traces.measure([file.resolve() for file in options.tests]))
    before: dict[str, list[str]] = json.loads(LAST.read_text()) if LAST.exists() else {}

    known = explained()

    def wanted(mutant: Mutant) -> bool:
        if options.since:
            return (mutant.path, mutant.id) in known or is_new(mutant, options.since)
        return not options.again or mutant.id in before.get(mutant.path, ())

    outcomes: list[Outcome] = []
    run.run(files, wanted, choice, options.jobs, _Progress(outcomes))
    outcomes = _second_try(outcomes, files, choice.traces, options.jobs)
    for path in files:
        before[path] = [e.mutant.id for e in outcomes if e.mutant.path == path and not e.died]
    LAST.write_text(json.dumps(before))
    wrong = compare(outcomes, files, whole=not options.only)
    print(*wrong, sep="\n")
    died, late = sum(one.died for one in outcomes), sum(one.how == "time" for one in outcomes)
    print(f"{died} of {len(outcomes)} mutants were killed, {late} of them by the time limit")
    return 1 if wrong else 0


def _second_try(
    first: list[Outcome], files: list[str], traced: traces.Traces, jobs: int
) -> list[Outcome]:
    """Which tests fit into a mutant's time differs from run to run. So a survivor that nobody has
    explained meets all of them before it counts."""
    found = {(one.mutant.path, one.mutant.id): one for one in first}
    doubted = {key for key, one in found.items() if not one.died} - explained().keys()
    print(f"{len(doubted)} survivors meet all tests of their modules", flush=True)
    again: list[Outcome] = []
    choice = run.Choice(traced, thorough=True)
    run.run(files, lambda one: (one.path, one.id) in doubted, choice, jobs, _Progress(again))
    return list((found | {(one.mutant.path, one.mutant.id): one for one in again}).values())


class _Progress:
    def __init__(self, outcomes: list[Outcome]) -> None:
        self.outcomes = outcomes

    def __call__(self, outcome: Outcome) -> None:
        self.outcomes.append(outcome)
        if not outcome.died:
            print(f"alive: {outcome.mutant.path}: {outcome.mutant.id}", flush=True)
        if len(self.outcomes) % 100 == 0:
            print(f"{len(self.outcomes)} tried: {outcome.mutant.path}", flush=True)


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m mutation")
    parser.add_argument(
        "--only", nargs="+", default=[], metavar="PATH", help="modules or folders (default all)"
    )
    parser.add_argument(
        "--tests", nargs="+", type=Path, default=[], metavar="FILE", help="only these test files"
    )
    some = parser.add_mutually_exclusive_group()
    some.add_argument("--since", metavar="COMMIT", help="only changed code, and what is explained")
    some.add_argument("--again", action="store_true", help="only what survived the last time")
    parser.add_argument("--jobs", type=int, default=1, help="processes at a time (default 1)")
    return parser.parse_args()


if __name__ == "__main__":
    sys.exit(main())
