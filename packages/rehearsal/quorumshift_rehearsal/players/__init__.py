"""Runs simulated game players in a child process. Each player has its own WebSocket."""

import math
from typing import TYPE_CHECKING

from awsstage.core.limits import LoadAwareTimeout
from quorumshift_rehearsal.counting.failures import Failure
from quorumshift_rehearsal.counting.read_back import collect_final_result
from quorumshift_rehearsal.players.tally import PlayersResult, PlayersSnapshot, Presence
from quorumshift_rehearsal.reporting import Reporter, ReporterFailed

if TYPE_CHECKING:  # this package is also the child, which needs no AWS client
    from awsstage.core.world import World

__all__ = ["Failure", "Players", "PlayersResult", "PlayersSnapshot", "Presence"]

COMMANDS_PER_SECOND = 50.0
SESSION_SECONDS = (10.0, 40.0)
RESPONSE_TIMEOUT_SECONDS = 10.0
"""A player drops a connection if a command's response or the Welcome message takes longer."""

_START_SECONDS = 20.0


class Players:
    """Keeps ``count`` players connected to the ``/ws`` path of ``url`` (``http://host:port``).

    ``pace``: commands per second, across all players.
    ``session``: the minimum and maximum real seconds before a player is replaced by a new one.
    ``timeout``: how long a player waits for a response, in real seconds.
    """

    def __init__(
        self,
        world: World,
        url: str,
        count: int,
        pace: float = COMMANDS_PER_SECOND,
        session: tuple[float, float] = SESSION_SECONDS,
        timeout: float = RESPONSE_TIMEOUT_SECONDS,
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
        """Start the process, and wait until all players are connected. Raises
        ``ReporterFailed``."""
        self._child.start()
        self.snapshot()
        timeout = LoadAwareTimeout(_START_SECONDS)
        snapshot = self._child.wait_for(
            lambda snapshot: snapshot.connected >= self._count or timeout.is_over(),
            "all players to connect",
            math.inf,
        )
        if snapshot.connected < self._count:
            raise ReporterFailed(
                f"only {snapshot.connected} of {self._count} players connected to {self._url}/ws "
                f"within {snapshot.at:.0f} s ({snapshot.last_error or 'no response'}); "
                "check that the service is running and accepts WebSockets"
            )

    def snapshot(self) -> PlayersSnapshot:
        """Return the counts, at most half a second old. Raises ``ReporterFailed`` if the child
        died."""
        return self._child.wait_for(lambda _snapshot: True, "a progress report", _START_SECONDS)

    def latest(self) -> PlayersSnapshot | None:
        """Return the last snapshot, if any. This never waits or raises, so views can call it."""
        return self._child.latest()

    def finish(self, *, quorum: bool = True) -> PlayersResult:
        """Stop sending commands, wait for pending responses, read every acknowledged command back,
        and return the counts.

        Raises ``ReporterFailed`` if the process died, or if commands are unreadable even though the
        cluster has a ``quorum``.
        """
        return collect_final_result(
            self._child, self._url, "commands", "the players'", quorum=quorum
        )
