"""Finds secrets among plain variables."""

from __future__ import annotations

import re

# A variable whose name ends like this is a secret, and everybody with the console could read it.
_NAME = re.compile(
    r"(^|_)(PASS|PASSWD|PASSWORD|PWD|SECRET|TOKEN|CREDENTIALS?|(PRIVATE|API|ACCESS)_KEY(_ID)?)$",
    re.I,
)
_IN_URL = re.compile(r"://[^/@\s:]*+:[^/@\s]++@")


def named_like_one(name: str) -> bool:
    """Whether a variable with this name is a secret."""
    return bool(_NAME.search(name))


def password_in_url(value: str) -> bool:
    """Whether the value is a URL that contains a password."""
    return bool(_IN_URL.search(value))


def looks_secret(name: str, value: str) -> bool:
    """Whether the name or the value looks like a secret."""
    return named_like_one(name) or password_in_url(value)
