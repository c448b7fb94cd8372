"""State ``VerifyRollback``: checks the Raft cluster and the traffic after a rollback."""

from typing import Any

from quorumshift.domain.cluster.degraded import has_members, is_degraded
from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.messages.remaining_problem import (
    find_data_difference,
    find_remaining_problem,
)
from quorumshift.domain.serialization import to_json
from quorumshift.wiring.deployment import DeploymentWiring
from tasks.wiring import answers_ping, evidence, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Verify that the cluster is healthy and the old revision serves all traffic again, and return
    the rollback report for ``$.outcome``.

    Releases the locks and resumes scaling. Raises ``ClusterUnsafe``, ``ClusterUnsettled`` and
    ``TrafficAstray``.
    """
    app = wiring()
    deploying = app.job(DeploymentWiring)
    state = DeployState.read(event)
    verified = deploying.finalizer.after_rollback(state.deployment.id)
    checks = evidence().read(state.deployment.id)
    measurements = {"checks": to_json(checks), "cluster": to_json(verified.seen.verdict)}
    if not verified.another:  # otherwise, a later deployment controls the traffic
        cluster = verified.seen.observation
        measurements["serving"] = _measure_traffic(state, cluster)
        problem = find_remaining_problem(
            cluster, started_empty=state.starts_empty, is_deployed=False
        ) or find_data_difference(verified.seen.verdict.copies)
        if problem:
            measurements["problem"] = to_json(problem)
    state = DeployState.read({**event, "outcome": measurements})
    return {
        **to_json(app.messages.rolled_back(state, app.policy, verified.another)),
        **measurements,
    }


def _measure_traffic(state: DeployState, cluster: ClusterObservation) -> str:
    """Describe which revision serves. It must be the old one, unless that was down already."""
    app = wiring()
    deploying = app.job(DeploymentWiring)
    if state.starts_empty and not has_members(cluster):
        return deploying.traffic_meter.describe()
    serving = deploying.traffic_meter.require(state.revision.old)
    is_still_degraded = is_degraded(cluster, app.policy)
    return f"{serving}, but the cluster is still degraded" if is_still_degraded else serving
