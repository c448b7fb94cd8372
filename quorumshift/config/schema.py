"""Reads TOML tables into the dataclasses that ``config.keys`` declares.

Every error names the file, line, key, value and what is allowed. ``tomllib`` reports no positions,
so a key's line is found by searching the text. A *key path* is a dotted name, such as ``raft.port``
or ``checks[2].name``.

Spaces around a value are ignored, and so is the case of a choice such as ``verify-full``.
*Verbatim* values, such as the variables and commands for the user's own program, aren't changed.
"""

import dataclasses
import datetime
import functools
import json
import re
import types
import typing
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, NoReturn

from quorumshift.config import choices
from quorumshift.config.keys import ConfigExtension, KeyRule, get_key_fields, resolve_rule
from quorumshift.domain.errors import InvalidConfiguration
from quorumshift.domain.text import one_line
from quorumshift.files import MAX_NESTING_LEVELS, normalize_spaces

SELECTORS = {"raft": "dialect", "deployment": "engine"}
"""Table → its key that selects a server kind or an engine."""
_TYPE_DESCRIPTIONS = {str: "a string", int: "an integer", float: "a number", bool: "true or false"}
MAX_VALUE_CHARACTERS = 4096
"""The limit for a value, except for the container's variables and commands."""
MAX_LIST_ITEMS = 1000
_HEADER = re.compile(r"\s*+\[(\[?)([^\[\]]++)\]\]?\s*+(#.*)?$")
_KEY_PART = r"""(?:[A-Za-z0-9_-]++|"[^"]*+"|'[^']*+')"""
_KEY = re.compile(rf"\s*+({_KEY_PART}(?:\s*+\.\s*+{_KEY_PART})*+)\s*+=")


@dataclass(frozen=True, slots=True)
class ConfigSource:
    """Where the values came from, so that an error can name the place."""

    path: str
    text: str = ""
    overridden: frozenset[str] = frozenset()
    """The keys that were set by command-line options instead of the file."""
    has_format: bool = False
    """Whether the file has a ``format`` or ``extends`` key, so that it's newer than 0.1.0."""
    format: int | None = None
    """The file's ``format``, or else that of its ``base``."""
    may_be_newer: bool = False
    """Whether a later release may have stored these values, so that unknown keys must be
    ignored."""
    base: ConfigSource | None = None
    """The file that this one extends."""
    inherited: Mapping[str, bool] = dataclasses.field(default_factory=dict)
    """Whether a key path's value comes from ``base``. An unlisted key is like its table."""

    def refuse(self, key_path: str, problem: str) -> NoReturn:
        """Raise ``InvalidConfiguration`` for a key or table, with its file and line. If an option
        set the key or any part of the table, the message says so instead."""
        paths = {key_path, key_path.partition("[")[0]}  # checks[2].name also counts as checks
        if any(key in paths or key.startswith(f"{key_path}.") for key in self.overridden):
            raise InvalidConfiguration(f"{key_path} (set by an option) {problem}")
        name = key_path if len(key_path) <= 200 else key_path[:197] + "..."
        raise InvalidConfiguration(f"{self.locate(key_path)}: {name} {problem}")

    def find_file(self, key_path: str) -> ConfigSource:
        """Return the file that sets a key, or else its table: this file or its ``base``."""
        if key_path in self.overridden:
            return self
        listed = (
            path for path in self.inherited if f"{key_path}.".startswith((f"{path}.", f"{path}["))
        )
        is_inherited = self.inherited.get(max(listed, key=len, default=""))
        return self.base if self.base and is_inherited else self

    def locate(self, key_path: str) -> str:
        """Return ``file:line`` of a key, or of its table if the key is missing, or the file."""
        file = self.find_file(key_path)
        lines = dict(_find_key_lines(file.text))
        parts = key_path.split(".")[:MAX_NESTING_LEVELS]
        while parts:
            if line := lines.get(".".join(parts)):
                return f"{file.path}:{line}"
            parts.pop()
        return file.path


