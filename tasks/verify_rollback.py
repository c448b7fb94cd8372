"""State ``VerifyRollback``: checks the Raft cluster and the traffic after a rollback."""

from __future__ import annotations

from typing import Any

from quorumshift.domain.cluster.degraded import is_degraded
from quorumshift.domain.data import to_json
from quorumshift.domain.execution_state import DeployState
from tasks.wiring import answers_ping, evidence, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """→ ``$.outcome``: an ``Outcome``, and ``{"checks", "cluster", "serving"}``.

    Releases the locks and resumes scaling. Raises ``ClusterUnsafe``, ``ClusterUnsettled`` and
    ``TrafficAstray``.
    """
    w, state = wiring(), DeployState.read(event)
    verified = w.finalizer.after_rollback(state.deployment.id)
    checks = evidence().read(state.deployment.id)
    found = {"checks": to_json(checks), "cluster": to_json(verified.seen.verdict)}
    if not verified.another:
        found["serving"] = w.traffic_meter.require(state.revision.old)
        if is_degraded(verified.seen.observation, w.policy):
            found["serving"] += ", but the cluster is still degraded"
    state = DeployState.read({**event, "outcome": found})
    return {**to_json(w.messages.rolled_back(state, w.policy, verified.another)), **found}
