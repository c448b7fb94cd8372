"""Tests the simulated WebSocket players of a SnakeTron rehearsal, and their statistics.

A *gap* is a period in which a player has no connection. ``tally.opened(1, "2", "g", 5.0, cause)``
records that player 1 connected to version 2 on node g at second 5. ``told`` counts reconnects that
the server requested, and ``broken`` counts those after a failure.

A *long gap* exceeds one second. ``wanted`` means that the player chose to disconnect.
``finish(quorum=False)`` tolerates commands that can't be read back.
"""

import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from awsstage.core.block import take_block
from awsstage.core.world import World
from quorumshift_rehearsal.counting.read_back import value_for_key
from quorumshift_rehearsal.players import RESPONSE_TIMEOUT_SECONDS, Players, PlayersResult
from quorumshift_rehearsal.players.tally import ReconnectCause, Tally
from quorumshift_rehearsal.reporting import ReporterFailed
from tests.rehearsal.fleet import until
from tests.rehearsal.snaketron.fake_game_server import FakeGameServer

FOR_EVER = (600.0, 600.0)

# The counts


@pytest.mark.slow
def test_a_gap_is_the_time_without_any_connection() -> None:
    tally = Tally(2, 0.0)
    tally.opened(1, "1", "a", 0.0, None)
    tally.opened(2, "1", "a", 0.0, None)
    tally.opened(1, "2", "g", 5.0, ReconnectCause.TOLD)
    tally.closed(1, "1", "a", 5.5, wanted=False)
    snapshot = tally.snapshot(6.0, 0)
    assert (snapshot.longest_gap_seconds, snapshot.told, snapshot.connected) == (0.0, 1, 2)
    assert (snapshot.versions, snapshot.nodes) == ({"1": 1, "2": 1}, {"a": 1, "g": 1})

    tally.closed(2, "1", "a", 7.0, wanted=False)
    assert tally.snapshot(7.5, 0).longest_gap_seconds == 0.5
    running = tally.snapshot(8.25, 0)
    assert (running.longest_gap_seconds, running.long_gaps, running.connected) == (1.25, 1, 1)
    tally.opened(2, "2", "g", 9.5, ReconnectCause.BROKEN)
    tally.closed(1, "2", "g", 10.0, wanted=False)
    tally.opened(1, "2", "g", 10.25, ReconnectCause.BROKEN)
    snapshot = tally.snapshot(20.0, 0)
    assert (
        snapshot.longest_gap_seconds,
        snapshot.long_gaps,
        snapshot.broken,
        snapshot.reconnects,
    ) == (
        2.5,
        1,
        2,
        3,
    )


def test_player_that_leaves_the_game_causes_no_gap() -> None:
    tally = Tally(2, 0.0)
    tally.opened(1, "1", "a", 0.0, None)
    tally.gone(1)
    tally.closed(1, "1", "a", 1.0, wanted=True)
    tally.opened(2, "1", "a", 1.0, None)
    tally.closed(2, "1", "a", 2.0, wanted=False)
    tally.gone(2)
    snapshot = tally.snapshot(9.0, 0)
    assert (snapshot.left, snapshot.longest_gap_seconds, snapshot.connected, snapshot.versions) == (
        2,
        0.0,
        0,
        {},
    )


# Against a server that misbehaves


@pytest.fixture
def world(tmp_path: Path) -> Iterator[World]:
    world = World(block=take_block(), speed=60.0, directory=tmp_path)
    yield world
    world.processes.close()
    world.block.lock.close()


@pytest.fixture
def arcade(world: World) -> Iterator[FakeGameServer]:
    """A fake game server. Its ``spoil`` function picks a fault for each command."""
    with FakeGameServer(world.block.balancer) as arcade:
        yield arcade


def start_players(
    world: World,
    arcade: FakeGameServer,
    count: int = 6,
    pace: float = 60,
    session: tuple[float, float] = FOR_EVER,
    timeout: float = RESPONSE_TIMEOUT_SECONDS,
) -> Players:
    players = Players(world, arcade.url, count, pace, session, timeout)
    players.start()
    return players


