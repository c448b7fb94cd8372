"""Wraps text to the terminal's width. It does not import Rich, which is slow to load."""

from __future__ import annotations

import shutil
import sys
import textwrap

WIDTH = 100


def width() -> int:
    """How many columns a page may have: the terminal's, and 100 where there is none."""
    columns = shutil.get_terminal_size((WIDTH, 0)).columns if sys.stdout.isatty() else WIDTH
    return max(columns, 60)


def folded(head: str, text: str, columns: int = 0) -> list[str]:
    """``head`` and ``text`` as lines of at most so many columns; by default 100, or fewer in a
    narrow terminal. The text is indented by the width of ``head``. Long words stay whole."""
    return textwrap.wrap(
        text,
        columns or min(width(), WIDTH),
        initial_indent=head,
        subsequent_indent=" " * len(head),
        break_long_words=False,
        break_on_hyphens=False,
    )
