"""Records rolling deployments in the evidence log, and starts and stops them.

A deployment of ours covers the deployments of all services, and belongs to one execution. The
services are the team's, so nothing is stored on them. Each change of a record is one line in the
stream ``deployments``, and the last line of an id counts. A line can be read a few seconds after it
was written, so the services decide what is under way, and the record only who may act on it.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from enum import StrEnum
from typing import TYPE_CHECKING, Any, cast

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import code
from quorumshift.adapters.aws.logs import append, event_pages
from quorumshift.domain.data import from_json, to_json
from quorumshift.domain.deployment.marks import Mark, mark_for
from quorumshift.domain.deployment.progress import Deployment, EndedBy, Progress
from quorumshift.domain.deployment.serving import Deployed
from quorumshift.engines.rolling.fleet import Fleet, ServiceState, Target
from quorumshift.ports.deployments import OwnDeployment
from quorumshift.ports.system import Clock

if TYPE_CHECKING:
    from quorumshift.adapters.aws.ecs.task_definitions import EcsTaskDefinitions
    from quorumshift.wiring import Wiring

STREAM = "deployments"
_PAGE = 20
_BACK = "-rollback"
_UNFOLLOWED = "ecs-svc-"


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
    """It restores an earlier revision, so no alarm, check, approval or freeze holds it up."""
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

    def holds(self, services: Sequence[ServiceState]) -> bool:
        """Whether it is held, and no service has been deployed since."""
        return self.status is Status.HELD and self.held_at == primaries(services)

    def may_retire(self, service: ServiceState, services: Sequence[ServiceState]) -> bool:
        """Whether a service's outdated tasks may be replaced. Once a version is known as bad, only
        by the revision from before it."""
        if service.primary.id in self.bad:
            return False
        only_back = self.status is Status.ROLLING_BACK or {*self.bad} & {*primaries(services)}
        return not only_back or self.is_back(service)

    def is_back(self, service: ServiceState) -> bool:
        """Whether a service heads for the revision from before."""
        return service.primary.revision == self.before.get(service.name)

    def superseding(self, services: Sequence[ServiceState]) -> Target | None:
        """A deployment of a third revision that somebody has started during the rollback."""
        for one in services:
            target, primary = self.targets.get(one.name), one.primary
            later = target and primary.at > target.at and primary.revision != target.revision
            if later and not self.is_back(one):
                return primary
        return None

    def deployment(self) -> Deployment:
        """In the domain's words."""
        stopped = self.ended_by is EndedBy.REQUEST or self.status is Status.SUPERSEDED
        ended = Progress.STOPPED if stopped else Progress.FAILED
        progress = {Status.RUNNING: Progress.RUNNING, Status.SUCCEEDED: Progress.SUCCEEDED}
        undone = self.status in (Status.ROLLING_BACK, Status.ROLLED_BACK)
        return Deployment(
            id=self.id,
            progress=progress.get(self.status, ended),
            ended_by=self.ended_by,
            message=self.message,
            undone_by=self.id + _BACK if undone else None,
            revision=self.mark.revision,
            ignores_alarms=self.ungated,
            irreversible=self.mark.irreversible,
            approve=self.mark.approve,
            replaced_by=self.message if self.status is Status.SUPERSEDED else None,
        )


def id_for(execution: str) -> str:
    """The id of the deployment of an execution (its ARN)."""
    return f"r-{mark_for(execution, 'none:0').execution}"


def primaries(services: Sequence[ServiceState]) -> tuple[str, ...]:
    """The ids of the deployments that ECS heads for."""
    return tuple(one.primary.id for one in services)


def unsettled(services: Sequence[ServiceState]) -> dict[str, Target]:
    """Service → its primary deployment, if another one still has tasks."""
    return {one.name: one.primary for one in services if one.replaced}


def name_of(target: Target) -> str:
    """The id of one of ECS's deployments while no execution follows it."""
    return _UNFOLLOWED + target.id.rpartition("/")[2]


class RecordLog:
    """The stream of records."""

    def __init__(self, logs: Any, group: str, clock: Clock) -> None:
        self._logs, self._group, self._clock = logs, group, clock

    def write(self, record: Record) -> None:
        """Append the record as it stands now."""
        append(self._logs, self._group, STREAM, json.dumps(to_json(record)), self._clock.now())

    def newest_first(self) -> Iterator[Record]:
        """Each record as it was written last, the one that began last first. It reads no further
        than it is asked to."""
        known: dict[str, Record] = {}
        given: set[str] = set()
        for page in self._pages():
            page.sort(key=lambda one: one.get("ingestionTime", 0))
            for event in reversed(page):
                try:
                    record = from_json(Record, json.loads(event["message"]))
                except ValueError:
                    continue  # not written by us: operators can write to this group too
                known.setdefault(record.id, record)
            new = [record for record in known.values() if record.id not in given]
            given.update(known)
            yield from sorted(new, key=lambda record: (record.began, record.id), reverse=True)

    def _pages(self) -> Iterator[list[dict[str, Any]]]:
        try:
            yield from event_pages(
                self._logs, STREAM, oldest_first=False, logGroupName=self._group, limit=_PAGE
            )
        except ClientError as error:
            if code(error) != "ResourceNotFoundException":  # else nothing was deployed yet
                raise


