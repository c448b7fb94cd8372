"""Runs a rolling scenario from an engine string and a fault schedule (see ``world.py``)."""

from guard_tests.crash.attended import AttendedWorld
from guard_tests.crash.world import KINDS
from tests.crash.campaign import run
from tests.crash.faults import read


def day(engine, faults, size=3):
    """Run a scenario with an operator (see ``attended.py``). Return the world and the result."""
    world = AttendedWorld(read(faults, KINDS), size, engine=f"rolling:{engine},attended")
    return world, world.run()


def ends(engine: str, faults: str = "", size: int = 3) -> list[str]:
    """Run a scenario, and return the final state of each ``deploy`` execution.

    Fail if an invariant is violated, or if the run needs a known exception.
    """
    result = run(read(faults, KINDS), size, engine=f"rolling:{engine.removeprefix('rolling:')}")
    assert (result.wrong, result.forced) == ((), "")
    return [end for name, end in result.ends.items() if name.startswith("deploy/")]
