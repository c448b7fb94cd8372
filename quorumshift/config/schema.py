"""Reads TOML tables into the dataclasses that ``config.keys`` declares.

Every error names file, line, key, the value and what is allowed. ``tomllib`` reports no positions,
so the line of a key is found by searching the text.

Spaces around a value and the case of a fixed word carry no meaning. What goes to the user's own
program, its variables and commands, stays as it is.
"""

from __future__ import annotations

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
from quorumshift.config.keys import ConfigExtension, KeyRule, keys_of, rule_of
from quorumshift.domain.errors import InvalidConfiguration
from quorumshift.domain.text import one_line
from quorumshift.files import MOST_LEVELS, plain_spaces

SELECTORS = {"raft": "dialect", "deployment": "engine"}
"""Table → its key that selects a server kind or an engine."""
_WORDS = {str: "a string", int: "an integer", float: "a number", bool: "true or false"}
MOST_CHARACTERS = 4096
"""The limit for a value, except for the container's variables and commands."""
MOST_ITEMS = 1000
"""The limit for a list."""
_HEADER = re.compile(r"\s*+\[(\[?)([^\[\]]++)\]\]?\s*+(#.*)?$")
_PART = r"""(?:[A-Za-z0-9_-]++|"[^"]*+"|'[^']*+')"""
_KEY = re.compile(rf"\s*+({_PART}(?:\s*+\.\s*+{_PART})*+)\s*+=")


@dataclass(frozen=True, slots=True)
class ConfigSource:
    """Where the values came from, so that an error can name the place."""

    path: str
    text: str = ""
    overridden: frozenset[str] = frozenset()
    """The keys that were given as options."""
    has_format: bool = False
    """They are from a file that names its format, so it is newer than 0.1.0."""
    may_be_newer: bool = False
    """A program has written them, perhaps a later release. So an unknown key is no mistake."""

    def refuse(self, dotted: str, problem: str) -> NoReturn:
        """Raise ``InvalidConfiguration`` with the position of ``table.key`` or ``table``."""
        given = {dotted, dotted.partition("[")[0]}
        if any(each in given or each.startswith(f"{dotted}.") for each in self.overridden):
            raise InvalidConfiguration(f"{dotted} (set by an option) {problem}")
        name = dotted if len(dotted) <= 200 else dotted[:197] + "..."
        raise InvalidConfiguration(f"{self.place(dotted)}: {name} {problem}")

    def place(self, dotted: str) -> str:
        """Return ``file:line`` of a key, or of its table if the key is missing, or the file."""
        lines = dict(_positions(self.text))
        wanted = dotted.split(".")[:MOST_LEVELS]
        while wanted:
            if line := lines.get(".".join(wanted)):
                return f"{self.path}:{line}"
            wanted.pop()
        return self.path


def _positions(text: str) -> Iterator[tuple[str, int]]:
    """Yield each key or table with its line, counting from 1. Text inside a multi-line string is
    skipped. Several tables of one name are ``name[1]``, ``name[2]`` and so on."""
    table = ""
    several: Counter[str] = Counter()
    closing = ""
    for number, line in enumerate(text.split("\n"), 1):
        if closing:
            closing = "" if closing in line else closing
            continue
        if line.lstrip().startswith("#"):
            continue
        if header := _HEADER.match(line):
            table = _plain(header[2])
            yield table, number
            if header[1]:
                several[table] += 1
                table = f"{table}[{several[table]}]"
                yield table, number
        elif found := _KEY.match(line):
            yield f"{table}.{_plain(found[1])}".lstrip("."), number
        for quotes in ('"""', "'''"):
            if line.count(quotes) % 2:
                closing = quotes


def _shown(value: Any) -> str:
    """Return a value nearly as TOML writes it, shortened to one line."""
    text = one_line(json.dumps(value, default=str, ensure_ascii=False))
    return text if len(text) <= 60 else text[:57] + "..."


def _plain(dotted: str) -> str:
    return ".".join(part.strip().strip("\"'") for part in dotted.split("."))


