"""What nobody thought of: one line and exit code 1, or the traceback that was asked for."""

from __future__ import annotations

import ast
from collections.abc import Iterator
from typing import NoReturn

import pytest

from quorumshift.cli.commands import plan
from quorumshift.cli.main import main
from quorumshift_rehearsal import cli as rehearse
from tests.config.files import ROOT


def fail(_: object) -> NoReturn:
    raise RuntimeError("the\nroof fell in")


@pytest.mark.parametrize(
    ("verb", "module", "act"), [("plan", plan, "_print_plan"), ("rehearse", rehearse, "_run_one")]
)
def test_an_error_nobody_thought_of_is_one_line_unless_debugged(
    verb: str,
    module: object,
    act: str,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.setattr(module, act, fail)
    assert main([verb]) == 1
    said = (
        f"quorumshift {verb}: unexpected error: RuntimeError: the roof fell in; "
        "rerun with --debug for a traceback\n"
    )
    assert capsys.readouterr().err == said
    with pytest.raises(RuntimeError):
        main([verb, "--debug"])


COMMAND_LINE = (
    "quorumshift/cli/**/*.py",
    "quorumshift/report/*.py",
    "packages/rehearsal/quorumshift_rehearsal/cli.py",
    "packages/rehearsal/quorumshift_rehearsal/command/arms.py",
    "packages/rehearsal/quorumshift_rehearsal/views/*.py",
)
MAY_PRINT = {
    "quorumshift/cli/output.py:print_result",
    # A child, whose standard output its parent reads.
    "packages/rehearsal/quorumshift_rehearsal/command/arms.py:_run_here",
}
"""What writes results."""


def printing(source: str, where: str) -> Iterator[str]:
    """The functions in a module that print without saying where to."""
    for function in ast.walk(ast.parse(source)):
        if isinstance(function, (ast.FunctionDef, ast.AsyncFunctionDef)):
            for node in ast.walk(function):
                if (
                    isinstance(node, ast.Call)
                    and getattr(node.func, "id", "") == "print"
                    and not any(keyword.arg == "file" for keyword in node.keywords)
                ):
                    yield f"{where}:{function.name}"


def test_nothing_but_results_is_printed_by_the_command_line() -> None:
    """A script that captures standard output gets no log line with it."""
    found = {
        name
        for part in COMMAND_LINE
        for path in sorted(ROOT.glob(part))
        for name in printing(path.read_text(encoding="utf-8"), str(path.relative_to(ROOT)))
    }
    assert found == MAY_PRINT
