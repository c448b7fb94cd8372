"""Compares versions of Vault.

Vault must never fail over to an older version: the active node migrates the data, and the way back
is a snapshot (Vault's documentation, "Upgrade Vault" and "Rollback a Vault upgrade").
"""

from quorumshift.domain.version_numbers import parse_version

OLDEST, TOO_NEW = (1, 14), (3,)
SUPPORTED = "1.14 to 2.x"


def is_supported(text: str) -> bool:
    return OLDEST <= parse_version(text) < TOO_NEW


def is_older(text: str, than: str) -> bool:
    """Whether the first version is known to be older. The tag ``1.21`` may be any ``1.21.x``."""
    version, other = parse_version(text), parse_version(than)
    return version[: len(other)] < other[: len(version)]
