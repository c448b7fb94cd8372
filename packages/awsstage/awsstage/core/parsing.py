"""Has threads take turns at Python's parser.

Debian 12's Python 3.11.2 may raise ``SystemError`` when two threads are in ``ast.parse`` at once
(CPython's issue 106905). moto's routes are parsed at the first call of a service, in the thread of
that call, and the alarms parse their metric math in another.
"""

from __future__ import annotations

import ast
import functools
import threading
from typing import Any

TURN = threading.RLock()
_PARSE = ast.parse


@functools.wraps(_PARSE)
def _parse_in_turn(*values: Any, **named: Any) -> Any:
    with TURN:
        return _PARSE(*values, **named)


def parse_in_turns() -> None:
    """From now on, in the whole process."""
    vars(ast)["parse"] = _parse_in_turn
