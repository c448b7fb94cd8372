"""Reads the guarded services for CLI commands, and stops rolling deployments."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Collection
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.deployment.percentages import complaints
from quorumshift.domain.errors import ObservationFailed
from quorumshift.domain.messages.execution import Execution
from quorumshift.domain.request.request import PREVIOUS, Request
from quorumshift.domain.text import and_list, one_line
from quorumshift.guard.decisions.change.irreversible import why_no_way_back
from quorumshift.guard.decisions.requests import FOLLOW, goes_back
from quorumshift.guard.decisions.revisions import changing, previous, versions_beside
from quorumshift.guard.deployments import RollingDeployments
from quorumshift.guard.model.actions import Append, Overrule
from quorumshift.guard.model.cache import Cache
from quorumshift.guard.model.events import Stopped
from quorumshift.guard.model.journals import Identity, Journal
from quorumshift.guard.model.payload_compaction import last_cache
from quorumshift.guard.model.record import DeploymentRecord, RecordStatus, id_for
from quorumshift.guard.model.services import (
    ServiceTasks,
    find_unfinished_deployments,
    primary_revisions,
    running_text,
    serving_revision,
    why_twins,
)
from quorumshift.guard.model.state import GuardState
from quorumshift.guard.service_requirements import judge, without_guard
from quorumshift.ports.deployments import Hold
from quorumshift.usecases.stopping import (
    CREATION_SECONDS,
    PAUSE,
    DeploymentStopper,
    StopEffect,
    StopResult,
    build_too_late_result,
)

if TYPE_CHECKING:
    from quorumshift.adapters.aws.ecs.task_definitions import EcsTaskDefinitions
    from quorumshift.adapters.aws.stepfunctions.executions import StepFunctionsExecutions

_MAX_EXECUTIONS_SEARCHED = 100


def state_in_executions(executions: StepFunctionsExecutions, reason: str) -> GuardState:
    """Rebuild the guard's state from the newest recent execution that carries a deployment record.

    Prints a warning with ``reason``, which says why DynamoDB can't be used.
    """
    print(
        one_line(
            f"quorumshift: reading state from ECS and Step Functions instead, because {reason}"
        ),
        file=sys.stderr,
    )
    caches = (
        last_cache(executions.place(execution.id).document) for execution in executions.newest(5)
    )
    return next((GuardState.of(cache.record) for cache in caches if cache), GuardState())


class FleetReader:
    """Implements ``ports.NodeByNode``."""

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

    def hold(self) -> Hold | None:
        """Describe the held deployment and how to end it, or return ``None`` unless a hold has left
        the services partly deployed."""
        record = self._deployments.newest()
        if not record or record.status is not RecordStatus.HELD:
            return None
        services = self._fleet.survey()
        record = self._deployments.known(services).record or record
        if not record.holds_mixed(services):
            return None
        cause = record.message.rstrip(". ")
        previous_revision = record.before[services[0].name]
        has_twins = self._deployments.situation(services).has_twins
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
            (execution for execution in executions if id_for(execution.id) == hold.deployment), None
        )

    def previous(self) -> str:
        """Return the revision to which ``rollback`` goes."""
        services = self._fleet.survey()
        stored_revision = previous(self._deployments.known(services), services)
        return stored_revision or self._definitions.resolve(PREVIOUS)

    def repairs(self, request: Request) -> bool:
        """Return whether the request is a rollback, or replaces a version that failed after
        deploying."""
        return goes_back(request) or self._deployments.state().has_failed_late

    def is_deploying(self) -> bool:
        return bool(find_unfinished_deployments(self._fleet.services()))

    def given_up_since(self, at: float) -> str:
        """Return the event after ``at`` in which ECS gave up on a deployment, or an empty
        string."""
        return self._fleet.given_up_since(at)

    def services(self) -> tuple[ServiceTasks, ...]:
        """Return each service's tasks, annotated from the deployment's record if one is in
        progress."""
        fleet = self._fleet
        services = self._fleet.services()
        listings = fleet.listings([service.name for service in services])
        _, service_tasks = fleet.tasks(services, deploying=False, read=listings)
        record = self._deployments.newest()
        if not (record and record.is_open):
            return service_tasks
        services = fleet.with_tasks(services, listings)
        return (self._deployments.known(services).record or record).mark_tasks(
            service_tasks, services
        )

    def serving(self, healthy: Collection[str] | None = None) -> tuple[str, str]:
        """Return the revision that serves, and a sentence about what runs."""
        services = self._fleet.survey()
        return serving_revision(services, healthy), running_text(services, healthy)

    def risks(self) -> list[str]:
        """List warnings about unsafe settings in the ECS services."""
        settings = self._deployments.settings
        services = self._fleet.services()
        return complaints(
            {
                service.name: finding
                for service in services
                for finding in judge(settings, service.described, None)
            }
        )

    def unguarded(self) -> str:
        """Say what ECS would do to the services without a guard."""
        services = (service.described for service in self._fleet.services())
        return without_guard(self._deployments.settings, services)

    def refusals(self, request: Request, revision: str, image: str) -> list[str]:
        """List why deploying ``revision`` to the first service would be rejected: unsuitable
        services, a rollback after the data was converted, or a missing image."""
        services = self._fleet.survey()
        deployments = self._deployments
        revisions = primary_revisions(services)
        revisions[services[0].name] = revision
        reasons = deployments.why_unfit(services, revisions, image)
        state = deployments.known(services)
        record = state.record
        if record and record.converted and record.holds(services) and goes_back(request):
            reason = why_no_way_back(record, deployments.situation(services))
            reasons.append(f"{reason}. Next: {record.explain_hold_options()}")
        if missing_image := deployments.pinner.why_gone(
            versions_beside(state, services, request, revision)
        ):
            reasons.append(f"{missing_image}. Push it again, or deploy another version")
        return reasons

    def others(self, request: Request, revision: str, *, same: bool) -> str:
        """Describe what the request will do to the services after the first, if there are any.

        If ``revision`` belongs to a stored good version, they return to that version too.
        Otherwise, they're redeployed unchanged (``same``) or get only the new image.
        """
        services = self._fleet.survey()
        if not (names := [service.name for service in services[1:]]):
            return ""
        if stored_versions := versions_beside(
            self._deployments.known(services), services, request, revision
        ):
            changed = changing(services, stored_versions if goes_back(request) else {})
            clauses = [
                f"{name} returns to {stored_versions[name].revision.rpartition('/')[2]}"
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
        record = self.deployments.newest()
        if record is None or record.id != id_for(execution.id):
            return DeploymentStopper.stop(self, execution)
        services = self.deployments.fleet.survey()
        is_held = record.holds(services)
        if record.status is not RecordStatus.RUNNING and not is_held:
            return DeploymentStopper.stop(self, execution)
        if record.rolls_back and not self.deployments.situation(services).has_twins:
            advice = (
                "Run `quorumshift resume` to continue it" if is_held else "Wait for it to finish"
            )
            text = (
                f"deployment {record.id} was not stopped because it is already a rollback. {advice}"
            )
            return StopResult(StopEffect.NOTHING, text, record.id)
        if record.metadata.irreversible and not record.converted and self._has_no_old_voter(record):
            return build_too_late_result(record.id)
        stop = Stopped(record.id)
        state = self.deployments.known(services)
        if not (refusal := self.deployments.outcome(state, stop, services).refusal):
            self._record_stop_request(record.id)
            deployments = self.deployments.asked_by(self.request.by)
            with deployments.executor.log.batch():
                deployments.executor.execute(
                    Overrule("stop", node=record.id, why=self.request.reason)
                )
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
        deadline = self.clock.now() + CREATION_SECONDS
        notified = False
        while execution.running and self.clock.now() < deadline:
            if self.deployments.find(id_for(execution.id)):
                break
            if not notified:
                self.show_progress(
                    "the execution has just started; waiting for its deployment so that it can be "
                    "stopped"
                )
            notified = True
            self.clock.sleep(PAUSE)
            execution = self.executions.describe(execution.id)
        return execution

    def _has_no_old_voter(self, record: DeploymentRecord) -> bool:
        """Whether the last voter of the old version is known to have left. Until ECS shows the
        deployment, every task looks current."""
        primary_ids = {
            service.name: service.primary.id for service in self.deployments.fleet.services()
        }
        if record.targets.keys() != primary_ids.keys() or any(
            primary_ids[name] != target.id for name, target in record.targets.items()
        ):
            return False
        with contextlib.suppress(ObservationFailed):  # then what ECS shows must do
            cluster = self.observe(record.id)
            has_old_voter = any(node.colour is Colour.BLUE for node in cluster.voters)
            return bool(cluster.voters) and not cluster.membership_unknown and not has_old_voter
        return False
