"""The guard's stored state: the cluster's good versions, and its newest deployment.

A *setup* is a service's own settings, outside its task definition. A *pinned* revision is a copy
that the guard registered with image digests instead of tags, so that a rollback gets the old
images. The *watch* monitors the voters for ``WATCH_SECONDS`` after a deployment.

A held deployment is *withdrawn* from a service if ECS cancels it there and keeps the old tasks. A
*wanted* task hasn't been told to stop.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from quorumshift.domain.serialization import KeepsUnknownKeys, stored_as
from quorumshift.domain.unlock import Unlock
from quorumshift_guard.model import service_settings, unlocking
from quorumshift_guard.model.record import DeploymentRecord, RecordStatus
from quorumshift_guard.model.services import (
    EcsDeploymentRef,
    Services,
    ServiceState,
    find_unfinished_deployments,
    primary_by_service,
    select_services,
    versions_of,
)
from quorumshift_guard.model.versions import Version, Versions, versions_differ

WATCH_SECONDS = 1800


@dataclass(frozen=True, slots=True)
class Watch(KeepsUnknownKeys):
    """The voters' health since a deployment ended. Tasks are identified by ARN."""

    deployment: str
    until: float
    irreversible: bool = False
    voters: tuple[str, ...] = ()
    """The tasks that were seen healthy. One that is still starting has not failed."""
    unwell: tuple[str, ...] = ()
    """The ``voters`` that were unhealthy in the observation at ``unwell_at``."""
    unwell_at: float = 0.0
    failure: str = ""
    """What has happened to the first voter that failed."""
    tasks_created_since: float = field(default=0.0, metadata=stored_as("since"))
    """Older tasks aren't watched, because the deployment didn't start them."""
    rollback_is_futile: bool = field(default=False, metadata=stored_as("noWayBack"))
    """Whether the version didn't change, or the previous version had failed too."""

    @property
    def deployment_ended_at(self) -> float:
        """When the deployment ended and the watch began."""
        return self.until - WATCH_SECONDS

    def is_active(self, now: float) -> bool:
        """Whether the voters must still be observed."""
        return not self.failure and now < self.until


@dataclass(frozen=True, slots=True)
class RejectedVersion(KeepsUnknownKeys):
    """The last version that failed. ``last`` is the ID of the latest record that deployed it."""

    versions: Versions
    last: str
    tries: int = 1
    failed_in: tuple[str, ...] = ()
    edits: tuple[str, ...] = ()
    edit_hashes: tuple[str, ...] = ()
    """The edits of the services in which it failed. Releases up to 0.5.0 only stored ``edits``."""


@dataclass(frozen=True, slots=True)
class EarlierVersion(KeepsUnknownKeys):
    """A version that was good for the whole cluster."""

    versions: Versions


