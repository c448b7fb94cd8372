"""Stops a deployment, whatever state its execution is in.

The execution follows the rollback, brings the votes back and removes the locks. So it is never
stopped while its deployment runs, or may run. Only the deployment is stopped then, and the
execution notices.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum

from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.deployment.approval import is_final, may_be_final
from quorumshift.domain.deployment.marks import StopRequest, unread_text
from quorumshift.domain.deployment.progress import Progress
from quorumshift.domain.deployment.step_task import format_stop_command
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.messages.execution import Execution, may_have_deployment
from quorumshift.domain.messages.failure import STEPS_CONTINUE
from quorumshift.ports.deployments import Deployments, Evidence, Executions
from quorumshift.ports.system import Clock
from quorumshift.states import CREATE_DEPLOYMENT
from quorumshift.usecases.retries import IN_FLIGHT_SECONDS

CREATION_SECONDS = 180.0
"""How long to wait for the deployment while the state ``CreateDeployment`` runs, with all its
retries."""
PAUSE = 0.5


class StopEffect(StrEnum):
    """What was stopped. ``NOTHING``: there was nothing to stop."""

    STOPPED_DEPLOYMENT = "stoppedDeployment"
    STOPPED_EXECUTION = "stoppedExecution"
    NOTHING = "nothing"


@dataclass(frozen=True, slots=True)
class StopResult:
    """The result of a stop.

    ``deed``: what was stopped.
    ``text``: what was done and what comes next, for the operator.
    ``deployment``: the id of the deployment, if there is one.
    ``replaces``: the id of the deployment that the execution preempted, if it has none of its own.
    """

    deed: StopEffect
    text: str
    deployment: str | None = None
    replaces: str | None = None


@dataclass(frozen=True, slots=True)
class DeploymentStopper:
    """Stops a deployment for the operator.

    ``executions``: of the state machine ``deploy``.
    ``look``: observes the cluster for a deployment.
    ``request``: who stops it, and why.
    ``tell``: shows a line of progress when the operator has to wait.
    ``evidence``: where the request is recorded.
    """

    executions: Executions
    deployments: Deployments
    look: Callable[[str], ClusterObservation]
    clock: Clock
    request: StopRequest
    tell: Callable[[str], None]
    evidence: Evidence

    def stop(self, execution: Execution) -> StopResult:
        """Stop the deployment of ``execution``, or the execution itself if there is no deployment
        yet."""
        deployment = self._deployment(execution)
        if deployment is None and execution.running:
            return self._before_a_deployment(execution)
        if deployment is None:
            return StopResult(
                StopEffect.NOTHING,
                f"execution {execution.name} has already ended without deploying anything",
            )
        return self._stop(deployment, execution)

    def _before_a_deployment(self, execution: Execution) -> StopResult:
        before = self.executions.place(execution.id)
        if before.state == CREATE_DEPLOYMENT:
            self.tell(
                "the deployment is still being created and will be stopped as soon as it exists"
            )
            return self._once_created(execution)
        self.executions.stop(execution.id, self.request.cause)
        # The execution may have gone on between the poll and the stop, and the function of its last
        # state still runs to its end.
        if self.executions.place(execution.id).state == CREATE_DEPLOYMENT:
            self.tell("checking whether a deployment was just created; if so, it will be stopped")
            return self._once_created(self.executions.describe(execution.id))
        if (deployment := self._deployment(execution)) is not None:
            return self._stop(deployment, execution)
        text = f"stopped execution {execution.name} before it created a deployment"
        state = DeployState.read(before.document)
        other = state.preempted
        rest = (
            f"{other} was already stopped to make way for it and will still roll back"
            if other
            else ""
        )
        if state.may_have_run_pre_deploy:
            rest = f"{rest}; {STEPS_CONTINUE}" if rest else STEPS_CONTINUE
        text += f"; {rest or 'nothing was changed'}"
        if task := state.running_step_task:
            text += (
                ". The step's task no longer has a timeout. To stop it, run "
                f"`{format_stop_command(task)}`"
            )
        return StopResult(StopEffect.STOPPED_EXECUTION, text, replaces=other or None)

    def _once_created(self, execution: Execution) -> StopResult:
        patience = CREATION_SECONDS if execution.running else IN_FLIGHT_SECONDS
        deadline = self.clock.now() + patience
        while (deployment := self._deployment(execution)) is None:
            now = self.executions.describe(execution.id)
            given_up = self.clock.now() >= deadline
            if (now.running and self._left_creating(now)) or given_up:
                return StopResult(
                    StopEffect.NOTHING if now.running else StopEffect.STOPPED_EXECUTION,
                    f"execution {execution.name} did not create a deployment",
                )
            if not now.running and now.status != "ABORTED":
                return StopResult(
                    StopEffect.NOTHING, f"execution {now.name} ended without deploying anything"
                )
            self.clock.sleep(PAUSE)
        return self._stop(deployment, execution)

    def _left_creating(self, execution: Execution) -> bool:
        return not may_have_deployment(self.executions.place(execution.id))

    def _stop(self, deployment: str, execution: Execution) -> StopResult:
        described = self.deployments.describe(deployment)
        if may_be_final(described) and is_final(described, self.look(deployment)):
            return too_late(deployment)
        if described.progress is Progress.RUNNING:
            self._record(deployment)
            self.deployments.stop(deployment)
            if self.deployments.describe(deployment).unstoppable:
                return too_late(deployment)
            follows = "its execution" if execution.running else "the watchdog Lambda function"
            return StopResult(
                StopEffect.STOPPED_DEPLOYMENT,
                f"deployment {deployment} is being stopped and rolled back; {follows} will "
                f"monitor the rollback{unread_text(described.unread)}",
                deployment,
            )
        if described.progress is Progress.SUCCEEDED:
            text = (
                "has already succeeded, so there is nothing to stop. To roll back, run: "
                "quorumshift rollback"
            )
        elif described.undone_by:
            undo = self.deployments.describe(described.undone_by).progress
            rolls = "is rolling" if undo is Progress.RUNNING else "has rolled"
            text = f"was already stopped, and {described.undone_by} {rolls} it back"
        else:
            text = f"has already ended ({described.progress.value})"
        return StopResult(StopEffect.NOTHING, f"deployment {deployment} {text}", deployment)

    def _record(self, deployment: str) -> None:
        """Record the stop request first, so that whoever sees the deployment end finds it."""
        try:
            self.evidence.write(deployment, self.request.record)
        except Exception as error:  # noqa: BLE001 # no fault of the log may hold up a stop
            self.tell(
                f"could not record your name and reason ({error}); stopping the deployment anyway"
            )

    def _deployment(self, execution: Execution) -> str | None:
        """Find the execution's deployment by its mark or, if that is unreadable, in its data."""
        if marked := self.deployments.of_execution(execution.id, execution.since):
            return marked
        return DeployState.read(self.executions.place(execution.id).document).deployment.id or None


def too_late(deployment: str) -> StopResult:
    """Return the result for a deployment that has passed its point of no return."""
    return StopResult(
        StopEffect.NOTHING,
        f"deployment {deployment} was not stopped. It can no longer be rolled back because the "
        "last old voter has been removed. Wait for it to finish (quorumshift watch), then deploy "
        "a fix",
        deployment,
    )
