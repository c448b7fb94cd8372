"""The crash matrix for rolling deployments. ``make soak ARGS='--engine rolling'`` runs more."""

from __future__ import annotations

import pytest

from tests.crash.campaign import run
from tests.crash.faults import read
from tests.crash.rolling.scheduler import BAD, SHAPES
from tests.crash.rolling.world import KINDS, ROLLING_ENGINES


def ends(engine: str, faults: str = "", size: int = 3) -> list[str]:
    """How the executions of ``deploy`` end in a run in which nothing is wrong."""
    ran = run(read(faults, KINDS), size, engine=f"rolling:{engine.removeprefix('rolling:')}")
    assert ran.wrong == ()
    return [end for name, end in ran.ends.items() if name.startswith("deploy/")]


@pytest.mark.parametrize("size", [3, pytest.param(5, marks=pytest.mark.slow)])
@pytest.mark.parametrize("engine", ROLLING_ENGINES)
def test_without_a_fault_one_execution_deploys(engine, size):
    assert ends(engine, size=size) == ["Deployed"]


@pytest.mark.slow
@pytest.mark.parametrize("bad", BAD)
@pytest.mark.parametrize("shape", SHAPES)
def test_a_bad_version_of_ours_is_rolled_back_and_another_one_is_held(shape, bad):
    assert ends(shape, f"{bad}@0") == ["RolledBack"]
    assert ends(f"{shape},outside", f"{bad}@0") == ["Failed"]


FOUND = {
    "a hold that begins before a release leaves no voter unlocked": (
        ("each,outside", 3, "skip@46.9 stop:deploy@47.9", ["ABORTED", "Skipped"])
    ),
    "a hold that begins with four voters undoes the swap": (
        ("each,outside,deaf", 3, "denied@904 outage:all@75.4+10657.6", ["Failed"])
    ),
    "a rollback of one service is not called a rollback of all": (
        ("static,outside", 3, "stop:deployment@74.3", ["Failed"])
    ),
    "no node is replaced while ECS protects too few tasks": (
        ("double,deaf", 3, "few@19.1+152.2#1 scaleOut@36.8", ["Deployed"])
    ),
    "what follows ECS's rollback names the revision that comes back": (
        (
            "each-stop-first,outside",
            3,
            "bad:crashes@52.9 breaker@0 revert@152",
            ["Failed", "Deployed"],
        )
    ),
    "a superseded deployment excuses no alarm": (
        ("double,deaf", 3, "update@21 alarm@100+900", ["RolledBack", "Failed"])
    ),
    "a deployment during a rollback is followed, not held": (
        ("stop-first", 3, "bad:alarm@0 update@70", ["RolledBack", "Deployed"])
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("case", FOUND)
def test_what_the_matrix_has_found(case):
    engine, size, faults, expected = FOUND[case]
    assert ends(engine, faults, size) == expected
