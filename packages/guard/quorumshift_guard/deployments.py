"""Reads rolling deployments for the Lambda handlers and the CLI, and applies events to them.

Applying an event contacts no node. It reads the state and the services, computes the next state
with ``apply_event``, saves it, and performs any resulting rollback or withdrawal. To *withdraw* a
deployment is to have ECS cancel it and keep the old tasks.

A *record* is the stored data of one deployment. A rollback's ID is its deployment's ID plus
``ROLLBACK_ID_SUFFIX``. A ``Cache`` is an execution's copy of its record, for use while DynamoDB is
down.
"""

import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus
from quorumshift.domain.deployment.serving import SuccessfulDeployment
from quorumshift.domain.ecs.task_definitions import parse_definition
from quorumshift.domain.errors import DeploymentRefused, Transient
from quorumshift.domain.identity import Identity
from quorumshift.domain.last_execution import LastExecution
from quorumshift.domain.text import one_line
from quorumshift.ports.deployments import OwnDeployment
from quorumshift.ports.system import Clock
from quorumshift_guard import migration
from quorumshift_guard.aws.fleet import Fleet
from quorumshift_guard.decisions import rollbacks
from quorumshift_guard.decisions.change.transitions import apply_event
from quorumshift_guard.executor import Executor
from quorumshift_guard.model.actions import Abandon, Deploy, Machine
from quorumshift_guard.model.cache import AppliedChange, Cache
from quorumshift_guard.model.duty_result import Save
from quorumshift_guard.model.events import (
    Event,
    Outcome,
    Requested,
    Stopped,
    TransitionContext,
    Updated,
)
from quorumshift_guard.model.record import (
    ROLLBACK_ID_SUFFIX,
    DeploymentRecord,
    RecordStatus,
    derive_record_id,
)
from quorumshift_guard.model.services import (
    UNFOLLOWED_ID_PREFIX,
    EcsDeploymentRef,
    Services,
    list_primary_ids,
    select_services,
)
from quorumshift_guard.model.state import GuardState
from quorumshift_guard.service_requirements import (
    READY,
    build_guard_settings,
    build_percentage_correction,
    check_service_requirements,
)

if TYPE_CHECKING:
    from collections.abc import Callable

    from quorumshift.adapters.aws.ecs.task_definitions import EcsTaskDefinitions
    from quorumshift.config.settings import Settings
    from quorumshift.domain.unlock import Unlock
    from quorumshift_guard.aws.images import Pinner
    from quorumshift_guard.aws.store import Store

_MAX_SAVE_ATTEMPTS = 10
"""How often to try an event whose write conflicts with other writers."""