@dataclass(frozen=True, slots=True)
class GuardState(KeepsUnknownKeys):
    """The guard's main DynamoDB item. Mappings are keyed by service name unless noted."""

    record: DeploymentRecord | None = None
    """The newest deployment. While it is open and its execution runs, no other one begins."""
    good: Versions = field(default_factory=dict)
    """The version that last worked for the whole cluster."""
    earlier: tuple[EarlierVersion, ...] = ()
    """The previous good versions, newest first."""
    pins: Mapping[str, EcsDeploymentRef] = field(default_factory=dict)
    """The guard's deployment of a pinned revision, for each service that is still pinned."""
    watch: Watch | None = None
    unlock: Unlock | None = None
    """The operator's latest unlock, which may have ended."""
    rejected: RejectedVersion | None = None
    setups: Mapping[str, str] = field(default_factory=dict)
    """The fingerprint of each stored version's setup → that setup. No execution carries them."""
    serial: int = 0
    """How many times the item has been written."""

    @classmethod
    def from_record(cls, record: DeploymentRecord) -> GuardState:
        """Build a state from a record alone, for use when the table can't be read."""
        return cls(record, good=record.versions)

    @property
    def has_failed_late(self) -> bool:
        """Whether a voter of the good version has failed after its deployment."""
        return bool(self.watch and self.watch.failure)

    @property
    def has_open_deployment(self) -> bool:
        """Whether an execution should be following the newest deployment."""
        return bool(self.record and self.record.is_open)

    def get_active_unlock(self, now: float) -> Unlock | None:
        return self.unlock if self.unlock and self.unlock.is_active(now) else None

    def was_unlocked_since(self, at: float) -> bool:
        """Whether the operator has unlocked nodes since ``at``, even if that unlock has ended."""
        return self.unlock is not None and self.unlock.since >= at

    def with_unlock_tags(self, services: Services, now: float) -> GuardState:
        """Return a copy whose ``unlock`` is updated from the ECS service tags that record it."""
        return replace(self, unlock=unlocking.resolve_unlock(self.unlock, services, now))

    def find_deployments_to_follow(self, services: Services) -> dict[str, EcsDeploymentRef]:
        """Return the primary deployments that need an execution, by service.

        A service needs one if it has tasks to replace, isn't known to have the good version, must
        be unpinned, or had a held deployment withdrawn. ECS may finish rolling back a held
        deployment immediately, but an execution must still check that the cluster is healthy.
        """

        def has_changed(service: ServiceState) -> bool:
            good = self.good.get(service.name)
            may_differ = good is not None and not good.is_same(service.version)
            return bool(service.outdated_deployments) or may_differ or self.needs_unpinning(service)

        targets = primary_by_service(filter(has_changed, services))
        record = self.record
        if (
            not targets
            and record
            and record.status is RecordStatus.SUPERSEDED
            and record.primaries_when_held
        ):
            # This is the rollback of a hold, which ECS finished before any execution checked it.
            return primary_by_service(select_services(services, record.targets))
        if record and record.withdrawn and record.is_still_held(services):
            targets |= primary_by_service(select_services(services, record.withdrawn))
        # A node that is gone or failing has no lock, so ECS may already have replaced it.
        known_ids = {
            *(record.primaries_when_held if record else ()),
            *(version.deployment for version in self.good.values()),
        }
        for service in services:
            if service.primary.id in known_ids:
                continue
            has_no_running_task = service.tasks and not any(
                task.started for task in service.wanted_tasks
            )
            if (record and self.has_failed_late) or (has_no_running_task and service.desired):
                targets[service.name] = service.primary
        return targets

    def needs_unpinning(self, service: ServiceState) -> bool:
        """Whether someone has redeployed the guard's pinned revision, or a copy of it.

        They expect the image that the original tag points to now, as ``--force-new-deployment``
        would give them without a guard.
        """
        pin = self.pins.get(service.name)
        primary = service.primary
        version = service.version
        if not (pin and version.is_pinned and primary.at > pin.at):
            return False
        good_digests = {image.digest for image in self.good.get(service.name, version).images}
        pinned_digests = {image.digest for image in version.images if image.pinned}
        # A copy is recognized by its pinned digests, which are still the good version's.
        return primary.revision == pin.revision or pinned_digests <= good_digests

    def build_setup_parameters(self, service: ServiceState, setup: str) -> dict[str, Any]:
        """Return the UpdateService parameters that revert to the setup with this fingerprint.
        There are none if that setup isn't stored."""
        return service_settings.build_update_parameters(
            service.setup_json, self.setups.get(setup, service.setup_json)
        )

    def iter_rollback_versions(self, services: Services) -> Iterator[Versions]:
        """Yield the good versions that the cluster could roll back to, newest first. Each covers
        every service, and either differs from what ECS is deploying or undoes a held deployment."""
        running = versions_of(services)
        for versions in (self.good, *(entry.versions for entry in self.earlier)):
            undoes_hold = (
                versions is self.good and self.record and self.record.is_held_partway(services)
            )
            if versions.keys() >= running.keys() and (
                undoes_hold or versions_differ(running, versions)
            ):
                yield versions

    def with_good_versions(self, services: Services) -> GuardState:
        """Return a copy with the good versions, setups and pins filled in from the services.

        A new or migrated guard has no complete good version stored. An unfinished record also gets
        the good versions that it lacks, so that it can roll back every service.
        """
        good = {
            **self.good,
            **{service.name: self._infer_good_version(service, services) for service in services},
        }
        good = _refresh_fingerprints(good, services)
        state = replace(self, good=good)
        record = self.record
        if record and not record.is_finished and not good.keys() <= record.versions.keys():
            before = {name: version.revision for name, version in good.items()} | {**record.before}
            record = replace(record, before=before, versions={**good, **record.versions})
        if (
            record
            and (versions := _refresh_fingerprints(record.versions, services)) != record.versions
        ):
            record = replace(record, versions=versions)
        pins = {service.name: pin for service in services if (pin := state._find_pin(service))}
        return replace(
            state, record=record, pins=pins, setups=state._collect_needed_setups(services)
        )

    def _collect_needed_setups(self, services: Services) -> dict[str, str]:
        """Return the setups of the stored versions and of the services, by fingerprint."""
        stored_versions = [self.good, *(entry.versions for entry in self.earlier)]
        if self.record:
            stored_versions += [self.record.versions, self.record.withdrawn]
        needed = {
            version.setup_fingerprint
            for versions in stored_versions
            for version in versions.values()
        }
        stored_setups = {key: setup for key, setup in self.setups.items() if key in needed}
        return stored_setups | {
            service.version.setup_fingerprint: service.setup_json for service in services
        }

    def _infer_good_version(self, service: ServiceState, services: Services) -> Version:
        """Return a service's good version, inferring it if it isn't fully stored.

        A migrated guard has only the revision, and a new guard uses the revision that's serving.
        The digests come from that revision's oldest task, preferably a running one, that no
        unfinished deployment started. ECS only shows the primary deployment's setup.
        """
        stored = self.good.get(service.name)
        record = self.record
        if stored and stored.deployment:  # only a fully stored version has its deployment's ID
            return stored
        under_way = record and (
            record.is_open
            or record.is_still_held(services)
            or find_unfinished_deployments(services)
        )
        unfinished = record if record and under_way and not record.is_finished else None
        if not stored and unfinished:
            stored = unfinished.versions.get(service.name)
        revision = stored.revision if stored else service.baseline_revision
        suspects = unfinished.suspect_deployment_ids if unfinished else ()
        tasks = [
            task for task in service.tasks if task.started and task.version.revision == revision
        ]
        trusted_tasks = [task for task in tasks if task.version.deployment not in suspects]
        if trusted_tasks:
            version = ([task for task in trusted_tasks if task.wanted] or trusted_tasks)[0].version
            if version.deployment == service.primary.id:
                return replace(version, setup_fingerprint=service.version.setup_fingerprint)
            return replace(version, setup_fingerprint=stored.setup_fingerprint if stored else "")
        if revision == service.primary.revision and service.primary.id not in suspects:
            return service.version
        return stored or Version(revision)

    def _find_pin(self, service: ServiceState) -> EcsDeploymentRef | None:
        """Return the guard's deployment that pinned this service, or ``None`` if it isn't pinned.
        That's the primary deployment if it's the guard's own or the good one, or else the stored
        pin."""
        primary = service.primary
        record = self.record
        own_ids = {self.good[service.name].deployment}
        pin = self.pins.get(service.name)
        if record:
            own_deployments = (
                record.rollback_deployments,
                {} if record.started_externally else record.targets,
            )
            own_ids |= {
                targets[service.name].id for targets in own_deployments if service.name in targets
            }
        if not service.version.is_pinned:
            return None
        return primary if primary.id in own_ids else pin


def _refresh_fingerprints(versions: Versions, services: Services) -> dict[str, Version]:
    """Return the stored versions with their settings' fingerprints updated from the services, so
    that they can be compared with versions that were just read."""
    matching = select_services(services, versions)
    return {
        **versions,
        **{
            service.name: service.refresh_fingerprints(versions[service.name])
            for service in matching
        },
    }
