"""Generates the crash matrix's fault schedules, runs them, and reports the ones that fail.

``faults.py`` explains the notation: ``alarm@60+30`` fires an alarm at second 60, for 30 seconds.
"""

import functools
import gc
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field

from quorumshift_rehearsal import CODEDEPLOY, ROLLING
from tests.crash.degraded import DEGRADED_ENGINES, DegradedWorld
from tests.crash.faults import APIS, EVENTS, USERS, Fault, Schedule, crowded, read, shuffled, tell
from tests.crash.recording import Call, Recording, reads
from tests.crash.world import Ran, World
from tests.guard_harness import import_guard_harness

ATTENDED = ",attended"
"""The suffix of a rolling engine whose scenarios have a simulated operator."""
OF_READS = ("refused", "stale", "strange", "denied", "killed")
"""The faults that have distinct effects on a read. The client reports ``throttled`` in the same way
as ``refused``, and repeating a read changes nothing."""
OF_CHANGES = ("refused", "slow", "lost", "throttled", "twice", "denied", "killed")
DONE_AT = (
    "stop:deploy",
    "stop:handover",
    "stop:deployment",
    "second",
    "skip",
    "replace",
    "scaleIn",
    "scaleOut",
    "task",
    "reused",
    "nospace",
    "alarm",
    "freeze",
    "few",
)
"""The external faults that are injected at regular times throughout a deployment."""
DRAINING = Fault(USERS, 0, 240)
"""Keeps users connected to blue for the first 240 seconds."""
PATHS = (
    "build@0",
    "build@0 stop:deploy@8",
    "approve@40",
    "stop:deploy@80",
    "alarm@60+30",
    "alarm@80+30",
    "second@60",
    "skip@60",
    "replace@60",
    "events@0",
)
"""Schedules that reach code which a fault-free run doesn't: a build, an approval, the watchdog,
rollbacks with and without green voters, refused, skipped and replacing deployments, and an
execution that events wake."""
RARE_PATHS = (
    "nospace@20+600",
    "stop:deployment@66 outage:raft@66+100",
    "outage:all@66+5000 stop:deploy@66",
)
"""Schedules that reach a few more calls: a deployment that fails without a rollback, a reverse
handover that waits, and cleanup by the periodic reconciler after everything else has died. They get
faults only in the calls that no other path makes."""
EVERY_SECONDS = 4.0
"""The interval between the times at which an external fault is tried."""
OUT = (30.0, 240.0, 3600.0, 3 * 3600.0)
"""The outage durations to try, in seconds."""


@dataclass(frozen=True, slots=True)
class Plain:
    """A fault-free run. ``lasted`` is its duration in seconds."""

    recording: Recording
    lasted: float

    @property
    def calls(self) -> tuple[Call, ...]:
        return self.recording.calls


def world_of(engine: str) -> type[World]:
    """Return the simulation class for this engine."""
    if engine.startswith(ROLLING):
        return import_guard_harness("crash.campaign").world_of(engine)
    return DegradedWorld if engine in DEGRADED_ENGINES else World


@functools.cache
def plain(size: int = 3, engine: str = CODEDEPLOY) -> Plain:
    """Record a fault-free run, and assert that it deploys without violating an invariant."""
    world = world_of(engine)(size=size, strict=True, engine=engine)
    result = world.run()
    assert not result.wrong, result
    assert world.first.ended is not None
    assert world.first.ended.at == "Deployed", result
    return Plain(world.recording(), result.lasted)


def of_calls(engine: str = CODEDEPLOY) -> Iterator[Schedule]:
    """Yield a schedule for each distinct fault of each call in a fault-free run."""
    for call in plain(engine=engine).calls:
        for kind in _list_fault_kinds(call):
            yield (Fault(kind, call.number),)


def of_paths() -> Iterator[Schedule]:
    """Yield call faults for the calls that only ``PATHS`` and ``RARE_PATHS`` reach. If a function
    repeats a call, as in a poll, only the first and the last get faults."""
    covered = {_identify_call(call) for call in plain().calls}
    for path in map(read, PATHS):
        yield from _generate_path_faults(path, covered)
    for path in map(read, PATHS):
        covered |= {_identify_call(call) for call in _record_run(path).calls}
    for path in map(read, RARE_PATHS):
        yield from _generate_path_faults(path, covered)
        covered |= {_identify_call(call) for call in _record_run(path).calls}


def _generate_path_faults(path: Schedule, covered: set[tuple[str, str, str]]) -> Iterator[Schedule]:
    for call in _keep_first_and_last(
        call for call in _record_run(path).calls if _identify_call(call) not in covered
    ):
        for kind in _list_fault_kinds(call):
            yield (*path, Fault(kind, call.number))


def struck() -> set[str]:
    """Return the names of the Lambda functions into whose calls the matrix injects faults."""
    paths = (_record_run(read(path)).calls for path in (*PATHS, *RARE_PATHS))
    return {call.by for calls in (plain().calls, *paths) for call in calls}