@dataclass
class RollingDeployments:
    """Implements ``ports.Deployments``."""

    settings: Settings
    fleet: Fleet
    store: Store
    pinner: Pinner
    clock: Clock
    executor: Executor
    read_fallback_state: Callable[[str], GuardState] | None = None
    """Takes DynamoDB's error, and reads the state from elsewhere. Only CLI commands set this."""

    def on_behalf_of(self, by: str, execution: str = "") -> RollingDeployments:
        """Return a copy whose action log attributes the actions to this requester and execution."""
        log = replace(self.executor.log, by=by, execution=execution)
        return replace(self, executor=replace(self.executor, log=log))

    def definitions(self, revision: str) -> EcsTaskDefinitions:
        """Return the adapter for the task definition family of this revision (ARN)."""
        return self.pinner.definitions(revision)

    # Read

    def read_state(self) -> GuardState:
        """Read the state, for a caller that will not change it. Raises ``Transient``."""
        try:
            return self.store.load()
        except Transient as error:
            if self.read_fallback_state is None:
                raise
            return self.read_fallback_state(str(error))

    def read_full_state(self, services: Services) -> GuardState:
        """Read the state, and fill in its versions' images. ``services`` must include their
        tasks."""
        return self.complete_versions(self.read_state()).with_good_versions(services)

    def complete_versions(self, state: GuardState) -> GuardState:
        """Return the state with the images and settings of every version filled in."""
        return migration.complete_versions(state, self.fleet.read_version)

    def read_active_unlock(self) -> Unlock | None:
        """Return the ``quorumshift unlock`` in effect, from the state or the service tags, if
        any."""
        now = self.clock.now()
        return (
            self.read_state()
            .with_unlock_tags(self.fleet.read_services(), now)
            .get_active_unlock(now)
        )

    def read_newest_record(self) -> DeploymentRecord | None:
        return self.read_state().record

    def find(self, deployment: str) -> DeploymentRecord | None:
        """Return the record for a deployment's or rollback's ID, or ``None``."""
        record_id = deployment.removesuffix(ROLLBACK_ID_SUFFIX)
        newest = self.read_newest_record()
        return (
            newest if newest is None or newest.id == record_id else self.store.archived(record_id)
        )

    def describe(self, deployment: str) -> Deployment:
        """Return a deployment or rollback by its id. One that has no record yet is running."""
        # That prefix marks an ECS deployment that no execution is tracking.
        record = None if deployment.startswith(UNFOLLOWED_ID_PREFIX) else self.find(deployment)
        if record is None:
            return Deployment(deployment, DeploymentStatus.RUNNING)
        if not deployment.endswith(ROLLBACK_ID_SUFFIX):
            return record.to_deployment()
        rollback_statuses = {
            RecordStatus.ROLLING_BACK: DeploymentStatus.RUNNING,
            RecordStatus.ROLLED_BACK: DeploymentStatus.SUCCEEDED,
        }
        return Deployment(
            deployment,
            rollback_statuses.get(record.status, DeploymentStatus.FAILED),
            undoes=record.id,
        )

    describe_briefly = describe

    def active(self) -> str | None:
        """Return the ID of the unfinished deployment or rollback, or ``None``.

        That includes a hold that left the services partly deployed, and an ECS deployment that no
        execution tracks yet. Tasks are listed only if a service has left its good ECS deployment.
        """
        services = self.fleet.read_services()
        state = self.read_state()
        record = state.record
        if record and record.is_open:
            return record.id + (
                ROLLBACK_ID_SUFFIX if record.status is RecordStatus.ROLLING_BACK else ""
            )
        good_deployment_ids = tuple(
            state.good[service.name].deployment
            for service in services
            if service.name in state.good
        )
        if good_deployment_ids != list_primary_ids(services):
            services = self.fleet.read_services_with_tasks()
        state = self.complete_versions(state).with_good_versions(services)
        if state.record and state.record.is_still_held(services):
            return state.record.id if state.record.is_held_partway(services) else None
        changed = state.find_deployments_to_follow(services)
        return min(changed.values(), key=lambda target: target.at).name if changed else None

    def find_by_execution(self, execution: str, since: str) -> str | None:
        """Return the deployment of this execution, even if it has ended. ``since`` is unused,
        because the record's ID is derived from the execution's ARN."""
        record = self.find(derive_record_id(execution))
        return record.id if record else None

    def newest_of_ours(self, since: str) -> OwnDeployment | None:
        """Return ``None``. Callers use this to clean up after a deployment, and a rolling
        deployment leaves nothing behind."""
        return None

    def list_successful(self) -> Iterator[SuccessfulDeployment]:
        """Yield the successful deployments, whoever started them, newest first."""
        for record in self.store.records(self.read_state()):
            if record.status is RecordStatus.SUCCEEDED:
                metadata = record.metadata
                yield SuccessfulDeployment(
                    metadata.revision,
                    metadata.previous_revision,
                    metadata.irreversible,
                    metadata.previous_digest,
                )

    def find_execution(self, record: DeploymentRecord) -> LastExecution:
        """Find the execution of a deployment."""
        return self.executor.ports.sequence(Machine.DEPLOY).find(
            lambda arn: derive_record_id(arn) == record.id
        )

    def list_unmet_requirements(
        self,
        services: Services,
        revisions: Mapping[str, str],
        image: str = "",
        last: DeploymentRecord | None = None,
        file: Mapping[str, Any] | None = None,
    ) -> list[str]:
        """List the reasons why the services can't be deployed one node at a time.

        ``revisions``: the ARN that each service would run, or empty to check only the services.
        ``image``: replaces the image in the first service's revision.
        ``last``: the newest record, if the caller has already read it.
        ``file``: an unregistered task definition that takes the place of the revisions.

        A declared server's ``READY`` finding is ignored for containers that were in a good version,
        so that it can't block a rollback.
        """
        last = last or (self.read_newest_record() if revisions else None)
        # During an unfinished deployment, compare with the revisions that it would roll back to.
        previous_revisions = last.before if last and not last.is_finished else {}
        reasons: list[str] = []
        for service in services:
            definition = serving = None
            if revisions:
                revision = revisions[service.name]
                definition = file or self.fleet.definition(revision).described
                if image and service is services[0]:
                    definition = self.definitions(revision).contents(revision, image)
                serving = self.fleet.definition(
                    previous_revisions.get(service.name, service.baseline_revision)
                )
            parsed = parse_definition(definition) if definition else None
            reasons += (
                f"service {service.name} cannot be deployed one node at a time ({finding.name}: "
                f"{finding.seen}): {finding.fix}"
                for finding in check_service_requirements(
                    self.settings, service.described, parsed, serving
                )
                if finding.blocks_deployment
                and not (finding.name == READY and self._was_good(service.name, definition))
            )
        return reasons

    def _was_good(self, service: str, definition: Mapping[str, Any] | None) -> bool:
        """Whether a service had these containers in an earlier good version."""
        return definition is not None and any(
            self.fleet.has_containers_of(version.revision, definition)
            for earlier in self.read_state().earlier
            if (version := earlier.versions.get(service))
        )

    # Change

    def build_transition_context(
        self, services: Services, image_gone: str = ""
    ) -> TransitionContext:
        """Collect the services, the time and the settings that ``apply_event`` needs.
        ``image_gone`` is the reason, if any, why the good version's image can't be pulled."""
        return build_guard_settings(self.settings).build_transition_context(
            services, self.clock.now(), image_gone
        )

    def stop(self, deployment: str) -> None:
        """Roll the deployment back for the operator. It's not an error if it has already ended."""
        self.apply(Stopped(deployment.removesuffix(ROLLBACK_ID_SUFFIX)))

    def apply(self, event: Event, cache: Cache | None = None) -> AppliedChange:
        """Apply an event to the stored state, retrying on conflicts, and perform any resulting
        rollback or withdrawal.

        If DynamoDB is unavailable, this continues from ``cache``, or raises ``Transient`` without
        one.
        """
        for _ in range(_MAX_SAVE_ATTEMPTS):
            stored = self._load_state(cache)
            state = self.complete_versions(
                cache.merge_into(stored) if cache else stored or GuardState()
            )
            services = self.fleet.read_services_with_tasks()
            outcome = self.evaluate_event(state, event, services)
            if applied := self.executor.save(
                Save(outcome.state, over=stored), required=cache is None
            ):
                break
        else:
            raise Transient("too many concurrent updates to the guard's state; try again")
        with self.executor.log.batch():
            return self._carry_out(outcome, applied, services)

    def _carry_out(
        self, outcome: Outcome, applied: AppliedChange, services: Services
    ) -> AppliedChange:
        """Execute the rollback or the withdrawals of an outcome that has been saved."""
        if outcome.rolls_back and (record := applied.state.record):
            return self._roll_back(applied, record, services)._replace(rolls_back=True)
        withdrawn = self._withdraw(outcome) if outcome.withdraws else ()
        return applied._replace(refusal=outcome.refusal, services=services, withdrawn=withdrawn)

    def _withdraw(self, outcome: Outcome) -> tuple[str, ...]:
        """Cancel the deployments, and return the services in which ECS is seen to keep the old
        tasks. It may accept the call, but then roll back with a new deployment."""
        for action in rollbacks.plan_withdrawals(outcome):
            self.executor.execute(action)
        return tuple(
            service.name
            for service in select_services(self.fleet.read_services(), outcome.withdraws)
            if service.primary.id == outcome.state.good[service.name].deployment
        )

    def evaluate_event(self, state: GuardState, event: Event, services: Services) -> Outcome:
        """Compute an event's outcome without saving it.

        ECR is consulted in only two cases: a request that seems to repeat the last bad version
        counts as new if a tag has moved, and a rollback needs its images to still exist.
        """
        outcome = apply_event(state, event, self.build_transition_context(services))
        record = outcome.state.record
        rejected = state.rejected
        repeats_bad_version = (
            isinstance(event, Requested) and record and (record.repeats or record.failed_in)
        )
        if repeats_bad_version and rejected and self.pinner.has_tag_moved(rejected.versions):
            return apply_event(
                replace(state, rejected=None), event, self.build_transition_context(services)
            )
        if (
            outcome.rolls_back
            and record
            and (missing_image := self.pinner.explain_missing_image(record.versions))
        ):
            return apply_event(state, event, self.build_transition_context(services, missing_image))
        return outcome

    def _load_state(self, cache: Cache | None) -> GuardState | None:
        """Read the state, or return ``None`` if DynamoDB is unavailable and ``cache`` can stand in.
        After a failure, the cache says when to try the table again."""
        if cache and self.clock.now() < cache.read_at:
            return None
        try:
            return self.store.load_or_rebuild()
        except Transient as error:
            if cache is None:
                raise
            print(
                one_line(f"quorumshift: continuing without the DynamoDB table: {error}"),
                file=sys.stderr,
            )
            return None

    def revert(
        self, action: Abandon | Deploy, *, reverts_revision: bool
    ) -> tuple[Any, tuple[str, ...]]:
        """Execute one service's rollback, leaving out service settings if ECS rejects them.

        Returns the action's value and the omitted settings. Raises ``DeploymentRefused``.
        ``reverts_revision`` means that the revision changes too, so the call is worth making even
        without any of the settings.
        """
        refusals = []
        for attempt, omitted in rollbacks.list_rollback_attempts(
            action, reverts_revision=reverts_revision
        ):
            try:
                return self.executor.execute(attempt).value, omitted
            except DeploymentRefused as refusal:
                refusals.append(refusal)
        raise refusals[0]

    def _roll_back(
        self, applied: AppliedChange, record: DeploymentRecord, services: Services
    ) -> AppliedChange:
        """Return each changed service to its good version, and record the new ECS deployments.

        This is idempotent. If ECS refuses one service, the others roll back before the error is
        raised.
        """
        targets = {}
        omitted: dict[str, tuple[str, ...]] = {}
        refusals = []
        has_twins = self.build_transition_context(services).has_twins
        for service in services:
            percentages = build_percentage_correction(self.settings, service.described)
            action = rollbacks.send_back(
                applied.state, record, service, percentages, has_twins=has_twins
            )
            if action is None:
                continue
            # Clearing ``setup_fingerprint`` leaves the service settings out of the comparison.
            revision_differs = record.get_good_version(service.name).differs(
                replace(service.version, setup_fingerprint="")
            )
            try:
                target, omitted[service.name] = self.revert(
                    action, reverts_revision=revision_differs
                )
            except DeploymentRefused as refusal:
                refusals.append(refusal)
                continue
            # ECS's own rollback (``Abandon``) returns only a boolean, so there's nothing to record.
            if isinstance(target, EcsDeploymentRef):
                targets[service.name] = target
        if targets:
            read_at = float("inf") if applied.unsaved else 0.0  # skip a table that just failed
            cache = Cache(record, Identity(), read_at=read_at, unsaved=applied.unsaved)
            applied = self.apply(Updated(record.id, targets, back=True, omitted=omitted), cache)
        if refusals:
            raise refusals[0]
        return applied
