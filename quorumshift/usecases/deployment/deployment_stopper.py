"""Stops a deployment, whatever state its execution is in.

The execution follows the rollback, brings the votes back and removes the locks. So it is never
stopped while its deployment runs, or may run. Only the deployment is stopped then, and the
execution notices.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from enum import StrEnum

from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.deployment.approval import (
    has_blue_failed,
    is_past_rollback,
    may_be_unsafe_to_stop,
)
from quorumshift.domain.deployment.metadata import describe_unknown_options
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus
from quorumshift.domain.deployment.step_task import format_stop_command
from quorumshift.domain.deployment.stop_records import StopRequest
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.messages.execution import Execution, may_have_deployment
from quorumshift.domain.messages.failure import STEPS_CONTINUE
from quorumshift.domain.serialization import stored_as
from quorumshift.ports.deployments import Deployments, Evidence, Executions
from quorumshift.ports.system import Clock
from quorumshift.states import CREATE_DEPLOYMENT
from quorumshift.usecases.retries import IN_FLIGHT_SECONDS

CREATION_TIMEOUT_SECONDS = 180.0
"""How long to wait for the deployment while the state ``CreateDeployment`` runs, with all its
retries."""
POLL_PAUSE_SECONDS = 0.5


class StopEffect(StrEnum):
    """What was stopped. ``NOTHING``: there was nothing to stop."""

    STOPPED_DEPLOYMENT = "stoppedDeployment"
    STOPPED_EXECUTION = "stoppedExecution"
    NOTHING = "nothing"


@dataclass(frozen=True, slots=True)
class StopResult:
    """The result of a stop.

    ``effect``: what was stopped.
    ``text``: what was done and what comes next, for the operator.
    ``deployment``: the id of the deployment, if there is one.
    ``replaces``: the id of the deployment that the execution preempted, if it has none of its own.
    """

    effect: StopEffect = field(metadata=stored_as("deed"))
    text: str
    deployment: str | None = None
    replaces: str | None = None


@dataclass(frozen=True, slots=True)
class DeploymentStopper:
    """Stops a deployment for the operator.

    ``executions``: the executions of the ``deploy`` state machine.
    ``observe``: observes the cluster for a deployment.
    ``request``: who stops it, and why.
    ``show_progress``: shows a line of progress when the operator has to wait.
    ``evidence``: where the request is recorded.
    """

    executions: Executions
    deployments: Deployments
    observe: Callable[[str], ClusterObservation]
    clock: Clock
    request: StopRequest
    show_progress: Callable[[str], None]
    evidence: Evidence

    def stop(self, execution: Execution) -> StopResult:
        """Stop the deployment of ``execution``, or the execution itself if there is no deployment
        yet."""
        deployment = self._find_deployment(execution)
        if deployment is None and execution.running:
            return self._stop_execution(execution)
        if deployment is None:
            return StopResult(
                StopEffect.NOTHING,
                f"execution {execution.name} has already ended without deploying anything",
            )
        return self._stop_deployment(deployment, execution)

    def _stop_execution(self, execution: Execution) -> StopResult:
        """Stop an execution that has no deployment yet. If it creates one meanwhile, stop that
        deployment."""
        position = self.executions.read_position(execution.id)
        if position.state == CREATE_DEPLOYMENT:
            self.show_progress(
                "the deployment is still being created and will be stopped as soon as it exists"
            )
            return self._stop_once_created(execution)
        self.executions.stop(execution.id, self.request.cause)
        # The execution may have advanced between the poll and the stop, and stopping it doesn't
        # interrupt a Lambda function that is already running.
        if self.executions.read_position(execution.id).state == CREATE_DEPLOYMENT:
            self.show_progress(
                "checking whether a deployment was just created; if so, it will be stopped"
            )
            return self._stop_once_created(self.executions.describe(execution.id))
        if (deployment := self._find_deployment(execution)) is not None:
            return self._stop_deployment(deployment, execution)
        text = f"stopped execution {execution.name} before it created a deployment"
        state = DeployState.read(position.document)
        preempted = state.preempted
        consequences = (
            f"{preempted} was already stopped to make way for it and will still roll back"
            if preempted
            else ""
        )
        if state.may_have_run_pre_deploy:
            consequences = f"{consequences}; {STEPS_CONTINUE}" if consequences else STEPS_CONTINUE
        text += f"; {consequences or 'nothing was changed'}"
        if task := state.running_step_task:
            text += (
                ". The step's task no longer has a timeout. To stop it, run "
                f"`{format_stop_command(task)}`"
            )
        return StopResult(StopEffect.STOPPED_EXECUTION, text, replaces=preempted or None)

    def _stop_once_created(self, execution: Execution) -> StopResult:
        """Wait for the deployment that the execution is creating and stop it, or report that none
        appeared."""
        timeout = CREATION_TIMEOUT_SECONDS if execution.running else IN_FLIGHT_SECONDS
        deadline = self.clock.now() + timeout
        while (deployment := self._find_deployment(execution)) is None:
            current = self.executions.describe(execution.id)
            timed_out = self.clock.now() >= deadline
            if (current.running and self._has_abandoned_creation(current)) or timed_out:
                return StopResult(
                    StopEffect.NOTHING if current.running else StopEffect.STOPPED_EXECUTION,
                    f"execution {execution.name} did not create a deployment",
                )
            # After an abort, keep waiting: its Lambda function may still create the deployment.
            if not current.running and current.status != "ABORTED":
                return StopResult(
                    StopEffect.NOTHING, f"execution {current.name} ended without deploying anything"
                )
            self.clock.sleep(POLL_PAUSE_SECONDS)
        return self._stop_deployment(deployment, execution)

    def _has_abandoned_creation(self, execution: Execution) -> bool:
        """Return whether the execution is in a state in which it can't have created a
        deployment."""
        return not may_have_deployment(self.executions.read_position(execution.id))

    def _stop_deployment(self, deployment: str, execution: Execution) -> StopResult:
        """Stop the deployment and roll it back, or explain that it has ended or can no longer be
        stopped."""
        details = self.deployments.describe(deployment)
        cluster = self._observe_before_stop(details)
        if is_past_rollback(details, cluster):
            return build_too_late_result(deployment)
        if has_blue_failed(details, cluster):
            return build_too_late_result(
                deployment, "too few old tasks are healthy to take the traffic and the votes back"
            )
        if details.progress is DeploymentStatus.RUNNING:
            self._record_stop_request(deployment)
            self.deployments.stop(deployment)
            if self.deployments.describe(deployment).unstoppable:
                return build_too_late_result(deployment)
            # ``unread`` lists the deployment's options that this version of quorumshift doesn't
            # know.
            monitored_by = "its execution" if execution.running else "the watchdog Lambda function"
            return StopResult(
                StopEffect.STOPPED_DEPLOYMENT,
                f"deployment {deployment} is being stopped and rolled back; {monitored_by} will "
                f"monitor the rollback{describe_unknown_options(details.unread)}",
                deployment,
            )
        if details.progress is DeploymentStatus.SUCCEEDED:
            text = (
                "has already succeeded, so there is nothing to stop. To roll back, run: "
                "quorumshift rollback"
            )
        elif details.undone_by:
            rollback_progress = self.deployments.describe(details.undone_by).progress
            verb = "is rolling" if rollback_progress is DeploymentStatus.RUNNING else "has rolled"
            text = f"was already stopped, and {details.undone_by} {verb} it back"
        else:
            text = f"has already ended ({details.progress.value})"
        return StopResult(StopEffect.NOTHING, f"deployment {deployment} {text}", deployment)

    def _observe_before_stop(self, details: Deployment) -> ClusterObservation | None:
        """Observe the cluster if green may have votes. A failure only prevents the stop of an
        irreversible deployment."""
        if not may_be_unsafe_to_stop(details):
            return None
        try:
            return self.observe(details.id)
        except Exception as error:
            if details.irreversible:
                raise
            self.show_progress(f"could not check the old tasks ({error}); stopping anyway")
            return None

    def _record_stop_request(self, deployment: str) -> None:
        """Write who is stopping the deployment, and why, to its evidence log. A failure only prints
        a warning.

        Call this before the stop, so that the reason is there when the deployment ends.
        """
        try:
            self.evidence.write(deployment, self.request.record)
        except Exception as error:  # noqa: BLE001 # a logging failure must not prevent the stop
            self.show_progress(
                f"could not record your name and reason ({error}); stopping the deployment anyway"
            )

    def _find_deployment(self, execution: Execution) -> str | None:
        """Return the ID of the execution's deployment, or ``None`` if it has none.

        Search the deployments' metadata for the execution first, then fall back to the execution's
        data.
        """
        if deployment := self.deployments.find_by_execution(execution.id, execution.since):
            return deployment
        return (
            DeployState.read(self.executions.read_position(execution.id).document).deployment.id
            or None
        )


def build_too_late_result(
    deployment: str, reason: str = "the last old voter has been removed"
) -> StopResult:
    """Return the result for a deployment that has passed its point of no return."""
    return StopResult(
        StopEffect.NOTHING,
        f"deployment {deployment} was not stopped. It can no longer be rolled back because "
        f"{reason}. Wait for it to finish (quorumshift watch), then deploy a fix",
        deployment,
    )
