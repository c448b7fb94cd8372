"""State ``Act`` of the handover: does one step."""

from __future__ import annotations

from typing import Any

from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.data import to_json
from quorumshift.domain.execution_state import HandoverState
from quorumshift.domain.handover.memory import Iteration
from quorumshift.domain.handover.steps import HandoverInput
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """→ ``$.act``: ``{"refused"}``: why the step was refused, or empty if it was done. The next
    poll shows the result."""
    state = HandoverState.read(event)
    planned, look = state.section(Iteration, "plan"), state.section(ClusterState, "observation")
    asked = HandoverInput.read(event)
    return dict(to_json(wiring().handover.act(planned, look, asked.deployment or None)))
