"""Collects the load generator's statistics. Callers pass in all times, in seconds."""

import bisect
from collections import Counter, deque
from dataclasses import dataclass, field

from quorumshift_rehearsal.counting.failures import Failure, Failures, Overwrites, Restore

_RECENT_RESPONSES = 100
RECENT_SECONDS = 15
"""How much of the timeline a snapshot includes. This exceeds the request timeout, so every second's
final counts appear in some snapshot."""


@dataclass(frozen=True, slots=True)
class Second:
    """Statistics for the completed requests that were due in second ``at`` of the run.

    ``versions``: the number of responses from each version.
    ``longest_write_ms``: the slowest write, even if it failed, or 0 if there were none.
    """

    at: int
    total: int
    failed: int
    versions: dict[str, int]
    longest_write_ms: float


@dataclass(frozen=True, slots=True)
class LoadSnapshot:
    """The statistics ``at`` seconds into a run that started at the epoch time ``began``.

    ``rate`` (requests per second) and ``versions`` cover the time since the previous snapshot.
    ``recent`` covers the last few seconds, and the other fields cover the whole run.
    """

    at: float
    total: int
    failed: int
    p50_ms: float
    p99_ms: float
    rate: float
    versions: dict[str, int]
    last_error: str | None
    began: float
    recent: tuple[Second, ...]


@dataclass(frozen=True, slots=True)
class LoadResult:
    """The statistics of a whole run.

    ``lost``: acknowledged writes that were missing or wrong when read back.
    ``unreadable``: acknowledged writes that couldn't be checked in time.
    ``longest_stall_ms``: the longest time without an acknowledged write, counted from when one was
    due. ``stalls_ms`` has the longest that began in each second.
    ``version_served``: the version that sent most of the last responses, if there were any.
    ``timeline``: statistics for each second, counted from the epoch time ``began``.
    """

    total: int
    failed: int
    p50_ms: float
    p99_ms: float
    acknowledged: int
    failed_writes: int
    lost: int
    unreadable: int
    longest_stall_ms: float
    versions: dict[str, int]
    version_served: str
    errors: tuple[Failure, ...]
    timeline: tuple[Second, ...]
    began: float
    overwrites: Overwrites | None = None
    restore: Restore | None = None
    stalls_ms: tuple[float, ...] = ()


@dataclass(slots=True)
class _SecondCounter:
    total: int = 0
    failed: int = 0
    longest_write: float = 0.0
    versions: Counter[str] = field(default_factory=Counter)

    def so_far(self, at: int) -> Second:
        """Return the current counts as the timeline entry for second ``at``."""
        longest = round(self.longest_write * 1000, 1)
        return Second(at, self.total, self.failed, dict(self.versions), longest)


class Latencies:
    """A latency histogram with buckets of 0.1 ms, which gives percentiles in little memory."""

    def __init__(self) -> None:
        self._counts: Counter[int] = Counter()

    def add(self, seconds: float) -> None:
        self._counts[round(seconds * 10_000)] += 1

    def percentile(self, percent: float) -> float:
        """Return a nearest-rank percentile in milliseconds, or 0 if there are no samples."""
        rank = percent / 100 * self._counts.total()
        cumulative = 0
        for bucket in sorted(self._counts):
            cumulative += self._counts[bucket]
            if cumulative >= rank:
                return bucket / 10
        return 0.0


class Tally:
    """Counts requests as they complete. ``began`` is the epoch time at which the first was due.
    ``rate`` is in requests per second, and only the last second decides which version serves."""

    def __init__(self, rate: int = _RECENT_RESPONSES) -> None:
        self.began = 0.0
        self.total = 0
        self.failed = 0
        self.failed_writes = 0
        self._latencies = Latencies()
        self._writes: list[tuple[float, float, bool]] = []
        """When each was due and when it ended, and whether it was acknowledged."""
        self._versions: Counter[str] = Counter()
        self._recent_versions: deque[str] = deque(maxlen=min(rate, _RECENT_RESPONSES))
        self._errors = Failures()
        self._seconds: dict[int, _SecondCounter] = {}
        self._at_last_snapshot = (0.0, 0, Counter[str]())

    def add(
        self, *, due: float, took: float, write: bool, version: str | None, error: str | None
    ) -> None:
        """Record a request that should have started at ``due``, and completed ``took`` seconds
        later."""
        second = self._seconds.setdefault(int(due), _SecondCounter())
        self.total += 1
        second.total += 1
        self._latencies.add(took)
        if write:
            self._writes.append((due, due + took, error is None))
            second.longest_write = max(second.longest_write, took)
        if version is not None:
            self._versions[version] += 1
            self._recent_versions.append(version)
            second.versions[version] += 1
        if error is not None:
            self.failed += 1
            self.failed_writes += write
            second.failed += 1
            self._errors.note(error, due)

    def snapshot(self, at: float) -> LoadSnapshot:
        """Return the statistics ``at`` seconds into the run, and start a new interval for the
        rate."""
        previous_at, previous_total, previous_versions = self._at_last_snapshot
        self._at_last_snapshot = (at, self.total, self._versions.copy())
        return LoadSnapshot(
            at=round(at, 2),
            total=self.total,
            failed=self.failed,
            p50_ms=self._latencies.percentile(50),
            p99_ms=self._latencies.percentile(99),
            rate=round((self.total - previous_total) / max(at - previous_at, 1e-9), 1),
            versions=dict(self._versions - previous_versions),
            last_error=self._errors.last,
            began=self.began,
            recent=self._timeline_since(int(at) - RECENT_SECONDS),
        )

    def result(self, *, acknowledged: int, lost: int, unreadable: int = 0) -> LoadResult:
        """Return the whole run's statistics, including the given read-back counts."""
        last = Counter(self._recent_versions).most_common(1)
        stalls = self._measure_stalls()
        return LoadResult(
            total=self.total,
            failed=self.failed,
            p50_ms=self._latencies.percentile(50),
            p99_ms=self._latencies.percentile(99),
            acknowledged=acknowledged,
            failed_writes=self.failed_writes,
            lost=lost,
            unreadable=unreadable,
            longest_stall_ms=max(stalls, default=0.0),
            stalls_ms=stalls,
            versions=dict(self._versions),
            version_served=last[0][0] if last else "",
            errors=self._errors.all(),
            timeline=self._timeline_since(0),
            began=self.began,
        )

    def _measure_stalls(self) -> tuple[float, ...]:
        """Measure from each write's due time until any write was acknowledged, or the last one
        ended."""
        ends = sorted(end for _, end, is_acknowledged in self._writes if is_acknowledged)
        ends.append(max((end for _, end, _ in self._writes), default=0.0))
        stalls = [0.0] * (max(self._seconds, default=-1) + 1)
        for due, _, _ in self._writes:
            stall = ends[bisect.bisect_left(ends, due)] - due
            stalls[int(due)] = max(stalls[int(due)], round(stall * 1000, 1))
        return tuple(stalls)

    def _timeline_since(self, first: int) -> tuple[Second, ...]:
        """Return the timeline from second ``first``, omitting seconds without a completed
        request."""
        last = max(self._seconds, default=-1)
        return tuple(
            self._seconds[at].so_far(at)
            for at in range(max(first, 0), last + 1)
            if at in self._seconds
        )
