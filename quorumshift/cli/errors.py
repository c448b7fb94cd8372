"""Defines the exit codes, and reports a command's error as one line on standard error."""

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
    """The exit codes of all commands.

    ``BROKEN``: the command itself failed, which says nothing about the deployment.
    ``LOST``: a rehearsal lost data or the quorum, whatever its deployment's result, or a self-test
    failed.
    """

    DEPLOYED = 0
    OK = 0
    BROKEN = 1
    USAGE = 2
    ROLLED_BACK = 3
    REFUSED = 4
    LOST = 5
    INTERRUPTED = 130


def exit_code_for(ending: ExecutionResult) -> ExitCode:
    """Return the exit code for an execution's result. A running execution isn't a failure."""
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


MAX_ERROR_LENGTH = 600
"""The length at which the message of an unexpected error is truncated."""


class WrongEnvironment(Exception):
    """The configuration file is for another environment than the installed one. ``command_line``
    does what the operator asked for, without the file."""

    def __init__(
        self, message: str, command_line: str = "", exit_code: ExitCode = ExitCode.REFUSED
    ) -> None:
        super().__init__(message)
        self.command_line = command_line
        self.exit_code = exit_code


def add_debug(command: Any) -> None:
    """Add ``--debug``, which shows tracebacks."""
    command.add_argument(
        "--debug", action="store_true", help="print a traceback if an error occurs"
    )


def report_exit(command: str, message: object, code: ExitCode) -> int:
    """Print a message on standard error, wrapped if that is a terminal, and return ``code``."""
    line = one_line(f"quorumshift {command}: {message}")
    print(wrap_for_terminal(line, sys.stderr), file=sys.stderr, flush=True)
    return code


def report_unexpected_error(command: str, error: Exception) -> int:
    """Print an unexpected error in one line, and return the exit code."""
    text = " ".join(str(error).split())
    summary = f"{type(error).__name__}: {text[:MAX_ERROR_LENGTH]}"
    return report_exit(
        command, f"unexpected error: {summary}; rerun with --debug for a traceback", ExitCode.BROKEN
    )


def run_reporting_errors(
    command: str, options: argparse.Namespace, run: Callable[[argparse.Namespace], int]
) -> int:
    """Run a command that needs no deployed service, and return its exit code.

    Errors are printed as one line. With ``--debug``, an unexpected error is raised instead.
    """
    try:
        return run(options)
    except InvalidRequest as error:
        return report_exit(command, error, ExitCode.USAGE)
    except QuorumshiftError as error:
        return report_exit(command, error, ExitCode.BROKEN)
    except KeyboardInterrupt:
        return report_exit(command, "interrupted", ExitCode.INTERRUPTED)
    except Exception as error:
        if options.debug:
            raise
        return report_unexpected_error(command, error)


def install_traceback_escaping(escape_line: Callable[[str], str] = str) -> None:
    """Escape control characters in the tracebacks of uncaught errors, in every thread.

    An error may quote AWS, a node or a request. ``escape_line`` adds further escaping to each line,
    such as ``escape_job_log_line``.
    """

    def print_traceback(
        error_type: type[BaseException], error: BaseException | None, trace: TracebackType | None
    ) -> None:
        lines = "".join(traceback.format_exception(error_type, error, trace)).split("\n")
        print(
            escape_control_characters("\n".join(map(escape_line, lines))),
            end="",
            file=sys.stderr,
            flush=True,
        )

    def print_thread_traceback(failure: threading.ExceptHookArgs) -> None:
        if failure.exc_type is not SystemExit:  # Python's default hook ignores it too
            print_traceback(failure.exc_type, failure.exc_value, failure.exc_traceback)

    sys.excepthook = print_traceback
    threading.excepthook = print_thread_traceback
