"""The players, each on a WebSocket of its own, from a process of their own."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from awsstage.core.limits import LoadAwareTimeout
from quorumshift_rehearsal.counting.failures import Failure
from quorumshift_rehearsal.counting.read_back import final_count
from quorumshift_rehearsal.players.tally import PlayersResult, PlayersSnapshot, Presence
from quorumshift_rehearsal.reporting import Reporter, ReporterFailed

if TYPE_CHECKING:  # this package is also the child, which needs no AWS client
    from awsstage.core.world import World

__all__ = ["Failure", "Players", "PlayersResult", "PlayersSnapshot", "Presence"]

PACE = 50.0
SESSION_SECONDS = (10.0, 40.0)
ANSWER_SECONDS = 10.0
"""A connection on which a command, or the Welcome, takes longer than this is given up."""

_START_SECONDS = 20.0


class Players:
    """``count`` of them, on ``url`` + ``/ws`` (``http://host:port``).

    ``pace``: commands a second, of all together. ``session``: between so many and so many real
    seconds after it came a player leaves, and a new one takes its place. ``timeout``: so many real
    seconds it waits for an answer.
    """

    def __init__(
        self,
        world: World,
        url: str,
        count: int,
        pace: float = PACE,
        session: tuple[float, float] = SESSION_SECONDS,
        timeout: float = ANSWER_SECONDS,
    ) -> None:
        self._url = url
        self._count = count
        arguments = {"url": url, "count": count, "pace": pace, "timeout": timeout}
        arguments |= {"shortest": session[0], "longest": session[1]}
        self._child = Reporter(
            world,
            "quorumshift_rehearsal.players",
            tuple(word for name, value in arguments.items() for word in (f"--{name}", str(value))),
            PlayersSnapshot,
            PlayersResult,
        )

    def start(self) -> None:
        """Returns once all of them are connected at one time. Raises ``ReporterFailed``."""
        self._child.start()
        self.snapshot()
        connecting = LoadAwareTimeout(_START_SECONDS)
        seen = self._child.wait_for(
            lambda seen: seen.connected >= self._count or connecting.is_over(),
            "all players to connect",
            math.inf,
        )
        if seen.connected < self._count:
            raise ReporterFailed(
                f"only {seen.connected} of {self._count} players connected to {self._url}/ws "
                f"within {seen.at:.0f} s ({seen.last_error or 'no response'}); check that the "
                "service is running and accepts WebSockets"
            )

    def snapshot(self) -> PlayersSnapshot:
        """What was counted so far; at most half a second old. Raises ``ReporterFailed`` when the
        process died."""
        return self._child.wait_for(lambda _seen: True, "a progress report", _START_SECONDS)

    def latest(self) -> PlayersSnapshot | None:
        """For views; see :meth:`Reporter.latest`."""
        return self._child.latest()

    def finish(self, *, quorum: bool = True) -> PlayersResult:
        """No new commands; wait for the answers that are due, read every acknowledged command
        back, and return the counts.

        Without a ``quorum`` that could answer, what cannot be read is counted as unreadable. With
        one it raises ``ReporterFailed``, as it does when the process died.
        """
        return final_count(self._child, self._url, "commands", "the players'", quorum=quorum)
