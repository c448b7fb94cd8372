"""Checks where the listeners send traffic, between deployments and before a handover."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.deployment.serving import Routing
from quorumshift.domain.deployment.traffic_shift import UNSHIFTED, find_unshifted_traffic
from quorumshift.domain.errors import Transient
from quorumshift.domain.reconciler.gaps import ProtectionGap
from quorumshift.domain.reconciler.routing import find_misrouting
from quorumshift.logs import logger
from quorumshift.ports.deployments import Deployments
from quorumshift.ports.system import Clock
from quorumshift.ports.tasks import TaskDiscovery

_API_DELAY_SECONDS = 20
"""How long to wait for the load balancer's eventually consistent API to show the last shift."""
_POLL_SECONDS = 5


@dataclass(frozen=True, slots=True)
class RoutingCheck:
    """Compares the listeners with the cluster."""

    read_routings: Callable[[], Sequence[Routing]]
    read_test_routings: Callable[[], Sequence[Routing]]
    tasks: TaskDiscovery
    deployments: Deployments

    def find_problem(self, cluster: ClusterObservation) -> ProtectionGap | None:
        """Return how a listener misroutes traffic and how to fix that, or ``None``. Raises if AWS
        can't be read.

        ``cluster`` must have been observed without a deployment.
        """
        routings, revisions = self.read_routings(), self.tasks.revisions()
        try:
            test_routings = self.read_test_routings()
        except Exception as error:
            if find_misrouting(routings, cluster, revisions) is None:
                raise
            # The production listener's problem is more urgent than this error.
            logger.warning("Could not check the test listener: %s", error)
            test_routings = ()
        problem = find_misrouting(routings, cluster, revisions, test_routings)
        # A deployment or a rollback moves the traffic on purpose, and may have just started.
        return problem if problem and self.deployments.active() is None else None


@dataclass(frozen=True, slots=True)
class ShiftCheck:
    """Checks that all of the service's routes lead to green before any vote moves."""

    read_routings: Callable[[], Sequence[Routing]]
    read_green_groups: Callable[[], Sequence[str]]
    clock: Clock

    def find_problem(self) -> str:
        """Wait briefly for every route to lead to green. Return the problem if one doesn't, or an
        empty string.

        Raises ``Transient``.
        """
        deadline = self.clock.now() + _API_DELAY_SECONDS
        while True:
            try:
                problem = find_unshifted_traffic(self.read_routings(), self.read_green_groups())
            except Transient:
                raise
            except Exception as error:  # noqa: BLE001 # unknown never means safe
                return f"{UNSHIFTED}: {error}"
            if not problem or self.clock.now() >= deadline:
                return problem
            self.clock.sleep(_POLL_SECONDS)
