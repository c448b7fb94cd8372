"""State ``MakeRoom``: preempts the running deployment, and waits for its end."""

from typing import Any

from quorumshift.domain.deployment.stop_records import build_preemption_record
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.serialization import to_json
from quorumshift.usecases.deployment.make_room import Preemption, Preemptor
from quorumshift.wiring.deployment import DeploymentWiring
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Stop the deployment that this one replaces, and return whether it has ended.

    The result is stored in ``$.room``. Raises ``DeploymentActive`` and ``RollbackFailed``.
    """
    app = wiring()
    deploying = app.job(DeploymentWiring)
    state = DeployState.read(event)
    previous = state.read_optional_section(Preemption, "room")
    request = state.request
    stop_record = build_preemption_record(
        state.execution.name, request.initiator, request.describe()
    )
    preemptor = Preemptor(
        deploying.monitor, app.deployments, state.allows_degraded, bool(request.accept_data_loss)
    )
    return dict(to_json(preemptor.poll(previous, state.timing.poll_seconds, stop_record)))