def known_run(schedule: Schedule, size: int = 3, engine: str = CODEDEPLOY) -> Recording:
    """Return a recording that matches the start of a run with this schedule, for replaying."""
    path, engine = schedule[:-1], engine.removesuffix(ATTENDED)
    if engine == CODEDEPLOY and path in map(read, PATHS):
        return _record_run(path, size)
    if path and path[0].kind in (EVENTS, USERS):
        return _record_run(path[:1], size, engine)
    return plain(size, engine).recording


def _identify_call(call: Call) -> tuple[str, str, str]:
    return call.by, call.api, call.operation


@functools.cache
def _record_run(schedule: Schedule, size: int = 3, engine: str = CODEDEPLOY) -> Recording:
    world = world_of(engine)(schedule, size, engine=engine)
    world.run()
    return world.recording()


def _keep_first_and_last(calls: Iterable[Call]) -> Iterator[Call]:
    """Yield each function's first and last call of each operation, in call order."""
    first: dict[tuple[str, str, str], Call] = {}
    last: dict[tuple[str, str, str], Call] = {}
    for call in calls:
        first.setdefault(_identify_call(call), call)
        last[_identify_call(call)] = call
    both = {call.number: call for call in (*first.values(), *last.values())}
    yield from (both[number] for number in sorted(both))


def _list_fault_kinds(call: Call) -> tuple[str, ...]:
    if call.api == "raft":
        more = ("stale",) if reads(call.operation) else ("ignored", "lost", "twice")
        return ("refused", "denied", "killed", *more)
    return OF_READS if reads(call.operation) else OF_CHANGES


def of_deeds(engine: str = CODEDEPLOY) -> Iterator[Schedule]:
    """Yield each external fault at regular times in a deployment, and during connection
    draining."""
    for kind in DONE_AT:
        seconds = {"alarm": 30.0, "nospace": 30.0, "freeze": 30.0, "few": 700.0}.get(kind, 0.0)
        for number, at in enumerate(_generate_fault_times(EVERY_SECONDS, engine)):
            yield (Fault(kind, at, seconds, number % 3 if kind in ("freeze", "few") else 0),)
        for which in range(6):
            yield DRAINING, Fault(kind, DRAINING.seconds - 30, seconds, which)


def of_outages(engine: str = CODEDEPLOY) -> Iterator[Schedule]:
    """Yield an outage of each API, and of all of AWS, for each duration and start time."""
    for api in APIS:
        for seconds in OUT:
            for at in _generate_fault_times(4 * EVERY_SECONDS, engine):
                yield (Fault(f"outage:{api}", at, seconds),)


def _generate_fault_times(interval: float, engine: str) -> Iterator[float]:
    at = 0.5
    while at < plain(engine=engine).lasted:
        yield at
        at += interval


def seeded(seed: int, engine: str = CODEDEPLOY) -> Schedule:
    """Return the random schedule for a seed.

    For blue/green, events are delivered in two of five seeds. Three of eleven seeds concentrate
    their faults in the handover, where evenly spread faults would rarely coincide. One of thirteen
    concentrates them in connection draining.
    """
    if engine.startswith(ROLLING):
        return import_guard_harness("crash.campaign").seeded(seed, engine)
    baseline = plain(engine=engine)
    events = (Fault(EVENTS, 0),) if seed % 5 < 2 else ()
    if seed % 13 == 0:
        return (DRAINING, *events, *crowded(seed, DRAINING.seconds - 60, DRAINING.seconds + 20))
    if seed % 11 < 3:
        first, last = _find_handover_span(size_of(seed), engine)
        return (*events, *crowded(seed, first - 3, last + 8))
    return (*events, *shuffled(seed, len(baseline.calls), baseline.lasted))


@functools.cache
def _find_handover_span(size: int, engine: str) -> tuple[float, float]:
    """Return the seconds at which a fault-free run starts and finishes replacing voters."""
    recording = plain(size, engine).recording
    steps = [
        call.at for call in recording.calls if call.api == "raft" and not reads(call.operation)
    ]
    return steps[0] - recording.began, steps[-1] - recording.began


def size_of(seed: int, engine: str = "") -> int:
    """Return the service's task count for a seed. Attended runs get odd counts, because the
    commands reject even ones."""
    if engine.endswith(ATTENDED):
        return 5 if seed % 5 == 0 else 3
    if engine in DEGRADED_ENGINES:
        return 5 if seed % 7 == 0 else 3
    return 5 if seed % 7 == 0 else 4 if seed % 3 == 0 else 3


def engine_of(seed: int, engines: Sequence[str]) -> str:
    """Choose one of the engines for a seed."""
    return engines[seed % len(engines)]


