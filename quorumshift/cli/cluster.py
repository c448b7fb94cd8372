"""The cluster of a deployed service, looked at through its function ``Observe``."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorumshift.cli.service import Service

if TYPE_CHECKING:
    from quorumshift.domain.cluster.health import Verdict
    from quorumshift.domain.cluster.look import Look
    from quorumshift.domain.cluster.observation import ClusterObservation


class Cluster:
    """Looks, and judges by the policy and the Raft of the configuration file."""

    def __init__(self, service: Service) -> None:
        """Raises ``ObservationFailed``."""
        from quorumshift.adapters.raft.dialects import dialect

        raft = service.configuration.raft
        self._function = service.observe
        self.policy = raft.policy
        self.dialect = dialect(raft.dialect, raft.without)

    def look(self, deployment: str | None) -> Look:
        """One look. Raises ``ObservationFailed``."""
        return self._function.look(deployment)

    def verdict(self, observation: ClusterObservation) -> Verdict:
        """What one look says of the cluster's health."""
        from quorumshift.domain.cluster.health import assess

        return assess(observation, self.policy, self.dialect.limited_contract)
