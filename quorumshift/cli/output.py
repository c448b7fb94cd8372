"""Where a command's results and pictures go."""

from __future__ import annotations

import errno
import io
import os
import sys
from typing import TextIO

from quorumshift.domain.text import page


def encode_everything() -> None:
    """Make the output streams accept any character. Windows would write pipes and files in a code
    page without arrows and check marks, and JSON must be UTF-8."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            utf8 = sys.platform == "win32" and "PYTHONIOENCODING" not in os.environ
            stream.reconfigure(encoding="utf-8" if utf8 else None, errors="backslashreplace")


def put_out(text: str) -> None:
    """Print a result."""
    try:
        print(page(text), flush=True)
    except OSError as error:
        # The pipe was closed (EINVAL on Windows). The exit code still reports the result.
        if not isinstance(error, BrokenPipeError) and error.errno != errno.EINVAL:
            raise
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())


def drawable(stream: TextIO) -> bool:
    """Whether a picture can be drawn on ``stream``."""
    if not stream.isatty():
        return False
    from quorumshift.report.terminal import can_draw

    return can_draw(stream)
