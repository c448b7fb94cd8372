"""Handles the signals that end a command.

Until a command calls ``enable_interrupts``, a signal exits the process at once. An exception could
arrive in the middle of an import, where it would print a traceback or be swallowed.
"""

import os
import signal
from types import FrameType
from typing import NoReturn

_NAMES = ("SIGINT", "SIGTERM", "SIGHUP", "SIGBREAK")  # Windows has the last in place of SIGHUP
SIGNALS = tuple(getattr(signal, name) for name in _NAMES if hasattr(signal, name))
_INTERRUPTED_EXIT_CODE = 130


def enable_interrupts() -> None:
    """Make signals raise ``KeyboardInterrupt`` from now on, so that the command can clean up."""
    install_signal_handler(raise_interrupt)


def raise_interrupt(number: int, _frame: FrameType | None) -> NoReturn:
    """Handle a signal like Ctrl-C. When a terminal closes, both the shell and the kernel may send
    SIGHUP, and the second must not end the cleaning up."""
    if number == getattr(signal, "SIGHUP", None):
        signal.signal(number, signal.SIG_IGN)
    raise KeyboardInterrupt


def exit_immediately(_signal: int, _frame: FrameType | None) -> NoReturn:
    """Handle a signal that arrives before a command has started anything."""
    os.write(2, b"quorumshift: interrupted before the command started\n")
    os._exit(_INTERRUPTED_EXIT_CODE)


def install_signal_handler(handler: signal._HANDLER) -> None:
    """Install ``handler`` for each of ``SIGNALS`` that isn't ignored, as SIGHUP is under ``nohup``.

    SIGINT is always handled: shells ignore it for background jobs, but sending it to such a job is
    deliberate.
    """
    for number in SIGNALS:
        if number == signal.SIGINT or signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, handler)
