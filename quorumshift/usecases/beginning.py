"""Makes sure that no deployment starts while votes are being moved."""

from __future__ import annotations

from dataclasses import dataclass

from quorumshift.domain.errors import DeploymentActive, Transient
from quorumshift.ports import RECONCILE, Clock, Handovers
from quorumshift.ports.deployments import DeploymentReader

WAIT_SECONDS = 15.0
"""How long one try waits for a handover between deployments. Such a handover takes seconds, and
there are more tries."""
PAUSE = 0.5


@dataclass(frozen=True, slots=True)
class Beginning:
    """See ``ports``."""

    deployments: DeploymentReader
    handovers: Handovers
    clock: Clock

    def wait_until_votes_rest(self, execution: str, since: str) -> None:
        """Return when ``execution`` may start a deployment. If it has started one already, after
        ``since``, return at once.

        Raises ``DeploymentActive`` while the votes of an earlier deployment are still being moved,
        and ``Transient`` while a handover between deployments takes longer. A handover that starts
        later sees the new deployment and does nothing.
        """
        if not self._moving() or self.deployments.of_execution(execution, since):
            return
        deadline = self.clock.now() + WAIT_SECONDS
        while moving := self._moving():
            if not moving.startswith(RECONCILE):
                raise DeploymentActive(
                    f"the execution {moving} of handover is under way: it moves the votes of "
                    "another deployment; wait until it has ended (`quorumshift status`), then "
                    "deploy again"
                )
            if self.clock.now() >= deadline:
                raise Transient(
                    f"the execution {moving} of handover is moving votes to where the tasks are; "
                    "deploy again when it has ended"
                )
            self.clock.sleep(PAUSE)

    def _moving(self) -> str:
        """The name of a running handover, or empty. One of an earlier deployment comes first."""
        return min(
            self.handovers.running(), key=lambda name: name.startswith(RECONCILE), default=""
        )
