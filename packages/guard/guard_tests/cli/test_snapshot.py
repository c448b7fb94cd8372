"""Tests ``quorumshift snapshot`` and the warnings about missing backups, for a guarded cluster."""

import re
from types import SimpleNamespace

import pytest

from guard_tests.simulations.daily_snapshots import open_terminal_with_snapshots
from guard_tests.simulations.override_scenarios import hang_services
from guard_tests.simulations.terminal import terminal
from quorumshift import starter
from quorumshift.cli import snapshot_saving
from quorumshift.config import load
from quorumshift.domain.errors import ObservationFailed
from tests.adapters.aws.api import make_client_error
from tests.crash.fake_snapshots import HOUR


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
