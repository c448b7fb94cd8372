"""Preempts a running deployment for ``MakeRoom``, if the request asks for that."""

from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from enum import StrEnum

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.deployment.approval import is_unsafe_to_stop
from quorumshift.domain.deployment.budgets import (
    MAX_EXECUTION_SECONDS,
    PREEMPTION_TIMEOUT_SECONDS,
)
from quorumshift.domain.deployment.progress import DeploymentStatus, HookResult
from quorumshift.domain.deployment.rollback import RollbackDecision
from quorumshift.domain.deployment.stop_records import DEGRADED_ROLLBACK, LOSSY_ROLLBACK
from quorumshift.domain.errors import DeploymentActive, Transient
from quorumshift.domain.serialization import stored_as
from quorumshift.logs import logger
from quorumshift.ports.deployments import Deployments
from quorumshift.usecases.deployment.poll_deployment import (
    DeploymentMonitor,
    PollIntervals,
    RollbackStatus,
)


class PreemptionDecision(StrEnum):
    """What follows a poll. ``FREE``: no other deployment is in the way any more."""

    WAIT = "wait"
    FREE = "free"


@dataclass(frozen=True, slots=True)
class Preemption:
    """One poll of the deployment that is being preempted.

    ``decision``: what to do next.
    ``reason``: why, for the operator.
    ``waited``: the seconds that the state machine has waited, including the next pause.
    ``rollback_waited``: how many of them were spent on that deployment's rollback.
    ``deployment``: its id; empty if none was running.
    ``stopped``: whether this execution stopped it.
    """

    decision: PreemptionDecision
    reason: str = ""
    waited: int = 0
    rollback_waited: int = field(default=0, metadata=stored_as("followed"))
    deployment: str = ""
    stopped: bool = False