def count_errors(result: PlayersResult) -> dict[str, int]:
    return {failure.what: failure.count for failure in result.errors}


def check_exactly_once(arcade: FakeGameServer, result: PlayersResult) -> None:
    """Every command was acknowledged once, and is kept with the value that was given."""
    assert (result.lost, result.unreadable, result.unanswered, result.nacked) == (0, 0, 0, 0)
    assert arcade.store == {key: value_for_key(key) for key in arcade.store}
    assert result.acknowledged == result.sent == len(arcade.store)
    assert result.resent >= len(arcade.heard) - len(arcade.store)


@pytest.mark.slow
def test_dropped_players_reconnect_and_record_a_gap_without_losing_commands(
    world: World, arcade: FakeGameServer
) -> None:
    players = start_players(world, arcade)
    until(lambda: players.snapshot().at > 1.5)  # all are settled
    began = time.monotonic()
    assert arcade.drop() == 6
    until(lambda: players.snapshot().broken == 6)
    took = time.monotonic() - began
    result = players.finish()
    check_exactly_once(arcade, result)
    assert (result.told, result.broken, result.connected) == (0, 6, 6)
    assert 0 < result.longest_gap_seconds <= round(took, 3)
    assert arcade.handshakes == 2 * 6, "each came back with its first try"
    assert count_errors(result) == {"connection: closed with no message": 6}
    assert result.errors[0].at > 1.5


@pytest.mark.slow
def test_rejected_dropped_and_corrupted_commands_are_counted(
    world: World, arcade: FakeGameServer
) -> None:
    """Dropped and corrupted commands count as lost. Duplicate acknowledgements and unrelated
    messages are ignored."""
    # By command number: reject, drop, corrupt, acknowledge twice, or add an unrelated message.
    how = {7: "nack", 11: "lose", 13: "garble", 17: "twice", 19: "noise", 23: "nack"}
    arcade.spoil = lambda number, _id: how.get(number, "")
    players = start_players(world, arcade)
    until(lambda: len(arcade.heard) >= 40)
    result = players.finish()
    assert (result.nacked, result.lost, result.unanswered) == (2, 2, 0)
    assert result.acknowledged == result.sent - 2
    assert count_errors(result) == {"rejected: the snake is dead": 2}
    assert (result.reconnects, result.connected) == (0, 6)


@pytest.mark.slow
def test_player_reconnects_and_resends_after_a_response_timeout(
    world: World, arcade: FakeGameServer
) -> None:
    arcade.spoil = lambda number, _id: "mute" if number == 5 else ""  # no response to command 5
    players = start_players(world, arcade, count=60, pace=10, timeout=2)  # each sends every 6 s
    until(lambda: players.snapshot().broken)
    result = players.finish()
    check_exactly_once(arcade, result)
    assert count_errors(result) == {"connection: no response within 2 s": 1}
    assert (result.broken, result.resent) == (1, 1)


@pytest.mark.slow
def test_commands_without_a_response_are_counted_as_unanswered(
    world: World, arcade: FakeGameServer
) -> None:
    players = start_players(world, arcade)
    arcade.spoil = lambda _number, _id: "mute"
    until(lambda: players.snapshot().waiting >= 6)
    result = players.finish(quorum=False)
    assert result.unanswered >= 6
    assert result.sent == result.acknowledged + result.unanswered


@pytest.mark.slow
def test_commands_that_cannot_be_read_back_count_as_unreadable_instead_of_lost(
    world: World,
) -> None:
    with FakeGameServer(world.block.balancer) as arcade:
        players = start_players(world, arcade)
        until(lambda: players.snapshot().acknowledged >= 10)
    until(lambda: players.snapshot().connected == 0)
    result = players.finish(quorum=False)
    assert (result.lost, result.unreadable) == (0, result.acknowledged)
    assert result.acknowledged >= 10
    assert result.connected == 0
    with pytest.raises(ReporterFailed, match="could not read back"):
        players.finish()
    assert (
        "could not read back the keys from the start"
        in (world.directory / "players.log").read_text()
    )
