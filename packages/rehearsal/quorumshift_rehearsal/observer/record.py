"""Computes quorum and leader outages from the observer's samples. It does no I/O, and all times are
in seconds since the observer started.

A *sample* is what the voters in the latest member list reported at one moment. The rules are:

* A voter is **up** if it responds with the ID in the member list. It's **down** if nothing listens
at its address, if another member responds there, or if it hasn't responded for
:data:`SILENT_SECONDS`. Until then, its last report counts. The limit is etcd's election timeout,
after which peers also give up on a silent leader.
* A voter that is down because it doesn't respond, but still listens, is **slow** for
:data:`GONE_SECONDS`. On a busy machine, healthy nodes can all stall for a second or two.
* **The quorum is lost** while fewer than ⌊n/2⌋ + 1 of the n voters are up or slow. The outage
starts at the last good sample, or at the last response of the voter that broke the quorum if that's
earlier. It ends at the next good sample, so its length is an upper bound.
* There **is a leader** while a quorum of the voters reports the same leader and term, and that node
is up and agrees. Followers keep reporting a dead leader until their election timeout.
* A **gap** starts at the last sample with a leader, or at that leader's last response if that's
earlier, and ends at the next sample with a leader. It's also an upper bound. An election between
two samples counts as a leader change, but not as a gap.
* Nothing is counted before the first good sample, because the cluster is still bootstrapping.
* The observer is **blind** while a busy machine gives it no CPU. That time is counted separately,
as unmeasured.
"""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass

from quorumshift.domain.cluster.observation import RaftRole, quorum

SILENT_SECONDS = 1.0
GONE_SECONDS = 10.0


@dataclass(frozen=True, slots=True)
class LeaderView:
    """The leader's Raft ID and the term, as one voter reports them."""

    leader: str | None
    term: int


@dataclass(frozen=True, slots=True)
class Sample:
    """The voters' reports at one moment. Voters are identified by their Raft IDs.

    ``standing``: the report of each voter that is up.
    ``down``: the time of each other voter's last response.
    ``blind``: the seconds for which the observer was blind before this sample.
    ``slow``: the voters that are down, but still listen.
    """

    at: float
    voters: frozenset[str]
    standing: Mapping[str, LeaderView]
    down: Mapping[str, float]
    blind: float = 0.0
    slow: frozenset[str] = frozenset()

    @property
    def has_quorum(self) -> bool:
        """Whether a majority of the voters is up or only slow."""
        present = len(self.standing) + len(self.slow)
        return bool(self.voters) and present >= quorum(len(self.voters))

    @property
    def leader(self) -> LeaderView | None:
        """The leader that a quorum of the voters reports, provided that it's up and agrees."""
        view = self._majority_view
        if view is None or view.leader is None:
            return None
        return view if self.standing.get(view.leader) == view else None

    @property
    def leaderless_since(self) -> float:
        """The time of the leader's last response, if a quorum still reports a leader that is down.
        Otherwise, the time of this sample."""
        view = self._majority_view
        return self.at if view is None else self.down.get(view.leader or "", self.at)

    @property
    def _majority_view(self) -> LeaderView | None:
        """The report that a quorum of the voters agrees on, if any."""
        if not self.standing:
            return None
        view, count = Counter(self.standing.values()).most_common(1)[0]
        return view if count >= quorum(len(self.voters)) else None

    @property
    def lost_since(self) -> float:
        """The time of the last response from the voter whose failure broke the quorum, or the time
        of this sample if the quorum isn't lost."""
        if self.has_quorum or not self.voters:
            return self.at
        tolerance = len(self.voters) - quorum(len(self.voters))
        return sorted(at for voter, at in self.down.items() if voter not in self.slow)[tolerance]


@dataclass(frozen=True, slots=True)
class ObservedMember:
    """One node, as the observer sees it. ``standing`` is its role, and ``answering`` is whether its
    server responds."""

    address: str
    standing: RaftRole
    is_leader: bool
    answering: bool


