"""Runs one command as a step of another, in the same process, so that no child outlives a kill."""

import contextlib
import io
from collections.abc import Callable

from quorumshift.cli.errors import ExitCode
from quorumshift.domain.errors import ObservationFailed


class _Capture(io.StringIO):
    """Captures output. ``last`` is the most recent message, such as an error."""

    last = ""

    def write(self, text: str, /) -> int:
        self.last = text.strip() or self.last
        return super().write(text)


def run_nested(arguments: list[str], on_failure: Callable[[str], None]) -> None:
    """Run a command silently, because its advice is meant for someone who typed it.

    If it doesn't succeed, pass its output to ``on_failure``, and raise ``ObservationFailed``, or
    ``KeyboardInterrupt`` if it was interrupted.
    """
    from quorumshift.cli.main import main

    output = _Capture()
    with contextlib.redirect_stdout(output), contextlib.redirect_stderr(output):
        code = main(arguments)
    if not code:
        return
    on_failure(output.getvalue())
    if code == ExitCode.INTERRUPTED:
        raise KeyboardInterrupt
    raise ObservationFailed(f"`{arguments[0]}` failed with exit code {code}: {output.last}")
