"""The options that several commands share, and their defaults."""

import argparse
import getpass
import os
import shlex
import socket
from pathlib import Path
from typing import Any

from quorumshift.cli.errors import add_debug

CODES = (
    "exit codes: 0 deployed; 1 the command failed, or the deployment failed, timed out or was "
    "stopped without a completed rollback; 2 bad usage; 3 rolled back; 4 a precondition wasn't "
    "met or you cancelled, so nothing was changed; 130 interrupted."
)


def add_options(command: Any, *, needs_file: bool = False) -> None:
    """Add the options of every command for a deployed service: the configuration or the name,
    region, profile, output format and ``--debug``. ``needs_file``: it has no ``--name``."""
    add_output(command)
    add_which(command, needs_file=needs_file)
    add_account(command)


def add_which(command: Any, *, needs_file: bool = False) -> None:
    """Add ``--config``, and ``--name`` unless it ``needs_file``."""
    which = command.add_mutually_exclusive_group()
    add_config(which)
    if not needs_file:
        which.add_argument(
            "--name",
            "--guard",
            dest="guard",
            metavar="NAME",
            help="use the configuration of the installed pipeline or guard with this "
            "service.name, instead of a local file",
        )


def add_output(command: Any) -> None:
    """Add ``--output``."""
    command.add_argument(
        "--output",
        choices=("text", "json"),
        default="text",
        help="the output format (default: text)",
    )


def add_account(command: Any) -> None:
    """Add the region, the profile and ``--debug``."""
    command.add_argument(
        "--region",
        metavar="NAME",
        help="the AWS Region (default: $AWS_REGION, then $AWS_DEFAULT_REGION, then the profile's "
        "Region)",
    )
    command.add_argument(
        "--profile", metavar="NAME", help="the AWS profile (default: the same as for the AWS CLI)"
    )
    add_debug(command)


def default_configuration() -> Path:
    """Return the configuration file to read without ``--config``. It may not exist."""
    return Path(os.environ.get("QUORUMSHIFT_CONFIG") or "quorumshift.toml")


def add_config(command: Any) -> None:
    """Add ``--config``."""
    command.add_argument(
        "--config",
        type=Path,
        default=default_configuration(),
        metavar="FILE",
        help="the service's configuration file (default: $QUORUMSHIFT_CONFIG if set, otherwise "
        "./quorumshift.toml)",
    )


def add_audit_options(command: Any, *reason_options: str) -> None:
    """Add ``--initiator``, and an option with these names for the operator's reason."""
    command.add_argument(
        *reason_options,
        metavar="TEXT",
        default="",
        help="your reason for this action, which is recorded and visible to other users",
    )
    command.add_argument(
        "--initiator",
        metavar="TEXT",
        help="the name to record as the initiator (default: your local user@host)",
    )


def add_wait(command: Any, what: str) -> None:
    """Add ``--wait`` and ``--no-wait``."""
    command.add_argument(
        "--wait",
        action=argparse.BooleanOptionalAction,
        default=True,
        help=f"{what} (default: --wait)",
    )


def add_web(command: Any) -> None:
    """Add ``--web``."""
    command.add_argument(
        "--web",
        action="store_true",
        help="also show the deployment in your browser, on a page that only this machine can reach",
    )


def add_execution(command: Any) -> None:
    """Add the argument that names an execution."""
    command.add_argument(
        "execution",
        nargs="?",
        default="latest",
        metavar="EXECUTION",
        help="the name or ARN of the deployment's Step Functions execution, or latest (default: "
        "latest)",
    )


def command_line(command: str, options: argparse.Namespace, *, with_file: bool = False) -> str:
    """Return the line that runs another command in the same account and region."""
    words = ["quorumshift", command]
    if with_file and getattr(options, "guard", None) and command != "install":
        words += ["--name", options.guard]
    elif with_file and options.config != default_configuration():
        words += ["--config", str(options.config)]
    for name in ("region", "profile"):
        if value := getattr(options, name):
            words += [f"--{name}", value]
    return shlex.join(words)


def somebody() -> str:
    """Return the default initiator: ``user@host``."""
    try:
        user = getpass.getuser()
    except KeyError, OSError:  # no name for this user id
        user = "somebody"
    return f"{user}@{socket.gethostname()}"
