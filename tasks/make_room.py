"""State ``MakeRoom``: preempts the running deployment, and waits for its end."""

from __future__ import annotations

from typing import Any

from quorumshift.domain.data import to_json
from quorumshift.domain.deployment.marks import make_room
from quorumshift.domain.execution_state import DeployState
from quorumshift.usecases.starting import Preemption, Preemptor
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """→ ``$.room``: a ``Preemption``. Raises ``DeploymentActive`` and ``RollbackFailed``."""
    w, state = wiring(), DeployState.read(event)
    last, request = state.optional(Preemption, "room"), state.request
    why = make_room(state.execution.name, request.initiator, request.what())
    preemptor = Preemptor(w.monitor, w.deployments, state.allows_degraded)
    return dict(to_json(preemptor.look(last, state.timing.poll_seconds, why)))
