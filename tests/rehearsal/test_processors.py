"""How busy the machine was."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorumshift.cli.main import parser
from quorumshift_rehearsal.command import arguments
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.processors import Processors, free_processors
from quorumshift_rehearsal.samples import SNAKETRON


def test_all_but_waiting_counts_and_a_guest_only_once(tmp_path: Path) -> None:
    stat = tmp_path / "stat"
    stat.write_text("cpu  900 0 100 5000 10 0 0 0 0 0\ncpu0 900 0 100 5000 10 0 0 0 0 0\n")
    processors = Processors(stat)
    assert processors.busy_percent() == 0
    stat.write_text("cpu  950 5 110 5020 15 2 3 5 40 0\n")
    assert processors.busy_percent() == 75


@pytest.mark.parametrize(
    ("asked", "free", "rate"),
    [
        ("", 2.0, 200),
        ("", 64.0, 200),
        ("", 0.75, 100),
        ("", 0.0, 25),
        ("--nodes 7", 2.0, 50),
        ("--nodes 7", 16.0, 200),
        ("--service pysyncobj", 16.0, 50),
        ("--nodes 7 --rate 400", 0.0, 400),
    ],
)
def test_the_load_suits_the_machine_unless_it_is_given(
    monkeypatch: pytest.MonkeyPatch, asked: str, free: float, rate: int
) -> None:
    monkeypatch.setattr(arguments, "free_processors", lambda: free)
    assert arguments.scale_of(parser().parse_args(["rehearse", *asked.split()]))["rate"] == rate


@pytest.mark.parametrize(
    ("asked", "crowd"), [("", (150, 25)), ("--rate 100", (300, 50)), ("--players 9", (9, 50))]
)
def test_players_shrink_with_a_rate_that_was_chosen(
    monkeypatch: pytest.MonkeyPatch, asked: str, crowd: tuple[int, int]
) -> None:
    monkeypatch.setattr(arguments, "free_processors", lambda: 0.75)
    scale = arguments.scale_of(parser().parse_args(["rehearse", *asked.split()]))
    assert Options(**scale, fault=None).crowd(SNAKETRON) == crowd


def test_a_containers_quota_counts(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(Processors, "busy_percent", lambda _: 0)
    monkeypatch.setattr("quorumshift_rehearsal.processors._SAMPLE_SECONDS", 0)
    limit = tmp_path / "cpu.max"
    for text, is_limited in (("50000 100000\n", True), ("max 100000\n", False)):
        limit.write_text(text)
        assert (free_processors(limit) == 0.5) is is_limited
