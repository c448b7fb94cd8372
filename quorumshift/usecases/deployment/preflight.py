"""Lets ``CreateDeployment`` start a deployment only while no votes move."""

from dataclasses import dataclass

from quorumshift.domain.errors import DeploymentActive, Transient
from quorumshift.ports.deployments import RECONCILE, DeploymentReader, Handovers
from quorumshift.ports.system import Clock

HANDOVER_WAIT_SECONDS = 15.0
"""How long one attempt waits for a handover between deployments. Such a handover takes seconds, and
there are more attempts."""
POLL_PAUSE_SECONDS = 0.5


@dataclass(frozen=True, slots=True)
class Preflight:
    """Checks that no handover runs before a deployment starts."""

    deployments: DeploymentReader
    handovers: Handovers
    clock: Clock

    def wait_for_handovers(self, execution: str, since: str, *, supersedes: bool = False) -> None:
        """Wait until no handover is moving votes, so that ``execution`` may start its deployment.
        Return at once if it has already started one after ``since``.

        Raises ``DeploymentActive`` while the votes of an earlier deployment are still being moved,
        and ``Transient`` while a handover between deployments takes longer. A handover that starts
        later sees the new deployment and does nothing.

        With ``supersedes``, this returns after one wait, because the handover may be waiting for an
        old task that never starts. The handover ends when it sees the deployment.
        """
        if not self._find_running_handover() or self.deployments.find_by_execution(
            execution, since
        ):
            return
        deadline = self.clock.now() + HANDOVER_WAIT_SECONDS
        while handover := self._find_running_handover():
            if not supersedes:
                _refuse_unless_reconciling(handover)
            if self.clock.now() >= deadline:
                if supersedes:
                    return
                raise Transient(
                    f"handover execution {handover} is moving votes to the running tasks; deploy "
                    "again when it has finished"
                )
            self.clock.sleep(POLL_PAUSE_SECONDS)

    def refuse_handover(self) -> None:
        """Raise ``DeploymentActive`` if an earlier deployment's votes are still being moved."""
        if handover := self._find_running_handover():
            _refuse_unless_reconciling(handover)

    def _find_running_handover(self) -> str:
        """Return a running handover's name, or an empty string. A deployment's handover takes
        precedence over the reconciler's."""
        return min(
            self.handovers.running(), key=lambda name: name.startswith(RECONCILE), default=""
        )


def _refuse_unless_reconciling(handover: str) -> None:
    if not handover.startswith(RECONCILE):
        raise DeploymentActive(
            f"handover execution {handover} is still moving votes for another deployment. "
            "Wait for it to finish (check `quorumshift status`), then deploy again. If it "
            "is waiting for an old task that cannot start, deploy with --replace and "
            "--allow-degraded"
        )
