"""State ``ValidateRequest``: turns the input into the data that all other states work on."""

from collections.abc import Callable
from typing import Any

from quorumshift.domain.errors import DeploymentRefused
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.request.request import PREVIOUS
from quorumshift.usecases.deployment.stack_settings import explain_uninstalled_settings
from quorumshift.usecases.deployment.validate_request import RequestValidator
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Validate the request in ``$.input``, and return the execution's initial data.

    Raises ``InvalidRequest``, ``DeploymentRefused``, ``DeploymentsFrozen``, ``DeploymentActive``
    and ``NothingToRollBack``.
    """
    return validate(event, find_previous_revision, is_guarded=False)


def validate(
    event: dict[str, Any], find_previous: Callable[[], str], *, is_guarded: bool
) -> dict[str, Any]:
    """Do the validation that both modes share. ``find_previous`` resolves ``previous``."""
    app = wiring()
    validator = RequestValidator(
        app.settings, app.engine.check_strategy, lambda: app.deployments.active(), app.clock
    )
    data = validator.validate(event.get("input"), event["execution"])
    if "taskSettings" in data["request"] and (
        refusal := explain_uninstalled_settings(DeployState.read(data).request, app.definitions)
    ):
        raise DeploymentRefused(refusal)  # before a build starts, or a deployment is replaced
    if data["request"].get("taskDefinition") == PREVIOUS and "skipped" not in data:
        from quorumshift.usecases.deployment.needless_rollback import refuse_needless_rollback

        initiator, serving = data["request"]["initiator"], app.definitions.live()
        refuse_needless_rollback(
            app.executions, initiator, serving, find_previous, is_guarded=is_guarded
        )
    return data


def find_previous_revision() -> str:
    """Return the revision that served before the live one, or an empty string."""
    number = wiring().definitions.find_previous_number()
    return f"{wiring().settings.family}:{number}" if number else ""
