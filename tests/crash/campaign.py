"""Which schedules are run, and what is said of one that goes wrong."""

from __future__ import annotations

import functools
import gc
import random
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field

from quorumshift_rehearsal import CODEDEPLOY
from tests.crash.degraded import DEGRADED_ENGINES, DegradedWorld
from tests.crash.faults import APIS, EVENTS, USERS, Fault, Schedule, crowded, read, shuffled, tell
from tests.crash.recording import Call, Recording, reads
from tests.crash.rolling.attended import ATTENDED, AttendedWorld, sick_day
from tests.crash.rolling.world import ROLLING, RollingWorld, own_faults
from tests.crash.world import SERVICE, Ran, World

OF_READS = ("refused", "stale", "strange", "denied", "killed")
"""What is told apart where a call changes nothing: there ``throttled`` is ``refused`` (the client
says the same of both), and a read that is repeated is a read."""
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
DRAINING = Fault(USERS, 0, 240)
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
"""What leads where a run without a fault does not go: a commit that is built, an approval, the
watchdog, the ways back with and without votes on green, a deployment that is refused, one that is
skipped, one that takes the place of another, an execution that events wake."""
RARE_PATHS = (
    "nospace@20+600",
    "stop:deployment@66 outage:raft@66+100",
    "outage:all@66+5000 stop:deploy@66",
)
"""Paths that few calls need: a deployment that fails and is not rolled back, a way back that waits,
the keeper after everybody else has died. Only calls that no other path makes are struck there."""
EVERY_SECONDS = 4.0
"""Between two moments at which something is done or begins."""
OUT = (30.0, 240.0, 3600.0, 3 * 3600.0)


@dataclass(frozen=True, slots=True)
class Plain:
    """A run without any fault. ``lasted``: seconds."""

    recording: Recording
    lasted: float

    @property
    def calls(self) -> tuple[Call, ...]:
        """Those that it makes."""
        return self.recording.calls


def world_of(engine: str) -> type[World]:
    """The kind of world in which this engine deploys."""
    if engine.endswith(ATTENDED):
        return AttendedWorld
    if engine in DEGRADED_ENGINES:
        return DegradedWorld
    return RollingWorld if engine.startswith(ROLLING) else World


@functools.cache
def plain(size: int = 3, engine: str = CODEDEPLOY) -> Plain:
    """It has to go well."""
    world = world_of(engine)(size=size, strict=True, engine=engine)
    ran = world.run()
    assert not ran.wrong, ran
    assert world.first.ended is not None
    assert world.first.ended.at == "Deployed", ran
    return Plain(world.recording(), ran.lasted)


def of_calls(engine: str = CODEDEPLOY) -> Iterator[Schedule]:
    """Every call × everything that can happen to it, as far as it makes a difference."""
    for call in plain(engine=engine).calls:
        for kind in _kinds(call):
            yield (Fault(kind, call.number),)


def of_paths() -> Iterator[Schedule]:
    """The same, for the calls that are made on other paths only. Of what a function asks over and
    over (a poll) the first and the last count."""
    known = {_what(call) for call in plain().calls}
    for path in map(read, PATHS):
        yield from _of_path(path, known)
    for path in map(read, PATHS):
        known |= {_what(call) for call in _made(path).calls}
    for path in map(read, RARE_PATHS):
        yield from _of_path(path, known)
        known |= {_what(call) for call in _made(path).calls}


def _of_path(path: Schedule, known: set[tuple[str, str, str]]) -> Iterator[Schedule]:
    for call in _ends(call for call in _made(path).calls if _what(call) not in known):
        for kind in _kinds(call):
            yield (*path, Fault(kind, call.number))


def struck() -> set[str]:
    """The functions whose calls fail in some run."""
    paths = (_made(read(path)).calls for path in (*PATHS, *RARE_PATHS))
    return {call.by for calls in (plain().calls, *paths) for call in calls}


def known_run(schedule: Schedule, size: int = 3, engine: str = CODEDEPLOY) -> Recording:
    """A run that begins as one with this schedule does."""
    path, engine = schedule[:-1], engine.removesuffix(ATTENDED)
    if engine == CODEDEPLOY and path in map(read, PATHS):
        return _made(path, size)
    if path and path[0].kind in (EVENTS, USERS):
        return _made(path[:1], size, engine)
    return plain(size, engine).recording


