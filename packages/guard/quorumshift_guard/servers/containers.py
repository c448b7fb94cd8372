"""Reads a server's settings from its container definition."""

import re
from string import Template

from quorumshift.domain.ecs.task_definitions import Container


def read_option(container: Container, pattern: str) -> str:
    """Return the value of the last command-line option whose name matches ``pattern``, with the
    container's variables expanded. Return an empty string if no option matches."""
    values = re.findall(rf"""(?<!\S)(?:{pattern})[= ]+["']?([^\s"';]+)""", container.command)
    return Template(values[-1]).safe_substitute(container.environment) if values else ""


def split_paths(text: str) -> tuple[str, ...]:
    """Split a comma-separated list of directories."""
    return tuple(filter(None, map(str.strip, text.split(","))))
