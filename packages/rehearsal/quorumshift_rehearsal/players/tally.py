"""Collects the players' statistics. Callers pass in times, in seconds since the run started.

A *gap* is a period in which a player has lost its connection and has no other.
"""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum

from quorumshift_rehearsal.counting.failures import Failure, Failures

LONG_GAP_SECONDS = 1.0
"""A player notices a gap that is longer than this."""


class ReconnectCause(StrEnum):
    """Why a player reconnected: its node sent ``Shutdown`` (``TOLD``), or the connection broke."""

    TOLD = "told"
    BROKEN = "broken"


@dataclass(frozen=True, slots=True)
class Presence:
    """Open connections at second ``at``, by version."""

    at: int
    versions: dict[str, int]


@dataclass(frozen=True, slots=True)
class PlayersSnapshot:
    """The statistics ``at`` seconds into a run that started at the epoch time ``began``.

    ``count``: the intended number of players, of whom ``connected`` have a connection.
    ``versions``, ``nodes``: open connections. A player who is switching nodes has two.
    ``told``, ``broken``: reconnections after ``Shutdown``, and after a broken connection.
    ``left``: players who left at the end of their session.
    ``longest_gap_seconds``: 0 if each new connection opened before the old one closed.
    ``long_gaps``: gaps of more than a second.
    ``sent``: commands, not counting resends. ``waiting`` of them are unanswered.
    """

    at: float
    began: float
    count: int
    connected: int
    versions: dict[str, int]
    nodes: dict[str, int]
    told: int
    broken: int
    left: int
    longest_gap_seconds: float
    long_gaps: int
    sent: int
    acknowledged: int
    nacked: int
    waiting: int
    last_error: str | None

    @property
    def reconnects(self) -> int:
        """How often players were forced to reconnect."""
        return self.told + self.broken


@dataclass(frozen=True, slots=True)
class PlayersResult:
    """The statistics of a whole run. :class:`PlayersSnapshot` describes the shared fields.

    ``connected``: players who had a connection when the run was asked to finish.
    ``longest_entry_seconds``: the longest wait for a player's first connection.
    ``resent``: how often a command was sent again over another connection.
    ``unanswered``: commands that were never acknowledged or rejected.
    ``lost``: acknowledged commands that were missing or wrong when read back.
    ``unreadable``: acknowledged commands that couldn't be checked in time.
    """

    began: float
    count: int
    connected: int
    versions: dict[str, int]
    told: int
    broken: int
    left: int
    longest_gap_seconds: float
    long_gaps: int
    longest_entry_seconds: float
    sent: int
    resent: int
    acknowledged: int
    nacked: int
    unanswered: int
    lost: int
    unreadable: int
    errors: tuple[Failure, ...]
    timeline: tuple[Presence, ...]

    @property
    def reconnects(self) -> int:
        """How often players were forced to reconnect."""
        return self.told + self.broken