@dataclass(frozen=True, slots=True)
class RollingDeployments:
    """Implements ``ports.Deployments``. ``definitions``: revision (ARN) → those of its family."""

    fleet: Fleet
    log: RecordLog
    definitions: Callable[[str], EcsTaskDefinitions]
    clock: Clock

    def newest(self) -> Record | None:
        """The record that began last."""
        return next(self.log.newest_first(), None)

    def find(self, deployment: str) -> Record | None:
        """The record with this id, or of this rollback."""
        wanted = deployment.removesuffix(_BACK)
        return next((one for one in self.log.newest_first() if one.id == wanted), None)

    def describe(self, deployment: str) -> Deployment:
        """One that has no readable record yet is running."""
        record = None if deployment.startswith(_UNFOLLOWED) else self.find(deployment)
        if record is None:
            return Deployment(deployment, Progress.RUNNING)
        if not deployment.endswith(_BACK):
            return record.deployment()
        ends = {Status.ROLLING_BACK: Progress.RUNNING, Status.ROLLED_BACK: Progress.SUCCEEDED}
        return Deployment(deployment, ends.get(record.status, Progress.FAILED), undoes=record.id)

    brief = describe

    def active(self) -> str | None:
        """The deployment that is open or held, or that ECS makes while nobody follows it."""
        services, record = self.fleet.services(), self.newest()
        moving = unsettled(services)
        if record and (record.is_open or (moving and record.holds(services))):
            return record.id + (_BACK if record.status is Status.ROLLING_BACK else "")
        return name_of(min(moving.values(), key=lambda one: one.at)) if moving else None

    def of_execution(self, execution: str, since: str) -> str | None:
        """The deployment of this execution, even if it has ended."""
        began = datetime.fromisoformat(since).timestamp()
        for record in self.log.newest_first():
            if record.id == id_for(execution):
                return record.id
            if record.began < began:
                break
        return None

    def newest_of_ours(self, since: str) -> OwnDeployment | None:
        """None: a rolling deployment that has ended leaves nothing to clean up."""
        return None

    def ended_well(self) -> Iterator[Deployed]:
        """The successful deployments, whoever started them, newest first."""
        for one in self.log.newest_first():
            if one.status is Status.SUCCEEDED:
                yield Deployed(
                    one.mark.revision, one.mark.over, one.mark.irreversible, one.mark.was
                )

    def stop(self, deployment: str) -> None:
        """Roll it back, at the operator's request. One that has ended is not an error."""
        record = self.find(deployment)
        if record and (record.is_open or record.holds(self.fleet.services())):
            self.roll_back(replace(record, ended_by=EndedBy.REQUEST, message="it was stopped"))

    def roll_back(self, record: Record) -> Record:
        """Deploy the revisions from before to all services that have another. Idempotent."""
        services = self.fleet.services()
        before = dict(record.before)
        wrong = [one for one in services if one.primary.revision != before[one.name]]
        for one in wrong:  # Terraform deregisters the revision that it replaces
            family = self.definitions(before[one.name])
            before[one.name], _ = family.with_image(
                family.image(before[one.name]), before[one.name]
            )
        wrong = [one for one in wrong if one.primary.revision != before[one.name]]
        record = self.turn_back(replace(record, before=before))
        for one in services:
            if one in wrong:
                self.fleet.deploy(one.name, before[one.name])
            elif one.replaced and one.primary.id in record.bad:  # of the same revision
                self.fleet.abandon(one.name)
        return record

    def turn_back(self, record: Record) -> Record:
        """Record that only the revisions from before may get another node."""
        bad = dict.fromkeys((*record.bad, *(one.id for one in record.targets.values())))
        return self.save(replace(record, status=Status.ROLLING_BACK, bad=tuple(bad)))

    def hold(self, record: Record, why: str, *, frozen: bool = False) -> Record:
        """Record that no further lock is released."""
        services = self.fleet.services()
        back = {
            one.primary.id for one in services if one.primary.revision == record.before[one.name]
        }
        own = {one.id for one in record.targets.values()}
        bad = (
            () if frozen else (one for one in primaries(services) if one in own or one not in back)
        )
        held = replace(record, status=Status.HELD, message=why, held_at=primaries(services))
        moving = {one.id for one in unsettled(services).values()}
        return self.save(replace(held, bad=tuple({*record.bad, *bad} & moving), frozen=frozen))

    def save(self, record: Record) -> Record:
        """Write the record, and return it."""
        self.log.write(record)
        return record


def deployments_of(w: Wiring) -> RollingDeployments:
    """Return the wiring's deployments, with their type in this package."""
    return cast(RollingDeployments, w.deployments)