def rooms(table: str) -> dict[str, ConfigExtension]:
    """Return name → keys of each server kind (``raft``) or each engine (``deployment``)."""
    if table == "raft":
        return {name: choices.kind_rules(name).own_keys for name in choices.SERVERS}
    return {name: choices.engine_keys(name) for name in choices.ENGINES}


def read_tables(kind: Any, tables: Mapping[str, Any], origin: ConfigSource) -> Any:
    """Build ``kind``, a dataclass with one dataclass for each table, or a tuple of them."""
    known = sections(kind)
    for name in tables:
        if name not in known and not origin.may_be_newer:
            origin.refuse(name, f"is not a known table. Valid tables: {', '.join(known)}")
    return kind(
        **{
            field: read_section(section, name, tables, origin)
            for name, (field, section) in known.items()
        }
    )


def read_section(kind: Any, name: str, tables: Mapping[str, Any], origin: ConfigSource) -> Any:
    """Build ``kind`` from the table of this name."""
    if typing.get_origin(kind) is not tuple:
        return _read_table(kind, name, tables.get(name, {}), origin)
    several = tables.get(name, [])
    if not isinstance(several, list) or not all(isinstance(each, dict) for each in several):
        origin.refuse(name, f"must be an array of tables ([[{name}]]), not {_shown(several)}")
    _check_length(several, name, origin)
    (item, _) = typing.get_args(kind)
    return tuple(
        _read_table(item, f"{name}[{number}]", values, origin)
        for number, values in enumerate(several, 1)
    )


@functools.cache
def sections(kind: type[Any]) -> Mapping[str, tuple[str, Any]]:
    """Return table → its field's name and type. A table that may repeat has a tuple as its type."""
    hints = typing.get_type_hints(kind)
    return {
        field.metadata.get("table", field.name): (field.name, hints[field.name])
        for field in dataclasses.fields(kind)
    }


@functools.cache
def key_types(table: type[Any]) -> Mapping[str, Any]:
    """Return key → the type of its value. ``None`` is only a default: TOML cannot write it."""
    return {
        name: typing.get_args(hint)[0] if isinstance(hint, types.UnionType) else hint
        for name, hint in typing.get_type_hints(table).items()
    }


def _read_table(kind: Any, table: str, values: Any, origin: ConfigSource) -> Any:
    if not isinstance(values, dict):
        origin.refuse(table, f"must be a table ([{table}]), not {_shown(values)}")
    hints, keys, read = key_types(kind), keys_of(kind), {}
    own_tables = {}
    if table in SELECTORS:
        own_tables = {name: own.table for name, own in rooms(table).items() if own.table}
    known = [*keys, *own_tables]
    for name in values:
        if name not in known and not origin.may_be_newer:
            origin.refuse(
                f"{table}.{name}",
                f"is not a known key. Valid keys in [{table}]: {', '.join(known)}",
            )
    for name, entry in keys.items():
        dotted, rule = f"{table}.{name}", rule_of(entry)
        if name in values:
            read[name] = _read(hints[name], rule, values[name], dotted, origin)
        elif entry.default is dataclasses.MISSING and entry.default_factory is dataclasses.MISSING:
            allowed = rule.allowed or _WORDS.get(hints[name], "a list or a table")
            origin.refuse(dotted, f"is missing from [{table}]. It must be {allowed}")
    if selector := SELECTORS.get(table):
        chosen = read.get(selector, keys[selector].default)
        for name in rooms(table):
            if name != chosen and values.get(name):
                origin.refuse(f"{table}.{name}", f'requires {table}.{selector} = "{name}"')
        if own := own_tables.get(chosen):
            read["options"] = _read_table(own, f"{table}.{chosen}", values.get(chosen, {}), origin)
    return kind(**read)


