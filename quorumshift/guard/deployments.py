"""Reads the deployments for the handlers and the commands, and applies events to them.

An event has a cycle of its own, which needs no node: read the state and the services, ask
``change``, save, and execute the rollback or the withdrawal that follows.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus
from quorumshift.domain.deployment.serving import Deployed
from quorumshift.domain.errors import DeploymentRefused, Transient
from quorumshift.domain.last_execution import LastExecution
from quorumshift.domain.text import one_line
from quorumshift.guard.aws.fleet import Fleet
from quorumshift.guard.decisions import rollbacks
from quorumshift.guard.decisions.change.transitions import advance
from quorumshift.guard.executor import Executor
from quorumshift.guard.model.actions import Abandon, Deploy, Machine
from quorumshift.guard.model.cache import Applied, Cache
from quorumshift.guard.model.duty_result import Save
from quorumshift.guard.model.events import (
    Event,
    Outcome,
    Requested,
    Stopped,
    TransitionContext,
    Updated,
)
from quorumshift.guard.model.journals import Identity
from quorumshift.guard.model.record import BACK, DeploymentRecord, RecordStatus, id_for
from quorumshift.guard.model.services import (
    UNFOLLOWED,
    EcsDeploymentRef,
    Services,
    primaries,
    select,
)
from quorumshift.guard.model.state import GuardState
from quorumshift.guard.model.versions import Version, Versions
from quorumshift.guard.service_requirements import READY, judge, limits_of, safer_percentages
from quorumshift.ports.deployments import OwnDeployment
from quorumshift.ports.system import Clock

if TYPE_CHECKING:
    from collections.abc import Callable

    from quorumshift.adapters.aws.ecs.task_definitions import EcsTaskDefinitions
    from quorumshift.config.settings import Settings
    from quorumshift.guard.aws.images import Pinner
    from quorumshift.guard.aws.store import Store
    from quorumshift.guard.model.unlocking import Unlock

_TRIES = 10
"""Of an event whose write others keep overtaking."""


@dataclass
class RollingDeployments:
    """Implements ``ports.Deployments``."""

    settings: Settings
    fleet: Fleet
    store: Store
    pinner: Pinner
    clock: Clock
    executor: Executor
    last_resort: Callable[[str], GuardState] | None = None
    """Is told why the table does not answer, and returns what else is known. A command has one."""

    def asked_by(self, by: str, execution: str = "") -> RollingDeployments:
        """Return them with an action log of their own, which names who has asked."""
        log = replace(self.executor.log, by=by, execution=execution)
        return replace(self, executor=replace(self.executor, log=log))

    def definitions(self, revision: str) -> EcsTaskDefinitions:
        """Return the revisions of the family of this one (ARN)."""
        return self.pinner.definitions(revision)

    # Read

    def state(self) -> GuardState:
        """Read the state, for a caller that will not change it. Raises ``Transient``."""
        try:
            return self.store.load()
        except Transient as error:
            if self.last_resort is None:
                raise
            return self.last_resort(str(error))

    def known(self, services: Services) -> GuardState:
        """Read the state, with the images of every version. ``services``: with their tasks."""
        return self.resolved(self.state()).with_good_versions(services)

    def resolved(self, state: GuardState) -> GuardState:
        """Return the state with what the revisions say of the versions of an earlier release."""

        def read(version: Version) -> Version:
            if version.settings:
                return version
            planned = self.fleet.planned(version.revision)
            if version.images and planned.images:  # only the first digest was stored
                first = replace(planned.images[0], digest=version.images[0].digest)
                planned = replace(planned, images=(first, *planned.images[1:]))
            return replace(planned, deployment=version.deployment, setup=version.setup)

        def read_all(versions: Versions) -> Versions:
            return {name: read(version) for name, version in versions.items()}

        record = state.record and replace(state.record, versions=read_all(state.record.versions))
        earlier = tuple(
            replace(entry, versions=read_all(entry.versions)) for entry in state.earlier
        )
        return replace(state, record=record, good=read_all(state.good), earlier=earlier)

    def unlock_now(self) -> Unlock | None:
        """Return the nodes that the operator has released."""
        now = self.clock.now()
        return self.state().with_unlock_tags(self.fleet.services(), now).unlocked(now)

    def newest(self) -> DeploymentRecord | None:
        """Return the record that began last."""
        return self.state().record

    def find(self, deployment: str) -> DeploymentRecord | None:
        """Return the record with this id, or of this rollback."""
        wanted = deployment.removesuffix(BACK)
        newest = self.newest()
        return newest if newest is None or newest.id == wanted else self.store.archived(wanted)

    def describe(self, deployment: str) -> Deployment:
        """Return a deployment or rollback by its id. One that has no record yet is running."""
        record = None if deployment.startswith(UNFOLLOWED) else self.find(deployment)
        if record is None:
            return Deployment(deployment, DeploymentStatus.RUNNING)
        if not deployment.endswith(BACK):
            return record.deployment()
        ends = {
            RecordStatus.ROLLING_BACK: DeploymentStatus.RUNNING,
            RecordStatus.ROLLED_BACK: DeploymentStatus.SUCCEEDED,
        }
        return Deployment(
            deployment, ends.get(record.status, DeploymentStatus.FAILED), undoes=record.id
        )

    brief = describe

    def active(self) -> str | None:
        """Return the deployment that is open or held, or that ECS makes while nobody follows it."""
        services = self.fleet.services()
        state = self.state()
        record = state.record
        if record and record.is_open:
            return record.id + (BACK if record.status is RecordStatus.ROLLING_BACK else "")
        good = tuple(
            state.good[service.name].deployment
            for service in services
            if service.name in state.good
        )
        if good != primaries(services):
            services = self.fleet.survey()
        state = self.resolved(state).with_good_versions(services)
        if state.record and state.record.holds(services):
            return state.record.id if state.record.holds_mixed(services) else None
        changed = state.changed(services)
        return min(changed.values(), key=lambda target: target.at).name if changed else None

    def of_execution(self, execution: str, since: str) -> str | None:
        """Return the deployment of this execution, even if it has ended."""
        record = self.find(id_for(execution))
        return record.id if record else None

    def newest_of_ours(self, since: str) -> OwnDeployment | None:
        """None: a rolling deployment that has ended leaves nothing to clean up."""
        return None

    def ended_well(self) -> Iterator[Deployed]:
        """Yield the successful deployments, whoever started them, newest first."""
        for record in self.store.records(self.state()):
            if record.status is RecordStatus.SUCCEEDED:
                mark = record.metadata
                yield Deployed(
                    mark.revision, mark.previous_revision, mark.irreversible, mark.previous_digest
                )

    def execution_of(self, record: DeploymentRecord) -> LastExecution:
        """Find the execution of a deployment."""
        return self.executor.ports.sequence(Machine.DEPLOY).find(
            lambda arn: id_for(arn) == record.id
        )

    def why_unfit(
        self,
        services: Services,
        revisions: Mapping[str, str],
        image: str = "",
        last: DeploymentRecord | None = None,
    ) -> list[str]:
        """Return why the services cannot be deployed one node at a time. ``revisions``: service →
        ARN of what it would run, as far as that is known. ``image``: the first service would get a
        copy with this one. ``last``: the newest record, if the caller has it."""
        last = last or (self.newest() if revisions else None)
        before = last.before if last and not last.is_finished else {}
        reasons: list[str] = []
        for service in services:
            definition = serving = None
            if revisions:
                definition = self.fleet.definition(revision := revisions[service.name])
                if image and service is services[0]:
                    definition = self.definitions(revision).contents(revision, image)
                serving = self.fleet.definition(before.get(service.name, service.serving))
            reasons += (
                f"service {service.name} cannot be deployed one node at a time ({finding.name}: "
                f"{finding.seen}): {finding.fix}"
                for finding in judge(self.settings, service.described, definition, serving)
                if finding.refuses
                and not (finding.name == READY and self._was_good(service.name, definition))
            )
        return reasons

    def _was_good(self, service: str, definition: Mapping[str, Any] | None) -> bool:
        """Whether a service had these containers in an earlier good version."""
        return definition is not None and any(
            self.fleet.has_containers_of(version.revision, definition)
            for earlier in self.state().earlier
            if (version := earlier.versions.get(service))
        )

    # Change

    def situation(self, services: Services, image_gone: str = "") -> TransitionContext:
        """Collect the services, the time and the settings that ``advance`` needs."""
        return limits_of(self.settings).situation(services, self.clock.now(), image_gone)

    def stop(self, deployment: str) -> None:
        """Roll it back, at the operator's request. One that has ended is not an error."""
        self.apply(Stopped(deployment.removesuffix(BACK)))

    def apply(self, event: Event, kept: Cache | None = None) -> Applied:
        """Store what follows from an event, and do it. With a record ``kept``, that also works
        while the table does not answer. Otherwise it raises ``Transient``."""
        for _ in range(_TRIES):
            stored = self._load_state(kept)
            state = self.resolved(kept.over(stored) if kept else stored or GuardState())
            services = self.fleet.survey()
            outcome = self.outcome(state, event, services)
            if applied := self.executor.save(Save(outcome.state, over=stored), must=kept is None):
                break
        else:
            raise Transient("too many concurrent updates to the guard's state; try again")
        with self.executor.log.batch():
            return self._carry_out(outcome, applied, services)

    def _carry_out(self, outcome: Outcome, applied: Applied, services: Services) -> Applied:
        """Execute the rollback or the withdrawals of an outcome that has been saved."""
        if outcome.rolls_back and (record := applied.state.record):
            return self._roll_back(applied, record, services)._replace(rolls_back=True)
        withdrawn = self._withdraw(outcome) if outcome.withdraws else ()
        return applied._replace(refusal=outcome.refusal, services=services, withdrawn=withdrawn)

    def _withdraw(self, outcome: Outcome) -> tuple[str, ...]:
        """Cancel the deployments, and return the services in which ECS is seen to keep the old
        tasks. It may accept the call, but then roll back with a new deployment."""
        for action in rollbacks.withdrawals(outcome):
            self.executor.execute(action)
        return tuple(
            service.name
            for service in select(self.fleet.services(), outcome.withdraws)
            if service.primary.id == outcome.state.good[service.name].deployment
        )

    def outcome(self, state: GuardState, event: Event, services: Services) -> Outcome:
        """Return what would follow from an event. The registry is asked only for a rollback, and
        for a version that looks like the last bad one."""
        outcome = advance(state, event, self.situation(services))
        record = outcome.state.record
        rejected = state.rejected
        repeated = isinstance(event, Requested) and record and (record.repeats or record.failed_in)
        if repeated and rejected and self.pinner.has_moved(rejected.versions):
            return advance(replace(state, rejected=None), event, self.situation(services))
        if outcome.rolls_back and record and (gone := self.pinner.why_gone(record.versions)):
            return advance(state, event, self.situation(services, gone))
        return outcome

    def _load_state(self, kept: Cache | None) -> GuardState | None:
        """Read the state; ``None``: the table does not answer, and the cache must do."""
        if kept and self.clock.now() < kept.read_at:
            return None
        try:
            return self.store.load(migrates=True)
        except Transient as error:
            if kept is None:
                raise
            print(
                one_line(f"quorumshift: continuing without the DynamoDB table: {error}"),
                file=sys.stderr,
            )
            return None

    def restore(
        self, action: Abandon | Deploy, *, restores_revision: bool
    ) -> tuple[Any, tuple[str, ...]]:
        """Execute one service's rollback, leaving out service settings if ECS rejects them.

        Returns the action's value and the omitted settings. Raises ``DeploymentRefused``.
        """
        refusals = []
        for attempt, omitted in rollbacks.attempts(action, restores_revision=restores_revision):
            try:
                return self.executor.execute(attempt).value, omitted
            except DeploymentRefused as refusal:
                refusals.append(refusal)
        raise refusals[0]

    def _roll_back(self, applied: Applied, record: DeploymentRecord, services: Services) -> Applied:
        """Send every service back that heads for another version. Idempotent. If ECS refuses that
        for one, the others still go back."""
        targets = {}
        omitted: dict[str, tuple[str, ...]] = {}
        refusals = []
        has_twins = self.situation(services).has_twins
        for service in services:
            percentages = safer_percentages(self.settings, service.described)
            action = rollbacks.send_back(
                applied.state, record, service, percentages, has_twins=has_twins
            )
            if action is None:
                continue
            differs = record.good(service.name).differs(replace(service.version, setup=""))
            try:
                target, omitted[service.name] = self.restore(action, restores_revision=differs)
            except DeploymentRefused as refusal:
                refusals.append(refusal)
                continue
            if isinstance(target, EcsDeploymentRef):
                targets[service.name] = target
        if targets:
            read_at = float("inf") if applied.unsaved else 0.0  # it has just not answered
            cache = Cache(record, Identity(), read_at, applied.unsaved)
            applied = self.apply(Updated(record.id, targets, back=True, omitted=omitted), cache)
        if refusals:
            raise refusals[0]
        return applied
