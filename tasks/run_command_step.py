"""State ``RunCommandStep``: runs a pre-deploy step's command as a one-off ECS task."""

from typing import Any

from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.serialization import to_json
from quorumshift.wiring.deployment import DeploymentWiring
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Start the next step's task, and return its status for ``$.commandStep``.
    ``PollCommandStep`` calls this function again until the task has stopped.

    Raises ``PreDeployFailed``, ``StoppedForAnother`` and ``Transient``.
    """
    steps = wiring().job(DeploymentWiring).command_steps
    return dict(to_json(steps.start_or_poll(DeployState.read(event))))
