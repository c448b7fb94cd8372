"""Runs the crash matrix for ``make soak``, or replays one fault schedule (see ``faults.py``).

python -m tests.crash --schedules 100000 --jobs 2
python -m tests.crash --seed 386
python -m tests.crash --faults 'outage:codedeploy@66.7+10610'
python -m tests.crash --engine ecs --schedules 10000
python -m tests.crash --engine rolling --schedules 2000
"""

import argparse
import functools
import itertools
import multiprocessing
import sys
import time
from collections.abc import Callable, Iterator

from quorumshift_rehearsal import CODEDEPLOY, ECS
from tests.crash.by_ecs import BY_ECS
from tests.crash.campaign import (
    ATTENDED,
    Tally,
    again,
    engine_of,
    of_calls,
    of_deeds,
    of_outages,
    of_paths,
    page,
    part,
    plain,
    seeded,
    size_of,
    tally,
    tally_of_seeds,
)
from tests.crash.degraded import DEGRADED_ENGINES
from tests.crash.faults import Schedule, read, tell
from tests.guard_harness import import_guard_harness
from tests.source_files import HAS_GUARD

_ENGINE_GROUPS = {ECS: BY_ECS, "degraded": DEGRADED_ENGINES}
_GUARD_FAULT_KINDS = ()
if HAS_GUARD:
    _ENGINE_GROUPS |= import_guard_harness("crash.campaign").ENGINE_GROUPS
    _GUARD_FAULT_KINDS = import_guard_harness("crash.world").KINDS
_SEEDS_PER_BATCH = 50
_PARTS = 40
_SINGLE_FAULTS: dict[str, Callable[[str], Iterator[Schedule]]] = {
    "calls": of_calls,
    "paths": lambda engine: of_paths() if engine == CODEDEPLOY else iter(()),
    "deeds": of_deeds,
    "outages": of_outages,
}


def main() -> int:
    """Run the command, and return 0 if no invariant was violated."""
    parser = argparse.ArgumentParser(prog="python -m tests.crash", description=__doc__)
    parser.add_argument("--schedules", type=int, default=100_000, help="how many seeds")
    parser.add_argument("--first", type=int, default=0, help="the first of them")
    parser.add_argument("--jobs", type=int, default=2, help="processes")
    parser.add_argument("--seed", type=int, help="run the schedule of this seed alone")
    parser.add_argument("--faults", help="run this schedule alone")
    parser.add_argument("--size", type=int, help="tasks of the service")
    parser.add_argument(
        "--engine",
        choices=(CODEDEPLOY, *_ENGINE_GROUPS, *itertools.chain(*_ENGINE_GROUPS.values())),
        metavar="ENGINE",
        default=CODEDEPLOY,
        help="who deploys; the seeds of ecs try all that AWS does not document, and those of "
        "rolling every shape",
    )
    arguments = parser.parse_args()
    if arguments.faults is not None:
        return _replay_schedule(
            read(arguments.faults, _GUARD_FAULT_KINDS), arguments.size or 3, arguments.engine
        )
    engines = _ENGINE_GROUPS.get(arguments.engine, (arguments.engine,))
    if arguments.seed is not None:
        engine = engine_of(arguments.seed, engines)
        return _replay_schedule(
            seeded(arguments.seed, engine),
            arguments.size or size_of(arguments.seed, engine),
            engine,
        )
    return _run_matrix(arguments.schedules, arguments.first, arguments.jobs, engines)


def _replay_schedule(schedule: Schedule, size: int, engine: str) -> int:
    run = again(schedule, size, engine)
    if run.wrong:
        print(page(run, size, None, engine))
    else:
        print(f"{tell(schedule)}: {run.ends}, nothing wrong, {run.calls} calls, {run.lasted:.0f} s")
    return 1 if run.wrong else 0


def _run_matrix(schedules: int, first_seed: int, jobs: int, engines: tuple[str, ...]) -> int:
    """Run the single faults on the first engine, then random schedules on all the engines."""
    began, total = time.monotonic(), Tally()
    baseline = plain(engine=engines[0])
    print(f"{len(baseline.calls)} calls, {baseline.lasted:.0f} s without a fault", flush=True)
    with multiprocessing.get_context("fork").Pool(jobs) as pool:
        for name in () if engines[0].endswith(ATTENDED) else _SINGLE_FAULTS:
            singles = Tally()
            for batch in pool.imap_unordered(
                _run_single_fault_batch,
                [(name, engines[0], index, 8 * jobs) for index in range(8 * jobs)],
            ):
                singles.merge(batch)
            print(f"single {name}: {singles.text}", flush=True)
            total.merge(singles)
        seeds = Tally()
        for batch in pool.imap_unordered(
            functools.partial(_run_seed_batch, engines), _split_seeds(first_seed, schedules)
        ):
            for report in batch.wrong:
                print(report, flush=True)
            seeds.merge(batch)
            if seeds.ends.total() % 5_000 < _SEEDS_PER_BATCH:
                print(f"{time.monotonic() - began:.0f} s, seeds: {seeds.text}", flush=True)
        total.merge(seeds)
        # Leaving the block sends SIGTERM, which the CLI's handler turns into a traceback in any
        # worker that has run a command.
        pool.close()
        pool.join()
    for report in total.wrong:
        print(report)
    print(f"seeds {first_seed} to {first_seed + schedules - 1}: {seeds.text}")
    print(f"all: {total.text}; {time.monotonic() - began:.0f} s")
    return 1 if total.wrong else 0


def _run_single_fault_batch(batch: tuple[str, str, int, int]) -> Tally:
    name, engine, index, parts = batch
    return tally(part(_SINGLE_FAULTS[name](engine), index, parts), engine)


def _run_seed_batch(engines: tuple[str, ...], seeds: range) -> Tally:
    return tally_of_seeds(seeds, engines)


def _split_seeds(first: int, schedules: int) -> Iterator[range]:
    for start in range(first, first + schedules, _SEEDS_PER_BATCH):
        yield range(start, min(start + _SEEDS_PER_BATCH, first + schedules))


if __name__ == "__main__":
    sys.exit(main())
