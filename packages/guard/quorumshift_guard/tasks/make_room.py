"""State ``MakeRoom``: rolls back the deployment that this one replaces, and waits for it."""

from typing import Any

from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.serialization import to_json
from quorumshift_guard.create_deployment import preempt_open_deployment
from tasks.wiring import answers_ping

from .wiring import deployments


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Ask the deployment in progress to roll back, and return whether this one may start.

    The result is stored in ``$.room``. Raises ``DeploymentActive``.
    """
    state = DeployState.read(event)
    return dict(to_json(preempt_open_deployment(deployments(state), state)))
