"""Repeats the edit of one node's task definition in another node's, as a three-way merge.

Each node has settings of its own, such as its name and its volume, so no node can take another's
task definition whole. All three are in the form that RegisterTaskDefinition takes.
"""

import re
from collections.abc import Mapping
from typing import Any

from quorumshift.domain.request.preview import diff_revisions

Definition = Mapping[str, Any]


class OwnSetting(Exception):
    """The edit changes a node-specific setting. The message is the setting's path, never its
    value."""


def merge_edit(old: Definition, new: Definition, own: Definition) -> dict[str, Any]:
    """Apply the edit from ``old`` to ``new`` to another node's definition, ``own``. Raises
    ``OwnSetting`` if the edit is node-specific."""
    # Matches the family as a whole word: "node-1" in "/ecs/node-1_log", but not in "node-10".
    family = re.compile(rf"(?<![^\W_]){re.escape(new['family'])}(?![^\W_])")

    def is_about_first_node(value: Any) -> bool:
        """Whether a value names the edited node, as its log group does, and not the other one."""
        is_distinct = not family.search(own["family"])
        return is_distinct and bool(family.search(str(value))) and own["family"] not in str(value)

    def merge(path: tuple[str, ...], before: Any, after: Any, own_value: Any) -> Any:
        """Merge one setting recursively. ``None`` stands for an absent setting."""
        key = path[-1] if path else ""
        if _is_equivalent(key, before, after) or _is_equivalent(key, own_value, after):
            return own_value
        old_members, new_members, own_members = map(_index_members, (before, after, own_value))
        is_list = isinstance(after or before, list)
        # An object that only some definitions have, such as a sidecar, is merged whole.
        is_divisible = is_list or key == "dockerLabels" or None not in (before, after, own_value)
        if (
            is_divisible
            and old_members is not None
            and new_members is not None
            and own_members is not None
        ):
            members = {
                name: merge(
                    (*path, name),
                    old_members.get(name),
                    new_members.get(name),
                    own_members.get(name),
                )
                for name in own_members | new_members
            }
            present = {name: value for name, value in members.items() if value is not None}
            return list(present.values()) if is_list else present
        names_first_node = is_about_first_node(after) and not is_about_first_node(before)
        if names_first_node or not _is_equivalent(key, before, own_value):
            setting_path = (
                ".".join(path).removeprefix("containerDefinitions.").removesuffix(".value")
            )
            raise OwnSetting(setting_path)
        return after

    return dict(merge((), old, new, own))


def _is_equivalent(key: str, first: Any, second: Any) -> bool:
    """Whether two values of a setting are equal, allowing for the defaults that ECS fills in."""
    return not diff_revisions(*({} if value is None else {key: value} for value in (first, second)))


def _index_members(value: Any) -> dict[str, Any] | None:
    """Index an object, or a list of named objects, by name. An absent value has no members, and any
    other value returns ``None``."""
    if value is None or isinstance(value, Mapping):
        return dict(value or {})
    if isinstance(value, list) and all(isinstance(item, dict) and "name" in item for item in value):
        return {item["name"]: item for item in value}
    return None
