"""Stops a command from acting on one environment with the file of another environment or service.

Staging and production often share a service name, so the wrong profile finds stacks that look
right. So does another team's file, which only ``service.id`` tells apart.

The check reads the deployment stack's template, as other commands already do.
"""

import argparse
import contextlib
import shlex
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol

from quorumshift.adapters.aws.account import Account, readable_errors
from quorumshift.adapters.aws.functions import invoke_function
from quorumshift.adapters.aws.installed_services import InstalledService
from quorumshift.cli.errors import WrongEnvironment
from quorumshift.cli.stored_configuration import READ_SECONDS, find_stored_configuration
from quorumshift.config.settings import ENVIRONMENT_VARIABLE, VARIABLES_REQUEST
from quorumshift.domain.environments import (
    ENVIRONMENT_KEY,
    ID_KEY,
    explain_how_to_rename,
    explain_other_id,
    is_forced,
    is_protected,
)
from quorumshift.domain.errors import ObservationFailed
from quorumshift.domain.serialization import get_mapping
from quorumshift.names import VARIABLES, Names
from quorumshift.states import OBSERVE

if TYPE_CHECKING:
    from quorumshift.config import Configuration

_STACK_COMMANDS = ("install", "uninstall")
"""These refuse another environment's file, whether or not the environment is protected."""
_URGENT_COMMANDS = ("stop", "rollback", "unlock", "replace", "recover", "pause", "reject")
"""These may be needed in an incident, so their refusal includes a command that works at once."""
_DEPLOYING_COMMANDS = ("deploy", "approve", "resume", "wait", "probe", "user")
_DROPPED_FLAGS = ("--yes", "--overwrite")
_DROPPED_OPTIONS = ("--config", "--region", "--confirm")
"""The command in a refusal omits these flags, and these options with their values."""


class Service(Protocol):
    """The parts of the CLI's ``Service`` that the check uses."""

    options: argparse.Namespace
    names: Names

    @property
    def account(self) -> Account:
        """The AWS account that the profile and the region select."""


@dataclass(frozen=True, slots=True)
class InstalledEnvironment:
    """The ``environment.name`` and ``environment.force_changes`` of the installed stacks, and
    whether their configuration file stated that name. ``service_id`` is their ``service.id``, or
    ``None`` if it's unknown."""

    name: str
    forced_keys: Collection[str] = ()
    is_stated: bool = False
    service_id: str | None = None

    @classmethod
    def of(cls, configuration: Configuration, *, is_stated: bool) -> InstalledEnvironment:
        """Take the keys from the stacks' configuration."""
        environment = configuration.environment
        return cls(environment.name, environment.force_changes, is_stated, configuration.service.id)


def find_environment(
    service: Service, stack: InstalledService | None, *, is_unreadable: bool
) -> InstalledEnvironment | None:
    """Return the environment of the deployment ``stack``, or ``None`` if it's unknown.

    ``is_unreadable``: the template couldn't be read, because that permission is optional.
    """
    command = service.options.verb
    is_stated = bool(stack and stack.states_environment)
    if stored := find_stored_configuration(stack, of_any_mode=True):
        return InstalledEnvironment.of(stored, is_stated=is_stated)
    if stack and command in _STACK_COMMANDS and stack.tagged_environment:
        # These stacks are too old to store their configuration, and so have no ID.
        return InstalledEnvironment(stack.tagged_environment, (), is_stated, service_id="")
    is_deploying = is_unreadable and command in _DEPLOYING_COMMANDS
    name = _ask_observe_function(service) if is_deploying else ""
    return InstalledEnvironment(name, is_stated=is_stated) if name else None


def _ask_observe_function(service: Service) -> str:
    """Return the environment's name, or an empty string if the function doesn't report one."""
    with contextlib.suppress(ObservationFailed):
        lambdas = service.account.client("lambda")
        response = invoke_function(lambdas, service.names, OBSERVE, VARIABLES_REQUEST)
        return str(get_mapping(response, VARIABLES).get(ENVIRONMENT_VARIABLE, ""))
    return ""


def check_environment(
    service: Service, written: Configuration, installed: InstalledEnvironment
) -> str:
    """Compare the file's environment and ID with the installed ones, and return any warning.
    Raises ``WrongEnvironment`` if they differ and the command must not continue."""
    warnings = _check_name(service, written, installed), _check_id(service, written, installed)
    return "\n".join(filter(None, warnings))


