"""State ``RunPreDeploy``: runs the service's pre-deploy steps, such as a database migration."""

from typing import Any

from quorumshift.domain.execution_state import DeployState
from quorumshift.wiring.deployment import DeploymentWiring
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Run the pre-deploy functions, and return each step's message by name for
    ``$.preDeployResults``.

    Raises ``PreDeployFailed``, ``DeploymentActive``, ``DeploymentRefused``, ``StoppedForAnother``
    and ``Transient``.
    """
    return wiring().job(DeploymentWiring).pre_deploy_steps.run(DeployState.read(event))
