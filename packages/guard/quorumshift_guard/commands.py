"""Reads the guarded services for CLI commands, and stops rolling deployments.

A *record* is the stored data of one deployment. It's *open* while the deployment or its rollback is
in progress. Its ``targets`` are the ECS deployments that it follows, and ``converted`` is set once
an irreversible upgrade has opened a node's data.
"""

import contextlib
import sys
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_code
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.deployment.percentages import list_percentage_problems
from quorumshift.domain.errors import ObservationFailed
from quorumshift.domain.identity import Identity
from quorumshift.domain.logged_action import LoggedAction
from quorumshift.domain.messages.execution import Execution
from quorumshift.domain.request.request import PREVIOUS, Request
from quorumshift.domain.snapshots.backups import why_missing
from quorumshift.domain.text import and_list, one_line
from quorumshift.ports.guard import Hold
from quorumshift.usecases.deployment.deployment_stopper import (
    CREATION_TIMEOUT_SECONDS,
    POLL_PAUSE_SECONDS,
    DeploymentStopper,
    StopEffect,
    StopResult,
    build_too_late_result,
)
from quorumshift_guard.decisions.change.irreversible import why_rollback_impossible
from quorumshift_guard.decisions.requests import FOLLOW, is_rollback_request
from quorumshift_guard.decisions.revisions import (
    find_previous_revision,
    find_rollback_versions,
    list_services_to_roll_back,
)
from quorumshift_guard.deployments import RollingDeployments
from quorumshift_guard.model.actions import Append, Overrule
from quorumshift_guard.model.cache import Cache
from quorumshift_guard.model.events import Stopped
from quorumshift_guard.model.journals import Journal
from quorumshift_guard.model.payload_compaction import unpack_last_cache
from quorumshift_guard.model.record import DeploymentRecord, RecordStatus, derive_record_id
from quorumshift_guard.model.services import (
    ServiceTasks,
    describe_running_versions,
    find_serving_revision,
    find_unfinished_deployments,
    primary_revisions,
    why_twins,
)
from quorumshift_guard.model.state import GuardState
from quorumshift_guard.service_requirements import (
    check_service_requirements,
    describe_risk_without_guard,
)

if TYPE_CHECKING:
    from quorumshift.adapters.aws.ecs.task_definitions import EcsTaskDefinitions
    from quorumshift.adapters.aws.stepfunctions.executions import StepFunctionsExecutions

_MAX_EXECUTIONS_SEARCHED = 100


def read_state_from_executions(executions: StepFunctionsExecutions, reason: str) -> GuardState:
    """Rebuild the guard's state from the newest recent execution that carries a deployment record.

    Prints a warning with ``reason``, which says why DynamoDB can't be used.
    """
    try:
        newest = list(executions.newest(5))
    except ClientError as error:
        if aws_error_code(error) != "StateMachineDoesNotExist":
            raise
        return GuardState()  # no guard is installed
    warning = f"quorumshift: reading state from ECS and Step Functions instead, because {reason}"
    print(one_line(warning), file=sys.stderr)
    caches = (
        unpack_last_cache(executions.read_position(execution.id).document) for execution in newest
    )
    return next((GuardState.from_record(cache.record) for cache in caches if cache), GuardState())


