"""Tells the owner of a new service with ``raft.secure`` how to connect to it."""

from __future__ import annotations

from quorumshift.adapters.aws.account import Account
from quorumshift.config import Configuration
from quorumshift.config.secure import SecureNames


def describe_connection(configuration: Configuration, account: Account) -> list[str]:
    """Return a sentence and then indented shell commands, or nothing for an open cluster. The
    commands read the secret, so that no password is printed."""
    if not configuration.raft.secure:
        return []
    names = SecureNames(configuration)
    read = account.command(
        "secretsmanager get-secret-value --query SecretString --output text --secret-id",
        names.client_secret,
    )
    commands = (
        f"secret=$({read})",
        *(command.format(endpoint=names.endpoint) for command in names.setup.commands),
    )
    sentence = (
        f"The secret {names.client_secret} has {names.setup.contents} for your applications. To "
        "connect from a host that is allowed in, run:"
    )
    return [sentence, *(f"  {command}" for command in commands)]
