"""State ``RegisterTaskDefinition``: also checks that ECS can deploy one node at a time."""

from typing import Any

from quorumshift.domain.execution_state import DeployState
from quorumshift_guard.register_task_definition import Registrar
from tasks.register_task_definition import handler as register_for_one_service
from tasks.wiring import answers_ping, wiring

from .wiring import deployments


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Choose the revision to deploy to each of the cluster's ECS services, and return the change
    for ``$.revision``.

    A cluster may have one service per node. The handler that all engines share registers the first
    service's revision, and ``Registrar`` derives the others from it. Raises ``DeploymentRefused``
    if ECS can't replace one node at a time.
    """
    state = DeployState.read(event)
    registrar = Registrar(deployments(state), wiring().definitions)
    return registrar.prepare_change(
        state, lambda request: register_for_one_service({**event, "request": request}, context)
    )
