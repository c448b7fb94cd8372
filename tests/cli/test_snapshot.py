"""Tests ``quorumshift snapshot`` and the snapshots of ``install`` and ``uninstall``, with a
simulated guard. ``data`` fakes the server and the bucket."""

import re
from types import SimpleNamespace

import pytest

from quorumshift import starter
from quorumshift.adopt.backups import explain_missing_backup
from quorumshift.cli import snapshot_saving
from quorumshift.config import load
from quorumshift.domain.errors import ObservationFailed


def load_starter(folder, server, overrides=None):
    file = folder / "quorumshift.toml"
    file.write_bytes(starter.build_files(server, "orders", "rolling")[file.name])
    return load(file, overrides or {})


@pytest.mark.parametrize("server", list(filter(starter.creates_service, starter.list_servers())))
def test_every_starter_that_creates_a_cluster_backs_it_up(tmp_path, server):
    file = tmp_path / "quorumshift.toml"
    file.write_bytes(starter.build_files(server, "orders")[file.name])
    assert load(file).raft.daily_snapshot_days == 30
    assert explain_missing_backup(load(file), has_volumes=False) == ""


@pytest.mark.guard
def test_a_failed_first_snapshot_of_etcd_is_reported_without_failing_the_install(
    tmp_path, monkeypatch, capsys
):
    def fail(*_):
        raise ObservationFailed("S3 is unreachable")

    monkeypatch.setattr(snapshot_saving, "save_leader_snapshot", fail)
    service = SimpleNamespace(configuration=load_starter(tmp_path, "etcd"))
    assert snapshot_saving.back_up_installation(service, is_first=True) == ""
    assert "no snapshot yet: S3 is unreachable" in capsys.readouterr().err


@pytest.mark.parametrize("is_first", [True, False])
def test_install_fails_until_the_teams_own_server_sends_a_snapshot(tmp_path, monkeypatch, is_first):
    def fail(*_):
        raise ObservationFailed("10.0.0.1 does not implement GET /raft/snapshot")

    monkeypatch.setattr(snapshot_saving, "save_leader_snapshot", fail)
    file = tmp_path / "quorumshift.toml"
    file.write_bytes(starter.build_files("http", "orders")[file.name])
    service = SimpleNamespace(configuration=load(file))
    failure = snapshot_saving.back_up_installation(service, is_first=is_first)
    assert re.search("GET /raft/snapshot.*snapshot_days = 0", failure)

    file.write_text(file.read_text().replace("snapshot_days = 30", "snapshot_days = 0"))
    service = SimpleNamespace(configuration=load(file))
    assert snapshot_saving.back_up_installation(service, is_first=is_first) == ""


@pytest.mark.parametrize(
    ("key", "retention"),
    [("final/2027-01-15/final-080000.db", "kept until"), ("2027-01-15/final-080000.db", "expires")],
)
def test_only_an_earlier_releases_final_snapshot_is_said_to_expire(key, retention):
    assert retention in snapshot_saving.describe_final_snapshot(f"s3://kept/{key}")
