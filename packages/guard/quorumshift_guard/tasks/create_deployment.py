"""State ``CreateDeployment``: records the deployment, and updates the services."""

from typing import Any

from quorumshift.domain.execution_state import DeployState
from quorumshift_guard.create_deployment import create_deployment
from tasks.wiring import answers_ping

from .wiring import deployments


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Record the rolling deployment, update the ECS services, and return the result for
    ``$.deployment``.

    Raises ``DeploymentActive`` and ``DeploymentRefused``.
    """
    state = DeployState.read(event)
    records = deployments(state)
    with records.executor.log.batch():
        return create_deployment(records, state)
