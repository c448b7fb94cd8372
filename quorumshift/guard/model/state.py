"""What the guard has stored about its cluster: the good versions, and the newest deployment."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from quorumshift.domain.serialization import KeepsUnknownKeys
from quorumshift.guard.model import service_settings, unlocking
from quorumshift.guard.model.record import LAG_SECONDS, DeploymentRecord, RecordStatus
from quorumshift.guard.model.services import (
    EcsDeploymentRef,
    Services,
    ServiceState,
    find_unfinished_deployments,
    primary_by_service,
    select,
    versions_of,
)
from quorumshift.guard.model.unlocking import Unlock
from quorumshift.guard.model.versions import Version, Versions, differ

_TWICE_SECONDS = LAG_SECONDS / 2
"""Within this time a command and an execution may both send a service back."""
WATCH_SECONDS = 1800


@dataclass(frozen=True, slots=True)
class Watch(KeepsUnknownKeys):
    """What is known of the voters since a deployment's end. Tasks are named by their ARNs."""

    deployment: str
    until: float
    irreversible: bool = False
    voters: tuple[str, ...] = ()
    """The tasks that were seen healthy. One that is still starting has not failed."""
    unwell: tuple[str, ...] = ()
    """Those of them that were not healthy in the observation at ``unwell_at``."""
    unwell_at: float = 0.0
    failure: str = ""
    """What has happened to the first voter that failed."""
    since: float = 0.0
    """Only the tasks that were created since then are watched."""
    no_way_back: bool = False
    """A rollback would not help: the version has not changed, or the one before has failed."""

    @property
    def began(self) -> float:
        """When its deployment ended."""
        return self.until - WATCH_SECONDS

    def is_on(self, now: float) -> bool:
        """Whether the voters must still be observed."""
        return not self.failure and now < self.until


@dataclass(frozen=True, slots=True)
class Rejected(KeepsUnknownKeys):
    """The last version that was rolled back as bad. ``last``: the id of its last deployment."""

    versions: Versions
    last: str
    tries: int = 1
    failed_in: tuple[str, ...] = ()
    edits: tuple[str, ...] = ()
    edit_hashes: tuple[str, ...] = ()
    """The edits of the services in which it failed. Releases up to 0.5.0 only stored ``edits``."""


@dataclass(frozen=True, slots=True)
class Earlier(KeepsUnknownKeys):
    """A version that was good for the whole cluster."""

    versions: Versions


@dataclass(frozen=True, slots=True)
class Migration(KeepsUnknownKeys):
    """Until ``until``, a function of an earlier release may still write to the log."""

    until: float
    imported: str = ""
    """A fingerprint of the last record that was taken from there."""


