"""State ``CreateDeployment``: starts the deployment, or adopts that of an earlier attempt."""

from __future__ import annotations

from typing import Any

from quorumshift.domain.data import to_json
from quorumshift.domain.execution_state import DeployState
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """→ ``$.deployment``: ``{"id", "adopted", "scalingSuspended"}``.

    Raises ``DeploymentActive``, ``DeploymentRefused`` and ``Transient``. Scaling is suspended after
    the start, so that a refused start leaves nothing behind.
    """
    w, state = wiring(), DeployState.read(event)
    request, execution = state.request, state.execution
    w.preflight.wait_until_votes_rest(execution.id, execution.start_time)
    started = w.starter.start(
        task_definition=state.revision.new,
        replaces=state.revision.old,
        config=request.deployment_config,
        description=request.description,
        execution=execution.id,
        since=execution.start_time,
        ignore_alarms=request.ignore_alarms,
        irreversible=state.irreversible,
        approve=request.approval,
        was=state.revision.serves,
    )
    return {**to_json(started), "scalingSuspended": w.scaling.suspend(started.id)}
