"""Compares versions of Vault.

Vault must never fail over to an older version: the active node migrates the data, and the way back
is a snapshot (Vault's documentation, "Upgrade Vault" and "Rollback a Vault upgrade").
"""

from __future__ import annotations

import re

Version = tuple[int, ...]
OLDEST, TOO_NEW = (1, 14), (3,)
SUPPORTED = "1.14 to 2.x"


def parse_version(text: str) -> Version:
    """Return the numbers of a version such as ``1.21.4+ent``, or an empty tuple for other text."""
    match = re.match(r"\d+(\.\d+){1,2}(?![\d.])", text)
    return tuple(map(int, match[0].split("."))) if match else ()


def is_supported(text: str) -> bool:
    return OLDEST <= parse_version(text) < TOO_NEW


def is_older(text: str, than: str) -> bool:
    """Whether the first version is known to be older. The tag ``1.21`` may be any ``1.21.x``."""
    version, other = parse_version(text), parse_version(than)
    return version[: len(other)] < other[: len(version)]
