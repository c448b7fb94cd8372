"""``install`` warns before an upgrade takes memory away from the snapshot functions."""

from awsstage.testing.service import engine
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
