"""What a deployment would do, and how two revisions of a task definition differ."""

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from quorumshift.domain.deployment.progress import TrafficStep

_HIDDEN_KEYS = ("environment",)
"""Values below these keys are not shown, because operators put secrets there, although they should
not."""
_MISSING = object()
_DEFAULTS: dict[str, Any] = {"cpu": 0, "essential": True, "protocol": "tcp"}


@dataclass(frozen=True, slots=True)
class Change:
    """One difference.

    ``what``: the setting's dotted path, in which containers appear by name.
    ``before``: the old value as text; ``None``: there was none; ``…``: it is not shown.
    ``after``: the new value, in the same way.
    """

    what: str
    before: str | None
    after: str | None


def diff_revisions(before: Mapping[str, Any], after: Mapping[str, Any]) -> tuple[Change, ...]:
    """List the differences between two RegisterTaskDefinition inputs, sorted by path."""
    return tuple(_find_differences("", _without_defaults(before), _without_defaults(after)))


def _without_defaults(value: Any) -> Any:
    """Recursively drop the defaults and empty collections that ECS adds when it registers a
    revision, so that a local file can be compared with a registered revision."""
    if isinstance(value, list):
        return [_without_defaults(item) for item in value]
    if not isinstance(value, Mapping):
        return value
    # In a port mapping, ECS fills in the host port from the container port.
    defaults = _DEFAULTS | {"hostPort": value.get("containerPort")}
    return {
        key: _without_defaults(item)
        for key, item in value.items()
        if item not in ([], {}) and item != defaults.get(key, _MISSING)
    }


def _find_differences(path: str, before: Any, after: Any) -> Iterator[Change]:
    """Yield the changes at or below the dotted ``path``. Objects and lists of named objects are
    compared member by member, and anything else as a whole."""
    if before == after:
        return
    old_members = _index_by_name(before)
    new_members = _index_by_name(after)
    if isinstance(before, list) or isinstance(after, list):  # a missing list counts as an empty one
        old_members = _index_by_name([] if before is _MISSING else before)
        new_members = _index_by_name([] if after is _MISSING else after)
    if old_members is None or new_members is None:
        hidden = any(part in _HIDDEN_KEYS for part in path.split("."))
        yield Change(path, _format_value(before, hidden), _format_value(after, hidden))
        return
    for key in sorted({*old_members, *new_members}):
        child_path = f"{path}.{key}".removeprefix(".").removeprefix("containerDefinitions.")
        yield from _find_differences(
            child_path, old_members.get(key, _MISSING), new_members.get(key, _MISSING)
        )


def _index_by_name(value: Any) -> dict[str, Any] | None:
    """Convert an object or a list of named objects to a dictionary, and anything else to
    ``None``."""
    if isinstance(value, Mapping):
        return dict(value)
    if isinstance(value, list) and all(
        isinstance(entry, Mapping) and "name" in entry for entry in value
    ):
        return {str(entry["name"]): _strip_name(entry) for entry in value}
    return None


def _strip_name(entry: Mapping[str, Any]) -> Any:
    """Return an entry without its name. An environment variable or secret becomes just its
    value."""
    rest = {key: item for key, item in entry.items() if key != "name"}
    return next(iter(rest.values())) if [*rest] in (["value"], ["valueFrom"]) else rest


def _format_value(value: Any, hidden: bool) -> str | None:
    """Format a value for display, masking possible secrets. A missing or empty one is ``None``."""
    if value is _MISSING or value in ([], {}):
        return None
    if hidden:
        return "…"
    if isinstance(value, Mapping):  # such as a whole container
        value = {key: "…" if key in _HIDDEN_KEYS else item for key, item in value.items()}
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
    ``notes``: additional information for the operator.
    ``warnings``: ways in which the deployment may not do what the operator intended.
    ``environment``: the installed ``environment.name``, or empty if that's unknown.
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
    environment: str = ""