@dataclass(frozen=True, slots=True)
class Preemptor:
    """Stops the running deployment, and follows it to its end. With ``allows_degraded``, its
    rollback doesn't wait for old tasks that may never start. With ``accepts_data_loss``, it
    promotes old tasks that didn't get all the data.

    To *follow* a deployment here is to poll it. ``stop_record`` is the evidence log entry which
    shows that this execution stopped it.
    """

    monitor: DeploymentMonitor
    history: Deployments
    allows_degraded: bool = False
    accepts_data_loss: bool = False

    def poll(
        self, last: Preemption | None, poll_seconds: int, stop_record: HookResult
    ) -> Preemption:
        """Stop the deployment that is being replaced, unless it's safer to let it finish, and
        report whether it has ended.

        The first poll picks that deployment, so one that starts later is left alone.
        ``stop_record`` explains the stop in its evidence log.

        Raises ``RollbackFailed`` if its rollback needs the operator, and ``DeploymentActive`` after
        ``PREEMPTION_TIMEOUT_SECONDS``.
        """
        previous = last or Preemption(PreemptionDecision.WAIT)
        try:
            preemption = self._stop_or_follow(previous, poll_seconds, stop_record)
        except Transient as error:
            preemption = replace(previous, reason=f"AWS request failed: {error}")
        if preemption.decision is PreemptionDecision.FREE:
            return preemption
        preemption = replace(preemption, waited=previous.waited + poll_seconds)
        if preemption.waited > PREEMPTION_TIMEOUT_SECONDS:
            raise DeploymentActive(
                f"timed out after {PREEMPTION_TIMEOUT_SECONDS // 60} minutes waiting for another "
                f"deployment: {preemption.reason}. Wait for it to finish (check `quorumshift "
                "status`), then deploy again"
            )
        return preemption

    def _stop_or_follow(
        self, previous: Preemption, poll_seconds: int, stop_record: HookResult
    ) -> Preemption:
        """Stop the other deployment if it's running and can be rolled back, or poll its rollback if
        it has ended."""
        preemption = previous
        if not previous.deployment:
            preemption = self._find_blocking_deployment(previous, stop_record)
        other = preemption.deployment
        if not other:
            return replace(
                preemption,
                decision=PreemptionDecision.FREE,
                reason="no other deployment was in progress",
            )
        deployment = self.monitor.deployments.describe(other)
        if self.monitor.stays_on_green(deployment):
            reason = f"deployment {other} has ended without a rollback"
            return self._free_after_handover(replace(preemption, stopped=False, reason=reason))
        if deployment.progress is not DeploymentStatus.RUNNING:
            return self._poll_rollback(preemption, poll_seconds)
        cluster = self.monitor.observer.observe(other)
        if is_unsafe_to_stop(deployment, cluster):
            reason = (
                f"deployment {other} can no longer be rolled back, so it will run to completion"
            )
            return replace(preemption, reason=reason)
        if not preemption.stopped:
            self._record_reason(other, stop_record)
        self.monitor.deployments.stop(other)
        return replace(preemption, stopped=True, reason=f"deployment {other} is being stopped")

    def _find_blocking_deployment(
        self, previous: Preemption, stop_record: HookResult
    ) -> Preemption:
        """Return ``previous`` with the ID of the deployment that must end first, if there is one.

        That deployment may no longer be active, because an earlier attempt may have stopped it and
        lost the response.
        """
        active = self.monitor.deployments.active()
        if active:  # for a rollback, follow the deployment that it undoes
            other = self.monitor.deployments.describe_briefly(active).undoes or active
            return replace(
                previous, deployment=other, stopped=self._is_recorded(other, stop_record)
            )
        since = datetime.fromtimestamp(
            self.monitor.clock.now() - MAX_EXECUTION_SECONDS, UTC
        ).isoformat()
        latest = self.history.newest_of_ours(since)
        if latest is None:
            return previous
        stopped = self._is_recorded(latest.id, stop_record)
        is_still_ending = (
            stopped
            or self._is_rollback_pending(latest.id)
            or self.monitor.handovers.state(latest.id).running
        )
        if not is_still_ending:
            return previous
        return replace(previous, deployment=latest.id, stopped=stopped)

    def _is_rollback_pending(self, deployment_id: str) -> bool:
        """Whether the deployment failed or was stopped, and its rollback has not started yet.

        If no green task is left, there's nothing to roll back.
        """
        deployment = self.monitor.deployments.describe(deployment_id)
        if (
            deployment.progress is DeploymentStatus.SUCCEEDED
            or deployment.undone_by  # its rollback exists
            or deployment.replaced_by  # another took its place, so nobody rolls it back
        ):
            return False
        return any(
            node.colour is Colour.GREEN
            for node in self.monitor.observer.observe(deployment_id).nodes
        )

    def _poll_rollback(self, preemption: Preemption, poll_seconds: int) -> Preemption:
        """Poll the other deployment's rollback. The service is free once that and its handover have
        ended.

        ``DONE`` means that the rollback has finished. ``SUCCEEDED`` means that the deployment
        itself succeeded before our stop took effect. With ``allows_degraded``, a note in the
        evidence log tells the rollback not to wait for missing old nodes.
        """
        other = preemption.deployment
        if self.allows_degraded and not self._is_recorded(other, DEGRADED_ROLLBACK):
            self._record_reason(other, DEGRADED_ROLLBACK)
        if self.accepts_data_loss and not self._is_recorded(other, LOSSY_ROLLBACK):
            self._record_reason(other, LOSSY_ROLLBACK)
        last_status = RollbackStatus.waiting(preemption.rollback_waited)
        rollback = self.monitor.poll_rollback(
            other, last_status, PollIntervals(poll_seconds, PREEMPTION_TIMEOUT_SECONDS)
        )
        preemption = replace(preemption, rollback_waited=rollback.waited, reason=rollback.reason)
        if rollback.decision is RollbackDecision.SUCCEEDED:
            preemption = replace(preemption, stopped=False)
        elif rollback.decision is not RollbackDecision.DONE:
            return preemption
        return self._free_after_handover(preemption)

    def _free_after_handover(self, preemption: Preemption) -> Preemption:
        """Report that the service is free, unless the other deployment's handover is running."""
        other = preemption.deployment
        if self.monitor.handovers.state(other).running:
            return replace(
                preemption, reason=f"the handover for deployment {other} is still in progress"
            )
        return replace(preemption, decision=PreemptionDecision.FREE)

    def _is_recorded(self, deployment: str, record: HookResult) -> bool:
        """Return whether the deployment's evidence log already contains ``record``."""
        return record in self.monitor.evidence.read(deployment)

    def _record_reason(self, deployment: str, record: HookResult) -> None:
        """Write ``record`` to the deployment's evidence log, so that its execution can explain the
        stop.

        A failure is only logged, because it must not prevent the stop.
        """
        try:
            self.monitor.evidence.write(deployment, record)
        except Exception as error:  # noqa: BLE001 # see above
            logger.warning("Could not record why %s is being stopped: %s", deployment, error)
