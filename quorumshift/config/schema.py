"""Reads TOML tables into dataclasses whose fields are made with ``config.keys.key``.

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
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, NoReturn, TypeVar

from quorumshift.config.keys import KeyRule, rule_of
from quorumshift.domain.errors import InvalidConfiguration
from quorumshift.domain.request.freeze import clean_freeze
from quorumshift.domain.text import one_line
from quorumshift.files import MOST_LEVELS, plain_spaces

CODEDEPLOY_DEFAULTS = tuple(
    f"CodeDeployDefault.ECS{name}"
    for name in (
        "AllAtOnce",
        "Linear10PercentEvery1Minutes",
        "Linear10PercentEvery3Minutes",
        "Canary10Percent5Minutes",
        "Canary10Percent15Minutes",
    )
)
"""All that CodeDeploy has for ECS (its User Guide, "Predefined deployment configurations")."""
_VARIABLES = "service.environment."
_NAMED_ELSEWHERE = ("alarms.own", "database.ca_file")
"""Any character may be inside these names."""


def is_verbatim(dotted: str, rule: KeyRule) -> bool:
    """Whether the value is a variable of the container, or a word of a command."""
    return rule.repeats or dotted.startswith(_VARIABLES)


def cleaned(text: str, dotted: str, rule: KeyRule) -> str:
    """The clean form of a value of the key ``dotted``."""
    if is_verbatim(dotted, rule):
        return text
    if dotted in _NAMED_ELSEWHERE:
        return text.strip().strip("\u200b\ufeff")
    text = plain_spaces(text).strip()
    if own := _FORMS.get(dotted):
        return own(text)
    if rule.pattern and re.fullmatch(r"[\w|-]+", rule.pattern):  # a choice of words
        return _spelled_as(rule.pattern.split("|"), text)
    return text


def is_time_zone(name: str) -> bool:
    """Whether IANA's database has it. This machine's own names, such as ``localtime``, mean nothing
    to AWS."""
    return name == "UTC" or name in _zones()


@functools.cache
def _zones() -> frozenset[str]:
    from importlib.resources import files  # most services have no use for it

    return frozenset(files("tzdata").joinpath("zones").read_text("utf-8").split()) - {"Factory"}


def _spelled_as(words: Iterable[str], text: str) -> str:
    return next((word for word in words if word.lower() == text.lower()), text)


def _zone(text: str) -> str:
    name = re.sub("^(posix|right)/", "", text).replace(" ", "_")
    return name if is_time_zone(name) else _spelled_as(_zones(), name)


def _host(text: str) -> str:
    return text.lower().removesuffix(".") or text


def _traffic(text: str) -> str:
    if ":" in text:  # a strategy of ECS
        return text.lower().replace(" ", "")
    return _spelled_as(CODEDEPLOY_DEFAULTS, text)


_FORMS: dict[str, Callable[[str], str]] = {
    "deployment.config": _traffic,
    "deployment.freeze": clean_freeze,
    "deployment.freeze_time_zone": _zone,
    "discovery.cloud_map": _host,
    "load_balancer.host": _host,
    "raft.voters": str.lower,
    "schedule.expression": lambda text: re.sub(r"(?i)^cron\s*\(", "cron(", text),
    "schedule.time_zone": _zone,
}


# Turns TOML tables into dataclasses whose fields are made with `config.keys.key`.
#
# Every error names file, line, key, the value and what is allowed. `tomllib` does not tell
# positions, so the line of a key is found by searching the text.


T = TypeVar("T")

_WORDS = {str: "a string", int: "a whole number", float: "a number", bool: "true or false"}
MOST_CHARACTERS = 4096
"""Of a value, except for the container's variables and commands."""
MOST_ITEMS = 1000
"""Of a list."""
_HEADER = re.compile(r"\s*+\[(\[?)([^\[\]]++)\]\]?\s*+(#.*)?$")
_PART = r"""(?:[A-Za-z0-9_-]++|"[^"]*+"|'[^']*+')"""
_KEY = re.compile(rf"\s*+({_PART}(?:\s*+\.\s*+{_PART})*+)\s*+=")


