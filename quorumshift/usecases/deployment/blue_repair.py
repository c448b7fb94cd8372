"""Replaces crashed blue voters while a deployment with ``allowDegraded`` shifts the traffic.

The reconciler leaves the votes alone during a deployment, and an ordinary deployment rolls back
when it loses its spare voter. A degraded one continues, so without this repair the old version's
second crash would cost the quorum.
"""

from dataclasses import dataclass

from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.deployment.progress import DeploymentStatus
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.domain.handover.cluster_analysis import analyse_cluster
from quorumshift.domain.handover.degraded import plan_repair
from quorumshift.domain.handover.steps import StepKind
from quorumshift.logs import logger
from quorumshift.ports.deployments import DeploymentReader, Handovers
from quorumshift.ports.system import Clock
from quorumshift.usecases.cluster.handover import Handover
from quorumshift.usecases.cluster.observer import Observer

_TIME_LIMIT_SECONDS = 10.0
"""How long one poll spends on the repair. The next poll continues it."""
_PAUSE_SECONDS = 1.0


@dataclass(frozen=True, slots=True)
class BlueRepair:
    """Performs the steps of ``plan_repair``."""

    observer: Observer
    handover: Handover
    deployments: DeploymentReader
    handovers: Handovers
    capabilities: Capabilities
    clock: Clock
    policy: Policy

    def run(self, deployment: str) -> None:
        """Replace crashed blue voters. If a step fails, log it and leave it to the next poll."""
        try:
            self._perform_steps(deployment)
        except (ChangeRefused, Transient) as error:
            logger.warning("Could not replace a blue voter; the next poll will retry: %s", error)

    def _perform_steps(self, deployment: str) -> None:
        """Observe the cluster and apply repair steps until none is left or the time is up.

        After adding a learner, keep polling so that it can be promoted as soon as it catches up.
        """
        deadline = self.clock.now() + _TIME_LIMIT_SECONDS
        awaits_learner = False
        while self.clock.now() < deadline:
            cluster = self.observer.observe(deployment)
            step = plan_repair(analyse_cluster(cluster, self.capabilities, self.policy))
            if step is not None and self._may_change_votes(deployment):
                checked = self.handover.copies.check(step, ClusterState(cluster, stopped=False))
                if checked.refused:
                    raise ChangeRefused(checked.refused)
                self.handover.apply(step, cluster)
                logger.info("Replacing a blue voter: %s %s", step.kind.value, step.address)
                awaits_learner = step.kind is StepKind.ADMIT
            elif not awaits_learner:
                return
            self.clock.sleep(_PAUSE_SECONDS)

    def _may_change_votes(self, deployment: str) -> bool:
        """Return whether the deployment is still running and no handover is moving its votes."""
        is_running = (
            self.deployments.describe_briefly(deployment).progress is DeploymentStatus.RUNNING
        )
        return is_running and not self.handovers.state(deployment).running
