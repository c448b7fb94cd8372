"""Reads the configuration stored in a deployment stack, and compares it with the local file.

A guard's commands act on the installed configuration, not on the file.
"""

import json
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import Any

from quorumshift.adapters.aws.account import Account, readable_errors
from quorumshift.adapters.aws.installed_services import (
    InstalledService,
    has_services,
    read_installed_service,
)
from quorumshift.config import Configuration
from quorumshift.config.edit_warnings import warn_of_edit
from quorumshift.config.reading import differences, from_stored
from quorumshift.domain.errors import InvalidConfiguration, InvalidRequest
from quorumshift.names import Names
from quorumshift.report.wrapping import get_page_width, wrap_with_prefix

READ_SECONDS = 5


def read_named_configuration(account: Account, name: str) -> tuple[Configuration, str]:
    """Return the configuration and the version of the pipeline or guard that ``--name`` selects.
    Raises ``InvalidRequest``."""
    with readable_errors(Names(name)):
        stack = read_installed_service(account.client("cloudformation"), name)
    if stack is None:
        raise InvalidRequest(
            f"no guard named {name!r} in {account.region}, and no pipeline either. Run "
            "`quorumshift list` to see the installed ones"
        )
    if not (stack.stored or stack.stored_blue_green):
        raise InvalidRequest(
            f"stack {Names(name).stack} has no stored configuration. Pass the configuration file "
            "with --config, or upgrade the stacks (see `quorumshift manual upgrading`)"
        )
    return _parse_stored_configuration(stack), stack.release


def _parse_stored_configuration(stack: InstalledService) -> Configuration:
    """Parse a stack's stored configuration, taking ``names.by_region`` from the stack itself.

    Releases up to 0.10.0 didn't store that key. ``given_names`` is ``[names]``.
    """
    stored = from_stored(stack.stored or stack.stored_blue_green, Names(stack.name).stack)
    return replace(stored, given_names=replace(stored.given_names, by_region=stack.by_region))


def read_deployment_stack(account: Callable[[], Account], names: Names) -> InstalledService | None:
    """Read the template of the deployment stack, or return ``None`` if there is no such stack.
    Raises ``ObservationFailed``."""
    with readable_errors(names):
        return read_installed_service(account().client("cloudformation", READ_SECONDS), names.root)


def describe_other_services(
    account: Account, guard: InstalledService, local_configuration: Configuration
) -> str:
    """Return an error message if the guard protects other ECS services that still exist, or else
    an empty string."""
    names = local_configuration.names
    if guard.covers(names.cluster, local_configuration.ecs_services):
        return ""
    if not has_services(account.client("ecs"), guard):
        return ""
    return (
        f"guard {names.root} already protects {guard.place}, but this configuration file "
        f"describes {names.cluster}/{','.join(local_configuration.ecs_services)}. Choose a "
        "different service.name"
    )


def find_stored_configuration(
    stack: InstalledService | None, *, of_any_mode: bool = False
) -> Configuration | None:
    """Return a guard's stored configuration, or ``None`` if this release can't read one. With
    ``of_any_mode``, return a pipeline's too."""
    if stack is None or not (stack.stored or (of_any_mode and stack.stored_blue_green)):
        return None
    try:
        return _parse_stored_configuration(stack)
    except InvalidConfiguration:
        return None


def find_changed_keys(
    installed: Configuration | None, local_configuration: Configuration
) -> dict[str, Any]:
    """Return each key that the file would change, with both values and any warning."""
    changes = differences(installed, local_configuration) if installed else {}
    keys = {}
    for key, (old, new) in changes.items():
        warning = warn_of_edit(key, old, new)
        keys[key] = {"from": old, "to": new} | ({"warning": warning} if warning else {})
    return keys


def format_changed_keys(changed: Mapping[str, Any]) -> Iterator[str]:
    """Yield a ``key: old → new`` line for each changed key, with the change's effect if known. An
    edit that has a warning is never called safe."""

    def format_value(value: Any) -> str:
        return "not set" if value is None else json.dumps(value, ensure_ascii=False)

    for key, values in changed.items():
        warning = values.get("warning")
        effect = f" ({values['effect']})" if "effect" in values and not warning else ""
        yield f"  {key}: {format_value(values['from'])} → {format_value(values['to'])}{effect}"
        if warning:
            yield from wrap_with_prefix("    WARNING: ", warning, get_page_width())