@dataclass(frozen=True, slots=True)
class Origin:
    """Where the values came from.

    ``path``: the file.
    ``text``: its text.
    ``overridden``: the keys that were given as options.
    """

    path: str
    text: str
    overridden: frozenset[str]

    def refuse(self, dotted: str, problem: str) -> NoReturn:
        """Raise ``InvalidConfiguration`` with the position of ``table.key`` or ``table``."""
        given = {dotted, dotted.partition("[")[0]}
        if any(each in given or each.startswith(f"{dotted}.") for each in self.overridden):
            raise InvalidConfiguration(f"{dotted}, given as an option, {problem}")
        name = dotted if len(dotted) <= 200 else dotted[:197] + "..."
        raise InvalidConfiguration(f"{self.place(dotted)}: {name} {problem}")

    def place(self, dotted: str) -> str:
        """``file:line`` of a key, or of its table if the key is missing, or only the file."""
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
    """A value nearly as TOML writes it, shortened to one line."""
    text = one_line(json.dumps(value, default=str, ensure_ascii=False))
    return text if len(text) <= 60 else text[:57] + "..."


def _plain(dotted: str) -> str:
    return ".".join(part.strip().strip("\"'") for part in dotted.split("."))


def read_tables(kind: type[T], tables: Mapping[str, Any], origin: Origin) -> T:
    """Build ``kind``, a dataclass with one dataclass for each table, or a tuple of them."""
    known = sections(kind)
    for name in tables:
        if name not in known:
            origin.refuse(name, f"is not known; the tables are {', '.join(known)}")
    return kind(
        **{
            field: read_section(section, name, tables, origin)
            for name, (field, section) in known.items()
        }
    )


def read_section(kind: Any, name: str, tables: Mapping[str, Any], origin: Origin) -> Any:
    """Build ``kind`` from the table of this name."""
    if typing.get_origin(kind) is not tuple:
        values = tables.get(name, {})
        if not isinstance(values, dict):
            origin.refuse(name, f"must be a table, [{name}], not {_shown(values)}")
        return _read_table(kind, name, values, origin)
    several = tables.get(name, [])
    if not isinstance(several, list) or not all(isinstance(each, dict) for each in several):
        origin.refuse(name, f"must be tables, each [[{name}]], not {_shown(several)}")
    _check_length(several, name, origin)
    (item, _) = typing.get_args(kind)
    return tuple(
        _read_table(item, f"{name}[{number}]", values, origin)
        for number, values in enumerate(several, 1)
    )


def sections(kind: type[Any]) -> dict[str, tuple[str, Any]]:
    """Table → field and dataclass, or tuple of a dataclass for a table that there may be several
    of. A table has its field's name, unless the field's metadata says another."""
    hints = typing.get_type_hints(kind)
    return {
        field.metadata.get("table", field.name): (field.name, hints[field.name])
        for field in dataclasses.fields(kind)
    }


def _read_table(kind: Any, table: str, values: Mapping[str, Any], origin: Origin) -> Any:
    hints = typing.get_type_hints(kind)
    for name in values:
        if name not in hints:
            origin.refuse(f"{table}.{name}", f"is not known; [{table}] may have {', '.join(hints)}")
    read = {}
    for entry in dataclasses.fields(kind):
        dotted = f"{table}.{entry.name}"
        if entry.name in values:
            rule = rule_of(entry)
            read[entry.name] = _read(hints[entry.name], rule, values[entry.name], dotted, origin)
        elif entry.default is dataclasses.MISSING and entry.default_factory is dataclasses.MISSING:
            origin.refuse(dotted, f"is missing; add it to [{table}]: {_allowed(str, entry)}")
    return kind(**read)


def _allowed(kind: Any, entry: dataclasses.Field[Any]) -> str:
    return str(rule_of(entry).says or _WORDS[kind])


