"""The tables beside the peers say what was seen, and make no figure up."""

from __future__ import annotations

from pathlib import Path

from benchmarks.peers.report import Measured, Reaction, report
from benchmarks.peers.tools import OURS, fetch_action


def measured(stop_to_home: float, *others: Reaction) -> Measured:
    ours = [Reaction(OURS, delay, 0, 10) for delay in (1, 3)]
    back = [Reaction("slow", 1, 255, 1)]
    return Measured("e", [*ours, *others], back, {"slow": "goes on"}, [9], [9], [stop_to_home], [1])


def test_only_a_tool_that_waited_for_the_end_has_a_delay() -> None:
    slow = [Reaction("slow", delay, 0, 5) for delay in (9, 3)]
    found = measured(10, *slow, Reaction("early", -70, 0, 1), Reaction("never", None, None, 20))
    text = report(found, measured(8), "", "make").text
    assert "| slow | 2 | 6.0 / 9.0 | 3.00 | 5 | 0.50 | 0 / 255 | goes on |" in text
    assert "| early | 1 | 1 ended before the deployment, by up to 70 s | – |" in text
    assert "| never | 1 | 1 did not end | – |" in text


def test_the_way_back_with_ecs_is_held_to_its_goal() -> None:
    assert report(measured(10), measured(8), "", "make").missed == ()
    assert "0.81 of CodeDeploy's" in report(measured(10), measured(8.1), "", "make").missed[0]


def test_an_action_that_cannot_be_had_is_named(tmp_path: Path) -> None:
    why = fetch_action(str(tmp_path / "nowhere"), tmp_path)
    assert "Not measured: amazon-ecs" in report(measured(1), measured(1), why, "make").text
