"""The differences between two revisions of a task definition, for people."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

_HIDDEN = ("environment",)
"""Values below these keys are not shown, because people put secrets there, although they should
not."""
_MISSING = object()
_DEFAULTS: dict[str, Any] = {"cpu": 0, "essential": True, "protocol": "tcp"}


@dataclass(frozen=True, slots=True)
class Change:
    """One difference.

    ``what``: the place, with dots between its parts and containers by their names.
    ``before``: the old value as text; ``None``: there was none; ``…``: it is not shown.
    ``after``: the new value, in the same way.
    """

    what: str
    before: str | None
    after: str | None


def changes(before: Mapping[str, Any], after: Mapping[str, Any]) -> tuple[Change, ...]:
    """All differences, sorted by place. Both revisions are in the form that RegisterTaskDefinition
    takes."""
    return tuple(_differences("", _without_defaults(before), _without_defaults(after)))


def _without_defaults(value: Any) -> Any:
    """Drop what ECS fills in when it registers a revision, so that a file compares with one."""
    if isinstance(value, list):
        return [_without_defaults(one) for one in value]
    if not isinstance(value, Mapping):
        return value
    usual = _DEFAULTS | {"hostPort": value.get("containerPort")}
    return {
        key: _without_defaults(one)
        for key, one in value.items()
        if one not in ([], {}) and one != usual.get(key, _MISSING)
    }


def _differences(where: str, before: Any, after: Any) -> Iterator[Change]:
    if before == after:
        return
    one, other = _named(before), _named(after)
    if isinstance(before, list) or isinstance(after, list):  # a missing list counts as an empty one
        one, other = (
            _named([] if before is _MISSING else before),
            _named([] if after is _MISSING else after),
        )
    if one is None or other is None:
        hidden = any(part in _HIDDEN for part in where.split("."))
        yield Change(where, _text(before, hidden), _text(after, hidden))
        return
    for key in sorted({*one, *other}):
        place = f"{where}.{key}".removeprefix(".").removeprefix("containerDefinitions.")
        yield from _differences(place, one.get(key, _MISSING), other.get(key, _MISSING))


def _named(value: Any) -> dict[str, Any] | None:
    """The members of an object, or of a list of objects with names, by name; ``None``: it is
    neither."""
    if isinstance(value, Mapping):
        return dict(value)
    if isinstance(value, list) and all(isinstance(one, Mapping) and "name" in one for one in value):
        return {str(one["name"]): _member(one) for one in value}
    return None


def _member(one: Mapping[str, Any]) -> Any:
    rest = {key: item for key, item in one.items() if key != "name"}
    return next(iter(rest.values())) if [*rest] in (["value"], ["valueFrom"]) else rest


def _text(value: Any, hidden: bool) -> str | None:
    if value is _MISSING or value in ([], {}):
        return None
    if hidden:
        return "…"
    if isinstance(value, Mapping):  # such as a whole container
        value = {key: "…" if key in _HIDDEN else item for key, item in value.items()}
    return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
