"""State ``StartBuild``: starts the build of the requested commit."""

from typing import Any

from quorumshift.domain.deployment.metadata import hash_execution_id
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.execution_state import DeployState
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Start building the requested commit's image, and return the build's ID for ``$.build``.

    Raises ``InvalidRequest`` and ``BuildFailed``.
    """
    state = DeployState.read(event)
    request = state.request
    if request.source is None:
        raise InvalidRequest("source: missing; StartBuild requires a commit to build")
    mark = hash_execution_id(state.execution.id)  # identifies the build as this execution's
    return {"id": wiring().builds.start(request.source, mark), "waited": 0}
