"""Stored forms: frozen dataclasses to JSON values and back, and records in tags.

An observation or a plan is part of a state machine's state, so it must survive the way through
JSON. Keys become camelCase, enumerations become their values, tuples and sets become lists.
Nothing else is supported.

The two ends are rarely deployed at the same moment. So a reader ignores a key that it does not
know, because a newer version wrote it; a :class:`KeepsUnknownKeys` also writes it back. A missing
key or a wrong type is an error. A field that is added later has a default, for what an older
version wrote.

How to read a type is worked out once, because a handover reads hundreds of observations.
"""

from __future__ import annotations

import contextlib
import dataclasses
import enum
import functools
import re
import types
import typing
from collections.abc import Callable, Iterable, Mapping
from typing import Any, TypeVar

T = TypeVar("T")
Reader = Callable[[Any], Any]
_PLAIN = (str, int, float, bool, type(None))
_AS_THEY_ARE = frozenset(_PLAIN)


class _Misfit(Exception):
    """A value does not fit. ``place``: where in the value, as far as that is known yet."""

    def __init__(self, said: str, place: str = "") -> None:
        super().__init__(said)
        self.said = said
        self.place = place

    def within(self, place: str) -> _Misfit:
        """The same error, with the place of the value around it."""
        return _Misfit(self.said, place + self.place)


@dataclasses.dataclass(frozen=True, slots=True)
class KeepsUnknownKeys:
    """The base of a value that several releases read, change and write. What a newer one has added
    survives ``replace``, and takes no part in comparisons."""

    unknown_keys: tuple[tuple[str, Any], ...] = dataclasses.field(
        default=(), kw_only=True, compare=False, repr=False
    )


def stored_fields(kind: Any) -> list[dataclasses.Field[Any]]:
    """Return the fields of a dataclass that have a JSON key."""
    return [field for field in dataclasses.fields(kind) if field.name != "unknown_keys"]


def stored_as(key: str) -> dict[str, Any]:
    """Return the metadata of a field whose JSON key is not derived from its name."""
    return {"key": key}


def key_of(field: dataclasses.Field[Any]) -> str:
    """Return the JSON key of a field."""
    return field.metadata.get("key") or camel(field.name)


def also_written_as(key: str) -> dict[str, Any]:
    """Return the metadata of a field that programs also know by an earlier key."""
    return {"alias": key}


def once_stored_as(key: str, convert: Reader) -> dict[str, Any]:
    """Return the metadata of a field that an earlier release stored under ``key``. ``convert``
    makes today's value of that one. Today's key has precedence."""
    return {"once": (key, convert)}


def aliases(kind: Any) -> tuple[tuple[str, str], ...]:
    """Return the earlier key and the name of each field of a dataclass that is written twice."""
    marked = (field for field in dataclasses.fields(kind) if "alias" in field.metadata)
    return tuple((field.metadata["alias"], field.name) for field in marked)


def to_json(value: Any) -> Any:
    """Return ``value``, a dataclass or anything that one may hold, as plain JSON values."""
    kind: type = type(value)
    return value if kind in _AS_THEY_ARE else _writer(kind)(value)


def from_json(kind: type[T], value: Any) -> T:
    """Rebuild a ``kind`` from what :func:`to_json` gave.

    Raises ``ValueError`` that names the place when a key is missing or of another type.
    """
    try:
        read: Reader = _reader(typing.cast(Any, kind))
        return typing.cast(T, read(value))
    except _Misfit as wrong:
        raise ValueError(f"{kind.__name__}{wrong.place}: {wrong.said}") from None


def from_partial_json(kind: type[T], value: Any) -> T:
    """Rebuild a dataclass whose fields all have defaults, and so have those of the dataclasses
    directly in it. Never raises: a field that is missing, null or malformed gets its default."""
    fields: dict[str, Any] = {}
    given = value if isinstance(value, Mapping) else {}
    for key, name, read, hint in _fields(typing.cast(Any, kind)):
        if (item := given.get(key)) is None:
            continue
        inner = typing.get_args(hint)[0] if isinstance(hint, types.UnionType) else hint
        if isinstance(inner, type) and dataclasses.is_dataclass(inner):
            fields[name] = from_partial_json(inner, item)
        else:
            with contextlib.suppress(_Misfit):
                fields[name] = read(item)
    return kind(**fields)


@functools.cache
def _writer(kind: type) -> Callable[[Any], Any]:
    """A function that writes values of this class. Raises ``TypeError`` if the class is not
    supported."""
    if dataclasses.is_dataclass(kind):
        return functools.partial(_write_dataclass, (*_keys(kind), *aliases(kind)))
    if issubclass(kind, enum.Enum):
        return lambda value: value.value
    if issubclass(kind, (set, frozenset)):
        return lambda value: sorted(map(to_json, value))
    if issubclass(kind, (tuple, list)):
        return lambda value: [to_json(item) for item in value]
    if issubclass(kind, Mapping):
        return lambda value: {str(key): to_json(item) for key, item in value.items()}
    if issubclass(kind, _PLAIN):
        return lambda value: value
    raise TypeError(f"{kind.__name__} cannot be serialized to JSON")


def _write_dataclass(keys: tuple[tuple[str, str], ...], value: Any) -> dict[str, Any]:
    written: dict[str, Any] = {}
    for key, name in keys:
        item = getattr(value, name)
        kind: type = type(item)
        written[key] = item if kind in _AS_THEY_ARE else _writer(kind)(item)
    if isinstance(value, KeepsUnknownKeys):
        written.update(value.unknown_keys)
    return written


