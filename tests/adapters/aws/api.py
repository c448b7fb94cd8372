"""A fake AWS client with scripted responses, for operations that moto lacks.

Parameters and responses are validated against botocore's service model, so that a misspelt key
fails here and not in a real account.
"""

import functools
import types
from typing import Any

import botocore.hooks
import botocore.session
from botocore import xform_name
from botocore.exceptions import ClientError
from botocore.validate import validate_parameters

from quorumshift.adapters.aws.newer_fields import RAW


def make_client_error(code: str, operation: str = "Operation", status: int = 400) -> Exception:
    """Return a ``ClientError`` whose message is "<code> was said"."""
    error: Exception = ClientError(
        {
            "Error": {"Code": code, "Message": f"{code} was said"},
            "ResponseMetadata": {"HTTPStatusCode": status},
        },
        operation,
    )
    return error


@functools.cache
def load_service_model(service: str) -> Any:
    """Return botocore's model of a service. It is cached because loading is slow."""
    return botocore.session.get_session().get_service_model(service)


class Api:
    """A fake client for one AWS service.

    ``answers``: maps each operation (in snake case) to a response, an exception, or a function that
    takes the parameters and returns either.
    ``calls``: the operation and parameters of each call, in order.
    """

    def __init__(self, service: str, **answers: Any) -> None:
        self._model = load_service_model(service)
        self.meta = types.SimpleNamespace(
            service_model=self._model, events=botocore.hooks.HierarchicalEmitter()
        )
        self._operations = {xform_name(name): name for name in self._model.operation_names}
        self.answers = answers
        self.calls: list[tuple[str, dict[str, Any]]] = []

    def asked(self, operation: str) -> list[dict[str, Any]]:
        """Return the parameters of every call to ``operation``."""
        return [parameters for name, parameters in self.calls if name == operation]

    def __getattr__(self, name: str) -> Any:
        operation = self._model.operation_model(self._operations[name])

        def call(**parameters: Any) -> Any:
            parameters.pop(RAW, None)
            if operation.input_shape is None:
                assert not parameters, f"{name} takes no parameters"
            else:
                validate_parameters(parameters, operation.input_shape)
            self.calls.append((name, parameters))
            response = self.answers[name]
            if callable(response):
                response = response(**parameters)
            if isinstance(response, Exception):
                raise response
            if operation.output_shape is not None:
                output_fields = set(operation.output_shape.members)
                assert set(response) <= output_fields, (
                    f"{name} never answers {set(response) - output_fields}"
                )
                validate_parameters(response, operation.output_shape)
            # Like the real client, also return the raw response. Here it has no extra fields.
            return {**response, RAW: response} if "taskDefinition" in (response or ()) else response

        return call


def build_environment(variables: list[dict[str, str]]) -> dict[str, Any]:
    """Return the ``environment`` field of a CodeBuild build."""
    return {
        "type": "LINUX_CONTAINER",
        "image": "aws/codebuild/standard:7.0",
        "computeType": "BUILD_GENERAL1_SMALL",
        "environmentVariables": variables,
    }
