"""Where a command's results and pictures go."""

from __future__ import annotations

import errno
import io
import os
import sys
from collections.abc import Mapping
from typing import TextIO

from quorumshift.domain.text import coloured
from quorumshift.report.wrapping import wrap_for_terminal


def encode_everything() -> None:
    """Make the output streams accept any character. Windows would write pipes and files in a code
    page without arrows and check marks, and JSON must be UTF-8."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            utf8 = sys.platform == "win32" and "PYTHONIOENCODING" not in os.environ
            stream.reconfigure(encoding="utf-8" if utf8 else None, errors="backslashreplace")


def put_text(text: str) -> None:
    """Print a result for people, whose sentences may be folded."""
    put_out(wrap_for_terminal(text, sys.stdout))


def put_out(text: str, colours: Mapping[str, str] | None = None) -> None:
    """Print a result with its lines as they are. ``colours``: see ``coloured``."""
    try:
        print(coloured(text, colours if colours and _shows_colours() else {}), flush=True)
    except OSError as error:
        # The pipe was closed (EINVAL on Windows). The exit code still reports the result.
        if not isinstance(error, BrokenPipeError) and error.errno != errno.EINVAL:
            raise
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())


def _shows_colours() -> bool:
    """Whether standard output is a terminal, and nobody has switched colours off
    (https://no-color.org)."""
    plain = os.environ.get("NO_COLOR") or os.environ.get("TERM") == "dumb"
    return sys.stdout.isatty() and not plain


def drawable(stream: TextIO) -> bool:
    """Whether a picture can be drawn on ``stream``."""
    if not stream.isatty():
        return False
    from quorumshift.report.terminal import can_draw

    return can_draw(stream)
