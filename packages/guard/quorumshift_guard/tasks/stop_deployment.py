"""State ``StopDeployment``: rolls back what we may roll back, and holds the rest."""

from typing import Any

from quorumshift.domain.execution_state import DeployState
from quorumshift_guard.stop_deployment import stop_deployment
from tasks.wiring import answers_ping

from .wiring import deployments


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Start rolling the deployment back, and return the result for ``$.stop``.

    Raises ``DeploymentHeld`` if the deployment is held for the operator instead.
    """
    state = DeployState.read(event)
    return stop_deployment(deployments(state), state)
