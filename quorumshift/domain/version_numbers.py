"""Parses and formats version numbers, of quorumshift and of the servers."""

from __future__ import annotations

import math
import re

Version = tuple[int, ...]
"""The major, minor and any patch number, or an empty tuple if the version is unknown."""

DOWNGRADE_FROM = "DowngradeFrom"
"""The stack parameter that names a newer release of quorumshift, which the update may replace."""

_VERSION = re.compile(r"v?(\d{1,9}(?:\.\d{1,9}){1,2})(?!\.?\d)")


def parse_version(text: str) -> Version:
    """Return the numbers at the start of a version or an image tag, such as ``v1.21.4+ent``."""
    match = _VERSION.match(text)
    return tuple(map(int, match[1].split("."))) if match else ()


def rank_release(version: str) -> tuple[float, ...]:
    """Return a sort key for a version of quorumshift. Another format must be a later release's."""
    return parse_version(version) or (math.inf,)


def format_version(version: Version) -> str:
    return ".".join(map(str, version))
