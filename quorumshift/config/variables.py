"""Rules for the container's variables and secrets."""

from __future__ import annotations

import re

from quorumshift.config.configuration import Configuration
from quorumshift.config.schema import Origin

# A variable whose name ends like this is a secret, and everybody with the console could read it.
_NAME = re.compile(
    r"(^|_)(PASS|PASSWD|PASSWORD|PWD|SECRET|TOKEN|CREDENTIALS?|(PRIVATE|API|ACCESS)_KEY(_ID)?)$",
    re.I,
)
_OF_ETCD = ("ETCD_INITIAL_CLUSTER_TOKEN", "ETCD_AUTH_TOKEN")
"""A label from which the cluster's id is made, and the kind of token that etcd issues."""
_NO_SECRET = re.compile(
    r"(true|false|yes|no|on|off)\Z|arn:aws|/(app|etc|home|mnt|opt|run|secrets|tmp|usr|var)(/|\Z)",
    re.I,
)
"""A switch, or the place where a secret is kept."""
_IN_URL = re.compile(r"://[^/@\s:]*+:[^/@\s]++@")


def named_like_one(name: str, value: str) -> bool:
    """Whether the name says that this value is a secret."""
    return bool(_NAME.search(name)) and name not in _OF_ETCD and not _NO_SECRET.match(value)


def password_in_url(value: str) -> bool:
    """Whether the value is a URL that contains a password."""
    return bool(_IN_URL.search(value))


def looks_secret(name: str, value: str) -> bool:
    """Whether the name or the value looks like a secret."""
    return named_like_one(name, value) or password_in_url(value)


# Rules for the container's variables and secrets.


# Secrets Manager adds this to a secret's name in its ARN.
_SUFFIX = re.compile(r"-[A-Za-z0-9]{6}$")


def check_variables(configuration: Configuration, origin: Origin) -> None:
    """Every variable has one source, and a secret is never a plain variable."""
    service, database = configuration.service, configuration.database
    _check_provided(configuration, origin)
    for name in service.environment:
        dotted = f"service.environment.{name}"
        if name in service.secrets:
            origin.refuse(dotted, "is in [service.secrets] too; remove one of them")
        if name in service.not_secret:
            continue
        if password_in_url(service.environment[name]):
            origin.refuse(
                dotted,
                "contains a password in its URL, but everybody with the console can read plain "
                "variables; put the URL into [service.secrets]",
            )
        if named_like_one(name, service.environment[name]):
            origin.refuse(
                dotted,
                "looks like a secret, but everybody with the console can read plain variables; "
                "move it to [service.secrets], [adopt.secrets] or [database.environment]; if it "
                "is no secret, name it in service.not_secret",
            )
    for name in database.environment:
        for table in ("environment", "secrets"):
            if name in getattr(service, table):
                origin.refuse(
                    f"database.environment.{name}",
                    f"is in [service.{table}] too; remove one of them",
                )


def _check_provided(configuration: Configuration, origin: Origin) -> None:
    for table, variables in (
        ("service.environment", configuration.service.environment),
        ("service.secrets", configuration.service.secrets),
        ("database.environment", configuration.database.environment),
        ("adopt.secrets", configuration.adopt.secrets),
    ):
        for name, value in configuration.provided_variables.items():
            if name in variables:
                origin.refuse(
                    f"{table}.{name}", f'is set by the stacks, to "{value}"; remove the key'
                )


_RDS = "rds!"
"""How the names of secrets begin that Amazon RDS manages."""


def check_secret(dotted: str, secret: str, origin: Origin) -> None:
    """Check the name or ARN of a secret, given by the key ``dotted``.

    AWS reads a name that ends like an ARN as an ARN (AWS Secrets Manager User Guide, "Finding a
    secret from a partial ARN"), and access to an ARN without its end cannot be granted.
    """
    is_arn = secret.startswith("arn:")
    if _RDS in secret:
        origin.refuse(
            dotted,
            "must be a secret of your own: RDS changes the password in this one every seven days, "
            "and a task that runs never hears of the new one",
        )
    if is_arn and not _SUFFIX.search(secret):
        origin.refuse(
            dotted,
            "must be the whole ARN, with the hyphen and the six characters at its end, or only the "
            f'name: "{secret.rpartition(":")[2]}"',
        )
    if not is_arn and _SUFFIX.search(secret):
        origin.refuse(
            dotted,
            "must be the whole ARN, because the secret's name ends with a hyphen and six "
            "characters: "
            f'AWS would read "{secret}" as the end of an ARN',
        )
