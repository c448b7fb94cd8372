"""Wraps text to the terminal's width, without importing Rich, which is slow to load.

Names, IDs and commands are never split. If one is too long for a line, the terminal wraps it, so it
can still be copied in one piece. *Escaping* makes control characters harmless.
"""

import os
import re
import sys
import unicodedata
from typing import TextIO

from quorumshift.domain.text import escape_control_characters, one_line

DEFAULT_WIDTH = 100
_MIN_WIDTH = 60
_VERBS = "approve|deploy|init|reject|replace|rollback|status|stop|watch"
_COMMAND = rf"(?:aws|pipx?|uv|quorumshift (?:{_VERBS}))(?![\w:])"
"""Matches the start of a command that a message quotes without backticks."""
_WORD = re.compile(
    rf"""\s*(?:
        `[^`]*`(?!\w)
      | \((?-x:{_COMMAND})[^)]*\)
      | (?:^|(?<=[:; ]\ ))(?-x:{_COMMAND})(?:\ [^\s;]+)*  # up to a semicolon, or the next column
      | (?<!\S)--[a-z-]+\ (?:'[^']*'|(?=\w))  # an option stays with its value
      | \S
    )+""",
    re.VERBOSE,
)
"""Matches text that must stay on one line, with its leading whitespace."""


def get_terminal_columns(stream: TextIO) -> int:
    """Return the terminal's width, or 0 if ``stream`` isn't a terminal or its size is unknown."""
    if not stream.isatty():
        return 0
    if (override := os.environ.get("COLUMNS", "")).isdecimal():
        return int(override)
    try:
        return os.get_terminal_size(stream.fileno()).columns
    except OSError:
        return 0


def get_page_width() -> int:
    """Return the width for output: the terminal's (at least ``_MIN_WIDTH``), or else the default.

    When output is piped to ``tee`` or ``less``, only standard error is attached to the terminal.
    """
    return max(
        get_terminal_columns(sys.stdout) or get_terminal_columns(sys.stderr) or DEFAULT_WIDTH,
        _MIN_WIDTH,
    )


def measure_width(text: str) -> int:
    """Count the terminal columns that ``text`` occupies. Wide characters, as in Chinese, take two,
    and combining accents take none (Unicode Annex 11)."""
    letters = (letter for letter in text if not unicodedata.combining(letter))
    return sum(2 if unicodedata.east_asian_width(letter) in ("W", "F") else 1 for letter in letters)


def wrap_with_prefix(prefix: str, text: str, columns: int = 0) -> list[str]:
    """Wrap ``text`` after ``prefix``, indenting later lines to match. Empty text gives no lines.

    ``columns`` defaults to 100, or fewer in a narrow terminal. The text is escaped first, because
    escaping makes it longer.
    """
    columns = columns or min(get_page_width(), DEFAULT_WIDTH)
    lines: list[str] = []
    for word in _WORD.findall(one_line(text).rstrip()):
        if not lines:
            lines.append(prefix + word)
        elif measure_width(lines[-1] + word) <= columns:
            lines[-1] += word
        else:
            lines.append(" " * measure_width(prefix) + word.lstrip())
    return lines


def wrap_with_quoted_log(prefix: str, text: str, columns: int = 0) -> list[str]:
    """Wrap like :func:`wrap_with_prefix`, but break before each quoted log line (``| …``)."""
    first, *others = re.split(r"\n(\| .*)", text)
    indent = " " * measure_width(prefix)
    indented = [
        line for part in others for line in wrap_with_prefix(indent, part.lstrip(), columns)
    ]
    return wrap_with_prefix(prefix, first, columns) + indented


def truncate_words(text: str, columns: int) -> str:
    """Escape ``text`` and fit it on one line, replacing any excess words with an ellipsis."""
    line = one_line(text)
    return (
        line
        if measure_width(line) <= columns
        else f"{wrap_with_prefix('', line, columns - 2)[0]} …"
    )


def wrap_for_terminal(text: str, stream: TextIO) -> str:
    """Escape ``text``, and wrap its long lines if ``stream`` is a terminal.

    A line with two consecutive spaces is already indented or in columns, so it isn't wrapped.
    """
    columns = get_terminal_columns(stream)
    lines = []
    for line in escape_control_characters(text).split("\n"):
        is_sentence = "  " not in line
        lines += (
            wrap_with_prefix("", line, columns)
            if is_sentence and 0 < columns < measure_width(line)
            else [line]
        )
    return "\n".join(lines)


def format_log_line(prefix: str, text: str, stream: TextIO) -> str:
    """Format an escaped log entry, wrapping it only if ``stream`` is a narrow terminal."""
    if columns := get_terminal_columns(stream):
        return "\n".join(wrap_with_prefix(prefix, text, columns)) or prefix
    return prefix + one_line(text)
