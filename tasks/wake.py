"""The function ``Wake``: ends the execution's wait when the deployment has changed."""

from typing import Any

from quorumshift.wiring.deployment import DeploymentWiring
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Wake the waiting execution so that it polls the deployment now.

    The event is ignored, because the poll finds out what changed. If this fails, the poll runs at
    its usual time.
    """
    return {"woken": wiring().job(DeploymentWiring).waits.wake()}