@dataclass(frozen=True, slots=True)
class ObserverSnapshot:
    """The cluster's current state. ``leader`` is an address. The last three fields cover the whole
    run so far."""

    at: float
    members: tuple[ObservedMember, ...]
    term: int
    leader: str | None
    has_quorum: bool
    quorum_lost_seconds: float
    leader_changes: int
    longest_gap_seconds: float


@dataclass(frozen=True, slots=True)
class VotersAt:
    """The voters' addresses from the time ``at`` onwards."""

    at: float
    voters: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class LeaderAt:
    """The leader's address and term from the time ``at`` onwards."""

    at: float
    leader: str
    term: int


@dataclass(frozen=True, slots=True)
class ObserverResult:
    """The observer's measurements for the whole run.

    ``began``: when the observer started, in epoch seconds.
    ``leader_changes``: how often the leader or its term changed.
    ``unmeasured_seconds``: how long the observer was blind.
    """

    began: float
    seconds: float
    samples: int
    quorum_lost_seconds: float
    leader_changes: int
    longest_gap_seconds: float
    leaderless_seconds: float
    unmeasured_seconds: float
    voters: tuple[VotersAt, ...]
    leaders: tuple[LeaderAt, ...]


class Outages:
    """Adds up outages. An outage is the time between two good samples that have bad ones between
    them."""

    def __init__(self) -> None:
        self._total = 0.0
        self._longest = 0.0
        self._last_good: float | None = None
        self._began: float | None = None  # the start of the outage in progress
        self._ended = float("-inf")  # the end of the previous outage

    def add(self, at: float, *, good: bool, since: float, blind: float) -> None:
        """Start, continue or end an outage with the sample taken at ``at``.

        For a bad sample, ``since`` is the latest time at which the outage can have begun. Outages
        never overlap, and exclude the ``blind`` seconds before the sample.
        """
        if self._last_good is None and not good:
            return
        if blind and self._began is not None:
            self._began += blind
        elif blind:
            self._last_good = since = at
        if good:
            self._total, self._longest = self.total(at), self.longest(at)
            if self._began is not None:
                self._ended = at
            self._last_good = at
            self._began = None
        elif self._began is None and self._last_good is not None:
            self._began = max(self._ended, min(self._last_good, since))

    def total(self, now: float) -> float:
        """Return the total seconds of all outages, including one in progress."""
        return self._total + self._current_outage_seconds(now)

    def longest(self, now: float) -> float:
        """Return the seconds of the longest outage, including one in progress."""
        return max(self._longest, self._current_outage_seconds(now))

    def _current_outage_seconds(self, now: float) -> float:
        return 0.0 if self._began is None else max(0.0, now - self._began)


class SampleTotals:
    """Running totals over the samples so far. ``troubled`` is true if the latest sample had no
    leader."""

    def __init__(self) -> None:
        self.samples = 0
        self.leader: LeaderView | None = None
        self.leader_changes = 0
        self.unmeasured = 0.0
        self.troubled = False
        self._at = 0.0
        self._last_leader: LeaderView | None = None
        self._quorum = Outages()
        self._leaderless = Outages()

    def add(self, sample: Sample) -> None:
        """Update the totals with a sample. Samples must be added in time order."""
        self.samples += 1
        self._at = sample.at
        self.leader = sample.leader
        self.troubled = self.leader is None
        self.unmeasured += sample.blind
        self._quorum.add(
            sample.at, good=sample.has_quorum, since=sample.lost_since, blind=sample.blind
        )
        self._leaderless.add(
            sample.at,
            good=self.leader is not None,
            since=sample.leaderless_since,
            blind=sample.blind,
        )
        if self.leader is not None and self.leader != self._last_leader:
            if self._last_leader is not None:
                self.leader_changes += 1
            self._last_leader = self.leader

    @property
    def quorum_lost_seconds(self) -> float:
        return round(self._quorum.total(self._at), 3)

    @property
    def leaderless_seconds(self) -> float:
        return round(self._leaderless.total(self._at), 3)

    @property
    def longest_gap_seconds(self) -> float:
        """The longest time without a leader."""
        return round(self._leaderless.longest(self._at), 3)
