"""What a deployment would do, and how two revisions of a task definition differ."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from quorumshift.domain.deployment.progress import TrafficStep

_HIDDEN = ("environment",)
"""Values below these keys are not shown, because operators put secrets there, although they should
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


@dataclass(frozen=True, slots=True)
class Preview:
    """What a deployment would do, as far as that is known before it starts.

    ``before``: ARN of the revision that serves.
    ``after``: ARN of the revision to deploy; ``None``: it is not registered yet.
    ``image``: the image to deploy; ``None``: it is not built yet.
    ``changes``: the differences between the revisions; ``None``: not known yet.
    ``config``: the name of CodeDeploy's configuration.
    ``steps``: how the traffic moves; none in a rolling deployment.
    ``termination_minutes``: how long blue stays after that.
    ``handover``: how the votes move, or in which order the nodes are replaced, in a sentence.
    ``irreversible``: the revision that serves cannot read what the new one stores.
    ``bake_minutes``: with ECS, how much longer blue stays, unless it cannot be rolled back.
    ``approve``: where it waits for an approval.
    ``replaces``: the running deployment that is preempted; empty: none.
    ``refusals``: why the deployment would be refused now.
    ``notes``: what else to know.
    ``warnings``: where it may differ from what was meant.
    ``account``: the id of the AWS account.
    ``region``: the AWS region.
    ``asked``: what to deploy, as it was typed.
    ``as_served``: the image is the digest that the revision served, wherever its tag points now.
    ``others``: with a service for each node, what the services after the first one get.
    """

    before: str
    after: str | None
    image: str | None
    changes: tuple[Change, ...] | None
    config: str
    steps: tuple[TrafficStep, ...]
    termination_minutes: int
    handover: str
    irreversible: bool = False
    bake_minutes: int = 0
    approve: tuple[str, ...] = ()
    replaces: str = ""
    refusals: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    account: str = ""
    region: str = ""
    asked: str = ""
    as_served: bool = False
    others: str = ""
