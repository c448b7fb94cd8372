"""Tells the owner of a new service with ``raft.secure`` how to connect to it."""

import shlex

from quorumshift.adapters.aws.account import Account
from quorumshift.config import Configuration
from quorumshift.config.secure import SecureNames


def describe_connection(configuration: Configuration, account: Account) -> list[str]:
    """Return a sentence and then indented shell commands, or nothing for an open cluster. The
    commands read the secret, so that no password is printed."""
    if not configuration.raft.secure:
        return []
    return describe_secret(configuration, account, SecureNames(configuration).client_secret)


def describe_secret(
    configuration: Configuration, account: Account, name: str, prefix: str = ""
) -> list[str]:
    """Like :func:`describe_connection`, for a secret whose user has the keys with ``prefix``."""
    read = account.command(
        "secretsmanager get-secret-value --query SecretString --output text --secret-id", name
    )
    names = SecureNames(configuration)
    setup = names.setup
    templates = (
        setup.certificate_commands if configuration.raft.client_certificates else setup.commands
    )
    values = {"endpoint": names.endpoint, "key": shlex.quote(f"{prefix}greeting")}
    commands = (f"secret=$({read})", *(template.format(**values) for template in templates))
    sentence = (
        f"The secret {name} has {setup.contents} for your applications. To connect from a host "
        "that is allowed in, run:"
    )
    return [sentence, *(f"  {command}" for command in commands)]
