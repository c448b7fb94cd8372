"""Tests ``quorumshift snapshot`` and the snapshots of ``install`` and ``uninstall``, with a
simulated guard. ``data`` fakes the server and the bucket."""

import re
from types import SimpleNamespace

import pytest

from guard_tests.simulations.daily_snapshots import HOUR, open_terminal_with_snapshots
from guard_tests.simulations.override_scenarios import hang_services
from guard_tests.simulations.terminal import terminal
from quorumshift import starter
from quorumshift.adopt.backups import explain_missing_backup
from quorumshift.cli import snapshot_saving
from quorumshift.config import load
from quorumshift.domain.errors import ObservationFailed
from tests.adapters.aws.api import make_client_error


@pytest.mark.extended
@pytest.mark.parametrize("shape", ["static", "static,observes"], ids=["guarded", "observing"])
def test_a_saved_snapshot_is_listed_apart_from_the_scheduled_ones(tmp_path, shape):
    with open_terminal_with_snapshots(tmp_path, shape) as (cli, data):
        data.write_for(HOUR // 2)
        (saved,) = cli.json(0, "snapshot --save")
        location = saved["snapshot"]["location"]
        assert re.fullmatch(r"s3://snapshots/2[\d-]+/manual/\d{8}T\d{6}Z\.db", location)
        data.write_for(HOUR // 2)
        assert len(cli.json(0, "snapshot")) == len(data.files) > 10
        scheduled, others = cli.run(0, "snapshot").split("Other snapshots")
        assert scheduled.count("/daily/") == len(data.files) - 1
        assert f"on request {location}" in others
        assert len(cli.json(0, "recover")["snapshots"]) == 4


@pytest.mark.extended
def test_snapshot_fails_with_the_reason(tmp_path):
    def deny(**_):
        raise make_client_error("AccessDenied")

    with open_terminal_with_snapshots(tmp_path) as (cli, data):
        data.refuses = True
        assert "No snapshot has been saved yet" in cli.run(0, "snapshot")
        assert "refused it" in cli.run(1, "snapshot --save")
        cli.world.aws.operations["s3"]["list_objects_v2"] = deny
        assert "you need s3:ListBucket" in cli.run(1, "snapshot")
        hang_services(cli, "node-1", "node-2", "node-3")
        assert "has no leader" in cli.run(1, "snapshot --save")
        cli.world.watcher.wrong.clear()


@pytest.mark.extended
def test_snapshot_says_how_to_turn_snapshots_on(tmp_path):
    with terminal("static", tmp_path) as cli:
        assert "set raft.snapshot_days" in cli.run(2, "snapshot")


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


def test_the_first_install_says_if_nothing_backs_the_cluster_up(tmp_path, capsys):
    service = SimpleNamespace(
        configuration=load_starter(tmp_path, "nats", {"raft.snapshot_days": 0})
    )
    assert snapshot_saving.back_up_installation(service, is_first=True) == ""
    assert re.search(r"NO BACKUP.*raft\.snapshot_days", capsys.readouterr().err, re.DOTALL)


@pytest.mark.parametrize("saved", [[], ["a snapshot"]])
def test_install_warns_until_a_running_clusters_login_has_read_its_streams(
    tmp_path, monkeypatch, capsys, saved
):
    def fail(*_):
        raise ObservationFailed("cannot use the streams of account APP")

    monkeypatch.setattr(snapshot_saving, "save_leader_snapshot", fail)
    monkeypatch.setattr(snapshot_saving, "fetch_snapshots", lambda _: saved)
    service = SimpleNamespace(configuration=load_starter(tmp_path, "nats"), live=None)
    assert snapshot_saving.back_up_installation(service, is_first=False) == ""
    assert ("NO BACKUP: cannot use the streams" in capsys.readouterr().err) == (not saved)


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
