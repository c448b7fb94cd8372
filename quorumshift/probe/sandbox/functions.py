"""Waits for a change to the sandbox's Lambda function to take effect."""

from collections.abc import Mapping
from typing import Any

from quorumshift.domain.errors import ObservationFailed
from quorumshift.ports.system import Clock

_TIMEOUT_SECONDS = 300
_POLL_SECONDS = 2


def wait_until_ready(lambda_client: Any, function: Mapping[str, Any], clock: Clock) -> None:
    """Wait until Lambda has finished creating or updating a function. Until then, it runs the old
    configuration and rejects another update.

    ``function`` is the response to the create or update call. Raises ``ObservationFailed``.
    """
    name = function["FunctionName"]
    deadline = clock.now() + _TIMEOUT_SECONDS
    while function.get("State") == "Pending" or function.get("LastUpdateStatus") == "InProgress":
        if clock.now() >= deadline:
            raise ObservationFailed(
                f"the Lambda function {name} wasn't ready after {_TIMEOUT_SECONDS} s; try again"
            )
        clock.sleep(_POLL_SECONDS)
        function = lambda_client.get_function_configuration(FunctionName=name)
    for key in ("State", "LastUpdateStatus"):
        if function.get(key) == "Failed":
            reason = function.get(f"{key}Reason") or "no reason given"
            raise ObservationFailed(f"Lambda could not configure {name} ({reason}); try again")
