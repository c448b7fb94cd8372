"""Starts a deployment only while no votes move, and preempts a running one on request."""

from __future__ import annotations

from dataclasses import dataclass, replace
from datetime import UTC, datetime
from enum import StrEnum

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.deployment.approval import must_go_on
from quorumshift.domain.deployment.budgets import LONGEST_EXECUTION_SECONDS, ROOM_SECONDS
from quorumshift.domain.deployment.marks import DEGRADED_ROLLBACK
from quorumshift.domain.deployment.progress import HookResult, Progress
from quorumshift.domain.errors import DeploymentActive, Transient
from quorumshift.domain.recovery.rollback import RollbackDecision
from quorumshift.logs import logger
from quorumshift.ports.deployments import RECONCILE, DeploymentReader, Deployments, Handovers
from quorumshift.ports.system import Clock
from quorumshift.usecases.watching import DeploymentMonitor, PollIntervals, RollbackStatus

WAIT_SECONDS = 15.0
"""How long one attempt waits for a handover between deployments. Such a handover takes seconds, and
there are more attempts."""
PAUSE = 0.5


@dataclass(frozen=True, slots=True)
class Preflight:
    """Checks that no handover runs before a deployment starts."""

    deployments: DeploymentReader
    handovers: Handovers
    clock: Clock

    def wait_until_votes_rest(
        self, execution: str, since: str, *, supersedes: bool = False
    ) -> None:
        """Wait until ``execution`` may start a deployment. If it has started one already, after
        ``since``, return at once.

        Raises ``DeploymentActive`` while the votes of an earlier deployment are still being moved,
        and ``Transient`` while a handover between deployments takes longer. A handover that starts
        later sees the new deployment and does nothing.

        With ``supersedes``, this returns after one wait, because the handover may be waiting for an
        old task that never starts. The handover ends when it sees the deployment.
        """
        if not self._moving() or self.deployments.of_execution(execution, since):
            return
        deadline = self.clock.now() + WAIT_SECONDS
        while moving := self._moving():
            if not (supersedes or moving.startswith(RECONCILE)):
                raise DeploymentActive(
                    f"handover execution {moving} is still moving votes for another deployment. "
                    "Wait for it to finish (check `quorumshift status`), then deploy again. If it "
                    "is waiting for an old task that cannot start, deploy with --replace and "
                    "--allow-degraded"
                )
            if self.clock.now() >= deadline:
                if supersedes:
                    return
                raise Transient(
                    f"handover execution {moving} is moving votes to the running tasks; deploy "
                    "again when it has finished"
                )
            self.clock.sleep(PAUSE)

    def _moving(self) -> str:
        """The name of a running handover, or empty. One of an earlier deployment comes first."""
        return min(
            self.handovers.running(), key=lambda name: name.startswith(RECONCILE), default=""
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
    ``followed``: how many of them were spent on that deployment's rollback.
    ``deployment``: its id; empty if none was running.
    ``stopped``: whether this execution stopped it.
    """

    decision: PreemptionDecision
    reason: str = ""
    waited: int = 0
    followed: int = 0
    deployment: str = ""
    stopped: bool = False


@dataclass(frozen=True, slots=True)
class Preemptor:
    """Stops the running deployment, and follows it to its end. With ``allows_degraded``, its
    rollback doesn't wait for old tasks that may never start."""

    monitor: DeploymentMonitor
    history: Deployments
    allows_degraded: bool = False

    def look(self, last: Preemption | None, poll_seconds: int, why: HookResult) -> Preemption:
        """Stop the running deployment at the first poll, unless it is safer to let it finish; then
        follow it. A deployment that starts later is left alone. ``why``: the record for its
        evidence.

        Raises ``RollbackFailed`` if its rollback needs the operator, and ``DeploymentActive`` after
        ``ROOM_SECONDS``.
        """
        before = last or Preemption(PreemptionDecision.WAIT)
        try:
            found = self._look(before, poll_seconds, why)
        except Transient as error:
            found = replace(before, reason=f"AWS request failed: {error}")
        if found.decision is PreemptionDecision.FREE:
            return found
        found = replace(found, waited=before.waited + poll_seconds)
        if found.waited > ROOM_SECONDS:
            raise DeploymentActive(
                f"timed out after {ROOM_SECONDS // 60} minutes waiting for another deployment: "
                f"{found.reason}. Wait for it to finish (check `quorumshift status`), then deploy "
                "again"
            )
        return found

    def _look(self, before: Preemption, poll_seconds: int, why: HookResult) -> Preemption:
        known = before if before.deployment else self._find(before, why)
        other = known.deployment
        if not other:
            return replace(
                known,
                decision=PreemptionDecision.FREE,
                reason="no other deployment was in progress",
            )
        deployment = self.monitor.deployments.describe(other)
        if deployment.progress is not Progress.RUNNING:
            return self._follow(known, poll_seconds)
        cluster = self.monitor.observer.observe(other)
        if must_go_on(deployment, cluster):
            reason = (
                f"deployment {other} can no longer be rolled back, so it will run to completion"
            )
            return replace(known, reason=reason)
        if not known.stopped:
            self._tell(other, why)
        self.monitor.deployments.stop(other)
        return replace(known, stopped=True, reason=f"deployment {other} is being stopped")

    def _find(self, before: Preemption, why: HookResult) -> Preemption:
        """Find the deployment in the way. An earlier attempt may have stopped it and lost the
        response."""
        active = self.monitor.deployments.active()
        if active:  # if it is a rollback, then what it rolls back
            other = self.monitor.deployments.brief(active).undoes or active
            return replace(before, deployment=other, stopped=self._was_told(other, why))
        since = datetime.fromtimestamp(
            self.monitor.clock.now() - LONGEST_EXECUTION_SECONDS, UTC
        ).isoformat()
        last = self.history.newest_of_ours(since)
        if last is None:
            return before
        stopped = self._was_told(last.id, why)
        ends = (
            stopped
            or self._will_be_undone(last.id)
            or self.monitor.handovers.state(last.id).running
        )
        return replace(before, deployment=last.id, stopped=stopped) if ends else before

    def _will_be_undone(self, last: str) -> bool:
        """Whether the deployment failed or was stopped, and its rollback has not started yet."""
        deployment = self.monitor.deployments.describe(last)
        if (
            deployment.progress is Progress.SUCCEEDED
            or deployment.undone_by
            or deployment.replaced_by
        ):
            return False
        return any(
            node.colour is Colour.GREEN for node in self.monitor.observer.observe(last).nodes
        )

    def _follow(self, known: Preemption, poll_seconds: int) -> Preemption:
        other = known.deployment
        if self.allows_degraded and not self._was_told(other, DEGRADED_ROLLBACK):
            self._tell(other, DEGRADED_ROLLBACK)
        so_far = RollbackStatus(RollbackDecision.WAIT, "", known.followed, None, None, None)
        undone = self.monitor.look_at_rollback(
            other, so_far, PollIntervals(poll_seconds, ROOM_SECONDS)
        )
        known = replace(known, followed=undone.waited, reason=undone.reason)
        if undone.decision is RollbackDecision.SUCCEEDED:  # in the moment of the stop
            known = replace(known, stopped=False)
        elif undone.decision is not RollbackDecision.DONE:
            return known
        if self.monitor.handovers.state(other).running:
            return replace(
                known, reason=f"the handover for deployment {other} is still in progress"
            )
        return replace(known, decision=PreemptionDecision.FREE)

    def _was_told(self, other: str, why: HookResult) -> bool:
        return why in self.monitor.evidence.read(other)

    def _tell(self, other: str, why: HookResult) -> None:
        """Record the reason before the stop, so that whoever sees the end finds it. A failure to
        record it does not prevent the stop."""
        try:
            self.monitor.evidence.write(other, why)
        except Exception as error:  # noqa: BLE001 # see above
            logger.warning("Could not record why %s is being stopped: %s", other, error)
