"""Reads Step Functions executions without HTTP, for a live view in the simulator's own process.

The view polls several times a second. Each call through a real client would acquire the GIL about
twenty times, waiting each time for the process's other threads.
"""

from types import SimpleNamespace
from typing import Any

from botocore.exceptions import ClientError

from awsstage.core.world import ACCOUNT, REGION


class InProcessStepFunctions:
    """Implements two operations of ``world.client("stepfunctions")``, with the same errors."""

    def describe_execution(self, **parameters: Any) -> dict[str, Any]:
        return _call_moto("describe_execution", parameters)

    def get_execution_history(self, **parameters: Any) -> dict[str, Any]:
        return _call_moto("get_execution_history", parameters)


def _call_moto(operation: str, parameters: dict[str, Any]) -> dict[str, Any]:
    """Call moto's handler with a minimal stand-in for the request, and raise errors as botocore
    does."""
    from moto.core.exceptions import ServiceException
    from moto.stepfunctions.responses import StepFunctionResponse, get_backend

    backend = get_backend(ACCOUNT, REGION)
    request = SimpleNamespace(_get_param=parameters.get, stepfunction_backend=backend)
    try:
        return dict(getattr(StepFunctionResponse, operation)(request).result)
    except ServiceException as error:
        details = {"Code": error.code, "Message": error.message}
        raise ClientError({"Error": details}, operation) from error
