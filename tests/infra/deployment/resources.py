"""Looks up the Lambda functions, roles and state machines in a blue/green service's template."""

from typing import Any

from quorumshift.names import (
    Names,
)
from tests.infra.template import Template

NAMES = Names("sample")


def index_functions_by_name(template: Template) -> dict[str, dict[str, Any]]:
    """Map each Lambda function's name to its properties, leaving out custom resource handlers."""
    resources = template.deploying_functions().values()
    return {properties["FunctionName"]: properties for properties in resources}


def get_function_role(template: Template, state: str) -> str:
    """Return the logical ID of the IAM role of the sample service's function for ``state``."""
    return template.target(index_functions_by_name(template)[NAMES.function(state)]["Role"])


def get_state_machine(template: Template, name: str) -> dict[str, Any]:
    machines = template.of("AWS::StepFunctions::StateMachine").values()
    (properties,) = [candidate for candidate in machines if candidate["StateMachineName"] == name]
    return properties


def resolve_function_name(template: Template, value: Any) -> str:
    """Return the name of the Lambda function that a ``Ref`` or ``Fn::GetAtt`` points to."""
    logical_id = template.target(value)
    return str(template.of("AWS::Lambda::Function")[logical_id]["FunctionName"])
