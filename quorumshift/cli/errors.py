"""How a command ends: its exit code, and one line on standard error."""

from __future__ import annotations

import argparse
import sys
import threading
import traceback
from collections.abc import Callable
from enum import IntEnum
from types import TracebackType
from typing import TYPE_CHECKING, Any

from quorumshift.domain.errors import InvalidRequest, QuorumshiftError
from quorumshift.domain.text import one_line, page

if TYPE_CHECKING:
    from quorumshift.domain.messages.execution import ExecutionResult


class ExitCode(IntEnum):
    """``BROKEN``: the command itself broke, so it says nothing about the deployment.
    ``LOST``: a rehearsal lost data or the quorum, whatever became of its deployment."""

    DEPLOYED = 0
    OK = 0
    BROKEN = 1
    USAGE = 2
    ROLLED_BACK = 3
    REFUSED = 4
    LOST = 5
    INTERRUPTED = 130


def code_of(ending: ExecutionResult) -> ExitCode:
    """The exit code for how an execution ended. One that still runs is no failure."""
    from quorumshift.domain.messages.execution import ExecutionResult

    return {
        ExecutionResult.RUNNING: ExitCode.DEPLOYED,
        ExecutionResult.DEPLOYED: ExitCode.DEPLOYED,
        ExecutionResult.ROLLED_BACK: ExitCode.ROLLED_BACK,
        ExecutionResult.REFUSED: ExitCode.REFUSED,
        ExecutionResult.SKIPPED: ExitCode.REFUSED,
        ExecutionResult.FAILED: ExitCode.BROKEN,
        ExecutionResult.STOPPED: ExitCode.BROKEN,
        ExecutionResult.TIMED_OUT: ExitCode.BROKEN,
    }[ending]


# How a command tells what went wrong: one line on standard error, and a code; or, where it was
# asked for, the traceback.


LONGEST = 600
"""Characters of an error that nobody thought of."""


def add_debug(command: Any) -> None:
    """Add what shows an error as Python does."""
    command.add_argument("--debug", action="store_true", help="show the traceback of an error")


def say(command: str, what: object, code: ExitCode) -> int:
    """One line on standard error."""
    print(one_line(f"quorumshift {command}: {what}"), file=sys.stderr, flush=True)
    return code


def broke(command: str, error: Exception) -> int:
    """One line for what nobody thought of."""
    text = " ".join(str(error).split())
    what = f"{type(error).__name__}: {text[:LONGEST]}"
    return say(command, f"broke: {what}; run it again with --debug", ExitCode.BROKEN)


def ended(
    command: str, options: argparse.Namespace, act: Callable[[argparse.Namespace], int]
) -> int:
    """The exit code of a command that needs no deployed service. What it raises becomes a line and
    a code."""
    try:
        return act(options)
    except InvalidRequest as error:
        return say(command, error, ExitCode.USAGE)
    except QuorumshiftError as error:
        return say(command, error, ExitCode.BROKEN)
    except KeyboardInterrupt:
        return say(command, "interrupted", ExitCode.INTERRUPTED)
    except Exception as error:
        if options.debug:
            raise
        return broke(command, error)


def tracebacks_made_safe(line: Callable[[str], str] = str) -> None:
    """From now on what nobody catches is shown as any other text from outside, whichever thread it
    ends: an error holds what AWS, a node or a request said. ``line``: what more each of its lines
    needs, such as ``job_line``."""

    def show(
        kind: type[BaseException], error: BaseException | None, where: TracebackType | None
    ) -> None:
        lines = "".join(traceback.format_exception(kind, error, where)).split("\n")
        print(page("\n".join(map(line, lines))), end="", file=sys.stderr, flush=True)

    def show_of_thread(ended: threading.ExceptHookArgs) -> None:
        if ended.exc_type is not SystemExit:  # as Python's own does
            show(ended.exc_type, ended.exc_value, ended.exc_traceback)

    sys.excepthook, threading.excepthook = show, show_of_thread