def _what(call: Call) -> tuple[str, str, str]:
    return call.by, call.api, call.operation


@functools.cache
def _made(schedule: Schedule, size: int = 3, engine: str = CODEDEPLOY) -> Recording:
    world = world_of(engine)(schedule, size, engine=engine)
    world.run()
    return world.recording()


def _ends(calls: Iterable[Call]) -> Iterator[Call]:
    """The first and the last of each kind, in their order."""
    first: dict[tuple[str, str, str], Call] = {}
    last: dict[tuple[str, str, str], Call] = {}
    for call in calls:
        first.setdefault(_what(call), call)
        last[_what(call)] = call
    both = {call.number: call for call in (*first.values(), *last.values())}
    yield from (both[number] for number in sorted(both))


def _kinds(call: Call) -> tuple[str, ...]:
    if call.api == "raft":
        more = ("stale",) if reads(call.operation) else ("ignored", "lost", "twice")
        return ("refused", "denied", "killed", *more)
    return OF_READS if reads(call.operation) else OF_CHANGES


def of_deeds(engine: str = CODEDEPLOY) -> Iterator[Schedule]:
    """Everything that somebody may do × moments, and once while blue's users drain."""
    for kind in DONE_AT:
        seconds = {"alarm": 30.0, "nospace": 30.0, "freeze": 30.0, "few": 700.0}.get(kind, 0.0)
        for number, at in enumerate(_moments(EVERY_SECONDS, engine)):
            yield (Fault(kind, at, seconds, number % 3 if kind in ("freeze", "few") else 0),)
        for which in range(6):
            yield DRAINING, Fault(kind, DRAINING.seconds - 30, seconds, which)


def of_outages(engine: str = CODEDEPLOY) -> Iterator[Schedule]:
    """Every API, and all at once, out of order × how long × moments."""
    for api in APIS:
        for seconds in OUT:
            for at in _moments(4 * EVERY_SECONDS, engine):
                yield (Fault(f"outage:{api}", at, seconds),)


def _moments(apart: float, engine: str) -> Iterator[float]:
    at = 0.5
    while at < plain(engine=engine).lasted:
        yield at
        at += apart


