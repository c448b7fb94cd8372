"""Tests a rehearsal's CPU usage measurement, and the size of its default load."""

from pathlib import Path

import pytest

from quorumshift.cli.main import build_parser
from quorumshift_rehearsal.command import arguments
from quorumshift_rehearsal.cpu_usage import CpuMeter
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.samples import SNAKETRON


def test_busy_percent_excludes_idle_time_and_respects_cpu_affinity_and_quota(
    tmp_path: Path, monkeypatch
) -> None:
    """In this fake ``/proc/stat``, cpu1 spends 25 of 100 ticks idle or waiting for I/O."""
    monkeypatch.setattr("os.sched_getaffinity", lambda _: {1})
    monkeypatch.setattr("quorumshift_rehearsal.cpu_usage.cpu_quota", lambda: 4)
    stat = tmp_path / "stat"
    stat.write_text("cpu0 0 0 0 0 0 0 0 0 0 0\ncpu1 900 0 100 5000 10 0 0 0 0 0\n")
    processors = CpuMeter(stat)
    assert processors.busy_percent() == 0
    stat.write_text("cpu0 0 0 0 100 0 0 0 0 0 0\ncpu1 950 5 110 5020 15 2 3 5 40 0\n")
    assert processors.busy_percent() == 75
    monkeypatch.setattr("quorumshift_rehearsal.cpu_usage.cpu_quota", lambda: 0.75)
    assert processors.busy_percent() == 100


@pytest.mark.parametrize(
    ("asked", "rate", "crowd"),
    [
        # The full load is 300 players and 50 commands per second, from a rate of 200. A lower rate
        # scales both down, unless --players is set.
        ("", 25, (38, 6.25)),
        ("--rate 100", 100, (150, 25)),
        ("--rate 400", 400, (300, 50)),
        ("--players 9", 25, (9, 50)),
    ],
)
def test_load_is_light_by_default_and_follows_the_rate_and_players_options(
    asked, rate, crowd
) -> None:
    """``crowd`` is the number of simulated players and their total commands per second."""
    scale = arguments.resolve_common_options(
        build_parser().parse_args(["rehearse", *asked.split()])
    )
    options = Options(**scale, fault=None)
    assert (options.rate, options.choose_player_load(SNAKETRON)) == (rate, crowd)
