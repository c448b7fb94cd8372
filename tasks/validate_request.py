"""State ``ValidateRequest``: turns the input into the data that all other states work on."""

from __future__ import annotations

from typing import Any

from quorumshift.usecases.validate_request import RequestValidator
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Validate the request in ``$.input``, and return the execution's initial data.

    Raises ``InvalidRequest``, ``DeploymentRefused`` and ``DeploymentsFrozen``.
    """
    app = wiring()
    validator = RequestValidator(
        app.settings, app.engine.check_strategy, lambda: app.deployments.active(), app.clock
    )
    return validator.validate(event.get("input"), event["execution"])
