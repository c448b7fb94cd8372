"""State ``VerifyRollback``: checks the Raft cluster and the traffic after a rollback."""

from __future__ import annotations

from typing import Any

from quorumshift.domain.data import to_json
from quorumshift.domain.messages.outcome import rolled_back
from tasks.wiring import answers_ping, evidence, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """→ ``$.outcome``: ``{"error", "cause", "subject", "message", "checks", "cluster",
    "serving"}``.

    Removes the locks and resumes scaling. Raises ``ClusterUnsafe``, ``ClusterUnsettled`` and
    ``TrafficAstray``.
    """
    w = wiring()
    deployment = event["deployment"]["id"]
    verified = w.finalizer.after_rollback(deployment)
    checks = evidence().read(deployment)
    found = {"checks": to_json(checks), "cluster": to_json(verified.seen.verdict)}
    if not verified.another:
        happened = f"deployment {deployment} was rolled back"
        found["serving"] = w.traffic_meter.require(event["revision"]["from"], happened)
    state = {**event, "outcome": found}
    outcome = rolled_back(w.settings.service, state, checks, w.policy, verified.another)
    return {**to_json(outcome), **found}
