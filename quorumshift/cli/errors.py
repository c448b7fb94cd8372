"""Turns the end of a command into its exit code, and an error into one line on standard error."""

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
from quorumshift.domain.text import escape_control_characters, one_line
from quorumshift.report.wrapping import wrap_for_terminal

if TYPE_CHECKING:
    from quorumshift.domain.messages.execution import ExecutionResult


class ExitCode(IntEnum):
    """The exit codes. ``BROKEN``: the command itself failed, which says nothing about the
    deployment. ``LOST``: a rehearsal lost data or the quorum, whatever became of its deployment; or
    a self-test does not hold."""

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


LONGEST = 600
"""The length at which the message of an unexpected error is truncated."""


def add_debug(command: Any) -> None:
    """Add ``--debug``, which shows tracebacks."""
    command.add_argument(
        "--debug", action="store_true", help="print a traceback if an error occurs"
    )


def report_exit(command: str, what: object, code: ExitCode) -> int:
    """Print one line on standard error, and return ``code``. A terminal gets it folded."""
    line = one_line(f"quorumshift {command}: {what}")
    print(wrap_for_terminal(line, sys.stderr), file=sys.stderr, flush=True)
    return code


def broke(command: str, error: Exception) -> int:
    """Report an unexpected error in one line."""
    text = " ".join(str(error).split())
    what = f"{type(error).__name__}: {text[:LONGEST]}"
    return report_exit(
        command, f"unexpected error: {what}; rerun with --debug for a traceback", ExitCode.BROKEN
    )


def ended(
    command: str, options: argparse.Namespace, act: Callable[[argparse.Namespace], int]
) -> int:
    """Run a command that needs no deployed service, and turn its errors into a line and a code."""
    try:
        return act(options)
    except InvalidRequest as error:
        return report_exit(command, error, ExitCode.USAGE)
    except QuorumshiftError as error:
        return report_exit(command, error, ExitCode.BROKEN)
    except KeyboardInterrupt:
        return report_exit(command, "interrupted", ExitCode.INTERRUPTED)
    except Exception as error:
        if options.debug:
            raise
        return broke(command, error)


def tracebacks_made_safe(line: Callable[[str], str] = str) -> None:
    """Escape the tracebacks of uncaught errors in every thread, because an error may quote AWS, a
    node or a request. ``line``: further escaping for each line, such as ``job_line``."""

    def show(
        kind: type[BaseException], error: BaseException | None, where: TracebackType | None
    ) -> None:
        lines = "".join(traceback.format_exception(kind, error, where)).split("\n")
        print(
            escape_control_characters("\n".join(map(line, lines))),
            end="",
            file=sys.stderr,
            flush=True,
        )

    def show_of_thread(ended: threading.ExceptHookArgs) -> None:
        if ended.exc_type is not SystemExit:  # as Python's own does
            show(ended.exc_type, ended.exc_value, ended.exc_traceback)

    sys.excepthook, threading.excepthook = show, show_of_thread
