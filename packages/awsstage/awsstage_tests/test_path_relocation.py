"""Tests that a task gets rewritten paths instead of mounts if user namespaces are unavailable."""

from pathlib import Path

import pytest

from awsstage.core.preflight import CannotStart
from awsstage.ecs.tasks import relocation
from awsstage.testing.service import engine, service
from awsstage_tests.programs import define, evaluate_in_task, launch, wait_for_started_tasks

__all__ = ["engine", "service"]

VOLUMES = {"/srv": Path("/efs/one"), "/srv/wal/": Path("/efs/two")}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("/srv", "/efs/one"),
        ("--data-dir=/srv/node-1", "--data-dir=/efs/one/node-1"),
        ("/srv/wal/0,/srv/walnut", "/efs/two/0,/efs/one/walnut"),
    ],
)
def test_a_mount_path_becomes_the_folder_of_its_volume(text, expected):
    assert relocation.relocate_paths(text, VOLUMES) == expected


@pytest.mark.parametrize("text", ["/srv2", "/srv.old", "/var/srv", "./srv", "http://srv/srv"])
def test_paths_outside_a_mount_are_not_rewritten(text):
    assert relocation.relocate_paths(text, VOLUMES) == text


def test_a_wrapper_script_is_not_mistaken_for_a_go_binary(tmp_path):
    (tmp_path / "etcd").write_text('#!/bin/sh\nexec real-etcd "$@"\n')
    with pytest.raises(CannotStart, match="is not a Go binary"):
        relocation.relocate_go_program(tmp_path / "etcd", tmp_path / "copy")


@pytest.fixture
def launch_with_volume(service, monkeypatch):
    monkeypatch.setattr(relocation, "can_mount", lambda: False)
    efs = service.world.client("efs").create_file_system(CreationToken=service.name)
    volume = {"name": "data", "efsVolumeConfiguration": {"fileSystemId": efs["FileSystemId"]}}
    mounts = [{"sourceVolume": "data", "containerPath": "/no-such-folder"}]

    def start(**container):
        definition = define(service, volumes=[volume], mountPoints=mounts, **container)
        return launch(service, definition)[0]

    return start


def test_a_relocated_volume_outlives_its_task(service, launch_with_volume):
    file = "/no-such-folder/file"
    first = launch_with_volume(env={"FILE": file}, command=[file])
    # write() returns the number of characters.
    assert evaluate_in_task(first, "open(os.environ['FILE'], 'w').write('kept')") == 4
    service.ecs.stop_task(cluster=service.name, task=first.arn)
    assert (
        evaluate_in_task(wait_for_started_tasks(service, 2)[1], "open(sys.argv[1]).read()")
        == "kept"
    )


def test_a_task_fails_to_start_if_no_argument_or_variable_contains_its_mount_path(
    launch_with_volume,
):
    reason = launch_with_volume().stopped_reason
    assert "cannot mount /no-such-folder without user namespaces" in reason
