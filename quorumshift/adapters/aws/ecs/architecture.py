"""Reads the CPU architecture from a task definition."""

from collections.abc import Mapping
from typing import Any


def read_architecture(definition: Mapping[str, Any]) -> str:
    """Return ``x86_64`` or ``arm64``, or an empty string if the task definition doesn't set it."""
    return str((definition.get("runtimePlatform") or {}).get("cpuArchitecture") or "").lower()