def _find_key_lines(text: str) -> Iterator[tuple[str, int]]:
    """Yield each key path or table name with its line number, skipping multi-line strings.

    The entries of an array of tables are named ``name[1]``, ``name[2]`` and so on.
    """
    table = ""
    table_counts: Counter[str] = Counter()
    open_quotes = ""
    for number, line in enumerate(text.split("\n"), 1):
        if open_quotes:
            open_quotes = "" if open_quotes in line else open_quotes
            continue
        if line.lstrip().startswith("#"):
            continue
        if header := _HEADER.match(line):
            table = _unquote_key_path(header[2])
            yield table, number
            if header[1]:  # a second bracket, as in [[checks]]
                table_counts[table] += 1
                table = f"{table}[{table_counts[table]}]"
                yield table, number
        elif match := _KEY.match(line):
            yield f"{table}.{_unquote_key_path(match[1])}".lstrip("."), number
        for quotes in ('"""', "'''"):
            if line.count(quotes) % 2:
                open_quotes = quotes


def _format_value(value: Any) -> str:
    """Return a value nearly as TOML writes it, shortened to one line."""
    text = one_line(json.dumps(value, default=str, ensure_ascii=False))
    return text if len(text) <= 60 else text[:57] + "..."


def _unquote_key_path(key_path: str) -> str:
    return ".".join(part.strip().strip("\"'") for part in key_path.split("."))


def load_extensions(table: str) -> dict[str, ConfigExtension]:
    """Return the additional keys and rules of each server kind (for the ``raft`` table) or each
    engine (for ``deployment``), by name."""
    return {name: load_extension(table, name) for name in list_extension_names(table)}


def list_extension_names(table: str) -> list[str]:
    """List the server kinds or the engines, without importing them."""
    return [*(choices.SERVERS if table == "raft" else choices.ENGINES)]


def load_extension(table: str, name: str) -> ConfigExtension:
    """Return the additional keys and rules of one server kind or engine."""
    return choices.kind_keys(name) if table == "raft" else choices.engine_keys(name)


def read_tables(root_class: Any, tables: Mapping[str, Any], source: ConfigSource) -> Any:
    """Build ``root_class``, a dataclass with a field for each table, from the parsed TOML."""
    known_tables = get_sections(root_class)
    for name, value in tables.items():
        if name not in known_tables and not source.may_be_newer:
            problem = f"is not a known table. Valid tables: {', '.join(known_tables)}"
            if not isinstance(value, dict):
                problem += ". The only keys that go above the tables are format and extends"
            source.refuse(name, problem)
    return root_class(
        **{
            field: read_section(section_type, name, tables, source)
            for name, (field, section_type) in known_tables.items()
        }
    )


def read_section(
    section_type: Any, name: str, tables: Mapping[str, Any], source: ConfigSource
) -> Any:
    """Read the table ``name`` into a dataclass, or an array of tables into a tuple of
    dataclasses."""
    if typing.get_origin(section_type) is not tuple:
        return _read_table(section_type, name, tables.get(name, {}), source)
    entries = tables.get(name, [])
    if not isinstance(entries, list) or not all(isinstance(entry, dict) for entry in entries):
        source.refuse(
            name, f"must be an array of tables ([[{name}]]), not {_format_value(entries)}"
        )
    _check_list_length(entries, name, source)
    (table_class, _) = typing.get_args(section_type)
    return tuple(
        _read_table(table_class, f"{name}[{number}]", values, source)
        for number, values in enumerate(entries, 1)
    )


@functools.cache
def get_sections(root_class: type[Any]) -> Mapping[str, tuple[str, Any]]:
    """Map each table's name to its field's name and type. An array of tables has a tuple type."""
    hints = typing.get_type_hints(root_class)
    return {
        # The metadata names a table that differs from its field: [names] is ``given_names``.
        field.metadata.get("table", field.name): (field.name, hints[field.name])
        for field in dataclasses.fields(root_class)
    }


