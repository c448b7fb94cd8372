"""State ``Act`` of the handover: applies one step, such as promoting or removing a member."""

from typing import Any

from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.execution_state import HandoverState
from quorumshift.domain.handover.memory import Iteration
from quorumshift.domain.handover.steps import HandoverInput
from quorumshift.domain.serialization import to_json
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Apply the planned handover step, and return the result for ``$.act``.

    Its ``refused`` key says why the step was refused, and is empty if the step was applied.
    """
    state = HandoverState.read(event)
    planned = state.read_section(Iteration, "plan")
    observation = state.read_section(ClusterState, "observation")
    handover_input = HandoverInput.read(event)
    return dict(
        to_json(wiring().handover.act(planned, observation, handover_input.deployment or None))
    )
