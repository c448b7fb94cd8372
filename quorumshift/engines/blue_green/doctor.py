"""What ``doctor`` checks with every blue/green engine."""

from quorumshift.doctor import traffic
from quorumshift.doctor.checks import Checklist
from quorumshift.doctor.expected import EngineNeeds, Expected
from quorumshift.doctor.raft import check_health_and_handover
from quorumshift.domain.cluster.observation import ClusterObservation


class BlueGreenNeeds(EngineNeeds):
    subjects = (traffic,)
    roles = ("deployment",)
    judged = ("health", "handover")

    def judge_cluster(
        self, checks: Checklist, expected: Expected, cluster: ClusterObservation
    ) -> None:
        """Add the Raft cluster's health checks to ``doctor``'s checklist."""
        check_health_and_handover(checks, cluster, expected.dialect, expected.raft.policy)

    def tried_ports(self, expected: Expected) -> set[int]:
        """Return the task ports that the hooks connect to: the service's and its health check's."""
        return {expected.service.port, expected.service.health[0]}
