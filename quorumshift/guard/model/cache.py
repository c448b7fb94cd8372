"""Decides what a poll must read again. An account's clusters share AWS's quotas.

``ListTasks`` and ``DescribeTasks`` share 20 calls a second (ECS API Reference, "Request
throttling"). So an execution keeps the ARNs of the tasks. They may only tell it to go on waiting:
before it does anything, it lists them again. It also keeps its record, and goes on with that while
the table does not answer.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from quorumshift.guard.model.journals import Identity
from quorumshift.guard.model.record import DeploymentRecord, RecordStatus
from quorumshift.guard.model.services import Services
from quorumshift.guard.model.state import GuardState

_KEPT_SECONDS = 120.0


@dataclass(frozen=True, slots=True)
class Cache:
    """What an execution has last read or written. Times are epoch seconds."""

    record: DeploymentRecord
    identity: Identity
    read_at: float = 0.0
    """Before then the table is not asked, because it has not answered."""
    unsaved: bool = False
    """The table lacks the last changes of ``record``."""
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
        same = (
            service.name for service in services if service.counts == self.counts.get(service.name)
        )
        return {name: self.tasks[name] for name in same if now - self.listed_at < _KEPT_SECONDS}

    def after_listing(
        self, services: Services, tasks: Mapping[str, tuple[str, ...]], now: float
    ) -> Cache:
        """Return the cache with these tasks."""
        counts = {service.name: service.counts for service in services}
        return replace(
            self,
            tasks=tasks,
            counts=counts,
            changed_at=self.changed_at if counts == self.counts else now,
            listed_at=self.listed_at if self.unchanged(services, now) else now,
        )

    def over(self, stored: GuardState | None) -> GuardState:
        """Return the stored state with the changes that it lacks, unless somebody has ended the
        deployment meanwhile. ``None``: the table cannot be read."""
        if stored is None or stored.record is None:
            return GuardState.of(self.record)
        ended = (
            self.record.status is RecordStatus.RUNNING
            and stored.record.status is not RecordStatus.RUNNING
        )
        lacks = self.unsaved and stored.record.id == self.record.id and not ended
        if not lacks:
            return stored
        record = replace(self.record, paused=stored.record.paused, skips=stored.record.skips)
        if not (stored.record.lacks_snapshot or record.snapshot_is_old):
            record = replace(record, lacks_snapshot="")  # that is how its skip is stored
        return replace(stored, record=record)  # with what the operator has asked for meanwhile


class Applied(NamedTuple):
    """What an event has led to. ``unsaved``: the table lacks it."""

    state: GuardState
    refusal: str = ""
    unsaved: bool = False
    services: Services = ()
    """What the event has met."""
    rolls_back: bool = False
    withdrawn: tuple[str, ...] = ()
    """The services whose deployment ECS has given up for it."""

    def kept_in(self, cache: Cache) -> Cache:
        """Return an execution's cache with it, unless a later deployment has the state now."""
        record = self.state.record
        if record is None or record.id != cache.record.id:
            return cache
        return replace(cache, record=record, unsaved=self.unsaved)
