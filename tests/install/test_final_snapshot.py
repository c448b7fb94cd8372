"""Tests how ``uninstall`` stops the writes, with the real handler and a model of etcd."""

import json
from types import SimpleNamespace

import pytest

from awsstage.testing.service import engine
from quorumshift.adapters.aws import functions
from quorumshift.cli.commands.install import removal
from quorumshift.domain.errors import SnapshotFailed, Transient
from quorumshift.install.stacks import Stacks
from tasks.recover import run_recovery
from tests.install.miniature import miniature
from tests.launcher.restore.model import ModelBench

__all__ = ["engine", "miniature"]

FINAL = "s3://kept/final/2027-01-15/final-20270115T080000Z.db"
CONTEXT = SimpleNamespace(get_remaining_time_in_millis=lambda: 900_000)


@pytest.fixture
def bench(miniature, monkeypatch):
    """``ignored`` lists the keys of an event that the Lambda function doesn't know."""

    def invoke(lambdas, names, function, request, tell):
        event = {key: value for key, value in json.loads(request).items() if key not in ignored}
        return run_recovery(model.build_recovery(), event, CONTEXT)

    model = ModelBench()
    model.ignored = ignored = []
    model.write_before_fence("last")
    monkeypatch.setattr(removal, "save_snapshot", lambda *_: model.save(FINAL))
    miniature.edit({"raft.snapshot_days": 7, "raft.recovery_port": 2381})
    miniature.outputs["deployment"]["Snapshots"] = {"Value": "kept"}
    miniature.run("install --yes")
    monkeypatch.setattr(functions, "invoke_when_active", invoke)
    return model


@pytest.fixture
def delete(miniature):
    return f"uninstall --yes --delete-service {miniature.name}"


def fail_with(error):
    def fail(*_):
        raise error

    return fail


def test_the_final_snapshot_has_the_last_write_even_after_a_failed_deletion(
    miniature, bench, delete, monkeypatch
):
    assert "first stops accepting writes" in miniature.refuse(f"{delete} --dry-run", 0)
    assert len(bench.observe().voters) == 3
    with monkeypatch.context() as patch:
        patch.setattr(Stacks, "start_deletion", fail_with(Transient("CloudFormation is down")))
        assert "To keep the service instead, run `quorumshift recover`" in miniature.refuse(
            delete, 1
        )
    assert not bench.list_clusters_with_quorum()

    assert f"The final snapshot is {FINAL}" in miniature.run(delete)
    assert b"last" in bench.bucket.saved[FINAL]
    assert not miniature.count_events()


def test_nothing_is_deleted_or_silenced_if_the_last_writes_cannot_be_saved(
    miniature, bench, delete
):
    bench.bucket.save = fail_with(SnapshotFailed("AccessDenied"))
    assert "AccessDenied. The cluster accepts writes." in miniature.refuse(delete)
    assert bench.read_keys() == {"last"}
    alarms = miniature.client("cloudwatch").describe_alarms(AlarmNamePrefix=miniature.name)
    assert alarms["MetricAlarms"][0]["ActionsEnabled"]


def test_the_stacks_of_an_earlier_release_are_deleted_with_a_warning(miniature, bench, delete):
    bench.ignored.append("uninstall")
    assert "Stop your clients, or later writes are lost" in miniature.run(delete)
