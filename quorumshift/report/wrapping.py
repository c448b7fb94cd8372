"""Wraps text to the terminal's width. It does not import Rich, which is slow to load.

A name, an id or a command is never broken. If it fits no line, the terminal wraps it, and it can
still be copied as one.
"""

from __future__ import annotations

import os
import re
import sys
import unicodedata
from typing import TextIO

from quorumshift.domain.text import escape_control_characters, one_line

WIDTH = 100
_NARROWEST = 60
_VERBS = "approve|deploy|init|reject|replace|rollback|status|stop|watch"
_COMMAND = rf"(?:aws|pipx?|uv|quorumshift (?:{_VERBS}))(?![\w:])"
"""How the commands begin that our sentences give without backticks."""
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


def columns_of(stream: TextIO) -> int:
    """The width of the terminal behind ``stream``; 0: there is none, or it does not say."""
    if not stream.isatty():
        return 0
    if (given := os.environ.get("COLUMNS", "")).isdecimal():
        return int(given)
    try:
        return os.get_terminal_size(stream.fileno()).columns
    except OSError:
        return 0


def width() -> int:
    """How many columns a page may have: the terminal's, and 100 where there is none. Behind ``tee``
    or ``less`` only standard error leads to the terminal."""
    return max(columns_of(sys.stdout) or columns_of(sys.stderr) or WIDTH, _NARROWEST)


def length(text: str) -> int:
    """How many columns a text takes. Chinese letters take two, and accents none (Unicode Annex
    11)."""
    letters = (letter for letter in text if not unicodedata.combining(letter))
    return sum(2 if unicodedata.east_asian_width(letter) in ("W", "F") else 1 for letter in letters)


def wrap_with_prefix(head: str, text: str, columns: int = 0) -> list[str]:
    """``head`` and ``text`` as lines of at most so many columns; by default 100, or fewer in a
    narrow terminal. The text is indented by the width of ``head``. It is escaped first, because
    that makes it longer."""
    columns = columns or min(width(), WIDTH)
    lines: list[str] = []
    for word in _WORD.findall(one_line(text).rstrip()):
        if not lines:
            lines.append(head + word)
        elif length(lines[-1] + word) <= columns:
            lines[-1] += word
        else:
            lines.append(" " * length(head) + word.lstrip())
    return lines


def fold_with_log(head: str, text: str, columns: int = 0) -> list[str]:
    """Like :func:`wrap_with_prefix`, but keep the lines of a quoted log apart. They start with a bar."""
    first, *others = re.split(r"\n(\| .*)", text)
    indent = " " * length(head)
    indented = [
        line for part in others for line in wrap_with_prefix(indent, part.lstrip(), columns)
    ]
    return wrap_with_prefix(head, first, columns) + indented


def shortened(text: str, columns: int) -> str:
    """One escaped line with as many whole words as fit, and an ellipsis for the others."""
    line = one_line(text)
    return line if length(line) <= columns else f"{wrap_with_prefix('', line, columns - 2)[0]} …"


def wrap_for_terminal(text: str, stream: TextIO) -> str:
    """Escape text, and fold its sentences if ``stream`` is a terminal. A line with an indent or
    with columns is laid out already, and stays."""
    columns = columns_of(stream)
    lines = []
    for line in escape_control_characters(text).split("\n"):
        is_sentence = "  " not in line
        lines += (
            wrap_with_prefix("", line, columns)
            if is_sentence and 0 < columns < length(line)
            else [line]
        )
    return "\n".join(lines)


def log_line(head: str, text: str, stream: TextIO) -> str:
    """An escaped entry of a log. It is one line, unless ``stream`` is too narrow a terminal."""
    if columns := columns_of(stream):
        return "\n".join(wrap_with_prefix(head, text, columns)) or head
    return head + one_line(text)
