"""Step Functions' histories without HTTP, for a live view in the process of the embedded AWS.

It polls several times a second. Each call of a client goes through some twenty turns of the
interpreter's lock, which waits behind whatever else the process does.
"""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

from botocore.exceptions import ClientError

from awsstage.core.world import ACCOUNT, REGION


class NearStepFunctions:
    """Answers two operations as ``world.client("stepfunctions")`` does, with the same errors."""

    def describe_execution(self, **asked: Any) -> dict[str, Any]:
        """DescribeExecution."""
        return _answer("describe_execution", asked)

    def get_execution_history(self, **asked: Any) -> dict[str, Any]:
        """GetExecutionHistory."""
        return _answer("get_execution_history", asked)


def _answer(operation: str, asked: dict[str, Any]) -> dict[str, Any]:
    from moto.core.exceptions import AWSError
    from moto.stepfunctions.responses import StepFunctionResponse, get_backend

    backend = get_backend(ACCOUNT, REGION)
    request = SimpleNamespace(_get_param=asked.get, stepfunction_backend=backend)
    try:
        return dict(getattr(StepFunctionResponse, operation)(request).result)
    except AWSError as error:
        told = {"Code": str(error.TYPE), "Message": error.message}
        raise ClientError({"Error": told}, operation) from error
