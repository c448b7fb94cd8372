"""The crash matrix for servers whose new nodes become voters by themselves."""

from __future__ import annotations

import pytest

from quorumshift.domain.handover.rolling import _Cluster
from tests.crash.campaign import run, tally_of_seeds
from tests.crash.faults import read
from tests.crash.rolling.scheduler import BAD, JOINING
from tests.crash.rolling.test_rolling import ends
from tests.crash.rolling.world import KINDS

pytestmark = pytest.mark.slow
ENGINES = tuple(f"rolling:{shape}{who}" for shape in JOINING for who in ("", ",outside"))


@pytest.mark.parametrize("engine", ENGINES)
def test_without_a_fault_one_execution_deploys(engine):
    assert ends(engine) == ends(engine, size=5) == ["Deployed"]


@pytest.mark.parametrize("bad", BAD)
@pytest.mark.parametrize("shape", JOINING)
def test_a_bad_version_of_ours_is_rolled_back_and_another_one_is_held(shape, bad):
    assert ends(shape, f"{bad}@0") == ["RolledBack"]
    assert ends(f"{shape},outside", f"{bad}@0") == ["Failed"]


def test_a_held_version_that_keeps_crashing_costs_the_quorum_unless_the_dead_are_removed(
    monkeypatch,
):
    monkeypatch.setattr(_Cluster, "remove_dead", lambda self: None)
    assert "quorum" in run(read("bad:crashes@0", KINDS), engine="rolling:joining,outside").kinds


def test_schedules_of_several_end_safely():
    found = tally_of_seeds(range(24), ENGINES)
    assert not found.wrong, "\n".join(found.wrong)
