"""Reads ``quorumshift.toml``, of this or an earlier format, into a ``Configuration``."""

from __future__ import annotations

import functools
import logging
import os
from collections.abc import Mapping
from dataclasses import fields, replace
from pathlib import Path
from typing import Any

from quorumshift.config.check_rules import check_readable
from quorumshift.config.configuration import Configuration
from quorumshift.config.rules import check
from quorumshift.config.schema import Origin, read_section, read_tables, sections
from quorumshift.config.tables.raft import Raft
from quorumshift.domain.errors import InvalidConfiguration
from quorumshift.domain.handover.locks import SHORTEST_MINUTES
from quorumshift.domain.releases import FORMAT, VERSION
from quorumshift.domain.text import one_line
from quorumshift.files import BadFile, NoSuchFile, read_toml

KEY = "format"
_LOG = logging.getLogger(__name__)
_LOG.setLevel(logging.WARNING)  # importing the Step Functions SDK sets the root logger to ERROR
_RAISED = (
    ("alarms", "period_seconds", (10, 30), 60, "load balancers send their metrics once a minute"),
    (
        "raft",
        "lock_minutes",
        range(1, SHORTEST_MINUTES),
        SHORTEST_MINUTES,
        "a shorter lock can end during a handover",
    ),
)
"""Table, key, the values that only format 1 allowed, what they count as, and why."""


def take_format(tables: dict[str, Any], origin: Origin) -> int | None:
    """Remove the key from ``tables``, and return its value. ``None``: the file has none.

    Raises ``InvalidConfiguration`` for a newer format, before any of its keys can be called
    unknown.
    """
    found = tables.pop(KEY, None)
    if found is not None and (type(found) is not int or found < 1):
        origin.refuse(KEY, f"must be a whole number from 1; write {KEY} = {FORMAT}")
    if found is not None and found > FORMAT:
        origin.refuse(
            KEY,
            f"is {found}, and quorumshift {VERSION} reads formats up to {FORMAT}; install the "
            "newer quorumshift that this file is for",
        )
    return found


def upgrade(tables: dict[str, Any], origin: Origin) -> None:
    """Change the tables of a file without a format so that today's rules take what format 1
    allowed. Warns of each change."""
    balancer = tables.setdefault("load_balancer", {})
    if isinstance(balancer, dict) and not balancer.keys() & _ABOUT_HTTPS:
        balancer["plain_http"] = True
        _warn(
            f"{origin.place('load_balancer')}: the listeners speak PLAIN HTTP, which everybody on "
            f"the way can read and change, because the file has no {KEY} and no certificate. Give "
            "load_balancer.certificate and host, or confirm it with load_balancer.plain_http = true"
        )
    for table, key, old, new, why in _RAISED:
        values, dotted = tables.get(table), f"{table}.{key}"
        value = values.get(key) if isinstance(values, dict) else None
        if type(value) is int and value in old and dotted not in origin.overridden:
            tables[table][key] = new
            _warn(f"{origin.place(dotted)}: {dotted} = {value} counts as {new}: {why}; write {new}")


_ABOUT_HTTPS = {"certificate", "host", "plain_http", "grpc"}
"""A file with one of these keys is not of format 1."""


@functools.cache  # a command may read its file many times
def _warn(text: str) -> None:
    """On standard error, unless the program has configured logging."""
    _LOG.warning("WARNING: %s", one_line(text))


# Reads `quorumshift.toml` into the tables of `config.tables`.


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
