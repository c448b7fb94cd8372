"""Reads a server's settings from its container definition."""

import re
from collections.abc import Mapping
from string import Template
from typing import Any


def read_variables(container: Mapping[str, Any]) -> dict[str, str]:
    """Return the container's plain environment variables."""
    return {entry["name"]: entry.get("value", "") for entry in container.get("environment") or ()}


def read_option(container: Mapping[str, Any], pattern: str) -> str:
    """Return the value of the last command-line option whose name matches ``pattern``, with the
    container's variables expanded. Return an empty string if no option matches."""
    command = " ".join((*(container.get("entryPoint") or ()), *(container.get("command") or ())))
    values = re.findall(rf"""(?<!\S)(?:{pattern})[= ]+["']?([^\s"';]+)""", command)
    return Template(values[-1]).safe_substitute(read_variables(container)) if values else ""


def split_paths(text: str) -> tuple[str, ...]:
    """Split a comma-separated list of directories."""
    return tuple(filter(None, map(str.strip, text.split(","))))
