"""State ``StopDeployment``: stops the deployment if it still runs, and has it rolled back."""

from typing import Any

from quorumshift.domain.deployment.poll import DeploymentObservation
from quorumshift.domain.execution_state import DeployState
from quorumshift.usecases.cluster.missing_rollback import confirm_no_rollback
from quorumshift.wiring.deployment import DeploymentWiring
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Stop the deployment so that it rolls back, and return its resulting progress for ``$.stop``.

    The result includes ``unstoppable`` if the engine refused, and ``noRollback`` if it started no
    rollback. ``PollRollback`` then moves the votes back to blue. Raises ``CannotRollBack``.
    """
    state = DeployState.read(event)
    last_poll = state.read_optional_section(DeploymentObservation, "observation")
    monitor = wiring().job(DeploymentWiring).monitor
    was_running, deployment = monitor.stop(state.deployment.id, last_poll)
    result = {"wasRunning": was_running, "progress": deployment.progress.value}
    if deployment.unstoppable:
        result["unstoppable"] = True
    if confirm_no_rollback(deployment, wiring().deployments, wiring().clock):
        result["noRollback"] = True
    return result
