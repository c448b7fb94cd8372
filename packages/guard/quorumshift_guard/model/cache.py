"""Caches what an execution has read, because all clusters in an account share AWS's quotas.

``ListTasks`` and ``DescribeTasks`` share 20 calls a second (ECS API Reference, "Request
throttling"), so an execution caches the task ARNs. It only relies on them to keep waiting, and
lists the tasks again before it acts. It also caches its deployment record, so that it can continue
while the DynamoDB table is unavailable.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from quorumshift.domain.identity import Identity
from quorumshift_guard.model.record import DeploymentRecord, RecordStatus
from quorumshift_guard.model.services import Services
from quorumshift_guard.model.state import GuardState

_MAX_LISTING_AGE_SECONDS = 120.0


@dataclass(frozen=True, slots=True)
class Cache:
    """What an execution has last read or written. Times are epoch seconds."""

    record: DeploymentRecord
    identity: Identity
    read_at: float = 0.0
    """The earliest time at which to try the table again, after it has failed to respond."""
    unsaved: bool = False
    """Whether ``record`` has changes that couldn't be saved to the table."""
    tasks: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """Service → the ARNs of its running and stopped tasks."""
    counts: Mapping[str, str] = field(default_factory=dict)
    """Service → how many tasks each of its deployments had when they were listed."""
    changed_at: float = 0.0
    """When ``counts`` last changed."""
    listed_at: float = 0.0
    """When the tasks of every service were last listed, without using the cache."""

    def find_reusable_tasks(self, services: Services, now: float) -> dict[str, tuple[str, ...]]:
        """Return the cached task ARNs of each service whose task counts haven't changed, unless the
        cache is too old."""
        unchanged = (
            service.name for service in services if service.counts == self.counts.get(service.name)
        )
        return {
            name: self.tasks[name]
            for name in unchanged
            if now - self.listed_at < _MAX_LISTING_AGE_SECONDS
        }

    def after_listing(
        self, services: Services, tasks: Mapping[str, tuple[str, ...]], now: float
    ) -> Cache:
        """Return a copy with these task ARNs, the services' current counts and updated times."""
        counts = {service.name: service.counts for service in services}
        return replace(
            self,
            tasks=tasks,
            counts=counts,
            changed_at=self.changed_at if counts == self.counts else now,
            # A listing that reused any cached ARNs doesn't count as fresh.
            listed_at=self.listed_at if self.find_reusable_tasks(services, now) else now,
        )

    def merge_into(self, stored: GuardState | None) -> GuardState:
        """Return the stored state with the cached record's unsaved changes applied.

        The operator's stored pause and skipped rules are kept. If someone has ended the deployment
        meanwhile, the stored state wins. ``stored`` is ``None`` if the table can't be read.
        """
        if stored is None or stored.record is None:
            return GuardState.from_record(self.record)
        was_ended_elsewhere = (
            self.record.status is RecordStatus.RUNNING
            and stored.record.status is not RecordStatus.RUNNING
        )
        needs_merge = (
            self.unsaved and stored.record.id == self.record.id and not was_ended_elsewhere
        )
        if not needs_merge:
            return stored
        record = replace(self.record, paused=stored.record.paused, skips=stored.record.skips)
        # ``lacks_snapshot`` is why the deployment waits for a snapshot of the cluster's data. Keep
        # the cached reason if it's that the previous snapshot has gone stale.
        if not (stored.record.lacks_snapshot or record.snapshot_is_old):
            record = replace(record, lacks_snapshot="")  # the operator has skipped the snapshot
        return replace(stored, record=record)


class AppliedChange(NamedTuple):
    """The result of applying an event or saving the state. ``unsaved`` means that the new state
    couldn't be written to the table."""

    state: GuardState
    refusal: str = ""
    unsaved: bool = False
    services: Services = ()
    """The services as they were when the event was applied."""
    rolls_back: bool = False
    withdrawn: tuple[str, ...] = ()
    """The services whose deployment ECS has cancelled as a result."""

    def update_cache(self, cache: Cache) -> Cache:
        """Return the cache with the resulting record, unless that belongs to another deployment."""
        record = self.state.record
        if record is None or record.id != cache.record.id:
            return cache
        return replace(cache, record=record, unsaved=self.unsaved)
