"""The stored record of a rolling deployment, and how it follows what ECS does.

A deployment of ours covers the deployments of all services, and belongs to one execution. The
services decide what is under way, and the record only who may act on it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum

from quorumshift.domain.deployment.marks import Mark, mark_for
from quorumshift.domain.deployment.progress import Deployment, EndedBy, Progress
from quorumshift.domain.rolling.rules import Due
from quorumshift.domain.rolling.services import (
    ServiceState,
    ServiceTasks,
    Target,
    primaries,
    unsettled,
)

BACK = "-rollback"
"""What the id of a rollback adds to that of its deployment."""
LAG_SECONDS = 60.0
"""How long ECS may show the state from before a change."""
Services = Sequence[ServiceState]


class Status(StrEnum):
    """How a deployment stands. ``HELD``: its outdated tasks stay locked until somebody acts."""

    RUNNING = "running"
    SUCCEEDED = "succeeded"
    ROLLING_BACK = "rollingBack"
    ROLLED_BACK = "rolledBack"
    HELD = "held"
    SUPERSEDED = "superseded"


@dataclass(frozen=True, slots=True)
class Record:
    """One deployment of all services. Mappings are by service."""

    id: str
    mark: Mark
    began: float
    before: Mapping[str, str]
    """ARN of the revision to roll back to."""
    targets: Mapping[str, Target] = field(default_factory=dict)
    """ECS's deployments that belong to it."""
    foreign: bool = False
    """Somebody else started it."""
    ungated: bool = False
    """It restores an earlier revision, so no alarm or freeze holds it up."""
    ignores_freeze: bool = False
    excused: tuple[str, ...] = ()
    """The alarms that an unfinished deployment before it had left firing, and its failed tasks."""
    bad: tuple[str, ...] = ()
    """Ids of ECS's deployments that must not get another node."""
    status: Status = Status.RUNNING
    ended_by: EndedBy = EndedBy.NOTHING
    message: str = ""
    held_at: tuple[str, ...] = ()
    """Ids of the primary deployments when it was held. The hold ends with another one."""
    frozen: bool = False
    """It is held only until the freeze ends."""
    bakes: bool = False
    """Its version must prove itself on one node."""
    resumed: bool = False
    """The operator has ended a hold with it, whatever is wrong now."""
    unfit: str = ""
    """Why ECS cannot make it one node at a time."""
    unproven: tuple[str, ...] = ()
    """Ids of ECS's deployments that unfinished records before it have left."""
    restarts: str = ""
    """The one service that it deploys again, if that is all it does."""
    due: Mapping[str, Due] = field(default_factory=dict)
    """Task → why AWS is going to stop it, if the guard has started it for that."""

    @property
    def has_way_back(self) -> bool:
        """Whether a rollback helps. What ignores the alarms at the operator's request goes back
        already, and has nothing better behind it."""
        return not self.ungated or bool(self.due)

    @property
    def is_open(self) -> bool:
        """Whether an execution should be following it."""
        return self.status in (Status.RUNNING, Status.ROLLING_BACK)

    @property
    def is_finished(self) -> bool:
        """Whether it left all services on one side."""
        return self.status in (Status.SUCCEEDED, Status.ROLLED_BACK)

    @property
    def restores(self) -> bool:
        """Whether it follows the rollback of an unfinished deployment."""
        return self.foreign and self.ungated

    @property
    def suspects(self) -> tuple[str, ...]:
        """Ids of the deployments whose tasks go first once they are outdated."""
        own = () if self.restores else (one.id for one in self.targets.values())
        return tuple(dict.fromkeys((*self.unproven, *own)))

    def holds(self, services: Services) -> bool:
        """Whether it is held, and no service has been deployed since."""
        return self.status is Status.HELD and self.held_at == primaries(services)

    def holds_mixed(self, services: Services) -> bool:
        """Whether it :meth:`holds`, and two versions run. ECS may call every service finished."""
        mixed = unsettled(services) or len({self.is_back(one) for one in services}) > 1
        return self.holds(services) and bool(mixed)

    def is_back(self, service: ServiceState) -> bool:
        """Whether a service heads for the revision from before."""
        return service.primary.revision == self.before.get(service.name)

    def marking(self, each: Sequence[ServiceTasks], services: Services) -> tuple[ServiceTasks, ...]:
        """Add to the tasks of each service what this record knows of their versions. Once a
        version is known as bad, only the revisions from before it get votes."""
        only_back = self.status is Status.ROLLING_BACK or {*self.bad} & {*primaries(services)}
        suspects = self.suspects
        return tuple(
            replace(
                tasks,
                may_retire=one.primary.id not in self.bad and (not only_back or self.is_back(one)),
                unproven=frozenset(t for t in tasks.outdated if tasks.started_by[t] in suspects),
                due=self.due,
            )
            for tasks, one in zip(each, services, strict=True)
        )

    def following(self, services: Services, shown: Mapping[str, Target], now: float) -> Record:
        """Return the record after what ECS has done meanwhile: it takes in services that were
        updated late, and notices a rollback or a second deployment. ``shown``: the targets that
        were seen as primary before."""
        if self.status is Status.ROLLING_BACK and (later := self._superseding(services)):
            return self.superseded(later.name)
        if self.status is not Status.RUNNING:
            return self
        late = {name: one for name, one in unsettled(services).items() if one.id not in self.bad}
        if self.foreign and late and not self.targets:  # it was started for other deployments
            return self.superseded(late[min(late)].name)
        if self.restarts and (others := late.keys() - {self.restarts}):
            return self.superseded(late[min(others)].name)  # no alarm or bake would guard them here
        record = replace(self, targets={**late, **self.targets, **shown})
        for service in services:
            target = record.targets.get(service.name)
            if target is None or service.primary.id == target.id:
                continue
            if (
                service.name in shown
                or service.has_known(target)
                or now - self.began >= LAG_SECONDS
            ):
                return record._overtaken(service, target)
        return record

    def _overtaken(self, service: ServiceState, target: Target) -> Record:
        """The record after a service has got another primary deployment than ``target``."""
        primary, before = service.primary, self.before[service.name]
        failed = service.why_failed(target.id)
        undone = primary.revision == before and (target.revision != before or failed)
        if not (undone or primary.at < target.at):  # only ECS makes an older one primary again
            return self.superseded(primary.name)
        why = f"the service {service.name} was rolled back: {failed or 'by ECS or its owner'}"
        return replace(self, ended_by=EndedBy.ENGINE, message=why).rolling_back()

    def _superseding(self, services: Services) -> Target | None:
        """A deployment of a third revision that somebody has started during the rollback."""
        for one in services:
            target, primary = self.targets.get(one.name), one.primary
            later = target and primary.at > target.at and primary.revision != target.revision
            if later and not self.is_back(one):
                return primary
        return None

    def superseded(self, by: str) -> Record:
        """Return the record after a later deployment has taken over."""
        return replace(self, status=Status.SUPERSEDED, message=by)

    def rolling_back(self) -> Record:
        """Return the record by which only the revisions from before get another node."""
        bad = dict.fromkeys((*self.bad, *(one.id for one in self.targets.values())))
        return replace(self, status=Status.ROLLING_BACK, bad=tuple(bad))

    def held(self, services: Services, why: str, *, frozen: bool = False) -> Record:
        """Return the record by which no further node is replaced."""
        own = {one.id for one in self.targets.values() if not self.restores}
        bad = (one.primary.id for one in services if one.primary.id in own or not self.is_back(one))
        moving = {one.id for one in unsettled(services).values()}
        return replace(
            self,
            status=Status.HELD,
            message=why,
            held_at=primaries(services),
            bad=tuple(sorted({*self.bad, *(() if frozen else bad)} & moving)),
            frozen=frozen,
        )

    def deployment(self) -> Deployment:
        """In the words that all engines share."""
        stopped = self.ended_by is EndedBy.REQUEST or self.status is Status.SUPERSEDED
        ended = Progress.STOPPED if stopped else Progress.FAILED
        progress = {Status.RUNNING: Progress.RUNNING, Status.SUCCEEDED: Progress.SUCCEEDED}
        undone = self.status in (Status.ROLLING_BACK, Status.ROLLED_BACK)
        return Deployment(
            id=self.id,
            progress=progress.get(self.status, ended),
            ended_by=self.ended_by,
            message=self.message,
            undone_by=self.id + BACK if undone else None,
            revision=self.mark.revision,
            ignores_alarms=self.ungated,
            irreversible=self.mark.irreversible,
            approve=self.mark.approve,
            replaced_by=self.message if self.status is Status.SUPERSEDED else None,
        )


def id_for(execution: str) -> str:
    """The id of the deployment of an execution (its ARN)."""
    return f"r-{mark_for(execution, 'none:0').execution}"
