"""The goal of the comparison with other tools."""

from __future__ import annotations

from benchmarks.peers.report import Measured, Reaction, report
from benchmarks.peers.tools import OURS


def measured(stop_to_home: float, *others: Reaction) -> Measured:
    ours = [Reaction(OURS, delay, 0, 10) for delay in (1, 3)]
    back = [Reaction("slow", 1, 255, 1)]
    return Measured("e", [*ours, *others], back, {"slow": "goes on"}, [9], [9], [stop_to_home], [1])


def test_the_way_back_with_ecs_is_held_to_its_goal() -> None:
    assert report(measured(10), measured(8), "", "make").missed == ()
    assert "0.81 of CodeDeploy's" in report(measured(10), measured(8.1), "", "make").missed[0]
