"""Where a command's results and pictures go."""

from __future__ import annotations

import os
import sys
from typing import TextIO

from quorumshift.domain.shown import page


def put_out(text: str) -> None:
    """Print a result."""
    try:
        print(page(text), flush=True)
    except BrokenPipeError:  # the reader left; the exit code still tells how it ended
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())


def drawable(stream: TextIO) -> bool:
    """Whether a picture can be drawn on ``stream``."""
    if not stream.isatty():
        return False
    from quorumshift.report.drawing import can_draw

    return can_draw(stream)
