"""Reads the configuration stored in a guard's stack, and compares it with the local file.

A guard's commands act on the installed configuration, not on the file.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import Any

from quorumshift.adapters.aws.account import Account, readable_errors
from quorumshift.adapters.aws.guards import InstalledGuard, has_services, read_guard
from quorumshift.config import Configuration
from quorumshift.config.reading import differences, from_stored
from quorumshift.domain.errors import InvalidConfiguration, InvalidRequest
from quorumshift.domain.releases import UPGRADE
from quorumshift.names import Names

READ_SECONDS = 5


def read_guard_configuration(account: Account, name: str) -> Configuration:
    """Return the configuration of the guard that ``--guard`` names. Raises ``InvalidRequest``."""
    with readable_errors(Names(name)):
        guard = read_guard(account.client("cloudformation"), name)
    if guard is None:
        raise InvalidRequest(
            f"--guard: no guard named {name!r} in {account.region}. Run `quorumshift list` to see "
            "the installed guards"
        )
    if not guard.stored:
        raise InvalidRequest(
            f"--guard: stack {Names(name).stack} has no stored configuration. Pass the "
            f"configuration file with --config, or {UPGRADE}"
        )
    return _parse_stored_configuration(guard)


def _parse_stored_configuration(guard: InstalledGuard) -> Configuration:
    """Parse a guard's stored configuration, taking ``names.by_region`` from the stack itself.

    That key isn't stored, because release 0.4.0 would refuse it. ``given_names`` is ``[names]``.
    """
    stored = from_stored(guard.stored, Names(guard.name).stack)
    return replace(stored, given_names=replace(stored.given_names, by_region=guard.by_region))


def find_installed_guard(
    account: Callable[[], Account], local_configuration: Configuration
) -> InstalledGuard | None:
    """Return the guard that the configuration file names, or ``None`` if it has no stack.

    Raises ``ObservationFailed``, and ``InvalidRequest`` if that guard protects other ECS services
    that still exist.
    """
    names = local_configuration.names
    with readable_errors(names):
        guard = read_guard(account().client("cloudformation", READ_SECONDS), names.root)
    if guard is None or guard.covers(names.cluster, local_configuration.ecs_services):
        return guard
    if has_services(account().client("ecs"), guard):
        raise InvalidRequest(
            f"guard {names.root} already protects {guard.place}, but this configuration file "
            f"describes {names.cluster}/{','.join(local_configuration.ecs_services)}. Choose a "
            "different service.name"
        )
    return guard


def find_stored_configuration(guard: InstalledGuard | None) -> Configuration | None:
    """Return a guard's stored configuration, or ``None`` if this release can't read one."""
    if guard is None or not guard.stored:
        return None
    try:
        return _parse_stored_configuration(guard)
    except InvalidConfiguration:
        return None


def find_changed_keys(
    installed: Configuration | None, local_configuration: Configuration
) -> dict[str, Any]:
    """Return each key that the file would change, with both values."""
    changes = differences(installed, local_configuration) if installed else {}
    return {key: {"from": old, "to": new} for key, (old, new) in changes.items()}


def format_changed_keys(changed: Mapping[str, Any]) -> Iterator[str]:
    """Yield a ``key: old → new`` line for each changed key, with the change's effect if known."""

    def format_value(value: Any) -> str:
        return "not set" if value is None else json.dumps(value, ensure_ascii=False)

    for key, values in changed.items():
        effect = f" ({values['effect']})" if "effect" in values else ""
        yield f"  {key}: {format_value(values['from'])} → {format_value(values['to'])}{effect}"
