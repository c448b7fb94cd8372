"""Helpers for running the CLI in the test's own process."""

import contextlib
import io
import sys
from pathlib import Path

import pytest

from quorumshift.adapters.aws.client import Client
from quorumshift.cli.main import main
from tests.cli.accounts import REGION, Account


def run_in_account(account: Account, file: Path, *words: str) -> tuple[int, str, str]:
    """Run a command against a fake account. Return the exit code, stdout, and stderr as one
    line."""
    out, err = io.StringIO(), io.StringIO()
    with (
        pytest.MonkeyPatch.context() as patch,
        contextlib.redirect_stdout(out),
        contextlib.redirect_stderr(err),
    ):
        patch.setattr(
            "quorumshift.adapters.aws.account.Account.client",
            lambda _, service, *more, **named: Client(lambda: account.api(service)),
        )
        code = main([*words, "--config", str(file), "--region", REGION])
    return code, out.getvalue(), " ".join(err.getvalue().split())


def simulate_terminal_input(monkeypatch: pytest.MonkeyPatch, user_input: str) -> None:
    """Make stdin and stderr look like a terminal, on which the user types the given text."""
    monkeypatch.delenv("COLUMNS", raising=False)  # or the messages would be wrapped
    terminal = io.StringIO(user_input)
    monkeypatch.setattr(terminal, "isatty", lambda: True, raising=False)
    monkeypatch.setattr("sys.stdin", terminal)
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True, raising=False)
