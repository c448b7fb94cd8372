"""JSON Schemas (2020-12) of the values that the command prints, derived from their types.

A dataclass is described as ``quorumshift/domain/data.py`` writes it, and a ``TypedDict`` as it
stands. Descriptions come from the docstrings, in both forms that we use: a paragraph with the
field's name, or a text below the field.

A key that is not required has a ``default``: what its absence means. A document may be made from
what an earlier version wrote. Other keys may be added later, so no object forbids them.
"""

from __future__ import annotations

import ast
import dataclasses
import enum
import inspect
import itertools
import re
import textwrap
import types
import typing
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from quorumshift.domain.data import aliases, camel, to_json

DIALECT = "https://json-schema.org/draft/2020-12/schema"
_PLAIN = {str: "string", int: "integer", float: "number", bool: "boolean", type(None): "null"}
_NAMES = r"(?:``\w+``(?:, )?)+: "
_FIELD = re.compile(rf"^({_NAMES})(.*?)(?=^{_NAMES}|\Z|\n\n)", re.M | re.S)

Schema = dict[str, Any]
_NONE = object()
"""Nothing follows from the absence of the key."""


@dataclass(frozen=True, slots=True)
class Together:
    """One object with the keys of several types. Stands in ``Annotated``."""

    kinds: tuple[Any, ...]


def schema_of(kind: Any, title: str, description: str) -> Schema:
    """The schema of a whole document. Raises ``TypeError`` for a type that has no JSON form."""
    defs: dict[str, Schema] = {}
    found = _schema(kind, defs)
    about = {"$schema": DIALECT, "title": title, "description": description}
    return {**about, **found, "$defs": dict(sorted(defs.items()))}


def _schema(kind: Any, defs: dict[str, Schema]) -> Schema:
    origin, arguments = typing.get_origin(kind), typing.get_args(kind)
    if kind is Any:
        return {}
    if kind in _PLAIN:
        return {"type": _PLAIN[kind]}
    if origin in (types.UnionType, typing.Union):
        return _either([_schema(each, defs) for each in arguments])
    if origin is typing.Annotated:
        return _joined([_object(each, defs) for each in arguments[1].kinds])
    if origin in (tuple, frozenset, list):
        return {"type": "array", "items": _schema(arguments[0], defs)}
    if origin in (dict, Mapping):
        return {"type": "object", "additionalProperties": _schema(arguments[1], defs)}
    if not isinstance(kind, type):
        raise TypeError(f"{kind} has no JSON form here")
    name = kind.__name__
    if name not in defs:
        defs[name] = {}  # a type may hold itself
        defs[name] = _member(kind) if issubclass(kind, enum.Enum) else _object(kind, defs)
    return {"$ref": f"#/$defs/{name}"}


def _either(several: list[Schema]) -> Schema:
    plain = [each["type"] for each in several if each.keys() == {"type"}]
    return {"type": plain} if len(plain) == len(several) else {"anyOf": several}


def _joined(parts: list[Schema]) -> Schema:
    return {
        "type": "object",
        "properties": {key: value for part in parts for key, value in part["properties"].items()},
        "required": [key for part in parts for key in part["required"]],
    }


def _member(kind: type[enum.Enum]) -> Schema:
    said = _text(kind.__doc__)
    for each in kind:
        said = said.replace(f"`{each.name}`", f"`{each.value}`")
    return {"description": said, "enum": [each.value for each in kind]}


def _object(kind: Any, defs: dict[str, Schema]) -> Schema:
    """Of a dataclass or a ``TypedDict``."""
    hints, said = typing.get_type_hints(kind, include_extras=True), _about_fields(kind)
    optional = _defaults(kind)
    properties: dict[str, Schema] = {}
    for name, hint in hints.items():
        about = {"description": said[name]} if name in said else {}
        default = {"default": optional[name]} if optional.get(name, _NONE) is not _NONE else {}
        key = camel(name) if dataclasses.is_dataclass(kind) else name
        properties[key] = {**about, **_schema(hint, defs), **default}
    needed = [key for key, name in zip(properties, hints, strict=True) if name not in optional]
    for alias, name in aliases(kind) if dataclasses.is_dataclass(kind) else ():
        earlier = f"An earlier name of `{camel(name)}`."
        properties[alias] = {**properties[camel(name)], "description": earlier}
        needed += [alias] if name not in optional else []
    summary = _text((kind.__doc__ or "").partition("\n\n")[0])
    about = {} if summary.startswith("`") else {"description": summary}
    return {**about, "type": "object", "properties": properties, "required": needed}


def _defaults(kind: Any) -> dict[str, Any]:
    """The names of the keys that may be missing, each with what that means, if anything."""
    if not dataclasses.is_dataclass(kind):
        return dict.fromkeys(kind.__optional_keys__, _NONE)
    found = {}
    for each in dataclasses.fields(kind):
        if each.default_factory is not dataclasses.MISSING:
            found[each.name] = to_json(each.default_factory())
        elif each.default is not dataclasses.MISSING:
            found[each.name] = to_json(each.default)
    return found


def _about_fields(kind: Any) -> dict[str, str]:
    """What the docstrings say about each field."""
    found = {}
    for several, text in _FIELD.findall(inspect.cleandoc(kind.__doc__ or "")):
        found.update(dict.fromkeys(re.findall(r"\w+", several), _text(text)))
    if not dataclasses.is_dataclass(kind):
        return found
    (body,) = ast.parse(textwrap.dedent(inspect.getsource(kind))).body
    for field, below in itertools.pairwise(getattr(body, "body", ())):
        if isinstance(field, ast.AnnAssign) and isinstance(below, ast.Expr):
            name, text = typing.cast(ast.Name, field.target).id, ast.literal_eval(below.value)
            found[name] = _text(text)
    return found


def _text(written: str | None) -> str:
    """A docstring on one line, in the words of JSON and without the marks of Sphinx."""
    plain = re.sub(r":\w+:`[~.]?([^`]+)`", r"`\1`", written or "").replace("``", "`")
    return " ".join(plain.replace("`None`", "`null`").split())
