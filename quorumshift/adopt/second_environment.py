"""Copies the settings of a service's first environment into the draft of its second.

A setting that could give one environment access to the other's resources, such as its database,
is written as a commented to-do instead.
"""

import re
import textwrap
from collections.abc import Mapping, MutableMapping
from pathlib import Path
from typing import Any

import tomlkit

from quorumshift.domain.text import and_list

_NOT_COPIED = (
    "service.name",
    "service.id",
    "service.image_tag",
    "service.retired_secrets",
    "environment.name",
    "environment.force_changes",
    "names",
    "discovery.cloud_map",
    "build.branch",
    "adopt.retired_secrets",
    "deployment.moved_from_codedeploy",
)
"""The keys and tables that identify an environment, or record its history."""
_TO_DO = (
    "environment.tags",
    "service.environment",
    "service.secrets",
    "service.policies",
    "service.command",
    "service.clients",
    "raft.secret",
    "raft.tls_name",
    "database",
    "adopt",
    "alarms.own",
    "notifications",
    "build.args",
    "github.environment",
    "load_balancer.host",
    "load_balancer.certificate",
    "load_balancer.internal",
    "load_balancer.plain_http",
    "load_balancer.listener_port",
)
_MARK = "to-do-"
"""Prefixes a key until the document is text, because tomlkit can't place a comment among keys."""


def copy_settings(draft: str, first: Mapping[str, Any], file: Path) -> tuple[str, list[str]]:
    """Return the draft with the settings of ``file``, whose tables are ``first``, and to-dos."""
    document, left = tomlkit.parse(draft), list[str]()
    tables = {name: table for name, table in first.items() if name != "checks"}
    added = _list_added(document.unwrap(), tables)
    _copy_table(document, tables, "", left)
    comment = f"# TO DO: {file.name} has this. Adapt it to this environment, or delete it.\n"
    text = re.sub(f'(?m)^("?){_MARK}', lambda found: f"{comment}# {found[1]}", document.as_string())
    for check in first.get("checks", ()):
        table = tomlkit.dumps({"checks": [check]})
        if check.keys() & {"command", "function", "metrics"}:
            table = comment + textwrap.indent(table, "# ", lambda _: True)
            left.append("checks")
        text += f"\n{table}"
    to_dos = []
    if left:
        to_dos.append(
            f"adapt {and_list([*dict.fromkeys(left)])}, which are commented out so that this "
            f"environment can't use the resources of {file}"
        )
    if added:
        to_dos.append(f"check {and_list(added)}, which {file} doesn't set")
    return text, to_dos


def _copy_table(
    target: MutableMapping[str, Any], source: Mapping[str, Any], prefix: str, left: list[str]
) -> None:
    """Copy a table's keys, and add those that become to-dos to ``left``."""
    for name, value in source.items():
        key = prefix + name
        if _find_rule(key, _NOT_COPIED) or target.get(name) == value:
            continue
        if isinstance(value, dict):
            if name not in target:
                target[name] = tomlkit.table(is_super_table=False)
            _copy_table(target[name], value, f"{key}.", left)
        elif rule := _find_rule(key, _TO_DO):
            target[_MARK + name] = value
            left.append(rule)
        else:
            target[name] = value


def _list_added(draft: Mapping[str, Any], first: Mapping[str, Any]) -> list[str]:
    """Return the keys that only the starter sets, such as a safeguard that is newer than the first
    environment's file."""
    keys = (
        f"{name}.{key}"
        for name, table in draft.items()
        if isinstance(table, dict)
        for key in table
        if key not in first.get(name, ())
    )
    return [key for key in keys if not _find_rule(key, _NOT_COPIED + _TO_DO)]


def _find_rule(key: str, rules: tuple[str, ...]) -> str:
    """Return the entry that is this key or one of its tables, or an empty string."""
    return next((rule for rule in rules if f"{key}.".startswith(f"{rule}.")), "")