def _read(kind: Any, rule: KeyRule, value: Any, dotted: str, origin: ConfigSource) -> Any:
    if typing.get_origin(kind) is tuple:
        return _read_list(rule, value, dotted, origin)
    if typing.get_origin(kind) is not None:
        return _read_mapping(typing.get_args(kind)[1], rule, value, dotted, origin)
    if rule.lines and isinstance(value, list | str):
        lines = value.strip().splitlines() if isinstance(value, str) else value
        return "\n".join(
            _read_list(rule._replace(allowed="a single-line check"), lines, dotted, origin)
        )
    if type(value) is int and (kind is float or rule.numbers):
        value = kind(value)
    if type(value) is not kind:
        origin.refuse(dotted, f"must be {_WORDS[kind]}, not {_shown(value)}")
    if kind is str:
        value = kind(_text(rule, value, dotted, origin))
    if rule.pattern is not None and not re.fullmatch(rule.pattern, str(value)):
        origin.refuse(dotted, f"must be {rule.allowed or rule.pattern}, not {_shown(value)}")
    low, high = rule.least, rule.most
    if low is not None and high is not None and not low <= value <= high:
        allowed = rule.allowed or f"between {low:,} and {high:,}"
        origin.refuse(dotted, f"must be {allowed}, not {_shown(value)}")
    return value


def _read_list(rule: KeyRule, value: Any, dotted: str, origin: ConfigSource) -> tuple[str, ...]:
    """Read a list of strings. The rule applies to each of them."""
    wanted = f"Each item must be {rule.allowed or rule.pattern}"
    if rule.dates:
        listed = value if isinstance(value, list) else [value]
        value = [str(one) if type(one) is datetime.date else one for one in listed]
    if not isinstance(value, list):
        origin.refuse(dotted, f"must be a list of strings, not {_shown(value)}. {wanted}")
    _check_length(value, dotted, origin)
    items = [_text(rule, one, dotted, origin) if isinstance(one, str) else one for one in value]
    for item in items:
        if not isinstance(item, str) or not re.fullmatch(rule.pattern or ".*", item):
            origin.refuse(dotted, f"has an invalid item, {_shown(item)}. {wanted}")
        # Two spellings of one item are no mistake.
        if not rule.repeats and value.count(item) > 1:
            origin.refuse(dotted, f"lists {_shown(item)} more than once")
    return tuple(items if rule.repeats else dict.fromkeys(items))


def _check_length(items: list[Any], dotted: str, origin: ConfigSource) -> None:
    if len(items) > MOST_ITEMS:
        origin.refuse(dotted, f"can have at most {MOST_ITEMS:,} items, but has {len(items):,}")


def _text(rule: KeyRule, text: str, dotted: str, origin: ConfigSource) -> str:
    """Return the canonical form. The length is checked first, so that no pattern takes long."""
    if len(text) > MOST_CHARACTERS and not rule.verbatim:
        origin.refuse(
            dotted, f"can have at most {MOST_CHARACTERS:,} characters, but has {len(text):,}"
        )
    controls = "\0" if rule.verbatim else "[\0-\x08\x0e-\x1f\x7f-\x9f]"
    if not rule.repeats and (found := re.search(controls, text)):
        origin.refuse(dotted, f"must not contain the control character U+{ord(found[0]):04X}")
    if "${Token[" in text and origin.text:
        origin.refuse(dotted, "must not contain ${Token[, which is reserved by the CDK")
    if rule.verbatim:
        return text
    if rule.any_spaces:
        return text.strip().strip("\u200b\ufeff")
    text = plain_spaces(text).strip()
    if rule.clean:
        return rule.clean(text)
    is_choice = re.fullmatch(r"[\w|-]+", rule.pattern or "")
    return spelled_as(is_choice[0].split("|"), text) if is_choice else text


def spelled_as(words: Iterable[str], text: str) -> str:
    """Return the word that differs from ``text`` only in case, or else ``text``."""
    return next((word for word in words if word.lower() == text.lower()), text)


def _read_mapping(kind: Any, rule: KeyRule, value: Any, dotted: str, origin: ConfigSource) -> Any:
    if not isinstance(value, dict):
        origin.refuse(dotted, f"must be a table of names and values, not {_shown(value)}")
    for name in value:
        if rule.names is not None and not re.fullmatch(rule.names, name):
            origin.refuse(f"{dotted}.{name}", f"is not a valid name. Names must match {rule.names}")
    item = rule._replace(names=None)
    return types.MappingProxyType(
        {name: _read(kind, item, each, f"{dotted}.{name}", origin) for name, each in value.items()}
    )