def _read(kind: Any, rule: KeyRule, value: Any, dotted: str, origin: Origin) -> Any:
    if typing.get_origin(kind) is tuple:
        return _read_list(rule, value, dotted, origin)
    if typing.get_origin(kind) is not None:
        return _read_mapping(typing.get_args(kind)[1], rule, value, dotted, origin)
    if type(value) is int and (kind is float or rule.numbers):
        value = kind(value)
    if type(value) is not kind:
        origin.refuse(dotted, f"must be {_WORDS[kind]}, not {_shown(value)}")
    if kind is str:
        value = kind(_text(rule, value, dotted, origin))
    if rule.pattern is not None and not re.fullmatch(rule.pattern, str(value)):
        origin.refuse(dotted, f"must be {rule.says or rule.pattern}, not {_shown(value)}")
    low, high = rule.least, rule.most
    if low is not None and high is not None and not low <= value <= high:
        allowed = rule.says or f"between {low:,} and {high:,}"
        origin.refuse(dotted, f"must be {allowed}, not {_shown(value)}")
    return value


def _read_list(rule: KeyRule, value: Any, dotted: str, origin: Origin) -> tuple[str, ...]:
    """A list of strings. The rule applies to each of them."""
    wanted = f"must be a list of strings, each {rule.says or rule.pattern}"
    if dotted == "deployment.freeze":  # TOML has dates of its own, and one time needs no list
        listed = value if isinstance(value, list) else [value]
        value = [str(one) if type(one) is datetime.date else one for one in listed]
    if not isinstance(value, list):
        origin.refuse(dotted, f"{wanted}, not {_shown(value)}")
    _check_length(value, dotted, origin)
    items = [_text(rule, one, dotted, origin) if isinstance(one, str) else one for one in value]
    for item in items:
        if not isinstance(item, str) or not re.fullmatch(rule.pattern or ".*", item):
            origin.refuse(dotted, f"{wanted}; {_shown(item)} is not")
        # Two spellings of one item are no mistake.
        if not rule.repeats and value.count(item) > 1:
            origin.refuse(dotted, f"names {_shown(item)} twice")
    return tuple(items if rule.repeats else dict.fromkeys(items))


def _check_length(items: list[Any], dotted: str, origin: Origin) -> None:
    if len(items) > MOST_ITEMS:
        origin.refuse(dotted, f"may have {MOST_ITEMS:,} items, not {len(items):,}")


def _text(rule: KeyRule, text: str, dotted: str, origin: Origin) -> str:
    """Its clean form. The length comes first, so that no pattern takes long."""
    if len(text) > MOST_CHARACTERS and not is_verbatim(dotted, rule):
        origin.refuse(dotted, f"may have {MOST_CHARACTERS:,} characters, not {len(text):,}")
    controls = "\0" if is_verbatim(dotted, rule) else "[\0-\x08\x0e-\x1f\x7f-\x9f]"
    if not rule.repeats and (found := re.search(controls, text)):
        origin.refuse(dotted, f"must not contain the control character U+{ord(found[0]):04X}")
    if "${Token[" in text and origin.text:
        origin.refuse(dotted, "must not contain ${Token[, which the CDK takes for its own")
    return cleaned(text, dotted, rule)


def _read_mapping(kind: Any, rule: KeyRule, value: Any, dotted: str, origin: Origin) -> Any:
    if not isinstance(value, dict):
        origin.refuse(dotted, f"must be a table of names and values, not {_shown(value)}")
    for name in value:
        if rule.names is not None and not re.fullmatch(rule.names, name):
            origin.refuse(
                f"{dotted}.{name}", f"is not a name that is allowed here; allowed: {rule.names}"
            )
    item = dataclasses.replace(rule, names=None)
    return types.MappingProxyType(
        {name: _read(kind, item, each, f"{dotted}.{name}", origin) for name, each in value.items()}
    )
