"""Handles the signals that end a command, from its first moment on.

Until a command has started something (``heed``), a signal exits at once. An exception could arrive
in the middle of an import, and end as a traceback or be swallowed there.
"""

from __future__ import annotations

import os
import signal
from types import FrameType
from typing import NoReturn

_NAMES = ("SIGINT", "SIGTERM", "SIGHUP", "SIGBREAK")  # Windows has the last in place of SIGHUP
SIGNALS = tuple(getattr(signal, name) for name in _NAMES if hasattr(signal, name))
_INTERRUPTED = 130


def heed() -> None:
    """Make signals raise ``KeyboardInterrupt`` from now on, because there is something to clean
    up."""
    answer_with(interrupt)


def interrupt(number: int, _frame: FrameType | None) -> NoReturn:
    """Handle a signal like Ctrl-C. When a terminal closes, both the shell and the kernel may send
    SIGHUP, and the second must not end the cleaning up."""
    if number == getattr(signal, "SIGHUP", None):
        signal.signal(number, signal.SIG_IGN)
    raise KeyboardInterrupt


def leave(_signal: int, _frame: FrameType | None) -> NoReturn:
    """Handle a signal that arrives before a command has started anything."""
    os.write(2, b"quorumshift: interrupted before the command started\n")
    os._exit(_INTERRUPTED)


def answer_with(handler: signal._HANDLER) -> None:
    """Install ``handler``. A SIGHUP that ``nohup`` has disabled stays disabled. SIGINT is always
    handled: shells disable it for background jobs, but whoever sends it to one means it."""
    for number in SIGNALS:
        if number == signal.SIGINT or signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, handler)
