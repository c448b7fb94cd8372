"""How signals end a command: an interrupt is answered from the first moment on.

Until a command has begun something (:func:`heed`), a signal ends the process at once. An exception
would strike in the middle of an import instead, and end as a traceback or be swallowed there.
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
    """From now on a signal raises ``KeyboardInterrupt``: there is something to end."""
    answer_with(interrupt)


def interrupt(_signal: int, _frame: FrameType | None) -> NoReturn:
    """For every signal that ends a command, as Ctrl-C does."""
    raise KeyboardInterrupt


def leave(_signal: int, _frame: FrameType | None) -> NoReturn:
    """For every signal before a command has begun."""
    os.write(2, b"quorumshift: interrupted before anything had started\n")
    os._exit(_INTERRUPTED)


def answer_with(handler: signal._HANDLER) -> None:
    """Have ``handler`` answer. ``nohup`` has switched SIGHUP off, and it stays off. Shells switch
    SIGINT off for what a script starts in the background; whoever sends it there means it."""
    for number in SIGNALS:
        if number == signal.SIGINT or signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, handler)
