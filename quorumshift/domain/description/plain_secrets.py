"""Finds secrets among plain variables."""

from __future__ import annotations

import re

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
