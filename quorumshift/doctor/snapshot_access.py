"""Checks that a team's own server doesn't serve its snapshots to its clients."""

import json
from collections.abc import Callable
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError

from quorumshift import registry
from quorumshift.config import Configuration
from quorumshift.doctor.checks import Checklist, PendingStacks, check
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.queries import Facts
from quorumshift.domain.errors import Transient

_FIX = "have your server require a bearer token there, and store it as `token` in raft.secret"


def _shares_port(configuration: Configuration) -> bool:
    raft = configuration.raft
    has_own_backups = raft.snapshot_days and registry.server_kind(raft.dialect).is_own_code
    return bool(has_own_backups) and raft.port == configuration.service.port


def _describe_leak(configuration: Configuration) -> str:
    return (
        f"raft.port is the same as service.port ({configuration.raft.port}), so every client "
        "could download all the data from /raft/snapshot"
    )


def why_backups_would_leak(
    new: Configuration, installed: Configuration | None, client: Callable[..., Any]
) -> str:
    """Return why ``install`` must not set up these backups, or an empty string. A service that
    already has them can still be updated, unless the update drops its secret."""
    if not _shares_port(new):
        return ""
    if installed and _shares_port(installed) and installed.raft.secret == new.raft.secret:
        return ""
    problem = ""
    if new.raft.secret:
        try:
            secret = client("secretsmanager").get_secret_value(SecretId=new.raft.secret)
            if json.loads(secret["SecretString"])["token"]:
                return ""
        except (BotoCoreError, ClientError, Transient) as error:
            problem = f" Cannot check that raft.secret has a token: {error}."
        except ValueError, LookupError, TypeError:
            problem = " raft.secret has no token."
    return (
        f"Cannot add backups: {_describe_leak(new)}.{problem} To add them, {_FIX}. A new service "
        "can use another raft.port instead."
    )


@check("Raft")
def check_snapshot_access(
    checks: Checklist, expected: Expected, _: Facts, __: PendingStacks
) -> None:
    """Fail if an earlier release has set up such backups."""
    configuration = expected.configuration
    if _shares_port(configuration) and not configuration.raft.secret:
        checks.fail("snapshot access", _describe_leak(configuration), _FIX)