def _check_id(service: Service, written: Configuration, installed: InstalledEnvironment) -> str:
    command, file = service.options.verb, service.options.config
    forced_keys = written.environment.force_changes
    if installed.service_id is None or installed.service_id == written.service.id:
        reminder = (
            f'WARNING: Remove "{ID_KEY}" from environment.force_changes in {file}. While it\'s '
            "there, this file can take over any service with the same name."
        )
        return reminder if ID_KEY in forced_keys else ""
    mismatch = (
        f"{file} and the installed service {service.names.root} in {_describe_account(service)} "
        f"differ in {ID_KEY}"
    )
    if command in _STACK_COMMANDS and is_forced(ID_KEY, installed.forced_keys, forced_keys):
        return f"WARNING: {mismatch}. Continuing, as environment.force_changes requests."
    if command in _URGENT_COMMANDS:
        raise WrongEnvironment(
            f"{mismatch}. Nothing was changed. If you do mean the installed service, run:",
            _build_command_without_file(service),
        )
    if command in _STACK_COMMANDS + _DEPLOYING_COMMANDS:
        advice = explain_other_id(installed.service_id, installed.forced_keys)
        raise WrongEnvironment(f"{mismatch}. Nothing was changed. {advice}")
    return f"WARNING: {mismatch}."


def _check_name(service: Service, written: Configuration, installed: InstalledEnvironment) -> str:
    command, file = service.options.verb, service.options.config
    name, forced_keys = written.environment.name, written.environment.force_changes
    if installed.is_stated and not written.environment.is_name_stated:
        unnamed = (
            f"{file} doesn't set environment.name, but {service.names.root} in "
            f"{_describe_account(service)} was installed from a file for {installed.name}"
        )
        if command in _STACK_COMMANDS:
            raise WrongEnvironment(
                f"{unnamed}. Nothing was changed. If this is a base file, pass the file for "
                f'{installed.name} with --config. Otherwise, add name = "{installed.name}" to '
                "[environment]"
            )
        if name == installed.name:
            return f"WARNING: {unnamed}."
    if name == installed.name:
        if ENVIRONMENT_KEY in forced_keys:
            return (
                f'WARNING: Remove "{ENVIRONMENT_KEY}" from environment.force_changes in {file}. '
                "While it's there, installing this file in the wrong account renames the "
                "environment there."
            )
        return ""
    mismatch = (
        f"{file} is for the {name} environment, but {service.names.root} in "
        f"{_describe_account(service)} is {installed.name}"
    )
    if command == "install" and is_forced(ENVIRONMENT_KEY, installed.forced_keys, forced_keys):
        return (
            f"WARNING: {mismatch}. This update renames it to {name}, as environment.force_changes "
            "requests. Remove that entry afterwards."
        )
    if command in _STACK_COMMANDS or (
        command in _URGENT_COMMANDS + _DEPLOYING_COMMANDS and is_protected(installed.name)
    ):
        raise _build_refusal(service, mismatch, installed)
    return f"WARNING: {mismatch}."


def _build_refusal(
    service: Service, mismatch: str, installed: InstalledEnvironment
) -> WrongEnvironment:
    command = service.options.verb
    refusal = f"{mismatch}. Nothing was changed. Check the profile and the Region"
    if command in _URGENT_COMMANDS:
        return WrongEnvironment(
            f"{refusal}. If you do mean {installed.name}, run:",
            _build_command_without_file(service),
        )
    refusal += f", or pass the file for {installed.name} with --config"
    if command == "install":
        refusal += f". {explain_how_to_rename(installed.forced_keys)}"
    return WrongEnvironment(refusal)


def _build_command_without_file(service: Service) -> str:
    arguments, region = service.options.arguments, service.account.region
    words = replace_file_with_name(arguments, service.names.root, region)
    return shlex.join(["quorumshift", *words])


def replace_file_with_name(arguments: Sequence[str], name: str, region: str) -> list[str]:
    """Return a command's arguments with ``--name`` and ``--region`` in place of ``--config``.

    The options that skip a confirmation are dropped too, because the operator gave them with
    another environment in mind.
    """
    command, *rest = arguments
    kept = []
    words = iter(rest)
    for word in words:
        if word == "--":  # the rest is positional
            kept += [word, *words]
        elif word in _DROPPED_OPTIONS:
            next(words)
        elif word.partition("=")[0] not in _DROPPED_FLAGS + _DROPPED_OPTIONS:
            kept.append(word)
    return [command, "--name", name, "--region", region, *kept]


def _describe_account(service: Service) -> str:
    """Name the account and the Region. A failure of STS must not hide the mismatch."""
    region = service.account.region
    with contextlib.suppress(ObservationFailed), readable_errors(service.names):
        identity = service.account.client("sts", READ_SECONDS).get_caller_identity()
        return f"account {identity['Arn'].split(':')[4]}, {region},"
    return region
