"""Decides whether deployments of different services are the same change.

Each service has its own revisions, and one revision can run different images over time. So the
comparison uses what actually runs: the image digests, and the settings that were edited.
"""

from collections.abc import Collection, Iterable
from dataclasses import dataclass

from quorumshift_guard.model.record import DeploymentRecord
from quorumshift_guard.model.services import Services, ServiceState
from quorumshift_guard.model.state import GuardState, RejectedVersion
from quorumshift_guard.model.versions import Version, Versions, versions_differ


@dataclass(frozen=True, slots=True)
class Change:
    """The versions that some services move from (``before``) and to (``after``), by service
    name."""

    before: Versions
    after: Versions
    settings: frozenset[str] = frozenset()
    """The names of the edited settings, including ``image``. A plain restart has none."""
    values: frozenset[str] = frozenset()
    """A hash of each service's new values; see ``ServiceState.edit_hash``."""

    @classmethod
    def from_record(cls, record: DeploymentRecord, services: Services) -> Change:
        """Return what an execution has deployed so far."""
        after = {
            name: record.target_versions[name]
            for name in record.target_versions.keys() & record.targets.keys()
        }
        values = frozenset(record.hash_edits(services).values())
        return cls(record.versions, after, frozenset(record.edits), values)

    @classmethod
    def from_services(cls, state: GuardState, services: Iterable[ServiceState]) -> Change:
        """Return what ECS is deploying to these services, relative to the good version. Digests
        that the guard pinned are ignored if it's about to redeploy the team's image tags."""
        after: dict[str, Version] = {}
        settings: set[str] = set()
        values: set[str] = set()
        for service in services:
            good = state.good[service.name]
            version = service.version
            after[service.name] = (
                version.without_pinned_digests if state.needs_unpinning(service) else version
            )
            settings |= service.find_edited_settings(good)
            values.add(service.edit_hash(good, version))
        return cls(state.good, after, frozenset(settings), frozenset(values))

    def extends(self, earlier: Change) -> bool:
        """Whether this brings the earlier change to more services, so they roll back together.

        It must make the same image update, and share an edited setting unless neither edits any.
        The values may differ, because some settings are specific to a node.
        """
        has_similar_edits = self.settings == earlier.settings or bool(
            self.settings & earlier.settings
        )
        return has_similar_edits and all(
            version.without_pinned_digests.has_images_of(expected)
            for name, version in self.after.items()
            for expected in earlier.list_new_versions_for(self.before[name])
        )

    def has_values_of(self, earlier: Change) -> bool:
        """Whether every service gets values that the earlier change has already tried."""
        return self.values <= earlier.values

    def repeats(self, rejected: RejectedVersion) -> bool:
        """Whether this deploys a rejected version again. For a service that didn't receive the
        rejected version, it's enough to get the same images and edited values."""
        if self.after.keys() & rejected.versions.keys():
            return not versions_differ(self.after, rejected.versions)
        return self.has_failed_values(rejected) and any(
            version.has_images_of(rejected_version)
            for version in self.after.values()
            for rejected_version in rejected.versions.values()
        )

    def has_failed_values(self, rejected: RejectedVersion) -> bool:
        """Whether a service gets the values that failed. Up to 0.5.0, only names were stored."""
        if not rejected.edit_hashes:
            return self.settings == {*rejected.edits}
        return not self.values.isdisjoint(rejected.edit_hashes)

    def list_new_versions_for(self, old: Version) -> Collection[Version]:
        """Return the new versions of the services that previously had the same images as
        ``old``."""
        return [new for name, new in self.after.items() if self.before[name].has_images_of(old)]

    def is_running_in(self, version: Version) -> bool:
        """Whether a service that runs ``version`` already has this change's new images or, if the
        images didn't change, its new settings."""
        return any(
            version.has_images_of(new)
            and (
                not new.has_images_of(self.before[name])
                or version.settings == new.settings != self.before[name].settings
            )
            for name, new in self.after.items()
        )


def list_unreached_services(record: DeploymentRecord, services: Services) -> list[str]:
    """Return the services that a finished external deployment didn't update, and that don't already
    run its change."""
    if not record.started_externally or record.rolls_back:
        return []
    change = Change.from_record(record, services)
    return [
        service.name
        for service in services
        if service.name not in record.targets and not change.is_running_in(service.version)
    ]


def find_lagging_services(state: GuardState) -> dict[str, Version]:
    """Return the services that missed the last image update, each with a version that has the new
    images. The update is the difference between the good version and the one before it."""
    before = state.earlier[0].versions if state.earlier else {}
    good = {name: version for name, version in state.good.items() if name in before}
    updated = {name: new for name, new in good.items() if not new.has_images_of(before[name])}
    change = Change(before, updated)
    return {
        name: expected
        for name, version in good.items()
        if name not in updated
        for expected in change.list_new_versions_for(version)
    }
