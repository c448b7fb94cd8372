"""State ``ClaimService``: makes this execution the only one that may deploy the service."""

from typing import Any

from quorumshift.domain.execution_state import Claim, DeployState
from quorumshift.domain.serialization import to_json
from quorumshift.wiring.deployment import DeploymentWiring
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Make this execution the only one that may deploy the service, unless it's being skipped, and
    return the result for ``$.claim``.

    ``PollOtherSteps`` calls this function again for as long as another execution's pre-deploy steps
    are running. Raises ``DeploymentActive``, ``StoppedForAnother`` and ``Transient``.
    """
    if "skipped" in event:
        return dict(to_json(Claim()))
    return dict(to_json(wiring().job(DeploymentWiring).ownership.claim(DeployState.read(event))))
