"""State ``ValidateRequest``: also takes requests to follow ECS, and to restart one service."""

from typing import Any

from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.observe_only_text import REFUSAL
from quorumshift_guard.decisions.requests import FOLLOW, is_automatic, translate
from tasks.validate_request import find_previous_revision, validate
from tasks.wiring import answers_ping, wiring

from .wiring import deployments


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Validate a rolling deployment's request, and return the execution's initial data.

    Besides what ``tasks/validate_request.py`` accepts, a request may restart one service or follow
    a deployment that another tool started.
    """
    settings = wiring().settings
    if settings.observe_only:
        raise InvalidRequest(REFUSAL)
    restartable = settings.ecs_services if settings.pooled else settings.services
    automatic = is_automatic(DeployState.read(event))
    request = translate(event.get("input"), settings.ecs_services, restartable, automatic=automatic)
    data = request.complete(
        validate({**event, "input": request.given}, _find_last_good_revision, is_guarded=True)
    )
    if "source" in data["request"]:  # without a build project, no StartBuild exists to reject it
        wiring().builds.require_project()
    if data.get(FOLLOW):
        services = deployments().fleet.read_services_with_tasks()
        if not deployments().read_full_state(services).find_deployments_to_follow(services):
            data["skipped"] = "there is no ECS deployment to track"
    return data


def _find_last_good_revision() -> str:
    from quorumshift_guard.decisions import revisions

    services = deployments().fleet.read_services_with_tasks()
    state = deployments().read_full_state(services)
    return revisions.find_previous_revision(state, services) or find_previous_revision()
