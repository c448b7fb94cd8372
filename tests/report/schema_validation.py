"""Validates a command's JSON output against the schema that ``quorumshift schema`` prints."""

import functools
import json
from typing import Any

from jsonschema import Draft202012Validator

from quorumshift.cli.commands.tooling import find_plugin_output_type
from quorumshift.cli.documents import DOCUMENTS
from quorumshift.cli.json_schema import build_schema


def forbid_extra_keys(schema: Any) -> Any:
    """Return a copy of the schema in which objects may have only the listed properties."""
    if isinstance(schema, list):
        return [forbid_extra_keys(item) for item in schema]
    if not isinstance(schema, dict):
        return schema
    strict = {key: forbid_extra_keys(value) for key, value in schema.items()}
    lists_properties = isinstance(schema.get("properties"), dict) and schema.get("type") == "object"
    return {**strict, "additionalProperties": False} if lists_properties else strict


@functools.cache
def build_validator(command: str) -> Any:
    json_schema = build_schema(command, DOCUMENTS.get(command) or find_plugin_output_type(command))
    Draft202012Validator.check_schema(json_schema)
    return Draft202012Validator(forbid_extra_keys(json_schema))


def list_schema_errors(command: str, document: Any) -> list[str]:
    """Return the JSON path and the message of each violation of the command's schema."""
    return [
        f"{error.json_path}: {error.message}"
        for error in build_validator(command).iter_errors(document)
    ]


def parse_validated_json(command: str, text: str) -> Any:
    """Parse a command's JSON output, and assert that it matches the command's schema."""
    document = json.loads(text)
    errors = list_schema_errors(command, document)
    assert not errors, errors
    return document
