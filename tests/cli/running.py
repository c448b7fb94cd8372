"""TODO"""

from __future__ import annotations

import contextlib
import io
import sys
from pathlib import Path

import pytest

from quorumshift.adapters.aws.client import Client
from quorumshift.cli.main import main
from tests.cli.accounts import REGION, Account


def run(account: Account, file: Path, *words: str) -> tuple[int, str, str]:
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


def on_a_terminal(monkeypatch: pytest.MonkeyPatch, said: str) -> None:
    monkeypatch.delenv("COLUMNS", raising=False)  # or the messages would be wrapped
    terminal = io.StringIO(said)
    monkeypatch.setattr(terminal, "isatty", lambda: True, raising=False)
    monkeypatch.setattr("sys.stdin", terminal)
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True, raising=False)
