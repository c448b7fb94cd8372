"""Holds what a verb printed against the schema that ``quorumshift schema`` shows for it."""

from __future__ import annotations

import functools
import json
from typing import Any

from jsonschema import Draft202012Validator

from quorumshift.cli.commands.tooling import find_plugin_output_type
from quorumshift.cli.documents import DOCUMENTS, schema


def closed(schema: Any) -> Any:
    """The same, and no object may have a key that the schema does not name."""
    if isinstance(schema, list):
        return [closed(each) for each in schema]
    if not isinstance(schema, dict):
        return schema
    found = {key: closed(value) for key, value in schema.items()}
    names_its_keys = isinstance(schema.get("properties"), dict) and schema.get("type") == "object"
    return {**found, "additionalProperties": False} if names_its_keys else found


@functools.cache
def validator(verb: str) -> Any:
    found = schema(verb, DOCUMENTS.get(verb) or find_plugin_output_type(verb))
    Draft202012Validator.check_schema(found)
    return Draft202012Validator(closed(found))


def misfits(verb: str, document: Any) -> list[str]:
    """Where the document is not as the schema says, and how."""
    return [
        f"{error.json_path}: {error.message}" for error in validator(verb).iter_errors(document)
    ]


def fitting(verb: str, text: str) -> Any:
    """The document that a verb printed, which must be as its schema says."""
    document = json.loads(text)
    found = misfits(verb, document)
    assert not found, found
    return document