@functools.cache
def get_key_types(table: type[Any]) -> Mapping[str, Any]:
    """Map each key to its type. ``X | None`` becomes ``X``, because TOML can't express ``None``."""
    return {
        name: typing.get_args(hint)[0] if isinstance(hint, types.UnionType) else hint
        for name, hint in typing.get_type_hints(table).items()
    }


def _read_table(table_class: Any, table: str, values: Any, source: ConfigSource) -> Any:
    """Validate a table's values, and build its dataclass.

    ``[raft]`` and ``[deployment]`` may contain a subtable for the selected server or engine, such
    as ``[raft.vault]``, which is read into the ``options`` field. Other subtables are rejected.
    """
    if not isinstance(values, dict):
        source.refuse(table, f"must be a table ([{table}]), not {_format_value(values)}")
    hints = get_key_types(table_class)
    keys = get_key_fields(table_class)
    arguments = {}
    extension_names = list_extension_names(table) if table in SELECTORS else []

    def has_subtable(name: str) -> bool:
        return name in extension_names and bool(load_extension(table, name).table)

    for name in values:
        if name not in keys and not source.may_be_newer and not has_subtable(name):
            known_names = [*keys, *filter(has_subtable, extension_names)]
            source.refuse(
                f"{table}.{name}",
                f"is not a known key. Valid keys in [{table}]: {', '.join(known_names)}",
            )
    for name, key_field in keys.items():
        key_path = f"{table}.{name}"
        rule = resolve_rule(key_field)
        if name in values:
            arguments[name] = _read_value(hints[name], rule, values[name], key_path, source)
        elif (
            key_field.default is dataclasses.MISSING
            and key_field.default_factory is dataclasses.MISSING
        ):
            allowed = rule.allowed or _TYPE_DESCRIPTIONS.get(hints[name], "a list or a table")
            source.refuse(key_path, f"is missing from [{table}]. It must be {allowed}")
    if selector := SELECTORS.get(table):
        selected_name = arguments.get(selector, keys[selector].default)
        for name in extension_names:
            if name != selected_name and values.get(name):
                source.refuse(f"{table}.{name}", f'requires {table}.{selector} = "{name}"')
        if subtable_class := load_extension(table, selected_name).table:
            arguments["options"] = _read_table(
                subtable_class, f"{table}.{selected_name}", values.get(selected_name, {}), source
            )
    return table_class(**arguments)


def _read_value(
    value_type: Any, rule: KeyRule, value: Any, key_path: str, source: ConfigSource
) -> Any:
    """Check a TOML value against its key's type and rule, and return it in canonical form."""
    if typing.get_origin(value_type) is tuple:
        return _read_list(rule, value, key_path, source)
    if typing.get_origin(value_type) is not None:  # Mapping is the only other generic type
        return _read_mapping(typing.get_args(value_type)[1], rule, value, key_path, source)
    # A declared server's checks: one per line, written as a list or a multi-line string.
    if rule.lines and isinstance(value, list | str):
        lines = value.strip().splitlines() if isinstance(value, str) else value
        return "\n".join(
            _read_list(rule._replace(allowed="a single-line check"), lines, key_path, source)
        )
    # ``rule.numbers`` lets a string key accept an integer, as in ``voters = 3``.
    if type(value) is int and (value_type is float or rule.numbers):
        value = value_type(value)
    if type(value) is not value_type:
        source.refuse(
            key_path, f"must be {_TYPE_DESCRIPTIONS[value_type]}, not {_format_value(value)}"
        )
    if value_type is str:
        value = value_type(_normalize_text(rule, value, key_path, source))
    if rule.pattern is not None and not re.fullmatch(rule.pattern, str(value)):
        source.refuse(
            key_path, f"must be {rule.allowed or rule.pattern}, not {_format_value(value)}"
        )
    low, high = rule.least, rule.most
    if low is not None and high is not None and not low <= value <= high:
        allowed = rule.allowed or f"between {low:,} and {high:,}"
        source.refuse(key_path, f"must be {allowed}, not {_format_value(value)}")
    return value


