"""Tests that a declined update or a downgrade leaves an installed guard as it was."""

import pytest

from guard_tests.cli.guarded_account import GuardedAccount, prepare_guard_update
from quorumshift.adapters.aws.client import Client
from quorumshift.cli.commands.install import installer
from quorumshift.config import load
from quorumshift.domain.releases import VERSION
from quorumshift.install import versions
from quorumshift.install.assembly import Stack
from tests.cli.running import run_in_account
from tests.install.miniature import (
    answer_prompt,
)


@pytest.mark.extended
def test_a_declined_update_of_a_guard_deletes_no_package(monkeypatch, tmp_path):
    account, file = GuardedAccount(), tmp_path / "quorumshift.toml"
    account.draft(file)
    account.guard(file)
    account.packages = {"colleague.zip"}
    prepare_guard_update(account, file, monkeypatch)
    monkeypatch.setattr("quorumshift.cli.commands.install.has_terminal", lambda: True)
    answer_prompt(monkeypatch, lambda: False)

    exit_code, stdout, _ = run_in_account(account, file, "install")

    assert exit_code == 4
    assert "Nothing was changed" in stdout
    assert account.packages == {"colleague.zip"}


@pytest.mark.extended
def test_a_guard_is_not_downgraded(monkeypatch, tmp_path):
    account, file = GuardedAccount(), tmp_path / "quorumshift.toml"
    account.draft(file)
    account.guard(file)
    monkeypatch.setattr(versions, "VERSION", "0.2.0")
    monkeypatch.setattr(
        "quorumshift.adapters.aws.account.Account.client",
        lambda _, service, *more: Client(lambda: account.api(service)),
    )
    stack = Stack(load(file).names.stack, {}, "", {}, {}, protected=False)
    monkeypatch.setattr(installer.Installer, "synthesize", lambda *_, **__: (0, [stack]))
    exit_code, output, _ = run_in_account(account, file, "install", "--yes")
    assert exit_code == 4
    assert f"The stacks run quorumshift {VERSION}" in output
