"""Runs the crash matrix: ``make soak``, or one schedule again.

python -m tests.crash --schedules 100000 --jobs 2
python -m tests.crash --seed 386
python -m tests.crash --faults 'outage:codedeploy@66.7+10610'
python -m tests.crash --engine ecs --schedules 10000
python -m tests.crash --engine rolling --schedules 2000
"""

from __future__ import annotations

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
from tests.crash.rolling.attended import ATTENDED, EVERY_SHAPE
from tests.crash.rolling.world import (
    DECLARED_ENGINES,
    KINDS,
    ROLLING,
    ROLLING_ENGINES,
    SHAPES_AND_ANSWERS,
)

_SEVERAL = {
    ECS: BY_ECS,
    ROLLING: ROLLING_ENGINES,
    "declared": (*DECLARED_ENGINES, *SHAPES_AND_ANSWERS),
    "attended": EVERY_SHAPE,
    "degraded": DEGRADED_ENGINES,
}
_AT_ONCE = 50
_PARTS = 40
_SINGLES: dict[str, Callable[[str], Iterator[Schedule]]] = {
    "calls": of_calls,
    "paths": lambda engine: of_paths() if engine == CODEDEPLOY else iter(()),
    "deeds": of_deeds,
    "outages": of_outages,
}


def main() -> int:
    """The exit code: 0 when nothing was wrong."""
    parser = argparse.ArgumentParser(prog="python -m tests.crash", description=__doc__)
    parser.add_argument("--schedules", type=int, default=100_000, help="how many seeds")
    parser.add_argument("--first", type=int, default=0, help="the first of them")
    parser.add_argument("--jobs", type=int, default=2, help="processes")
    parser.add_argument("--seed", type=int, help="run the schedule of this seed alone")
    parser.add_argument("--faults", help="run this schedule alone")
    parser.add_argument("--size", type=int, help="tasks of the service")
    parser.add_argument(
        "--engine",
        choices=(CODEDEPLOY, *_SEVERAL, *itertools.chain(*_SEVERAL.values())),
        metavar="ENGINE",
        default=CODEDEPLOY,
        help="who deploys; the seeds of ecs try all that AWS does not document, and those of "
        "rolling every shape",
    )
    given = parser.parse_args()
    if given.faults is not None:
        return _one(read(given.faults, KINDS), given.size or 3, given.engine)
    engines = _SEVERAL.get(given.engine, (given.engine,))
    if given.seed is not None:
        engine = engine_of(given.seed, engines)
        return _one(seeded(given.seed, engine), given.size or size_of(given.seed, engine), engine)
    return _all(given.schedules, given.first, given.jobs, engines)


def _one(schedule: Schedule, size: int, engine: str) -> int:
    ran = again(schedule, size, engine)
    if ran.wrong:
        print(page(ran, size, None, engine))
    else:
        print(f"{tell(schedule)}: {ran.ends}, nothing wrong, {ran.calls} calls, {ran.lasted:.0f} s")
    return 1 if ran.wrong else 0


def _all(schedules: int, first: int, jobs: int, engines: tuple[str, ...]) -> int:
    began, whole = time.monotonic(), Tally()
    known = plain(engine=engines[0])
    print(f"{len(known.calls)} calls, {known.lasted:.0f} s without a fault", flush=True)
    with multiprocessing.get_context("fork").Pool(jobs) as pool:
        for name in () if engines[0].endswith(ATTENDED) else _SINGLES:
            found = Tally()
            for part in pool.imap_unordered(
                _part, [(name, engines[0], at, 8 * jobs) for at in range(8 * jobs)]
            ):
                found.merge(part)
            print(f"single {name}: {found.text}", flush=True)
            whole.merge(found)
        seeds = Tally()
        for part in pool.imap_unordered(
            functools.partial(_seeds, engines), _ranges(first, schedules)
        ):
            for each in part.wrong:
                print(each, flush=True)
            seeds.merge(part)
            if seeds.ends.total() % 5_000 < _AT_ONCE:
                print(f"{time.monotonic() - began:.0f} s, seeds: {seeds.text}", flush=True)
        whole.merge(seeds)
    for each in whole.wrong:
        print(each)
    print(f"seeds {first} to {first + schedules - 1}: {seeds.text}")
    print(f"all: {whole.text}; {time.monotonic() - began:.0f} s")
    return 1 if whole.wrong else 0


def _part(which: tuple[str, str, int, int]) -> Tally:
    name, engine, at, parts = which
    return tally(part(_SINGLES[name](engine), at, parts), engine)


def _seeds(engines: tuple[str, ...], which: range) -> Tally:
    return tally_of_seeds(which, engines)


def _ranges(first: int, schedules: int) -> Iterator[range]:
    for at in range(first, first + schedules, _AT_ONCE):
        yield range(at, min(at + _AT_ONCE, first + schedules))


if __name__ == "__main__":
    sys.exit(main())