@functools.cache
def _reader(kind: Any) -> Reader:
    """A function that reads values of this type. Raises ``TypeError`` if the type is not
    supported."""
    origin = typing.get_origin(kind)
    arguments = typing.get_args(kind)
    if kind is Any:
        return lambda value: value
    if origin in (types.UnionType, typing.Union):
        rest = [argument for argument in arguments if argument is not type(None)]
        if len(rest) != 1:
            raise TypeError(f"only optional values are supported, not {kind}")
        read = _reader(rest[0])
        return lambda value: None if value is None else read(value)
    if dataclasses.is_dataclass(kind):
        return functools.partial(_read_dataclass, typing.cast(type, kind))
    if origin in (tuple, frozenset, list):
        return functools.partial(_read_list, origin, _reader(arguments[0]))
    if origin in (dict, Mapping):
        return functools.partial(_read_object, _reader(arguments[1]))
    if issubclass(kind, enum.Enum):
        return functools.partial(_read_member, kind)
    return functools.partial(_read_plain, kind)


def _read_dataclass(kind: type, value: Any) -> Any:
    if not isinstance(value, dict):
        raise _Misfit(f"expected an object, not {value!r}")
    fields: dict[str, Any] = {}
    for key, name, read, hint in _fields(kind):
        if key in value:
            item = value[key]
            try:
                fields[name] = item if type(item) is hint else read(item)
            except _Misfit as wrong:
                raise wrong.within(f".{key}") from None
    if len(fields) < len(value) and issubclass(kind, KeepsUnknownKeys):
        known = {key for key, *_ in _fields(typing.cast(Any, kind))}
        fields["unknown_keys"] = tuple(pair for pair in value.items() if pair[0] not in known)
    try:
        return kind(**fields)
    except TypeError:
        missing = sorted({key for key, _ in _keys(kind)} - set(value) - _optional(kind))
        raise _Misfit(f"missing {', '.join(missing)}") from None


def _read_list(make: Callable[[list[Any]], Any], read: Reader, value: Any) -> Any:
    if not isinstance(value, list):
        raise _Misfit(f"expected a list, not {value!r}")
    items: list[Any] = []
    try:
        for item in value:
            items.append(read(item))  # the count so far is the failing index
    except _Misfit as wrong:
        raise wrong.within(f"[{len(items)}]") from None
    return make(items)


def _read_object(read: Reader, value: Any) -> Any:
    if not isinstance(value, dict):
        raise _Misfit(f"expected an object, not {value!r}")
    found: dict[str, Any] = {}
    for key, item in value.items():
        try:
            found[key] = read(item)
        except _Misfit as wrong:
            raise wrong.within(f".{key}") from None
    return found


def _read_member(kind: type[enum.Enum], value: Any) -> Any:
    try:
        return kind(value)
    except ValueError:
        allowed = ", ".join(str(item.value) for item in kind)
        raise _Misfit(f"{value!r} is not one of {allowed}") from None


def _read_plain(kind: type, value: Any) -> Any:
    if type(value) is kind:
        return value
    if kind is float and isinstance(value, int) and not isinstance(value, bool):
        return float(value)
    if not isinstance(value, kind) or isinstance(value, bool):
        raise _Misfit(f"expected {kind.__name__}, not {value!r}")
    return value


@functools.cache
def _fields(kind: Any) -> tuple[tuple[str, str, Reader, Any], ...]:
    """For each field: its key and name, the function that reads it, and the type that needs no
    reading."""
    hints = typing.get_type_hints(kind)
    stored = ((field.name, field.metadata.get("once")) for field in dataclasses.fields(kind))
    earlier = [(once[0], name, once[1], None) for name, once in stored if once]
    keys = (*aliases(kind), *_keys(kind))
    return (*earlier, *((key, name, _reader(hints[name]), hints[name]) for key, name in keys))


@functools.cache
def _keys(kind: Any) -> tuple[tuple[str, str], ...]:
    return tuple((key_of(field), field.name) for field in stored_fields(kind))


def _optional(kind: Any) -> set[str]:
    """The keys that may be left out: those of fields with a default."""
    none = dataclasses.MISSING
    return {
        key_of(field)
        for field in dataclasses.fields(kind)
        if field.default is not none or field.default_factory is not none
    }


def camel(name: str) -> str:
    """Convert a name to camelCase: ``locked_until`` → ``lockedUntil``."""
    head, *tail = name.split("_")
    return head + "".join(part.title() for part in tail)


def key_at(name: str, at: float) -> str:
    """Return the tag key of a record made at ``at`` (epoch seconds), such as
    ``quorumshift:lock:1790000000000``.

    AWS removes a tag whatever its value, and a removal may arrive after a newer record was written.
    So each record has its own key, and a removal names only keys that were read.
    """
    return f"{name}:{at * 1000:.0f}"


def tags_named(name: str, tags: Iterable[Mapping[str, str]] | None) -> dict[str, str]:
    """Return key → value of those ECS tags that hold a record of this name. The name alone is
    such a key too."""
    return {
        tag["key"]: tag.get("value", "")
        for tag in tags or ()
        if f"{tag.get('key')}:".startswith(f"{name}:")
    }


def read_fields(text: str | None, **patterns: str) -> dict[str, str] | None:
    """Read a value such as ``until:17 before:-``. ``patterns``: name → regular expression of each
    field that it must have. Other fields are a newer version's, and are skipped.

    Returns ``None`` if a field is missing or does not match.
    """
    found = {name: value for name, _, value in (w.partition(":") for w in (text or "").split(" "))}
    fits = (name in found and re.fullmatch(one, found[name]) for name, one in patterns.items())
    return found if all(fits) else None


def get_mapping(document: Mapping[str, Any], key: str) -> Mapping[str, Any]:
    """The object under ``key``, or an empty one."""
    found = document.get(key)
    return found if isinstance(found, Mapping) else {}
