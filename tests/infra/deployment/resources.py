"""TODO"""

from __future__ import annotations

from typing import Any

from quorumshift.names import (
    Names,
)
from tests.infra.template import Template

NAMES = Names("sample")


def functions(template: Template) -> dict[str, dict[str, Any]]:
    """Function name → properties, of those that deploy."""
    found = template.deploying_functions().values()
    return {properties["FunctionName"]: properties for properties in found}


def role(template: Template, state: str) -> str:
    return template.target(functions(template)[NAMES.function(state)]["Role"])


def machine(template: Template, name: str) -> dict[str, Any]:
    found = template.of("AWS::StepFunctions::StateMachine").values()
    (properties,) = [each for each in found if each["StateMachineName"] == name]
    return properties


def function_of(template: Template, value: Any) -> str:
    logical_id = template.target(value)
    return str(template.of("AWS::Lambda::Function")[logical_id]["FunctionName"])
