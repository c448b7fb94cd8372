"""TODO"""

from __future__ import annotations

from tests.crash.campaign import run
from tests.crash.faults import read
from tests.crash.rolling.attended import AttendedWorld
from tests.crash.rolling.world import KINDS


def day(engine, faults, size=3):
    world = AttendedWorld(read(faults, KINDS), size, engine=f"rolling:{engine},attended")
    return world, world.run()


def ends(engine: str, faults: str = "", size: int = 3) -> list[str]:
    """How the executions of ``deploy`` end in a run in which nothing is wrong."""
    ran = run(read(faults, KINDS), size, engine=f"rolling:{engine.removeprefix('rolling:')}")
    assert (ran.wrong, ran.forced) == ((), "")
    return [end for name, end in ran.ends.items() if name.startswith("deploy/")]
