"""Generates a document's JSON Schema with pydantic, which only ``quorumshift schema`` imports.

The schema describes a dataclass as ``domain/serialization.py`` writes it. A key that isn't required
has a ``default``, which is what its absence means. No object forbids other keys, because later
releases may add some.
"""

import inspect
import re
from types import GenericAlias
from typing import Any

from pydantic import ConfigDict, TypeAdapter
from pydantic.json_schema import GenerateJsonSchema, JsonSchemaValue
from pydantic_core import core_schema

from quorumshift.domain.serialization import key_of, stored_fields, to_json

_PUBLISHED_NAMES = {
    "DeploymentStatus": "Progress",
    "ExecutionRecord": "Record",
    "LeftoverResource": "Left",
    "MemberListSource": "Membership",
    "MemberStatus": "Report",
    "Paused": "_Paused",
    "ProtectionGap": "Gap",
    "ReplacementReason": "Due",
    "Unchanged": "_Unchanged",
}
"""The names under ``$defs`` that differ from the class name. Programs may refer to them."""
_NAMES = r"(?:``\w+``(?:, )?)+: "
_FIELD_PARAGRAPH = re.compile(rf"^({_NAMES})(.*?)(?=^{_NAMES}|\Z|\n\n)", re.M | re.S)


def build_schema(command: str, document: Any) -> dict[str, Any]:
    """Return the JSON Schema of what a command prints, given the type of that document."""
    # pydantic takes a configuration for a list, but not for a dataclass.
    as_list: Any = GenericAlias(list, document)
    adapter = TypeAdapter(as_list, config=ConfigDict(use_attribute_docstrings=True))
    of_list = adapter.json_schema(schema_generator=_Generator, union_format="primitive_type_array")
    return {
        "$schema": _Generator.schema_dialect,
        "title": f"quorumshift {command} --output json",
        "description": "Later releases may add keys and enum values. Ignore any that you do not "
        "recognize.",
        **of_list["items"],
        "$defs": of_list["$defs"],
    }


class _Generator(GenerateJsonSchema):
    """Applies our field metadata, and takes descriptions from our docstrings."""

    def normalize_name(self, name: str) -> str:
        return _PUBLISHED_NAMES.get(name) or super().normalize_name(name)

    def field_title_should_be_set(self, schema: Any) -> bool:
        return False

    def default_schema(self, schema: core_schema.WithDefaultSchema) -> JsonSchemaValue:
        factory: Any = schema.get("default_factory")
        default = factory() if factory else schema["default"]
        return {**self.generate_inner(schema["schema"]), "default": to_json(default)}

    def dict_schema(self, schema: core_schema.DictSchema) -> JsonSchemaValue:
        """Describe values of any type with an empty schema, like any other value, not ``true``."""
        generated = super().dict_schema(schema)
        if generated.get("additionalProperties") is True:
            generated["additionalProperties"] = {}
        return generated

    def generate_inner(self, schema: Any) -> JsonSchemaValue:
        """Remove the title of a class, which is its name in Python, and describe an enum by its
        values. pydantic adds those texts after calling ``enum_schema``."""
        generated = super().generate_inner(schema)
        if schema.get("type") in ("enum", "dataclass"):
            definition = self.resolve_ref_schema(generated)
            definition.pop("title", None)
            for member in schema.get("members", ()):
                text = _to_plain_text(definition.get("description", ""))
                definition["description"] = text.replace(f"`{member.name}`", f"`{member.value}`")
        return generated

    def dataclass_schema(self, schema: core_schema.DataclassSchema) -> JsonSchemaValue:
        by_field_name = super().dataclass_schema(schema)
        docstring = inspect.cleandoc(schema["cls"].__doc__ or "")
        paragraphs = {
            name: text
            for names, text in _FIELD_PARAGRAPH.findall(docstring)
            for name in re.findall(r"\w+", names)
        }
        properties: dict[str, JsonSchemaValue] = {}
        required: list[str] = []
        for field in stored_fields(schema["cls"]):
            value = by_field_name["properties"][field.name]
            is_required = field.name in by_field_name.get("required", ())
            if field.metadata.get("inline"):
                part = self.resolve_ref_schema(_without_null(value))
                properties |= part["properties"]
                required += part["required"] if is_required else []
                continue
            text = value.get("description") or paragraphs.get(field.name)
            if field.metadata.get("optional") and field.default is None:
                value = _without_null(value)  # the key is left out instead
            if text:
                value = {**value, "description": _to_plain_text(text)}
            properties[key_of(field)] = value
            required += [key_of(field)] if is_required else []
        summary = _to_plain_text(docstring.partition("\n\n")[0])
        described = {} if summary.startswith("`") else {"description": summary}
        return {**described, "type": "object", "properties": properties, "required": required}


def _without_null(schema: JsonSchemaValue) -> JsonSchemaValue:
    """Turn the schema of ``X | None`` into that of ``X``, and leave any other as it is."""
    if "anyOf" in schema:
        return dict(schema["anyOf"][0])
    if isinstance(types := schema.get("type"), list):
        return {"type": next(name for name in types if name != "null")}
    return schema


def _to_plain_text(docstring: str) -> str:
    """Put a docstring on one line, with ``null`` for ``None`` and without Sphinx markup."""
    plain = re.sub(r":\w+:`[~.]?([^`]+)`", r"`\1`", docstring).replace("``", "`")
    return " ".join(plain.replace("`None`", "`null`").split())
