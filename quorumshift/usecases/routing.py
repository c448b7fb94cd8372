"""Checks where the production listener sends traffic between deployments."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.deployment.serving import Routing
from quorumshift.domain.recovery.gaps import Gap
from quorumshift.domain.recovery.routing import find_misrouting
from quorumshift.ports.deployments import Deployments
from quorumshift.ports.tasks import TaskDiscovery


@dataclass(frozen=True, slots=True)
class RoutingCheck:
    """Compares the listener with the cluster."""

    read_routing: Callable[[], Routing]
    tasks: TaskDiscovery
    deployments: Deployments

    def find_problem(self, cluster: ClusterObservation) -> Gap | None:
        """Return what's wrong and how to fix it. Raises if AWS can't be read.

        ``cluster`` must have been observed without a deployment.
        """
        problem = find_misrouting(self.read_routing(), cluster, self.tasks.revisions())
        # A deployment or a rollback moves the traffic on purpose, and may have just started.
        return problem if problem and self.deployments.active() is None else None