class FleetReader:
    """Implements ``command_ports.RollingServices``."""

    def __init__(
        self,
        deployments: RollingDeployments,
        executions: StepFunctionsExecutions,
        definitions: EcsTaskDefinitions,
    ) -> None:
        self._deployments = deployments
        self._executions = executions
        self._definitions = definitions
        self._fleet = deployments.fleet

    def list_actions(self, limit: int) -> Sequence[LoggedAction]:
        return self._deployments.executor.log.read_newest(limit)

    def log_override(self, command: str, target: str, operator: str, reason: str) -> None:
        executor = self._deployments.on_behalf_of(operator).executor
        executor.execute(Overrule(command, node=target, why=reason))

    def describe_backup_failure(self, now: float) -> str:
        last_backup = self._deployments.store.named(Journal.BACKUP).read()
        return why_missing(last_backup, now) if last_backup else ""

    def read_primary_revisions(self) -> dict[str, str]:
        return {service.name: service.primary.revision for service in self._fleet.read_services()}

    def hold(self) -> Hold | None:
        """Describe the held deployment and how to end it, or return ``None`` unless a hold has left
        the services partly deployed."""
        record = self._deployments.read_newest_record()
        if not record or record.status is not RecordStatus.HELD:
            return None
        services = self._fleet.read_services_with_tasks()
        record = self._deployments.read_full_state(services).record or record
        if not record.is_held_partway(services):
            return None
        cause = record.message.rstrip(". ")
        previous_revision = record.before[services[0].name]
        has_twins = self._deployments.build_transition_context(services).has_twins
        twins_reason = why_twins(self.services()) if has_twins else ""
        options = record.explain_hold_options(twins=bool(twins_reason))
        irreversible = record.metadata.irreversible
        return Hold(
            record.id, cause, options, previous_revision, irreversible, record.frozen, twins_reason
        )

    def accept_cluster(self) -> None:
        """Forget the stored identity, so that the cluster that answers becomes the guarded one."""
        self._deployments.executor.execute(Append(Journal.IDENTITY, Identity()))

    def execution_of(self, hold: Hold) -> Execution | None:
        """Find the execution of a held deployment."""
        executions = self._executions.newest(_MAX_EXECUTIONS_SEARCHED)
        return next(
            (
                execution
                for execution in executions
                if derive_record_id(execution.id) == hold.deployment
            ),
            None,
        )

    def previous(self) -> str:
        """Return the revision that ``rollback`` would deploy. If the guard has stored no suitable
        good version, the task definition adapter looks for the previous revision."""
        services = self._fleet.read_services_with_tasks()
        stored_revision = find_previous_revision(
            self._deployments.read_full_state(services), services
        )
        return stored_revision or self._definitions.resolve(PREVIOUS)

    def is_repair(self, request: Request) -> bool:
        """Return whether the request is a rollback, or replaces a version that failed after
        deploying."""
        return is_rollback_request(request) or self._deployments.read_state().has_failed_late

    def is_deploying(self) -> bool:
        return bool(find_unfinished_deployments(self._fleet.read_services()))

    def given_up_since(self, at: float) -> str:
        """Return the event after ``at`` in which ECS gave up on a deployment, or an empty
        string."""
        return self._fleet.given_up_since(at)

    def services(self) -> tuple[ServiceTasks, ...]:
        """Return each service's tasks, annotated from the deployment's record if one is in
        progress."""
        fleet = self._fleet
        services = self._fleet.read_services()
        listings = fleet.fetch_listings([service.name for service in services])
        _, service_tasks = fleet.build_roster(services, deploying=False, listings=listings)
        record = self._deployments.read_newest_record()
        if not (record and record.is_open):
            return service_tasks
        services = fleet.with_tasks(services, listings)
        return (self._deployments.read_full_state(services).record or record).annotate_tasks(
            service_tasks, services
        )

    def serving(self, healthy: Collection[str] | None = None) -> tuple[str, str]:
        """Return the revision that serves, and a sentence about what runs. ``healthy`` holds the
        healthy nodes' task ARNs, or is ``None`` to rely on ECS's health status."""
        services = self._fleet.read_services_with_tasks()
        return find_serving_revision(services, healthy), describe_running_versions(
            services, healthy
        )

    def risks(self) -> list[str]:
        """List warnings about unsafe settings in the ECS services."""
        settings = self._deployments.settings
        services = self._fleet.read_services()
        return list_percentage_problems(
            {
                service.name: finding
                for service in services
                for finding in check_service_requirements(
                    settings, service.described, definition=None
                )
            }
        )

    def unguarded(self) -> str:
        """Say what ECS would do to the services without a guard."""
        services = (service.described for service in self._fleet.read_services())
        return describe_risk_without_guard(self._deployments.settings, services)

    def refusals(self, request: Request, revision: str, image: str) -> list[str]:
        """List why deploying ``revision`` to the first service would be rejected: unsuitable
        services, a rollback after the data was converted, or a missing image."""
        services = self._fleet.read_services_with_tasks()
        deployments = self._deployments
        revisions = primary_revisions(services)
        revisions[services[0].name] = revision
        reasons = deployments.list_unmet_requirements(services, revisions, image)
        state = deployments.read_full_state(services)
        record = state.record
        if (
            record
            and record.converted
            and record.is_still_held(services)
            and is_rollback_request(request)
        ):
            reason = why_rollback_impossible(record, deployments.build_transition_context(services))
            reasons.append(f"{reason}. Next: {record.explain_hold_options()}")
        if missing_image := deployments.pinner.explain_missing_image(
            find_rollback_versions(state, services, request, revision)
        ):
            reasons.append(f"{missing_image}. Push it again, or deploy another version")
        return reasons

    def describe_other_services(self, request: Request, revision: str, *, same: bool) -> str:
        """Describe what the request will do to the services after the first, if there are any.

        If ``revision`` belongs to a stored good version, they return to that version too.
        Otherwise, they're redeployed unchanged (``same``) or get only the new image.
        """
        services = self._fleet.read_services_with_tasks()
        if not (names := [service.name for service in services[1:]]):
            return ""
        if stored_versions := find_rollback_versions(
            self._deployments.read_full_state(services), services, request, revision
        ):
            # Only a rollback skips services. Any other request deploys them all.
            changed = list_services_to_roll_back(
                services, stored_versions if is_rollback_request(request) else {}
            )
            clauses = [
                f"{name} returns to {arn_suffix(stored_versions[name].revision)}"
                for name in names
                if name in changed
            ]
            unchanged = [service.name for service in services if service.name not in changed]
            parts = [and_list(clauses)] if clauses else []
            return "; ".join(
                [*parts, f"{and_list(unchanged)} will not be restarted"] if unchanged else parts
            )
        effect = (
            "be redeployed with their current revisions"
            if same
            else "get this image only, with no other changes"
        )
        return f"{and_list(names)} will {effect}"


