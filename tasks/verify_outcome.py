"""State ``VerifyOutcome``: checks the Raft cluster and the traffic after a deployment."""

from typing import Any

from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.messages.remaining_problem import find_remaining_problem
from quorumshift.domain.serialization import to_json
from quorumshift.wiring.deployment import DeploymentWiring
from tasks.wiring import answers_ping, evidence, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Verify that the cluster is healthy and the new revision serves all traffic, and return the
    success report for ``$.outcome``. With ``allowDegraded``, the report may have a ``problem``.

    Releases the locks and resumes scaling. Raises ``ClusterUnsafe``, ``ClusterUnsettled`` and
    ``TrafficAstray``.
    """
    app = wiring()
    deploying = app.job(DeploymentWiring)
    state = DeployState.read(event)
    verified = deploying.finalizer.after_success(
        state.deployment.id, allows_degraded=state.allows_degraded, started_empty=state.starts_empty
    )
    checks = evidence().read(state.deployment.id)
    measurements = {"checks": to_json(checks), "cluster": to_json(verified.seen.verdict)}
    cluster = verified.seen.observation
    if problem := find_remaining_problem(
        cluster, started_empty=state.starts_empty, is_deployed=True
    ):
        measurements["problem"] = to_json(problem)
    if not verified.another:  # otherwise, a later deployment controls the traffic
        measurements["serving"] = deploying.traffic_meter.require(state.revision.new)
    state = DeployState.read({**event, "outcome": measurements})
    return {**to_json(app.messages.deployed(state, verified.another)), **measurements}
