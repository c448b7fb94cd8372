"""What the guard has stored about its cluster: the good versions, and the newest deployment."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace

from quorumshift.domain.data import KeepsUnknownKeys
from quorumshift.guard.decisions import unlocking
from quorumshift.guard.decisions.record import LAG_SECONDS, Record, Status
from quorumshift.guard.decisions.repeats import Rejected
from quorumshift.guard.decisions.services import Services, ServiceState, Target, unsettled
from quorumshift.guard.decisions.unlocking import Unlock
from quorumshift.guard.decisions.versions import Version, Versions, differ
from quorumshift.guard.decisions.watch import Watch

_MOST_EARLIER, _MOST_IMAGES = 10, 500
"""So many earlier versions are kept, with so many images in all: an item may have 400 KB."""
_TWICE_SECONDS = LAG_SECONDS / 2
"""Within this time a command and an execution may both send a service back."""


@dataclass(frozen=True, slots=True)
class Earlier(KeepsUnknownKeys):
    """A version that was good for the whole cluster."""

    versions: Versions
    undone: bool = False
    """Somebody went back from it. To deploy it again is no revert, and it bakes."""


@dataclass(frozen=True, slots=True)
class Migration(KeepsUnknownKeys):
    """Until ``until``, a function of an earlier release may still write to the log."""

    until: float
    imported: str = ""
    """A fingerprint of the last record that was taken from there."""


@dataclass(frozen=True, slots=True)
class State(KeepsUnknownKeys):
    """One item of the table. Mappings are by service."""

    record: Record | None = None
    """The newest deployment. While it is open and its execution runs, no other one begins."""
    good: Versions = field(default_factory=dict)
    """What last worked for the whole cluster."""
    earlier: tuple[Earlier, ...] = ()
    """Newest first."""
    pins: Mapping[str, Target] = field(default_factory=dict)
    """Our deployments of a pinned revision, while their service has a pinned one."""
    watch: Watch | None = None
    unlock: Unlock | None = None
    """The operator's last one, which may have ended."""
    rejected: Rejected | None = None
    migration: Migration | None = None
    serial: int = 0
    """How often it was written."""

    @classmethod
    def of(cls, record: Record) -> State:
        """Return what a record alone says, for whoever cannot read the table."""
        return cls(record, record.versions)

    @property
    def has_failed_late(self) -> bool:
        """Whether a voter of the good version has failed after its deployment."""
        return bool(self.watch and self.watch.failure)

    def unlocked(self, now: float) -> Unlock | None:
        """The unlock that is on."""
        return self.unlock if self.unlock and self.unlock.is_on(now) else None

    def heeding(self, services: Services, now: float) -> State:
        """Return the state with the unlock that the services' tags say."""
        return replace(self, unlock=unlocking.current(self.unlock, services, now))

    def changed(self, services: Services) -> dict[str, Target]:
        """Service → its primary deployment, if that needs an execution: it has tasks to replace,
        or a version that is not known to be the good one, or asks for its tag. ECS may end the
        rollback of a hold at once; an execution must still see that the cluster is whole."""

        def has_changed(service: ServiceState) -> bool:
            good = self.good.get(service.name)
            unproven = good is not None and not good.is_same(service.version)
            return bool(service.replaced) or unproven or self.asks_for_tag(service)

        found, last = {one.name: one.primary for one in services if has_changed(one)}, self.record
        if not found and last and last.status is Status.SUPERSEDED and last.held_at:
            return {one.name: one.primary for one in services if one.name in last.targets}
        return found

    def asks_for_tag(self, service: ServiceState) -> bool:
        """Whether somebody has deployed our pinned revision again, or a copy of it. They expect
        what its tag names now, as after ``--force-new-deployment`` without a guard."""
        pin, primary, version = self.pins.get(service.name), service.primary, service.version
        if not (pin and version.is_pinned and primary.at > pin.at):
            return False
        rolls_back = self.record and self.record.status is Status.ROLLING_BACK
        if rolls_back and primary.at - pin.at < _TWICE_SECONDS:
            return False
        good = {one.digest for one in self.good.get(service.name, version).images}
        pinned = {one.digest for one in version.images if one.pinned}
        return primary.revision == pin.revision or pinned <= good

    def keys_of_earlier(self) -> tuple[str, ...]:
        """The keys by which a revert is recognised. Those of the good version say nothing."""

        def keys(versions: Versions) -> set[str]:
            return {key for one in versions.values() for key in (one.key, one.key_of_names)}

        earlier = (keys(one.versions) for one in self.earlier if not one.undone)
        return tuple(sorted(set[str]().union(*earlier) - keys(self.good) - {""}))

    def ways_back(self, services: Services) -> Iterator[Versions]:
        """The good versions that ECS does not head for, newest first."""
        now = {one.name: one.version for one in services}
        for versions in (self.good, *(one.versions for one in self.earlier)):
            held = versions is self.good and self.record and self.record.holds_mixed(services)
            if versions.keys() >= now.keys() and (held or differ(now, versions)):
                yield versions

    def having_good(self, services: Services) -> State:
        """Return the state in which what these services run is the good version."""
        now = {one.name: self._best_known(one) for one in services}
        if not differ(now, self.good):
            return replace(self, good=now)
        earlier = [Earlier(self.good), *self.earlier]
        same = (n for n, one in enumerate(earlier) if not (one.undone or differ(now, one.versions)))
        if (reverted := next(same, None)) is not None:
            left = earlier[self.has_failed_late : reverted]
            earlier = [*(replace(one, undone=True) for one in left), *earlier[reverted + 1 :]]
        images = sum(len(one.images) for one in now.values())
        most = max(1, min(_MOST_EARLIER, _MOST_IMAGES // max(1, images)))
        return replace(self, good=now, earlier=tuple(earlier[:most]), watch=None)

    def _best_known(self, service: ServiceState) -> Version:
        """ECS forgets a stopped task after an hour, and with it the digests."""
        good, version = self.good.get(service.name), service.version
        return good if good and good.is_same(version) and not version.is_complete else version

    def knowing(self, services: Services) -> State:
        """Return the state with what only the services can tell: the good version of a new or
        migrated guard, and which of their deployments are pinned by us."""
        good = {**self.good, **{one.name: self._first_good(one, services) for one in services}}
        state, record = replace(self, good=good), self.record
        if record and not record.is_finished and not good.keys() <= record.versions.keys():
            before = {name: one.revision for name, one in good.items()} | {**record.before}
            record = replace(record, before=before, versions={**good, **record.versions})
        pins = {one.name: pin for one in services if (pin := state._pin(one))}
        return replace(state, record=record, pins=pins)

    def _first_good(self, service: ServiceState, services: Services) -> Version:
        """A new guard takes what serves, and an earlier release has stored only a revision."""
        known, record = self.good.get(service.name), self.record
        if known and known.deployment:
            return known
        under_way = record and (record.is_open or record.holds(services) or unsettled(services))
        unfinished = record if record and under_way and not record.is_finished else None
        known = known or (unfinished.versions.get(service.name) if unfinished else None)
        revision = known.revision if known else service.serving
        suspects = unfinished.suspects if unfinished else ()
        tasks = [one for one in service.tasks if one.started and one.version.revision == revision]
        sound = [one for one in tasks if one.version.deployment not in suspects]
        if sound:
            return ([one for one in sound if one.wanted] or sound)[0].version
        if revision == service.primary.revision and service.primary.id not in suspects:
            return service.version
        return known or Version(revision)

    def _pin(self, service: ServiceState) -> Target | None:
        primary, record = service.primary, self.record
        ours = {self.good[service.name].deployment}
        pin = self.pins.get(service.name)
        if record:
            # ``back`` takes in any deployment that follows ours so soon, also somebody's fix.
            soon = pin and primary.at - pin.at < _TWICE_SECONDS
            made = ({} if soon else record.back, {} if record.foreign else record.targets)
            ours |= {one[service.name].id for one in made if service.name in one}
        if not service.version.is_pinned:
            return None
        return primary if primary.id in ours else pin