@dataclass(frozen=True, slots=True)
class RollingStopper(DeploymentStopper):
    """Stops running and held deployments. It never aborts an execution that guards another tool's
    deployment."""

    deployments: RollingDeployments

    def stop(self, execution: Execution) -> StopResult:
        """Roll the execution's deployment back, or explain why it can't be stopped.

        The base class handles executions without a running or held deployment. The stop is
        evaluated first, so that a request that would be refused isn't recorded.
        """
        if execution.request.get(FOLLOW):
            execution = self._wait_for_record(execution)
        record = self.deployments.read_newest_record()
        if record is None or record.id != derive_record_id(execution.id):
            return DeploymentStopper.stop(self, execution)
        services = self.deployments.fleet.read_services_with_tasks()
        is_held = record.is_still_held(services)
        if record.status is not RecordStatus.RUNNING and not is_held:
            return DeploymentStopper.stop(self, execution)
        # With twins, even a rollback can be stopped, because continuing it could lose data.
        if record.rolls_back and not self.deployments.build_transition_context(services).has_twins:
            advice = (
                "Run `quorumshift resume` to continue it" if is_held else "Wait for it to finish"
            )
            text = (
                f"deployment {record.id} was not stopped because it is already a rollback. {advice}"
            )
            return StopResult(StopEffect.NOTHING, text, record.id)
        # Converted data is left to ``evaluate_event`` below.
        if record.metadata.irreversible and not record.converted and self._has_no_old_voter(record):
            return build_too_late_result(record.id)
        stop = Stopped(record.id)
        state = self.deployments.read_full_state(services)
        if not (refusal := self.deployments.evaluate_event(state, stop, services).refusal):
            self._record_stop_request(record.id)
            deployments = self.deployments.on_behalf_of(self.request.by)
            with deployments.executor.log.batch():
                # ``Overrule`` only logs the operator's intervention.
                deployments.executor.execute(
                    Overrule("stop", node=record.id, why=self.request.reason)
                )
                # The cache lets the stop proceed even if DynamoDB is down.
                refusal = deployments.apply(stop, Cache(record, Identity())).refusal
        if refusal:
            advice = "Deploy a fixed version, or let this deployment continue"
            text = f"deployment {record.id} was not stopped because {refusal}. {advice}"
            return StopResult(StopEffect.NOTHING, text, record.id)
        tracker = (
            "the current execution" if execution.running and not is_held else "a new execution"
        )
        text = f"deployment {record.id} is rolling back one node at a time, tracked by {tracker}"
        return StopResult(StopEffect.STOPPED_DEPLOYMENT, text, record.id)

    def _wait_for_record(self, execution: Execution) -> Execution:
        """Wait until the execution has stored its record. ECS is deploying already, so to stop only
        the execution would stop nothing."""
        deadline = self.clock.now() + CREATION_TIMEOUT_SECONDS
        notified = False
        while execution.running and self.clock.now() < deadline:
            if self.deployments.find(derive_record_id(execution.id)):
                break
            if not notified:
                self.show_progress(
                    "the execution has just started; waiting for its deployment so that it can be "
                    "stopped"
                )
            notified = True
            self.clock.sleep(POLL_PAUSE_SECONDS)
            execution = self.executions.describe(execution.id)
        return execution

    def _has_no_old_voter(self, record: DeploymentRecord) -> bool:
        """Whether the last voter of the old version is known to have left. Until ECS shows the
        deployment, every task looks current."""
        primary_ids = {
            service.name: service.primary.id for service in self.deployments.fleet.read_services()
        }
        if record.targets.keys() != primary_ids.keys() or any(
            primary_ids[name] != target.id for name, target in record.targets.items()
        ):
            return False
        with contextlib.suppress(ObservationFailed):  # the caller then relies on ECS alone
            cluster = self.observe(record.id)
            has_old_voter = any(node.colour is Colour.BLUE for node in cluster.voters)
            return bool(cluster.voters) and not cluster.membership_unknown and not has_old_voter
        return False
