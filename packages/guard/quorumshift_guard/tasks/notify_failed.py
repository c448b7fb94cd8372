"""State ``NotifyFailed``: rolls back or holds what is still open, and notifies the operator."""

from typing import Any

from quorumshift.domain.execution_state import DeployState
from quorumshift_guard.stop_deployment import end_failed_execution
from tasks.wiring import answers_ping

from .wiring import deployments


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Roll back or hold a failed execution's deployment, notify the operator, and return the result
    for ``$.outcome``."""
    state = DeployState.read(event)
    return end_failed_execution(deployments(state), state)
