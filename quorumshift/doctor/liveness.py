"""Recognises the health checks that show only a living process.

A node passes them before it has its data: an empty Redis replica answers a ping. A script of the
team's own cannot be judged, and is not recognised.
"""

from __future__ import annotations

import re

ONLY_ALIVE = "only checks that the process is running, so a node with no data would pass"
_PATH = re.compile(r"/*|.*/_?(ping|a?live|livez|liveness|version|metrics)/?", re.I)
_URL = re.compile(r"(?:https?://|(?=localhost\b|127\.0\.0\.1\b))([^\s'\"|)]+)")
_ALIVE = re.compile(
    r"\b(ping|ruok|pgrep|pidof|ps|kill -0|pg_isready|netstat|ss|lsof|check_running)\b(?![./-])"
    r"|\b(nc|ncat|netcat)\b[^|]* -\w*z|/dev/tcp/\S+$"
    r"|^(true|false|:|exit \d+|echo\b[^|]*)$",
    re.I,
)


def is_liveness_path(path: str) -> bool:
    """Whether a server usually answers at this path as soon as it listens."""
    return bool(_PATH.fullmatch(path.partition("?")[0]))


def is_liveness_command(command: str) -> bool:
    """Whether no part of a container's health check asks for more than a sign of life."""
    script = re.sub(r"^CMD(-SHELL)? +((/bin/)?(ba)?sh -c +)?", "", command)
    parts = [part.strip(" '\"") for part in re.split(r"&&|\|\||[;\n]", script)]
    return any(parts) and all(_shows_only_life(part) for part in parts if part)


def _shows_only_life(command: str) -> bool:
    if re.search(r"\b(curl|wget)\b", command) and (url := _URL.search(command)):
        path = "".join(url[1].partition("/")[1:])
        return "|" not in command and is_liveness_path(path)
    return bool(_ALIVE.search(command))