class Tally:
    """Counts the connections and commands of ``count`` concurrent players, identified by number.

    ``began`` is the epoch time at which the run started.
    """

    def __init__(self, count: int, began: float) -> None:
        self.count = count
        self.began = began
        self.left = 0
        self.sent = 0
        self.resent = 0
        self.nacked = 0
        self.acknowledged: list[str] = []
        self.failures = Failures()
        self._reconnects: Counter[ReconnectCause] = Counter()
        self._versions: Counter[str] = Counter()
        self._nodes: Counter[str] = Counter()
        self._connections: Counter[int] = Counter()
        self._gap_starts: dict[int, float] = {}
        self._longest_gap = 0.0
        self._long_gaps = 0
        self._longest_entry = 0.0
        self._timeline: list[Presence] = []

    def opened(
        self, player: int, version: str, node: str, at: float, cause: ReconnectCause | None
    ) -> None:
        """Record a new connection. ``cause`` is ``None`` for a player's first connection."""
        self._versions[version] += 1
        self._nodes[node] += 1
        self._connections[player] += 1
        if cause is not None:
            self._reconnects[cause] += 1
        self._end_gap(player, at)

    def closed(self, player: int, version: str, node: str, at: float, *, wanted: bool) -> None:
        """Record a closed connection. If the player has no other, a gap starts, unless the player
        ``wanted`` to leave."""
        self._versions[version] -= 1
        self._nodes[node] -= 1
        self._connections[player] -= 1
        if not self._connections[player]:
            del self._connections[player]
            if not wanted:
                self._gap_starts[player] = at

    def entered(self, took: float) -> None:
        """Record that a new player has waited ``took`` seconds so far for its first connection."""
        self._longest_entry = max(self._longest_entry, took)

    def gone(self, player: int) -> None:
        """Record that a player left at the end of its session, and discard its ongoing gap, if
        any."""
        self._gap_starts.pop(player, None)
        self.left += 1

    def tick(self, at: int) -> None:
        """Add the open connections to the timeline, unless second ``at`` already has an entry."""
        if not self._timeline or self._timeline[-1].at < at:
            self._timeline.append(Presence(at, _drop_zero_counts(self._versions)))

    def snapshot(self, at: float, waiting: int) -> PlayersSnapshot:
        """Return the statistics at time ``at``. ``waiting`` is the number of unanswered
        commands."""
        return PlayersSnapshot(
            at=round(at, 2),
            began=self.began,
            count=self.count,
            connected=len(self._connections),
            versions=_drop_zero_counts(self._versions),
            nodes=_drop_zero_counts(self._nodes),
            told=self._reconnects[ReconnectCause.TOLD],
            broken=self._reconnects[ReconnectCause.BROKEN],
            left=self.left,
            longest_gap_seconds=self._longest_gap_seconds(at),
            long_gaps=self._count_long_gaps(at),
            sent=self.sent,
            acknowledged=len(self.acknowledged),
            nacked=self.nacked,
            waiting=waiting,
            last_error=self.failures.last,
        )

    def result(
        self, at_end: PlayersSnapshot, at: float, unanswered: int, lost: int, unreadable: int
    ) -> PlayersResult:
        """Return the whole run's statistics at time ``at``. ``at_end`` is the snapshot from when
        the run was asked to finish."""
        return PlayersResult(
            began=self.began,
            count=self.count,
            connected=at_end.connected,
            versions=at_end.versions,
            told=self._reconnects[ReconnectCause.TOLD],
            broken=self._reconnects[ReconnectCause.BROKEN],
            left=self.left,
            longest_gap_seconds=self._longest_gap_seconds(at),
            long_gaps=self._count_long_gaps(at),
            longest_entry_seconds=round(self._longest_entry, 3),
            sent=self.sent,
            resent=self.resent,
            acknowledged=len(self.acknowledged),
            nacked=self.nacked,
            unanswered=unanswered,
            lost=lost,
            unreadable=unreadable,
            errors=self.failures.all(),
            timeline=tuple(self._timeline),
        )

    def _end_gap(self, player: int, at: float) -> None:
        since = self._gap_starts.pop(player, None)
        if since is not None:
            self._longest_gap = max(self._longest_gap, at - since)
            if at - since > LONG_GAP_SECONDS:
                self._long_gaps += 1

    def _longest_gap_seconds(self, at: float) -> float:
        """Return the length of the longest gap, including gaps that are ongoing at time ``at``."""
        ongoing = max((at - since for since in self._gap_starts.values()), default=0.0)
        return round(max(self._longest_gap, ongoing), 3)

    def _count_long_gaps(self, at: float) -> int:
        return self._long_gaps + sum(
            at - since > LONG_GAP_SECONDS for since in self._gap_starts.values()
        )


def _drop_zero_counts(counts: Mapping[str, int]) -> dict[str, int]:
    return {name: count for name, count in sorted(counts.items()) if count}
