"""Reads ``quorumshift.toml`` into the tables of ``quorumshift.domain.description``."""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import fields, replace
from pathlib import Path
from typing import Any

from quorumshift.config.admin_api import check_readable
from quorumshift.config.formats import take_format, upgrade
from quorumshift.config.rules import check
from quorumshift.config.schema import Origin, read_section, read_tables, sections
from quorumshift.domain.description.configuration import Configuration
from quorumshift.domain.description.raft import Raft
from quorumshift.domain.errors import InvalidConfiguration
from quorumshift.files import BadFile, NoSuchFile, read_toml


def load(path: Path | str, overrides: Mapping[str, Any] | None = None) -> Configuration:
    """Read the file at ``path``. ``overrides``: ``"table.key"`` → a value that replaces the file's.

    Raises ``InvalidConfiguration`` with file, line, key and what is allowed.
    """
    path = Path(path)
    text, tables = _parsed(path)
    origin = Origin(str(path), text, frozenset(overrides or ()))
    override(tables, overrides or {})
    if take_format(tables, origin) is None:
        upgrade(tables, origin)
    configuration = _placed(read_tables(Configuration, tables, origin), path.parent)
    check(configuration, origin)
    return configuration


def load_raft(path: Path) -> Raft:
    """Only ``[raft]``, to ask nodes: it need not be enough for a deployment. Raises like
    :func:`load`."""
    text, tables = _parsed(path)
    origin = Origin(str(path), text, frozenset())
    take_format(tables, origin)
    raft: Raft = read_section(Raft, "raft", tables, origin)
    check_readable(raft, origin)
    return raft


def _parsed(path: Path) -> tuple[str, dict[str, Any]]:
    try:
        return read_toml(path)
    except NoSuchFile as error:
        raise InvalidConfiguration(f"{error}; `quorumshift init` writes one") from None
    except BadFile as error:
        raise InvalidConfiguration(str(error)) from None


def override(tables: dict[str, Any], overrides: Mapping[str, Any]) -> None:
    """Replace values in ``tables``. ``overrides``: see :func:`load`."""
    for dotted, value in overrides.items():
        *parents, name = dotted.split(".")
        section = tables
        for part in parents:
            section = section.setdefault(part, {})
        section[name] = value


def checked(configuration: Configuration) -> Configuration:
    """The same configuration, after all rules for a file were checked. Raises
    ``InvalidConfiguration``."""
    tables: dict[str, Any] = {}
    for name, (where, _) in sections(Configuration).items():
        table = getattr(configuration, where)
        several = isinstance(table, tuple)
        tables[name] = [_table(each) for each in table] if several else _table(table)
    origin = Origin("configuration", "", frozenset())
    found = read_tables(Configuration, tables, origin)
    check(found, origin)
    return found


def _table(described: Any) -> dict[str, Any]:
    return {each.name: _plain(getattr(described, each.name)) for each in fields(described)}


def _plain(value: Any) -> Any:
    """The value as TOML has it: a list or a table."""
    if isinstance(value, tuple):
        return list(value)
    return dict(value) if isinstance(value, Mapping) else value


def _placed(configuration: Configuration, folder: Path) -> Configuration:
    """Make paths absolute. In the file they are relative to it."""
    database = configuration.database
    if not database.ca_file:
        return configuration
    file = folder / database.ca_file
    if not os.path.exists(file):  # written on Windows, or as for a shell
        file = folder / os.path.expanduser(database.ca_file.replace("\\", "/"))
    ca_file = os.path.realpath(file)
    return replace(configuration, database=replace(database, ca_file=ca_file))
