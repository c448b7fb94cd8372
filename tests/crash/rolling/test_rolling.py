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
