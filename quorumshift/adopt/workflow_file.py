"""Reads a team's GitHub workflow, and edits single values without reformatting the rest."""

import functools
import json
import operator
import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from quorumshift.files import BadFile, read_bytes

type Keys = tuple[str | int, ...]
"""The keys and indexes that lead to a value."""


@dataclass(frozen=True, slots=True)
class Edit:
    """Replaces the string at ``keys``, or inserts a list item before it."""

    keys: Keys
    value: str
    inserts: bool = False


class Workflow:
    """A parsed workflow, in which every scalar is a string. Raises ``BadFile``."""

    def __init__(self, file: Path, text: str | None = None) -> None:
        self.file = file
        self.text = read_bytes(file).decode(errors="surrogateescape") if text is None else text
        # A comment may be in another encoding. Its length must stay, because nodes have offsets.
        readable = re.sub("[\udc80-\udcff]", "?", self.text)
        try:
            self._root = yaml.compose(readable, yaml.BaseLoader)
            # Going through JSON gives each alias its own copy of the anchor's value.
            self._data = json.loads(json.dumps(yaml.load(readable, yaml.BaseLoader)))
        except (yaml.YAMLError, ValueError, RecursionError) as error:
            reason = " ".join(str(getattr(error, "problem", error)).split()).partition(' in "')[0]
            mark = getattr(error, "problem_mark", None)
            raise BadFile(file, f"not valid YAML: {reason}", mark.line + 1 if mark else 0) from None

    def get(self, *keys: str | int) -> Any:
        """Return the value, or ``None`` if there's none."""
        try:
            return functools.reduce(operator.getitem, keys, self._data)
        except LookupError, TypeError:
            return None

    def get_text(self, *keys: str | int) -> str:
        return value.strip() if isinstance(value := self.get(*keys), str) else ""

    def list_keys(self, *keys: str | int) -> list[Keys]:
        """Return the keys of each entry in a mapping or a list."""
        value = self.get(*keys)
        if isinstance(value, list):
            return [(*keys, index) for index in range(len(value))]
        return [(*keys, key) for key in value] if isinstance(value, dict) else []

    def list_texts(self, *keys: str | int) -> list[str]:
        """Return the items of a list, for which GitHub also accepts a single string."""
        return list(filter(None, (self.get_text(*at) for at in self.list_keys(*keys) or [keys])))

    def locate(self, keys: Keys) -> int:
        """Return the number of the line in which the value, or else its nearest parent, starts."""
        return int(self._find_node(keys).start_mark.line) + 1

    def read_comment(self, keys: Keys) -> str:
        """Return the rest of the line in which the value ends."""
        return self.text[self._find_node(keys).end_mark.index :].partition("\n")[0]

    def apply(self, edit: Edit) -> Workflow | None:
        """Return the edited workflow, or ``None`` if the edit would change anything else, as it
        can with an anchor or an alias."""
        node, parent = self._find_node(edit.keys), self._find_node(edit.keys[:-1])
        start, end, new = node.start_mark.index, node.end_mark.index, quote(edit.value)
        expected = Workflow(self.file, self.text)
        container = expected.get(*edit.keys[:-1])
        if edit.inserts:
            container.insert(edit.keys[-1], edit.value)
            dash = self.text[start - node.start_mark.column : start]
            newline = "\r\n" if "\r\n" in self.text else "\n"
            new, end = new + (", " if parent.flow_style else newline + dash), start
        else:
            container[edit.keys[-1]] = edit.value
            new = f" {new}" if start == end else new  # nothing followed the colon
        try:
            edited = Workflow(self.file, self.text[:start] + new + self.text[end:])
        except BadFile:
            return None
        return edited if edited.get() == expected.get() else None

    def _find_node(self, keys: Keys) -> Any:
        node = self._root
        for key in keys:
            children: dict[str | int, Any] = {}
            if isinstance(node, yaml.MappingNode):
                children.update((name.value, value) for name, value in node.value)
            elif isinstance(node, yaml.SequenceNode):
                children.update(enumerate(node.value))
            if key not in children:
                break
            node = children[key]
        return node


def quote(value: str) -> str:
    """Return the string as a YAML scalar, with quotes only if it may need them."""
    is_plain = re.fullmatch(r"[\w.][\w:/.-]*\w", value) and yaml.safe_load(value) == value
    return value if is_plain else json.dumps(value, ensure_ascii=False)


def escape_pattern(path: str) -> str:
    """Return the filter pattern that matches only this path."""
    return re.sub(r"([][*?+!\\])", r"\\\1", path)


def matches_filter(patterns: Sequence[str], name: str) -> bool:
    """Whether a branch or path passes a filter, in which the last pattern that matches decides
    (GitHub's "Workflow syntax", "Filter pattern cheat sheet")."""
    wildcards = {"**/": "(?:.*/)?", "**": ".*", "*": "[^/]*", "?": "?", "+": "+"}
    for pattern in reversed(patterns):
        tokens = re.findall(r"\*\*/?|\[[\w-]+\]|\\?.", pattern.removeprefix("!"))
        regex = "".join(
            wildcards.get(token) or (token if re.match(r"\[.", token) else re.escape(token[-1]))
            for token in tokens
        )
        try:
            if re.fullmatch(regex, name):
                return not pattern.startswith("!")
        except re.error:  # GitHub rejects the workflow
            return False
    return False
