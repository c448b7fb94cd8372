"""``quorumshift user``: creates or rotates the secret of one of etcd's users."""

import argparse
from importlib.util import find_spec
from typing import Any

from quorumshift.cli.errors import ExitCode
from quorumshift.cli.missing_extras import explain_how_to_install
from quorumshift.cli.options import add_options
from quorumshift.cli.output import print_result, put
from quorumshift.cli.running import with_service
from quorumshift.cli.service import Service
from quorumshift.domain.errors import InvalidRequest


def add_to(command: Any) -> None:
    """Define the command's description and options."""
    command.description = (
        "Create a secret with which another application connects to an etcd service that has "
        "raft.secure, or give an application's secret a new login. etcd gets the new user when it "
        "first connects, so you don't need to deploy, or to reach the cluster."
    )
    command.epilog = (
        "exit codes: 0 created or rotated; 1 AWS refused a call; 2 bad usage; 4 quorumshift.toml "
        "is for another service or environment."
    )
    command.add_argument(
        "user", metavar="USER", help="the user's name; the stack's own client secret is for app"
    )
    action = command.add_mutually_exclusive_group()
    action.add_argument(
        "--prefix",
        default="",
        help="let the user read and write only the keys with this prefix (default: every key)",
    )
    action.add_argument(
        "--rotate",
        action="store_true",
        help="store a new login with the same roles in the user's secret; the previous login works "
        "until you delete its user",
    )
    add_options(command)
    command.set_defaults(run=with_service("user", _run))


def _run(service: Service, options: argparse.Namespace) -> int:
    if find_spec("cryptography") is None:
        raise InvalidRequest(f"the `cdk` extra is not installed; {explain_how_to_install('cdk')}")
    from quorumshift.install.connecting import describe_secret
    from quorumshift.install.user_secrets import UserSecrets

    secrets = UserSecrets(service.configuration, service.account.client("secretsmanager"))
    if options.rotate:
        stored = secrets.rotate(options.user)
        text = (
            f"The secret {stored.secret} now has the user {stored.user}. Restart the applications "
            f"that read it. When they have all connected, run `etcdctl user delete "
            f"{stored.previous_user}` as root."
        )
        put(options.output, stored, lambda: text)
        return ExitCode.OK
    stored = secrets.create(options.user, options.prefix)
    sentence, *commands = describe_secret(
        service.configuration, service.account, stored.secret, options.prefix
    )
    put(options.output, stored, lambda: f"Created the user {stored.user}. {sentence}")
    if options.output == "text":
        print_result("\n".join(commands))
    return ExitCode.OK
