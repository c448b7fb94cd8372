"""The playground's cluster runs without user namespaces, and looks the same from outside."""

import subprocess
import sys
from pathlib import Path

import pytest

from awsstage.core.processes import die_with_parent
from awsstage.ecs.tasks.relocation import can_mount
from awsstage.stage import Stage
from quorumshift.cli.main import main
from quorumshift_rehearsal.playground import CLUSTER, NODES, SPEED, are_healthy, start_cluster
from quorumshift_rehearsal.programs.etcd import find_etcd
from quorumshift_rehearsal.waiting import wait_for
from tests.config.files import ROOT
from tests.rehearsal.plain_container import without_user_namespaces


@pytest.mark.seam("playground")
def test_data_survives_the_replacement_of_every_task(tmp_path):
    command = without_user_namespaces([sys.executable, "-m", __name__, tmp_path])
    result = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    assert result.returncode == 0, result.stderr


@pytest.mark.guard
def test_a_server_that_needs_namespaces_is_rejected_before_it_starts(monkeypatch, capsys):
    monkeypatch.setattr("quorumshift_rehearsal.options.can_mount", lambda: False)
    assert main(["rehearse", "--service", "nats", "--shape", "service-per-node"]) == 2
    assert "needs user namespaces" in " ".join(capsys.readouterr().err.split())


def etcdctl(address, *arguments):
    command = [find_etcd().files["etcdctl"], f"--endpoints={address}:2379", *arguments]
    return subprocess.check_output(command, text=True, env={})


def replace_every_task(stage):
    start_cluster(stage)
    old_tasks = stage.ecs.tasks()
    old_addresses = {task.address for task in old_tasks}
    etcdctl(old_tasks[0].address, "put", "key", "value")
    for task in old_tasks:
        stage.ecs.kill(task.arn)

    def new_addresses():
        return {task.address for task in stage.ecs.tasks() if task.pid} - old_addresses

    def has_recovered():
        return len(new_addresses()) == len(NODES) and are_healthy(new_addresses())

    wait_for(stage.world, has_recovered, "three healthy replacements", 120)
    for address in new_addresses():
        assert etcdctl(address, "get", "key").split() == ["key", "value"]
        assert f"http://node-1.{CLUSTER}.internal:2380" in etcdctl(address, "member", "list")
    described = stage.client("ecs").describe_task_definition(taskDefinition="node-1")
    (container,) = described["taskDefinition"]["containerDefinitions"]
    assert {"name": "ETCD_DATA_DIR", "value": "/srv/node-1"} in container["environment"]
    assert len(list(stage.world.directory.glob("volumes/*/node-*/member"))) == len(NODES)


if __name__ == "__main__":
    die_with_parent()
    assert not can_mount()
    with Stage(Path(sys.argv[1]), SPEED) as playground:
        replace_every_task(playground)
