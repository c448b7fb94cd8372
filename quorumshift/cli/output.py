"""Prints a command's results and progress, and detects what the terminal can display."""

import errno
import io
import os
import sys
from collections.abc import Callable, Mapping
from typing import Any, TextIO

from quorumshift.domain.text import as_json, escape_and_colour
from quorumshift.report.wrapping import wrap_for_terminal


def configure_output_encoding() -> None:
    """Make the output streams accept any character. Windows would write pipes and files in a code
    page without arrows and check marks, and JSON must be UTF-8."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            utf8 = sys.platform == "win32" and "PYTHONIOENCODING" not in os.environ
            stream.reconfigure(encoding="utf-8" if utf8 else None, errors="backslashreplace")


def print_wrapped(text: str) -> None:
    """Print prose on standard output, wrapping long lines if that is a terminal."""
    print_result(wrap_for_terminal(text, sys.stdout))


def print_result(text: str, colours: Mapping[str, str] | None = None) -> None:
    """Print text on standard output without wrapping it, and with control characters escaped.

    ``colours`` maps regular expressions to the ANSI colour codes for the text that they match.
    """
    print_to_pipe(text, colours)


def print_to_pipe(text: str, colours: Mapping[str, str] | None = None) -> bool:
    """Like :func:`print_result`, but return false when it finds that the reader has gone."""
    try:
        print(
            escape_and_colour(text, colours if colours and _can_use_colours() else {}), flush=True
        )
    except OSError as error:
        # The pipe was closed (EINVAL on Windows). The exit code still reports the result.
        if not isinstance(error, BrokenPipeError) and error.errno != errno.EINVAL:
            raise
        # Discard further output, so that Python's flush at exit doesn't fail too.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return False
    return True


def _can_use_colours() -> bool:
    """Whether standard output is a terminal, and nobody has switched colours off
    (https://no-color.org)."""
    plain = os.environ.get("NO_COLOR") or os.environ.get("TERM") == "dumb"
    return sys.stdout.isatty() and not plain


def supports_live_display(stream: TextIO) -> bool:
    """Return whether ``stream`` is a terminal that can show the live deployment display."""
    if not stream.isatty():
        return False
    from quorumshift.report.terminal import can_draw

    return can_draw(stream)


def tell(text: str) -> None:
    """Print progress on standard error, in one write, so that no other thread gets between."""
    print(wrap_for_terminal(f"{text}\n", sys.stderr), end="", file=sys.stderr, flush=True)


def put(form: str, document: Any, as_text: Callable[[], str]) -> None:
    """Print the result on standard output, in the requested format."""
    from quorumshift.domain.serialization import to_json

    if form == "json":
        print_result(as_json(to_json(document)))
    else:
        print_wrapped(as_text())
