"""Repeats the edit of one node's task definition in another node's, as a three-way merge.

Each node has settings of its own, such as its name and its volume, so no node can take another's
task definition whole. All three are in the form that RegisterTaskDefinition takes.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from quorumshift.domain.request.preview import changes

Definition = Mapping[str, Any]


class OwnSetting(Exception):
    """The edit touches a setting that is a node's own. The message is its place, never a value."""


def merged(old: Definition, new: Definition, own: Definition) -> dict[str, Any]:
    """Return ``own`` with the edit from ``old`` to ``new``. Raises ``OwnSetting``."""
    family = re.compile(rf"(?<![^\W_]){re.escape(new['family'])}(?![^\W_])")

    def is_about_first_node(value: Any) -> bool:
        """Whether a value names the edited node, as its log group does, and not the other one."""
        is_distinct = not family.search(own["family"])
        return is_distinct and bool(family.search(str(value))) and own["family"] not in str(value)

    def merge(path: tuple[str, ...], before: Any, after: Any, its: Any) -> Any:
        """Merge one setting. ``None``: it is absent."""
        key = path[-1] if path else ""
        if _same(key, before, after) or _same(key, its, after):
            return its
        olds, news, owns = map(_members, (before, after, its))
        is_list = isinstance(after or before, list)
        # An object that only some have, such as a sidecar, is of no use in part.
        is_divisible = is_list or key == "dockerLabels" or None not in (before, after, its)
        if is_divisible and olds is not None and news is not None and owns is not None:
            members = {
                name: merge((*path, name), olds.get(name), news.get(name), owns.get(name))
                for name in owns | news
            }
            kept = {name: value for name, value in members.items() if value is not None}
            return list(kept.values()) if is_list else kept
        names_first_node = is_about_first_node(after) and not is_about_first_node(before)
        if names_first_node or not _same(key, before, its):
            place = ".".join(path).removeprefix("containerDefinitions.").removesuffix(".value")
            raise OwnSetting(place)
        return after

    return dict(merge((), old, new, own))


def _same(key: str, one: Any, other: Any) -> bool:
    """Whether two values of a setting mean the same, with what ECS fills in."""
    return not changes(*({} if value is None else {key: value} for value in (one, other)))


def _members(value: Any) -> dict[str, Any] | None:
    """Return the members of an object, or of a list of named objects; ``None``: it is neither."""
    if value is None or isinstance(value, Mapping):
        return dict(value or {})
    if isinstance(value, list) and all(isinstance(item, dict) and "name" in item for item in value):
        return {item["name"]: item for item in value}
    return None
