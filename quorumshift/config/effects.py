"""Lists each key's *effect*, and extracts the keys that a stack update has to check.

The effect says what happens to a running service when the key is edited. An edit to a *checked* key
is refused if it would harm the tasks, and an edit to a *fixed* key is refused outright.
"""

import json
import typing
from collections.abc import Iterator, Mapping
from typing import Any

from quorumshift.config.access_defaults import choose_access
from quorumshift.config.configuration import Configuration
from quorumshift.config.keys import CHECKED, FIXED, Effect, get_key_fields
from quorumshift.config.schema import (
    SELECTORS,
    ConfigSource,
    get_sections,
    load_extensions,
    read_tables,
)
from quorumshift.config.template_json import encode_for_template

_RECENTLY_CHECKED = (("raft", "voters"), ("service", "health_command"))
"""The checked keys that the update check of 0.8.0 and earlier didn't store."""


def list_tables() -> Iterator[tuple[str, type[Any]]]:
    """Yield each table's name and class, including the tables of servers and engines."""
    for table, (_, hint) in get_sections(Configuration).items():
        item_types = typing.get_args(hint)  # an array of tables has the type tuple[Table, ...]
        yield table, item_types[0] if item_types else hint
        if table not in SELECTORS:  # only the tables that select a server or engine have subtables
            continue
        for name, extension in load_extensions(table).items():
            # The class of the server's or engine's own subtable, such as [raft.kafka].
            if extension.table:
                yield f"{table}.{name}", extension.table


def list_effects() -> dict[str, Effect | None]:
    """Return the declared effect of every ``table.key``."""
    return {
        f"{table}.{name}": field.metadata["effect"]
        for table, table_class in list_tables()
        for name, field in get_key_fields(table_class).items()
    }


def find_effect(name: str) -> Effect:
    """Return the effect of a key, of an entry such as ``service.environment.TZ``, or of a repeated
    table such as ``checks``. A table has the strictest effect of its keys, which is the last in
    ``Effect``'s order."""
    effects = [
        effect
        for key, effect in list_effects().items()
        if effect and (f"{name}.".startswith(f"{key}.") or key.startswith(f"{name}."))
    ]
    return max(effects, key=list(Effect).index)


def select_checked_keys(stored_json: str) -> str:
    """Reduce the JSON of a stack's stored configuration to the checked and fixed keys.

    CloudFormation runs the update check only when the result changes, so the check can't block an
    edit to any other key.
    """
    effects = list_effects()

    def select(values: Mapping[str, Any], prefix: str) -> Iterator[tuple[str, Any]]:
        for name, value in values.items():
            key = prefix + name
            if effects.get(key) in (CHECKED, FIXED):
                yield name, value
            elif key not in effects and isinstance(value, dict):  # a table of more keys
                yield name, dict(select(value, f"{key}."))

    return encode_for_template(dict(select(json.loads(stored_json), "")), sort_keys=True)


def read_previous_keys(previous_json: str, new_json: str) -> Configuration:
    """Read the checked and fixed keys that an update replaces.

    A key that the previous release didn't store counts as unchanged. If it got its default instead,
    the upgrade would look like an edit, and could be refused.
    """
    previous, new = json.loads(previous_json), json.loads(new_json)
    for table, name in _RECENTLY_CHECKED:
        if name in new[table]:
            previous[table].setdefault(name, new[table][name])
    return read_checked_keys(encode_for_template(previous))


def read_checked_keys(stored_json: str) -> Configuration:
    """Read a stored configuration's checked and fixed keys. All other keys get their defaults."""
    tables = json.loads(select_checked_keys(stored_json))
    # A later release may have stored the JSON, so unknown keys are ignored.
    source = ConfigSource("the stack's configuration", may_be_newer=True)
    return choose_access(read_tables(Configuration, tables, source), file_format=None)
