"""Recognises liveness checks: health checks that only show that a process is running.

A node passes such a check before it has its data. For example, an empty Redis replica answers a
ping. A custom script can't be inspected, so it doesn't count as a liveness check.
"""

import re

LIVENESS_ONLY_WARNING = "only checks that the process is running, so a node with no data would pass"
_LIVENESS_PATH = re.compile(r"/*|.*/_?(ping|a?live|livez|liveness|version|metrics)/?", re.I)
_URL = re.compile(r"(?:https?://|(?=localhost\b|127\.0\.0\.1\b))([^\s'\"|)]+)")
_LIVENESS_COMMAND = re.compile(
    r"\b(ping|ruok|pgrep|pidof|ps|kill -0|pg_isready|netstat|ss|lsof|check_running)\b(?![./-])"
    r"|\b(nc|ncat|netcat)\b[^|]* -\w*z|/dev/tcp/\S+$"
    r"|^(true|false|:|exit \d+|echo\b[^|]*)$",
    re.I,
)
"""Matches a ping or process lookup, a test for an open port, or a command with a fixed result."""


def is_liveness_path(path: str) -> bool:
    """Whether a server usually answers at this path as soon as it listens."""
    return bool(_LIVENESS_PATH.fullmatch(path.partition("?")[0]))


def is_liveness_command(command: str) -> bool:
    """Whether a container's health check consists only of liveness checks. An empty command doesn't
    count."""
    # Strip the wrapper from a command such as "CMD-SHELL redis-cli ping || exit 1".
    script = re.sub(r"^CMD(-SHELL)? +((/bin/)?(ba)?sh -c +)?", "", command)
    parts = [part.strip(" '\"") for part in re.split(r"&&|\|\||[;\n]", script)]
    return any(parts) and all(_is_liveness_step(part) for part in parts if part)


def _is_liveness_step(command: str) -> bool:
    """Whether one shell command is only a liveness check. An HTTP request is one if it goes to a
    liveness path and its output isn't piped to another command."""
    if re.search(r"\b(curl|wget)\b", command) and (url := _URL.search(command)):
        path = "".join(url[1].partition("/")[1:])
        return "|" not in command and is_liveness_path(path)
    return bool(_LIVENESS_COMMAND.search(command))
