"""Converts a resource's properties to the parameters of an API call.

CloudFormation and the APIs differ in capitalization (``DesiredCount``, ``desiredCount``) and in
types (``"300"``, ``300``). A *shape* is botocore's model of an API value. It provides the right
names and types, and reveals properties that the API doesn't have.
"""

import json
from typing import Any

from awsstage.core.unsupported import NotStaged


def to_api_parameters(properties: Any, shape: Any, path: str = "") -> Any:
    """Recursively convert ``properties`` to the names and types that ``shape`` expects.

    Raises :class:`NotStaged` for an unknown property. ``path`` locates the value in that error.
    """
    if getattr(shape, "is_document_type", False):
        return properties  # arbitrary JSON
    if shape.type_name == "structure":
        return _convert_structure(properties, shape, path)
    if shape.type_name == "list":
        return [
            to_api_parameters(value, shape.member, f"{path}[{index}]")
            for index, value in enumerate(properties)
        ]
    if shape.type_name == "map":
        return {
            str(key): to_api_parameters(value, shape.value, f"{path}.{key}")
            for key, value in properties.items()
        }
    return _convert_scalar(properties, shape.type_name)


def _convert_structure(properties: dict[str, Any], shape: Any, path: str) -> dict[str, Any]:
    """Convert an object, matching its keys to the shape's members case-insensitively."""
    members = {name.lower(): name for name in shape.members}
    result = {}
    for key, value in properties.items():
        name = members.get(key.lower())
        if name is None:
            raise NotStaged(
                f"property {path}.{key} has no counterpart in {shape.name}"
                " (packages/awsstage/awsstage/cloudformation/kinds.py says what becomes of it)"
            )
        result[name] = to_api_parameters(value, shape.members[name], f"{path}.{key}")
    return result


def _convert_scalar(value: Any, type_name: str) -> Any:
    """Convert a value to a botocore type. An object or list becomes JSON if a string is
    expected."""
    if type_name in ("integer", "long"):
        return int(value)
    if type_name in ("float", "double"):
        return float(value)
    if type_name == "boolean":
        return value if isinstance(value, bool) else str(value).lower() == "true"
    if type_name == "string" and isinstance(value, bool):
        return str(value).lower()
    if type_name == "string":
        return json.dumps(value) if isinstance(value, (dict, list)) else str(value)
    return value
