"""The guard's engines and random schedules, for ``tests/crash/campaign.py`` and ``make soak``."""

import functools
import random

from guard_tests.crash.attended import EVERY_SHAPE, AttendedWorld, sick_day
from guard_tests.crash.world import (
    DECLARED_ENGINES,
    ROLLING,
    ROLLING_ENGINES,
    SHAPES_AND_ANSWERS,
    RollingWorld,
    own_faults,
)
from tests.crash.campaign import ATTENDED, plain, size_of
from tests.crash.faults import Schedule, crowded, shuffled
from tests.crash.world import SERVICE

ENGINE_GROUPS = {
    ROLLING: ROLLING_ENGINES,
    "declared": (*DECLARED_ENGINES, *SHAPES_AND_ANSWERS),
    "attended": EVERY_SHAPE,
}


def world_of(engine: str) -> type[RollingWorld]:
    """Return the simulation class for this engine."""
    return AttendedWorld if engine.endswith(ATTENDED) else RollingWorld


def seeded(seed: int, engine: str) -> Schedule:
    """Return the random schedule for a seed."""
    if engine.endswith(ATTENDED):
        usual = seeded(seed, engine.removesuffix(ATTENDED))
        return sick_day(seed, usual, size_of(seed, engine), engine)
    baseline = plain(engine=engine)
    first, last = _find_replacement_span(size_of(seed), engine)
    # Most of that time is the bake, in which nothing moves.
    spans = ((first, first + 45), (first + SERVICE.node_bake_seconds, last), (first, last))
    span = random.Random(seed).choice(spans)
    own = own_faults(seed, *span, may_end_holds=",hold" not in engine)
    others = (
        crowded(seed, *span) if seed % 2 else shuffled(seed, len(baseline.calls), baseline.lasted)
    )
    return (*own, *others[len(own) // 2 :])


@functools.cache
def _find_replacement_span(size: int, engine: str) -> tuple[float, float]:
    """Return the seconds at which a fault-free run first and last changes a lock."""
    recording = plain(size, engine).recording
    steps = [call.at for call in recording.calls if call.operation == "update_task_protection"]
    return steps[0] - recording.began, steps[-1] - recording.began
