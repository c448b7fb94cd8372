"""Finds a new voter that rejects its clients' writes. The load balancer's alarms don't see a client
that connects through Cloud Map."""

from __future__ import annotations

from quorumshift.domain.cluster.observation import ClusterObservation, Colour
from quorumshift.ports.raft import TaskChecks


def find_failing_voter(checks: TaskChecks | None, cluster: ClusterObservation) -> str:
    """Have each green voter make a write, and return why one failed, or an empty string.

    This can take many seconds if one fails. Callers must not let it block a rollback, which ignores
    the alarms, or a fix with ``allowDegraded``, because the writes may have been failing before.
    """
    green = [node.address for node in cluster.voters if node.colour is Colour.GREEN and node.report]
    problem = checks.find_client_problem(green) if checks else ""
    return problem and f"the new voter {problem}"