def _read_list(rule: KeyRule, value: Any, key_path: str, source: ConfigSource) -> tuple[str, ...]:
    """Read a list of strings. The rule applies to each of them."""
    requirement = f"Each item must be {rule.allowed or rule.pattern}"
    if rule.dates:  # also accept TOML dates, and a single item without a list
        raw_items = value if isinstance(value, list) else [value]
        value = [str(item) if type(item) is datetime.date else item for item in raw_items]
    if not isinstance(value, list):
        source.refuse(
            key_path, f"must be a list of strings, not {_format_value(value)}. {requirement}"
        )
    _check_list_length(value, key_path, source)
    items = [
        _normalize_text(rule, item, key_path, source) if isinstance(item, str) else item
        for item in value
    ]
    for item in items:
        if not isinstance(item, str) or not re.fullmatch(rule.pattern or ".*", item):
            source.refuse(key_path, f"has an invalid item, {_format_value(item)}. {requirement}")
        # Count in the raw list, so that two spellings of one item are merged instead of rejected.
        if not rule.repeats and value.count(item) > 1:
            source.refuse(key_path, f"lists {_format_value(item)} more than once")
    return tuple(items if rule.repeats else dict.fromkeys(items))


def _check_list_length(items: list[Any], key_path: str, source: ConfigSource) -> None:
    if len(items) > MAX_LIST_ITEMS:
        source.refuse(
            key_path, f"can have at most {MAX_LIST_ITEMS:,} items, but has {len(items):,}"
        )


def _normalize_text(rule: KeyRule, text: str, key_path: str, source: ConfigSource) -> str:
    """Reject a string that is too long or has forbidden characters, and return its canonical form.

    The length is checked first, so that no regular expression runs for long.
    """
    if len(text) > MAX_VALUE_CHARACTERS and not rule.verbatim:
        source.refuse(
            key_path, f"can have at most {MAX_VALUE_CHARACTERS:,} characters, but has {len(text):,}"
        )
    control_pattern = "\0" if rule.verbatim else "[\0-\x08\x0e-\x1f\x7f-\x9f]"
    # Only commands have ``repeats``, and their own pattern rejects NUL.
    if not rule.repeats and (match := re.search(control_pattern, text)):
        source.refuse(key_path, f"must not contain the control character U+{ord(match[0]):04X}")
    # This is the CDK's placeholder for a deploy-time value. It's rejected only in a file: a
    # configuration that a CDK app builds in Python has no ``source.text``.
    if "${Token[" in text and source.text:
        source.refuse(key_path, "must not contain ${Token[, which is reserved by the CDK")
    if rule.verbatim:
        return text
    if rule.any_spaces:  # as in a file name: trim the ends, but keep unusual spaces inside
        return text.strip().strip("\u200b\ufeff")
    text = normalize_spaces(text).strip()
    if rule.clean:
        return rule.clean(text)
    word_choices = re.fullmatch(r"[\w|-]+", rule.pattern or "")  # such as "managed|static"
    return correct_case(word_choices[0].split("|"), text) if word_choices else text


def correct_case(words: Iterable[str], text: str) -> str:
    """Return the word that differs from ``text`` only in case, or else ``text``."""
    return next((word for word in words if word.lower() == text.lower()), text)


def _read_mapping(
    item_type: Any, rule: KeyRule, value: Any, key_path: str, source: ConfigSource
) -> Any:
    """Read a table whose names the user chooses. The rule applies to each of its values."""
    if not isinstance(value, dict):
        source.refuse(key_path, f"must be a table of names and values, not {_format_value(value)}")
    for name in value:
        if rule.names is not None and not re.fullmatch(rule.names, name):
            source.refuse(
                f"{key_path}.{name}", f"is not a valid name. Names must match {rule.names}"
            )
    # ``names`` is the pattern for this table's own names, which were checked above.
    item_rule = rule._replace(names=None)
    return types.MappingProxyType(
        {
            name: _read_value(item_type, item_rule, item, f"{key_path}.{name}", source)
            for name, item in value.items()
        }
    )
