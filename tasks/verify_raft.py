"""State ``VerifyRaft``: waits until the Raft cluster is stable, and its copies agree."""

from typing import Any

from quorumshift.domain.execution_state import DeployState
from quorumshift.usecases.deployment.required_safeguards import require_safeguards_for_revision
from quorumshift.wiring.deployment import DeploymentWiring
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Wait until the cluster is healthy enough to deploy, and return ``$.verification``.

    Raises ``ClusterUnsafe``, ``ClusterUnsettled``, ``DeploymentActive`` and ``DeploymentRefused``.
    """
    app = wiring()
    state = DeployState.read(event)
    require_safeguards_for_revision(state, app.settings, lambda: app.alarms.describe())
    observer = app.observer.allow_degraded(state.allows_degraded)
    is_blue_green = not event.get("nodeByNode")
    verifier = app.job(DeploymentWiring).verifier(observer, is_blue_green=is_blue_green)
    return verifier.verify(state)
