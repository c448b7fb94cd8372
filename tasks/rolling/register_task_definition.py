"""State ``RegisterTaskDefinition``: also checks that ECS can deploy one node at a time."""

from __future__ import annotations

from typing import Any

from quorumshift.domain.execution_state import DeployState
from quorumshift.guard.registering import Registrar
from tasks.register_task_definition import handler as register
from tasks.rolling.wiring import deployments
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Choose the revisions to deploy, and return the first service's for ``$.revision``.

    Raises ``DeploymentRefused`` if ECS can't replace one node at a time.
    """
    state = DeployState.read(event)
    registrar = Registrar(deployments(state), wiring().definitions)
    return registrar.revision_for(
        state, lambda request: register({**event, "request": request}, context)
    )
