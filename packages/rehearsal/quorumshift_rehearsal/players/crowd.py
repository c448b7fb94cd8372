"""Runs all the players, and has them send commands at a steady rate.

There's a fixed number of *seats*. When a player leaves, a new player takes over its seat.
"""

import asyncio
import itertools
import random
import secrets
import time

import aiohttp

from quorumshift_rehearsal.counting.read_back import ReadBack
from quorumshift_rehearsal.players.player import Arena, Player
from quorumshift_rehearsal.players.tally import PlayersResult, PlayersSnapshot, Tally
from quorumshift_rehearsal.reporting import open_standard_input, write_report

ARRIVALS_PER_SECOND = 300
"""The rate at which the initial players connect."""
_REPORT_SECONDS = 0.5
_SETTLE_SECONDS = 5.0
"""How much longer than the response timeout to wait for pending responses at the end."""


def run(url: str, count: int, pace: float, session: tuple[float, float], timeout: float) -> int:
    """Keep ``count`` players on ``url`` until asked to finish. Returns the exit code."""
    return asyncio.run(_run(url, count, pace, session, timeout))


async def _run(
    url: str, count: int, pace: float, session: tuple[float, float], timeout: float
) -> int:
    """Run the players until ``finish SECONDS`` arrives on standard input, and report the result."""
    stdin = await open_standard_input()
    async with aiohttp.TCPConnector(limit=0) as connector:
        crowd = Crowd(connector, url, count, pace, session, timeout)
        next_line = asyncio.create_task(stdin.readline())
        sessions = asyncio.create_task(crowd.play())
        sender = asyncio.create_task(crowd.command())
        background = [sessions, sender, asyncio.create_task(crowd.watch())]
        ended, _ = await asyncio.wait([next_line, *background], return_when=asyncio.FIRST_COMPLETED)
        for task in ended:
            task.result()  # re-raise the error if a background task crashed
        sender.cancel()
        words = next_line.result().split()
        if words[:1] == [b"finish"]:
            write_report(result=await crowd.finish(float(words[1])))
        crowd.arena.over = True
        for task in background:
            task.cancel()
        await asyncio.gather(*background, return_exceptions=True)
    return 0


class Crowd:
    """Keeps ``count`` players connected, who together send ``pace`` commands per second.

    ``session`` is a player's minimum and maximum stay, and ``timeout`` is the response timeout,
    both in seconds.
    """

    def __init__(
        self,
        connector: aiohttp.BaseConnector,
        url: str,
        count: int,
        pace: float,
        session: tuple[float, float],
        timeout: float,
    ) -> None:
        self._url = url.rstrip("/")
        self._pace = pace
        self._session_seconds = session
        self._run_id = f"p{secrets.token_hex(4)}"
        self._player_numbers = itertools.count()
        self._seats: list[Player | None] = [None] * count
        self._clock = asyncio.get_running_loop().time
        self._began = self._clock()
        self._tally = Tally(count, time.time())
        self.arena = Arena(f"{self._url}/ws", connector, self._tally, self.elapsed, timeout)

    def elapsed(self) -> float:
        """Return the seconds since the first player arrived."""
        return self._clock() - self._began

    async def play(self) -> None:
        """Keep every seat occupied until cancelled."""
        async with asyncio.TaskGroup() as seats:
            for seat in range(len(self._seats)):
                seats.create_task(self._keep_seat_occupied(seat))
            await asyncio.Event().wait()

    async def command(self) -> None:
        """Have the players take turns sending a command, until cancelled. If a seat's player is
        absent, its turn is skipped."""
        for number in itertools.count():
            delay = number / self._pace - self.elapsed()
            if delay > 0:
                await asyncio.sleep(delay)
            player = self._seats[number % len(self._seats)]
            if player is not None:
                await player.command(f"{self._run_id}-{number:08d}")

    async def watch(self) -> None:
        """Periodically update the timeline, drop unresponsive connections and report a snapshot."""
        for tick in itertools.count():
            await asyncio.sleep(max(0.0, tick * _REPORT_SECONDS - self.elapsed()))
            at = self.elapsed()
            self._tally.tick(int(at))
            for player in self._players():
                player.check(at)
            write_report(snapshot=self.snapshot())

    def snapshot(self) -> PlayersSnapshot:
        return self._tally.snapshot(self.elapsed(), self._count_pending_commands())

    async def finish(self, seconds: float) -> PlayersResult:
        """Wait for pending responses, read commands back for at most ``seconds``, and return the
        counts."""
        at_end = self.snapshot()
        self.arena.finishing = True
        deadline = self._clock() + min(seconds, self.arena.timeout + _SETTLE_SECONDS)
        while self._count_pending_commands() and self._clock() < deadline:
            await asyncio.sleep(0.02)
        unanswered = self._count_pending_commands()
        at = self.elapsed()
        async with aiohttp.ClientSession(
            timeout=aiohttp.ClientTimeout(total=self.arena.timeout),
            cookie_jar=aiohttp.DummyCookieJar(),
        ) as session:
            reader = ReadBack(session, self._url, f"{self._run_id}-")
            acknowledged = tuple(self._tally.acknowledged)
            lost, unreadable = await reader.compare(acknowledged, seconds)
        return self._tally.result(at_end, at, unanswered, len(lost), unreadable)

    async def _keep_seat_occupied(self, seat: int) -> None:
        """Run one player after another in this seat. The initial delay staggers the arrivals."""
        await asyncio.sleep(seat / ARRIVALS_PER_SECOND)
        while True:
            player = Player(
                self.arena, next(self._player_numbers), random.uniform(*self._session_seconds)
            )
            self._seats[seat] = player
            await player.play()

    def _players(self) -> list[Player]:
        return [player for player in self._seats if player is not None]

    def _count_pending_commands(self) -> int:
        return sum(player.waiting for player in self._players())