def run(
    schedule: Schedule,
    size: int = 3,
    known: Recording | None = None,
    alike: dict[str, Ran] | None = None,
    engine: str = CODEDEPLOY,
    *,
    shortcuts: bool = False,
) -> Ran:
    """Run one schedule. :class:`World` describes the arguments.

    Garbage collection is paused meanwhile, because it's slow and a run leaves little garbage.
    """
    gc.disable()
    try:
        return world_of(engine)(
            schedule, size, known=known, alike=alike, engine=engine, shortcuts=shortcuts
        ).run()
    finally:
        gc.enable()


def again(schedule: Schedule, size: int, engine: str = CODEDEPLOY) -> Ran:
    """Run a schedule exactly as the matrix does, by replaying its start from a recording.

    Replayed functions don't warm any caches. A run without the recording can therefore be a few
    calls ahead, so that the same fault hits a different call.
    """
    return run(schedule, size, known_run(schedule, size, engine), engine=engine)


def shortest(schedule: Schedule, size: int, engine: str = CODEDEPLOY) -> Schedule:
    """Remove faults from a failing schedule for as long as it still fails."""
    for index in range(len(schedule)):
        reduced = schedule[:index] + schedule[index + 1 :]
        if again(reduced, size, engine).wrong:
            return shortest(reduced, size, engine)
    return schedule


@dataclass
class Tally:
    """The combined results of many runs.

    ``ends``: the number of runs, by the final state of their first ``deploy`` execution.
    ``alike``: how many runs ended early, because they were equivalent to an earlier one.
    ``twins_died``: how many scenarios end without a quorum when they run without a guard.
    ``wrong``: a report for each run that violated an invariant.
    """

    ends: Counter[str] = field(default_factory=Counter)
    alike: int = 0
    twins_died: int = 0
    forced: list[tuple[int | None, str]] = field(default_factory=list)
    """The seed and the reason of each run that lost a quorum which no guard could have kept."""
    wrong: list[str] = field(default_factory=list)

    def add(
        self,
        schedule: Schedule,
        size: int = 3,
        seed: int | None = None,
        alike: dict[str, Ran] | None = None,
        engine: str = CODEDEPLOY,
    ) -> None:
        """Run a schedule, and count its result."""
        recording = known_run(schedule, size, engine)
        result = run(schedule, size, recording, alike, engine, shortcuts=seed is not None)
        self.ends[
            next((end for name, end in result.ends.items() if "deploy/" in name), "none")
        ] += 1
        self.alike += result.alike
        self.twins_died += result.twin_died
        if result.forced:
            self.forced.append((seed, result.forced))
        if result.wrong:
            self.wrong.append(page(result, size, seed, engine))

    def merge(self, other: Tally) -> None:
        """Add the other tally's results to this one."""
        self.ends += other.ends
        self.alike += other.alike
        self.twins_died += other.twins_died
        self.forced += other.forced
        self.wrong += other.wrong

    @property
    def text(self) -> str:
        """A one-line summary."""
        ends = ", ".join(f"{end} {count:,}" for end, count in self.ends.most_common())
        alike = f" ({self.alike:,} went on alike)" if self.alike else ""
        reasons = Counter(reason for _, reason in self.forced)
        forced = "".join(
            f"; {count:,} excused: {reason}" for reason, count in reasons.most_common()
        )
        died = f"; {self.twins_died:,} do not survive without a guard" * bool(self.twins_died)
        return f"{self.ends.total():,} runs{alike}: {ends}; {len(self.wrong)} wrong{forced}{died}"


def page(result: Ran, size: int, seed: int | None, engine: str = CODEDEPLOY) -> str:
    """Format a failed run's faults and violations, with a command that reproduces the failure."""
    reduced = shortest(result.schedule, size, engine)
    prefix = f"seed {seed}: " if seed is not None else ""
    return "\n".join(
        [
            f"{prefix}{tell(result.schedule)}",
            *(f"  {violation}" for violation in result.wrong),
            f"  ends: {result.ends}",
            f"  again: python -m tests.crash --engine {engine} --size {size}"
            f" --faults '{tell(reduced)}'",
        ]
    )


def part(schedules: Iterable[Schedule], number: int, of: int) -> tuple[Schedule, ...]:
    """Split the schedules into ``of`` parts, and return part ``number``. Neighbours stay together,
    because they hit the same function and are often equivalent."""
    all_schedules = tuple(schedules)
    return all_schedules[
        len(all_schedules) * number // of : len(all_schedules) * (number + 1) // of
    ]


def tally(schedules: Iterable[Schedule], engine: str = CODEDEPLOY) -> Tally:
    """Run the schedules, and return their combined results."""
    results, alike = Tally(), dict[str, Ran]()
    for schedule in schedules:
        results.add(schedule, alike=alike if schedule[-1].of_a_call else None, engine=engine)
    return results


def tally_of_seeds(seeds: Iterable[int], engines: Sequence[str] = (CODEDEPLOY,)) -> Tally:
    """Run the random schedule of each seed, rotating through the engines."""
    results = Tally()
    for seed in seeds:
        engine = engine_of(seed, engines)
        results.add(seeded(seed, engine), size_of(seed, engine), seed, engine=engine)
    return results
