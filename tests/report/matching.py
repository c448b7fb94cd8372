"""Validates a command's JSON output against the schema that ``quorumshift schema`` prints."""

from __future__ import annotations

import functools
import json
from typing import Any

from jsonschema import Draft202012Validator

from quorumshift.cli.commands.tooling import find_plugin_output_type
from quorumshift.cli.documents import DOCUMENTS, schema


def closed(schema: Any) -> Any:
    """Return a copy of the schema in which objects may have only the listed properties."""
    if isinstance(schema, list):
        return [closed(item) for item in schema]
    if not isinstance(schema, dict):
        return schema
    strict = {key: closed(value) for key, value in schema.items()}
    lists_properties = isinstance(schema.get("properties"), dict) and schema.get("type") == "object"
    return {**strict, "additionalProperties": False} if lists_properties else strict


@functools.cache
def validator(command: str) -> Any:
    json_schema = schema(command, DOCUMENTS.get(command) or find_plugin_output_type(command))
    Draft202012Validator.check_schema(json_schema)
    return Draft202012Validator(closed(json_schema))


def misfits(command: str, document: Any) -> list[str]:
    """Return the JSON path and the message of each violation of the command's schema."""
    return [
        f"{error.json_path}: {error.message}" for error in validator(command).iter_errors(document)
    ]


def fitting(command: str, text: str) -> Any:
    """Parse a command's JSON output, and assert that it matches the command's schema."""
    document = json.loads(text)
    errors = misfits(command, document)
    assert not errors, errors
    return document
