"""``install`` warns before an upgrade takes memory away from the snapshot functions."""

import pytest

from awsstage.testing.service import engine
from quorumshift.config import load
from tests.cli.running import run_in_account
from tests.install.account import LAMBDA_FUNCTION, GuardedAccount, prepare_guard_update
from tests.install.miniature import build_ssm_parameter, miniature

__all__ = ["engine", "miniature"]

ADVICE = "set functions.snapshot_memory = 1769"


def test_a_blue_green_upgrade_warns_until_the_advice_is_followed(miniature, monkeypatch):
    build_pipeline = miniature._pipeline

    def build_old_pipeline(configuration):
        resources = build_pipeline(configuration)
        resources["SaveSnapshot"]["Properties"]["MemorySize"] = 1769
        return resources

    miniature.edit({"raft.dialect": "etcd", "raft.snapshot_days": 14})
    with monkeypatch.context() as old_release:
        old_release.setattr(miniature, "_pipeline", build_old_pipeline)
        assert ADVICE not in miniature.run("install --yes")
    miniature.resources["service"]["New"] = build_ssm_parameter("new")
    assert ADVICE in miniature.run("install --dry-run")
    miniature.edit({"functions.snapshot_memory": 1769})
    assert ADVICE not in miniature.run("install --dry-run")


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
