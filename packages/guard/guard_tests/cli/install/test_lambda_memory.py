"""Tests the warning about Lambda memory when a guard is upgraded."""

import pytest

from guard_tests.cli.guarded_account import LAMBDA_FUNCTION, GuardedAccount, prepare_guard_update
from quorumshift.config import load
from tests.cli.running import run_in_account

ADVICE = "set functions.snapshot_memory = 1769"


@pytest.mark.extended
def test_a_guards_upgrade_warns_until_the_advice_is_followed(monkeypatch, tmp_path):
    account, file = GuardedAccount(), tmp_path / "quorumshift.toml"
    account.draft(file, snapshots=("[raft]\n", "[raft]\nsnapshot_days = 14\n"))
    account.guard(file)
    names = load(file).names
    function = {"FunctionName": names.function("SaveSnapshot"), "MemorySize": 1769}
    template = account.templates[names.stack]
    template["Resources"]["SaveSnapshot"] = {"Type": LAMBDA_FUNCTION, "Properties": function}
    prepare_guard_update(account, file, monkeypatch)

    def preview():
        exit_code, _, stderr = run_in_account(account, file, "install", "--dry-run")
        assert exit_code == 0, stderr
        return " ".join(stderr.split())

    assert ADVICE in preview()
    file.write_text(f"{file.read_text()}\n[functions]\nsnapshot_memory = 1769\n")
    assert ADVICE not in preview()
