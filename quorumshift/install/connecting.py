"""Tells the owner of a new service with ``raft.secure`` how to connect to it."""

from __future__ import annotations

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
    endpoint = SecureNames(configuration).endpoint
    commands = [
        f"secret=$({read})",
        "for part in ca certificate key; do",
        '  (umask 077; printf %s "$secret" | jq -r .$part > etcd-$part.pem)',
        "done",
        f"export ETCDCTL_ENDPOINTS={endpoint} ETCDCTL_CACERT=etcd-ca.pem",
        "export ETCDCTL_CERT=etcd-certificate.pem ETCDCTL_KEY=etcd-key.pem",
    ]
    if not configuration.raft.client_certificates:
        login = """jq -r '.username + ":" + .password'"""
        commands.append(f'export ETCDCTL_USER="$(printf %s "$secret" | {login})"')
    commands.append(f"etcdctl put {shlex.quote(f'{prefix}greeting')} hello")
    sentence = (
        f"The secret {name} has the endpoint, the certificates and the login for your "
        "applications. To connect from a host that is allowed in, run:"
    )
    return [sentence, *(f"  {command}" for command in commands)]
