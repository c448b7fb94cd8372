"""Decides what a poll must read again. An account's clusters share AWS's quotas.

``GetLogEvents`` allows 25 calls a second, 10 in some regions, and that cannot be raised (CloudWatch
Logs User Guide, "Quotas"). ``ListTasks`` and ``DescribeTasks`` share 20 (ECS API Reference,
"Request throttling"). So an execution keeps its record and the ARNs of the tasks. What it has kept
may only tell it to go on waiting: before it does anything, it reads again.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from quorumshift.domain.rolling.identity import Identity
from quorumshift.domain.rolling.record import Record, Services
from quorumshift.domain.rolling.services import primaries

_KEPT_SECONDS = 120.0
_READ_EVERY_SECONDS = 5.0
"""A line of the log usually needs so long to become readable."""


@dataclass(frozen=True, slots=True)
class Cache:
    """What an execution has last read or written. Times are epoch seconds."""

    record: Record
    identity: Identity
    read_at: float
    """When the log was last asked."""
    later: str = ""
    """The id of a record that began after this one."""
    primaries: tuple[str, ...] = ()
    """ECS's primary deployments at that time."""
    tasks: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """Service → the ARNs of its running and stopped tasks."""
    counts: Mapping[str, str] = field(default_factory=dict)
    """Service → how many tasks each of its deployments had when they were listed."""
    changed_at: float = 0.0
    """When those numbers last changed."""
    listed_at: float = 0.0
    """When nothing was taken from the cache."""

    def unchanged(self, services: Services, now: float) -> dict[str, tuple[str, ...]]:
        """Return the tasks of those services in which ECS has started and stopped none."""
        same = (one.name for one in services if one.counts == self.counts.get(one.name))
        return {name: self.tasks[name] for name in same if now - self.listed_at < _KEPT_SECONDS}

    def after_listing(
        self, services: Services, tasks: Mapping[str, tuple[str, ...]], now: float
    ) -> Cache:
        """Return the cache with these tasks."""
        counts = {one.name: one.counts for one in services}
        return replace(
            self,
            tasks=tasks,
            counts=counts,
            changed_at=self.changed_at if counts == self.counts else now,
            listed_at=self.listed_at if self.unchanged(services, now) else now,
        )

    def needs_log(self, services: Services, now: float, *, urgent: bool) -> bool:
        """Whoever stops or supersedes a deployment also updates a service, so the log is read at
        once then. ``urgent``: a step may follow, or an answer is awaited."""
        turned = self.primaries not in ((), primaries(services))
        return turned or now - self.read_at >= (_READ_EVERY_SECONDS if urgent else _KEPT_SECONDS)