def seeded(seed: int, engine: str = CODEDEPLOY) -> Schedule:
    """The schedule of a seed. In two of five, events arrive. In three of eleven, the faults
    strike close together while the votes move: faults at any time hardly ever meet there. In one of
    thirteen, they do so while blue's users drain."""
    if engine.endswith(ATTENDED):
        usual = seeded(seed, engine.removesuffix(ATTENDED))
        return sick_day(seed, usual, size_of(seed, engine), engine)
    known = plain(engine=engine)
    if engine.startswith(ROLLING):
        first, last = _votes_move(size_of(seed), engine)
        # Most of that time is the bake, in which nothing moves.
        spans = ((first, first + 45), (first + SERVICE.node_bake_seconds, last), (first, last))
        span = random.Random(seed).choice(spans)
        own = own_faults(seed, *span, may_end_holds=",hold" not in engine)
        others = (
            crowded(seed, *span) if seed % 2 else shuffled(seed, len(known.calls), known.lasted)
        )
        return (*own, *others[len(own) // 2 :])
    events = (Fault(EVENTS, 0),) if seed % 5 < 2 else ()
    if seed % 13 == 0:
        return (DRAINING, *events, *crowded(seed, DRAINING.seconds - 60, DRAINING.seconds + 20))
    if seed % 11 < 3:
        first, last = _votes_move(size_of(seed), engine)
        return (*events, *crowded(seed, first - 3, last + 8))
    return (*events, *shuffled(seed, len(known.calls), known.lasted))


@functools.cache
def _votes_move(size: int, engine: str) -> tuple[float, float]:
    """From when to when, in seconds of a run without a fault."""
    known = plain(size, engine).recording
    steps = [one.at for one in known.calls if one.api == "raft" and not reads(one.operation)]
    if engine.startswith(ROLLING):  # a static membership changes only locks
        steps = [one.at for one in known.calls if one.operation == "update_task_protection"]
    return steps[0] - known.began, steps[-1] - known.began


def size_of(seed: int, engine: str = "") -> int:
    """How many tasks the service has in the run of a seed. The commands take no even number."""
    if engine.endswith(ATTENDED):
        return 5 if seed % 5 == 0 else 3
    if engine in DEGRADED_ENGINES:
        return 5 if seed % 7 == 0 else 3
    return 5 if seed % 7 == 0 else 4 if seed % 3 == 0 else 3


def engine_of(seed: int, engines: Sequence[str]) -> str:
    """Which of these deploys in the run of a seed."""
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
    """One run; see :class:`World`. What it leaves is collected later: there is little of it, and
    looking takes long."""
    gc.disable()
    try:
        return world_of(engine)(
            schedule, size, known=known, alike=alike, engine=engine, shortcuts=shortcuts
        ).run()
    finally:
        gc.enable()


def again(schedule: Schedule, size: int, engine: str = CODEDEPLOY) -> Ran:
    """The very run that the matrix makes of it. Functions that are not called warm no cache, so one
    that calls them all may be a few calls ahead, and strike others."""
    return run(schedule, size, known_run(schedule, size, engine), engine=engine)


def shortest(schedule: Schedule, size: int, engine: str = CODEDEPLOY) -> Schedule:
    """The shortest part of a schedule that goes wrong as well."""
    for at in range(len(schedule)):
        less = schedule[:at] + schedule[at + 1 :]
        if again(less, size, engine).wrong:
            return shortest(less, size, engine)
    return schedule


@dataclass
class Tally:
    """``ends``: how many ended how. ``alike``: how many of them went on as an earlier one had.
    ``wrong``: a page for each run that went wrong."""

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
        """Run one more."""
        known = known_run(schedule, size, engine)
        ran = run(schedule, size, known, alike, engine, shortcuts=seed is not None)
        self.ends[next((end for name, end in ran.ends.items() if "deploy/" in name), "none")] += 1
        self.alike += ran.alike
        self.twins_died += ran.twin_died
        if ran.forced:
            self.forced.append((seed, ran.forced))
        if ran.wrong:
            self.wrong.append(page(ran, size, seed, engine))

    def merge(self, other: Tally) -> None:
        """Both together."""
        self.ends += other.ends
        self.alike += other.alike
        self.twins_died += other.twins_died
        self.forced += other.forced
        self.wrong += other.wrong

    @property
    def text(self) -> str:
        """One line."""
        ends = ", ".join(f"{end} {many:,}" for end, many in self.ends.most_common())
        alike = f" ({self.alike:,} went on alike)" if self.alike else ""
        reasons = Counter(why for _, why in self.forced)
        forced = "".join(f"; {many:,} excused: {why}" for why, many in reasons.most_common())
        died = f"; {self.twins_died:,} do not survive without a guard" * bool(self.twins_died)
        return f"{self.ends.total():,} runs{alike}: {ends}; {len(self.wrong)} wrong{forced}{died}"


def page(ran: Ran, size: int, seed: int | None, engine: str = CODEDEPLOY) -> str:
    """What went wrong, with which faults, and how to see it again."""
    less = shortest(ran.schedule, size, engine)
    which = f"seed {seed}: " if seed is not None else ""
    return "\n".join(
        [
            f"{which}{tell(ran.schedule)}",
            *(f"  {said}" for said in ran.wrong),
            f"  ends: {ran.ends}",
            f"  again: python -m tests.crash --engine {engine} --size {size}"
            f" --faults '{tell(less)}'",
        ]
    )


def part(schedules: Iterable[Schedule], number: int, of: int) -> tuple[Schedule, ...]:
    """One of so many parts. Neighbours stay together: they strike the same function, and many of
    them go on alike."""
    known = tuple(schedules)
    return known[len(known) * number // of : len(known) * (number + 1) // of]


def tally(schedules: Iterable[Schedule], engine: str = CODEDEPLOY) -> Tally:
    """Run these."""
    found, alike = Tally(), dict[str, Ran]()
    for schedule in schedules:
        found.add(schedule, alike=alike if schedule[-1].of_a_call else None, engine=engine)
    return found


def tally_of_seeds(seeds: Iterable[int], engines: Sequence[str] = (CODEDEPLOY,)) -> Tally:
    """Run the schedules of these seeds, with one engine after the other."""
    found = Tally()
    for seed in seeds:
        engine = engine_of(seed, engines)
        found.add(seeded(seed, engine), size_of(seed, engine), seed, engine=engine)
    return found
