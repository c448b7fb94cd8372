"""Decides whether a task's log lines may be shown, since they may contain secrets."""

import os
import sys


def is_operators_terminal() -> bool:
    """Whether only a person sees the output. Some CI systems emulate a terminal."""
    return sys.stdout.isatty() and sys.stderr.isatty() and not os.environ.get("CI")
