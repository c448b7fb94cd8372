"""Stores what the guard must remember in the evidence log, and ends rolling deployments.

The services are the team's, so nothing is stored on them. Each change is one line of a log stream.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import TYPE_CHECKING, Any

from quorumshift.adapters.aws.streams import Stream
from quorumshift.domain.deployment.progress import Deployment, EndedBy, Progress
from quorumshift.domain.deployment.serving import Deployed
from quorumshift.domain.errors import DeploymentRefused
from quorumshift.domain.rolling.identity import Identity
from quorumshift.domain.rolling.record import BACK, Record, Status, id_for
from quorumshift.domain.rolling.services import UNFOLLOWED, ServiceState, unsettled
from quorumshift.engines.rolling.fitness import safer_percentages
from quorumshift.engines.rolling.fleet import TOO_MANY, Fleet
from quorumshift.ports.deployments import OwnDeployment
from quorumshift.ports.system import Clock

if TYPE_CHECKING:
    from quorumshift.adapters.aws.ecs.task_definitions import EcsTaskDefinitions
    from quorumshift.config.settings import Settings


@dataclass(frozen=True, slots=True)
class Reported:
    """What the periodic reconciler saw and said last."""

    healthy: tuple[str, ...] = ()
    """The tasks of the healthy voters."""
    told: int | None = None
    """How many were healthy by its last message; ``None``: nothing was wrong."""
    told_at: float = 0.0
    revisions: Mapping[str, str] = field(default_factory=dict)
    """Service → ARN of its revision, when none was being deployed."""
    revisions_at: float = 0.0
    """When those were first seen."""


class RollingDeployments:
    """Implements ``ports.Deployments``. ``definitions``: revision (ARN) → those of its family."""

    def __init__(
        self,
        settings: Settings,
        fleet: Fleet,
        logs: Any,
        definitions: Callable[[str], EcsTaskDefinitions],
        clock: Clock,
    ) -> None:
        self.settings, self.fleet, self.definitions, self.clock = (
            settings,
            fleet,
            definitions,
            clock,
        )
        group = settings.evidence_group
        self.log = Stream(Record, "deployments", logs, group, clock)
        self.identity = Stream(Identity, "identity", logs, group, clock)
        self.undrained = Stream(str, "done", logs, group, clock)
        self.reported = Stream(Reported, "health", logs, group, clock)

    def newest_first(self) -> Iterator[Record]:
        """Each record as it was written last, the one that began last first."""
        known: dict[str, Record] = {}
        for page in self.log.pages():
            new = {one.id: one for one in reversed(page) if one.id not in known}
            known |= new
            yield from sorted(new.values(), key=lambda one: (one.began, one.id), reverse=True)

    def newest(self) -> Record | None:
        """The record that began last."""
        return next(self.newest_first(), None)

    def find(self, deployment: str) -> Record | None:
        """The record with this id, or of this rollback."""
        wanted = deployment.removesuffix(BACK)
        return next((one for one in self.newest_first() if one.id == wanted), None)

    def save(self, record: Record) -> Record:
        """Write the record, and return it."""
        self.log.write(record)
        return record

    def describe(self, deployment: str) -> Deployment:
        """One that has no readable record yet is running."""
        record = None if deployment.startswith(UNFOLLOWED) else self.find(deployment)
        if record is None:
            return Deployment(deployment, Progress.RUNNING)
        if not deployment.endswith(BACK):
            return record.deployment()
        ends = {Status.ROLLING_BACK: Progress.RUNNING, Status.ROLLED_BACK: Progress.SUCCEEDED}
        return Deployment(deployment, ends.get(record.status, Progress.FAILED), undoes=record.id)

    brief = describe

    def active(self) -> str | None:
        """The deployment that is open or held, or that ECS makes while nobody follows it."""
        services, record = self.fleet.services(), self.newest()
        moving = unsettled(services)
        if record and (record.is_open or record.holds_mixed(services)):
            return record.id + (BACK if record.status is Status.ROLLING_BACK else "")
        return min(moving.values(), key=lambda one: one.at).name if moving else None

    def of_execution(self, execution: str, since: str) -> str | None:
        """The deployment of this execution, even if it has ended."""
        began = datetime.fromisoformat(since).timestamp()
        for record in self.newest_first():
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
        for one in self.newest_first():
            if one.status is Status.SUCCEEDED:
                mark = one.mark
                yield Deployed(mark.revision, mark.over, mark.irreversible, mark.was)

    def stop(self, deployment: str) -> None:
        """Roll it back, at the operator's request. One that has ended is not an error."""
        record = self.find(deployment)
        if record and (record.is_open or record.holds(self.fleet.services())):
            self.roll_back(replace(record, ended_by=EndedBy.REQUEST, message="it was stopped"))

    def abandon(self, record: Record, why: str, *, urgent: bool = False) -> Record:
        """Roll a deployment back if we may, and else hold it. ``urgent``: a hold would not last."""
        record = replace(record, ended_by=record.ended_by or EndedBy.CHECK, message=why)
        services, others = self.fleet.services(), self.settings.roll_back_others
        allowed = not record.foreign or others or (urgent and others is None)
        useful = record.has_way_back or self.has_twins(services) or (urgent and not record.restores)
        if allowed and useful and (unsettled(services) or not record.mark.irreversible):
            return self.roll_back(record)
        return self.save(record.held(services, why))

    def has_twins(self, services: tuple[ServiceState, ...]) -> bool:
        """Whether a static node may be running twice."""
        return not self.settings.manages_members and any(one.runs_twice for one in services)

    def roll_back(self, record: Record) -> Record:
        """Deploy the revisions from before to all services that have another. Idempotent.

        The same call corrects percentages with which the rollback itself would lose the quorum:
        whoever deployed may have reset them.
        """
        services, before = self.fleet.services(), dict(record.before)
        percentages = {
            one.name: safer_percentages(self.settings, one.described) for one in services
        }
        own = {*record.bad, *(one.id for one in record.targets.values())}
        twins = [one for one in services if one.primary.id in own and self.has_twins((one,))]
        for one in services:
            if one in twins or not record.is_back(one):
                # Terraform deregisters the revision that it replaces.
                family, old = self.definitions(before[one.name]), before[one.name]
                before[one.name], _ = family.with_image(family.image(old), old)
        wrong = (one.primary.id for one in services if one.primary.revision != before[one.name])
        record = self.save(replace(record, before=before, bad=(*record.bad, *wrong)).rolling_back())
        for one in services:
            unsafe = one.replaced and percentages[one.name]
            if one in twins or unsafe or not record.is_back(one):
                self._deploy_or_abandon(one.name, before[one.name], percentages[one.name])
            elif one.replaced and one.primary.id in record.bad:  # of the same revision
                self.fleet.abandon(one.name)
        return record

    def _deploy_or_abandon(self, service: str, revision: str, changes: Mapping[str, Any]) -> None:
        """ECS's own rollback needs no further deployment. If that does not lead to ``revision``,
        the polls try again."""
        try:
            self.fleet.deploy(service, revision, changes)
        except DeploymentRefused as error:
            if TOO_MANY not in str(error):
                raise
            self.fleet.abandon(service)
