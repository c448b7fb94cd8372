"""Tests the progress views of a running rehearsal.

``LogView`` prints lines, ``Terminal`` redraws a live screen, and ``KeepRunningView`` prints the
events of a rehearsal that's kept running. Players are simulated game clients with long-lived
connections.
"""

import io
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from rich.console import Console

from awsstage.core.block import take_block
from awsstage.core.world import World
from quorumshift_rehearsal.load import LoadSnapshot
from quorumshift_rehearsal.players import PlayersSnapshot
from quorumshift_rehearsal.views.live import KeepRunningView, LogView
from quorumshift_rehearsal.views.terminal import Terminal
from tests.rehearsal.fleet import until

# The arguments start with the time, total requests, failed requests, p50 and p99.
LOAD = LoadSnapshot(5.0, 1234, 0, 3.5, 12.25, 200.0, {"1": 100}, None, 1.7e9, ())
PLAYERS = PlayersSnapshot(
    at=5.0,
    began=1.7e9,
    count=300,
    connected=299,
    versions={"1": 210, "2": 91},
    nodes={"127.71.1.10": 210, "127.71.1.13": 91},
    told=80,  # graceful reconnects
    broken=2,  # reconnects after a dropped connection
    left=10,
    longest_gap_seconds=0.25,
    long_gaps=0,
    sent=250,
    acknowledged=249,
    nacked=0,
    waiting=1,
    last_error=None,
)
PLAYERS_SUMMARY = "299 of 300 connected (210 blue, 91 green), 82 reconnects, longest gap 0.25 s"


def make_fake_rehearsal(world: World, *, players: bool) -> Any:
    """Return an object with only the attributes that a view reads."""
    return SimpleNamespace(
        configuration=SimpleNamespace(is_blue_green=True),
        world=world,
        observer=None,
        load=SimpleNamespace(latest=lambda: LOAD),
        players=SimpleNamespace(latest=lambda: PLAYERS) if players else None,
    )


@pytest.fixture
def world(tmp_path: Path) -> Any:
    world = World(block=take_block(), speed=60.0, directory=tmp_path)
    yield world
    world.processes.close()
    world.block.lock.close()


@pytest.mark.parametrize("players", [True, False])
def test_log_prints_load_and_player_statistics_periodically(
    world: World, players: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(LogView, "EVERY_SECONDS", 0.05)
    stream = io.StringIO()
    log = LogView(make_fake_rehearsal(world, players=players), stream)
    until(lambda: stream.getvalue().count("load") > 2)
    log.close()
    lines = [line.partition(" s  ")[2] for line in stream.getvalue().splitlines()]
    assert lines[0] == "load        1,234 requests, 0 failed, p99 12.2 ms"
    assert (f"players     {PLAYERS_SUMMARY}" in lines) is players


@pytest.mark.parametrize("players", [True, False])
def test_live_screen_shows_player_statistics_only_if_there_are_players(
    world: World, players: bool
) -> None:
    stream = io.StringIO()
    terminal = Terminal(make_fake_rehearsal(world, players=players), stream)
    terminal.close()
    console = Console(file=io.StringIO(), width=120, record=True)
    console.print(terminal._render())
    text = console.export_text()
    assert "1,234 requests, 0 failed" in text
    assert (f"players   {PLAYERS_SUMMARY}" in text) is players


def test_kept_rehearsal_prints_full_notifications_and_errors_until_closed(world: World) -> None:
    stream = io.StringIO()
    kept = KeepRunningView(make_fake_rehearsal(world, players=False), stream)
    world.events.say("notification", "sample: started", message="app:2 is deployed.\nNext: watch")
    world.events.say("load", "nobody needs this")
    world.events.say("error", "ecs:RunTask is not part of the rehearsal")
    kept.close()
    world.events.say("error", "too late")
    lines = [line.partition(" s  ")[2] or line.strip() for line in stream.getvalue().splitlines()]
    assert lines == [
        "message     sample: started",
        "app:2 is deployed.",
        "Next: watch",
        "ERROR       ecs:RunTask is not part of the rehearsal",
    ]