@dataclass(frozen=True, slots=True)
class GuardState(KeepsUnknownKeys):
    """One item of the table. Mappings are by service."""

    record: DeploymentRecord | None = None
    """The newest deployment. While it is open and its execution runs, no other one begins."""
    good: Versions = field(default_factory=dict)
    """What last worked for the whole cluster."""
    earlier: tuple[Earlier, ...] = ()
    """Newest first."""
    pins: Mapping[str, EcsDeploymentRef] = field(default_factory=dict)
    """Our deployments of a pinned revision, while their service has a pinned one."""
    watch: Watch | None = None
    unlock: Unlock | None = None
    """The operator's last one, which may have ended."""
    rejected: Rejected | None = None
    setups: Mapping[str, str] = field(default_factory=dict)
    """The fingerprint of each stored version's setup → that setup. No execution carries them."""
    migration: Migration | None = None
    serial: int = 0
    """How often it was written."""

    @classmethod
    def of(cls, record: DeploymentRecord) -> GuardState:
        """Return what a record alone says, for whoever cannot read the table."""
        return cls(record, record.versions)

    @property
    def has_failed_late(self) -> bool:
        """Whether a voter of the good version has failed after its deployment."""
        return bool(self.watch and self.watch.failure)

    @property
    def has_open_deployment(self) -> bool:
        """Whether an execution should be following the newest deployment."""
        return bool(self.record and self.record.is_open)

    def unlocked(self, now: float) -> Unlock | None:
        """Return the unlock that is on."""
        return self.unlock if self.unlock and self.unlock.is_on(now) else None

    def was_unlocked_since(self, at: float) -> bool:
        """Whether the operator has unlocked nodes since then, even if that has ended."""
        return self.unlock is not None and self.unlock.since >= at

    def with_unlock_tags(self, services: Services, now: float) -> GuardState:
        """Return the state with the unlock that the services' tags say."""
        return replace(self, unlock=unlocking.current(self.unlock, services, now))

    def changed(self, services: Services) -> dict[str, EcsDeploymentRef]:
        """Service → its primary deployment, if that needs an execution: it has tasks to replace,
        or a version that is not known to be the good one, or asks for its tag. ECS may end the
        rollback of a hold at once; an execution must still see that the cluster is whole."""

        def has_changed(service: ServiceState) -> bool:
            good = self.good.get(service.name)
            unproven = good is not None and not good.is_same(service.version)
            return bool(service.replaced) or unproven or self.asks_for_tag(service)

        targets = primary_by_service(filter(has_changed, services))
        last = self.record
        if not targets and last and last.status is RecordStatus.SUPERSEDED and last.held_at:
            return primary_by_service(select(services, last.targets))
        if last and last.withdrawn and last.holds(services):
            targets |= primary_by_service(select(services, last.withdrawn))
        # A node that is gone or failing has no lock, so ECS deploys it before we look.
        known = {
            *(last.held_at if last else ()),
            *(version.deployment for version in self.good.values()),
        }
        for service in (service for service in services if service.primary.id not in known):
            is_gone = service.tasks and not any(task.started for task in service.wanted)
            if (last and self.has_failed_late) or (is_gone and service.desired):
                targets[service.name] = service.primary
        return targets

    def asks_for_tag(self, service: ServiceState) -> bool:
        """Whether somebody has deployed our pinned revision again, or a copy of it. They expect
        what its tag names now, as after ``--force-new-deployment`` without a guard."""
        pin = self.pins.get(service.name)
        primary = service.primary
        version = service.version
        if not (pin and version.is_pinned and primary.at > pin.at):
            return False
        rolls_back = self.record and self.record.status is RecordStatus.ROLLING_BACK
        if rolls_back and primary.at - pin.at < _TWICE_SECONDS:
            return False
        good = {image.digest for image in self.good.get(service.name, version).images}
        pinned = {image.digest for image in version.images if image.pinned}
        return primary.revision == pin.revision or pinned <= good

    def parameters_for(self, service: ServiceState, setup: str) -> dict[str, Any]:
        """Return what UpdateService needs to give a service the setup with this fingerprint."""
        return service_settings.parameters(service.setup, self.setups.get(setup, service.setup))

    def ways_back(self, services: Services) -> Iterator[Versions]:
        """Yield the good versions that ECS does not head for, newest first."""
        running = versions_of(services)
        for versions in (self.good, *(entry.versions for entry in self.earlier)):
            held = versions is self.good and self.record and self.record.holds_mixed(services)
            if versions.keys() >= running.keys() and (held or differ(running, versions)):
                yield versions

    def with_good_versions(self, services: Services) -> GuardState:
        """Return the state with what only the services can tell: the good version of a new or
        migrated guard, their setups, and which of their deployments are pinned by us."""
        good = {
            **self.good,
            **{service.name: self._good_version_of(service, services) for service in services},
        }
        good = _as_read_now(good, services)
        state = replace(self, good=good)
        record = self.record
        if record and not record.is_finished and not good.keys() <= record.versions.keys():
            before = {name: version.revision for name, version in good.items()} | {**record.before}
            record = replace(record, before=before, versions={**good, **record.versions})
        if record and (versions := _as_read_now(record.versions, services)) != record.versions:
            record = replace(record, versions=versions)
        pins = {service.name: pin for service in services if (pin := state._pin_of(service))}
        return replace(state, record=record, pins=pins, setups=state._setups_to_keep(services))

    def _setups_to_keep(self, services: Services) -> dict[str, str]:
        """Return the setups of the stored versions and of the services, by fingerprint."""
        stored = [self.good, *(entry.versions for entry in self.earlier)]
        stored += [self.record.versions, self.record.withdrawn] if self.record else []
        needed = {version.setup for versions in stored for version in versions.values()}
        kept = {key: setup for key, setup in self.setups.items() if key in needed}
        return kept | {service.version.setup: service.setup for service in services}

    def _good_version_of(self, service: ServiceState, services: Services) -> Version:
        """Return a service's good version, inferred from its tasks if none is fully stored. A new
        guard takes what serves, and an earlier release has stored only a revision."""
        known = self.good.get(service.name)
        record = self.record
        if known and known.deployment:
            return known
        under_way = record and (
            record.is_open or record.holds(services) or find_unfinished_deployments(services)
        )
        unfinished = record if record and under_way and not record.is_finished else None
        known = known or (unfinished.versions.get(service.name) if unfinished else None)
        revision = known.revision if known else service.serving
        suspects = unfinished.suspects if unfinished else ()
        tasks = [
            task for task in service.tasks if task.started and task.version.revision == revision
        ]
        sound = [task for task in tasks if task.version.deployment not in suspects]
        if sound:
            version = ([task for task in sound if task.wanted] or sound)[0].version
            if version.deployment == service.primary.id:
                return replace(version, setup=service.version.setup)
            return replace(version, setup=known.setup if known else "")
        if revision == service.primary.revision and service.primary.id not in suspects:
            return service.version
        return known or Version(revision)

    def _pin_of(self, service: ServiceState) -> EcsDeploymentRef | None:
        """Return our deployment of a pinned revision, while the service has a pinned one."""
        primary = service.primary
        record = self.record
        ours = {self.good[service.name].deployment}
        pin = self.pins.get(service.name)
        if record:
            # ``back`` takes in any deployment that follows ours so soon, also somebody's fix.
            soon = pin and primary.at - pin.at < _TWICE_SECONDS
            made = (
                {} if soon else record.rollback_deployments,
                {} if record.started_externally else record.targets,
            )
            ours |= {targets[service.name].id for targets in made if service.name in targets}
        if not service.version.is_pinned:
            return None
        return primary if primary.id in ours else pin


def _as_read_now(versions: Versions, services: Services) -> dict[str, Version]:
    """Return stored versions with today's fingerprints of their revisions."""
    listed = select(services, versions)
    return {
        **versions,
        **{service.name: service.as_read_now(versions[service.name]) for service in listed},
    }
