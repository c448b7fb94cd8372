"""``quorumshift policy``: prints an IAM policy for one guard."""

from __future__ import annotations

import argparse
from typing import Any

from quorumshift.cli.errors import ExitCode
from quorumshift.cli.output import put_out
from quorumshift.cli.service import Service, add_account, add_which, with_service
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.text import as_json

KINDS = ("install", "on-call", "cloudformation")


def add_to(command: Any) -> None:
    """Define the command's description and options."""
    command.description = (
        "Print an IAM policy with this guard's names, ready to paste. install: for `init`, "
        "`doctor`, `install` and `uninstall`. on-call: for every operating command but `recover`. "
        "cloudformation: for the role in environment.cloudformation_role. Nothing changes."
    )
    command.epilog = "exit codes: 0 printed; 1 AWS did not tell the account; 2 bad usage."
    command.add_argument("kind", choices=KINDS, help="whose policy")
    add_which(command)
    add_account(command)
    command.set_defaults(run=with_service("policy", _run))


def _run(service: Service, options: argparse.Namespace) -> int:
    from quorumshift.install.policies import Policies

    if not service.node_by_node:
        raise InvalidRequest('this is for the engine "rolling"; see docs/permissions.md')
    put_out(as_json(Policies(service.configuration, service.account.arn("", "")).of(options.kind)))
    return ExitCode.OK
