"""Tests how the CLI reports unexpected errors, and that it prints only results to stdout."""

import ast
from collections.abc import Iterator
from typing import NoReturn

import pytest

from quorumshift.cli.commands import plan
from quorumshift.cli.main import main
from quorumshift_rehearsal import cli as rehearse
from tests.source_files import ROOT, list_product_modules


def raise_unexpected_error(_: object) -> NoReturn:
    raise RuntimeError("the\nroof fell in")


@pytest.mark.parametrize(
    ("verb", "module", "act"), [("plan", plan, "_print_plan"), ("rehearse", rehearse, "_run_one")]
)
def test_an_unexpected_error_prints_one_line_and_is_raised_only_with_debug(
    verb: str,
    module: object,
    act: str,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.setattr(module, act, raise_unexpected_error)
    assert main([verb]) == 1
    expected = (
        f"quorumshift {verb}: unexpected error: RuntimeError: the roof fell in; "
        "rerun with --debug for a traceback\n"
    )
    assert capsys.readouterr().err == expected
    with pytest.raises(RuntimeError):
        main([verb, "--debug"])


CLI_PACKAGES = (
    *("quorumshift.cli", "quorumshift.report"),
    *("quorumshift_guard.cli", "quorumshift_guard.report"),
)
REHEARSAL_CLI_GLOBS = (
    "packages/rehearsal/quorumshift_rehearsal/cli.py",
    "packages/rehearsal/quorumshift_rehearsal/command/arms.py",
    "packages/rehearsal/quorumshift_rehearsal/views/*.py",
)
MAY_PRINT = {
    "quorumshift/cli/output.py:print_to_pipe",
    # A child, whose standard output its parent reads.
    "packages/rehearsal/quorumshift_rehearsal/command/arms.py:_run_arm_here",
}
"""The only functions that may print to stdout. Both write a command's result."""


def find_functions_printing_to_stdout(source: str, path: str) -> Iterator[str]:
    """Yield ``path:name`` for each function that calls ``print`` without ``file=``."""
    for function in ast.walk(ast.parse(source)):
        if isinstance(function, (ast.FunctionDef, ast.AsyncFunctionDef)):
            for node in ast.walk(function):
                if (
                    isinstance(node, ast.Call)
                    and getattr(node.func, "id", "") == "print"
                    and not any(keyword.arg == "file" for keyword in node.keywords)
                ):
                    yield f"{path}:{function.name}"


def test_only_the_functions_that_write_results_print_to_stdout() -> None:
    """A script that captures stdout must not receive log lines."""
    files = [*list_product_modules(*CLI_PACKAGES).values()]
    files += (path for pattern in REHEARSAL_CLI_GLOBS for path in ROOT.glob(pattern))
    found = {
        name
        for path in files
        for name in find_functions_printing_to_stdout(
            path.read_text(encoding="utf-8"), str(path.relative_to(ROOT))
        )
    }
    assert found == MAY_PRINT
