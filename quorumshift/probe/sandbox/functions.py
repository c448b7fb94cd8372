"""Waits for a change to the sandbox's Lambda function to take effect."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import find_denied_action
from quorumshift.domain.errors import ObservationFailed
from quorumshift.ports.system import Clock

_TIMEOUT_SECONDS = 300
_POLL_SECONDS = 2
_FALLBACK_WAIT_SECONDS = 60
"""How long to wait if the caller lacks permission to read the function's status."""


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
        try:
            function = lambda_client.get_function_configuration(FunctionName=name)
        except ClientError as error:
            if not find_denied_action(error):
                raise
            # An IAM policy written for 0.6.0's `probe` doesn't allow reading the status.
            clock.sleep(_FALLBACK_WAIT_SECONDS)
            return
    for key in ("State", "LastUpdateStatus"):
        if function.get(key) == "Failed":
            reason = function.get(f"{key}Reason") or "no reason given"
            raise ObservationFailed(f"Lambda could not configure {name} ({reason}); try again")
