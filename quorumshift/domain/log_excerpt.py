"""Shortens a log to fit in an error message."""

import re
from collections.abc import Sequence

_COLOURS = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")


def remove_colours(text: str) -> str:
    """Remove colours and cursor movements, which would clutter the text once they're escaped."""
    return _COLOURS.sub("", text)


def quote_lines(text: str) -> str:
    """Start each line with a bar, which keeps the lines apart where a message is one paragraph."""
    return "".join(f"| {line}\n" for line in text.splitlines())


def keep_last_lines(lines: Sequence[str], max_characters: int) -> str:
    """Join as many of the last lines as fit. Each line is cut to a quarter of ``max_characters``,
    so that one long line can't displace all the others."""
    width = max_characters // 4
    tail: list[str] = []
    for line in reversed(lines):
        shortened = line if len(line) <= width else line[: width - 1] + "…"
        if len("\n".join([shortened, *tail])) > max_characters:
            break
        tail.insert(0, shortened)
    return "\n".join(tail)
