"""Tests that ``deploy --every-node`` changes a setting on every node, and that ``deploy`` warns
without it.

The setting is a Docker label, and each node has its own service. The ``at`` fixture is a
``Terminal``, and ``at.run`` takes the expected exit code first.

``OLD`` is the initial revision, and ``BUILT`` is the image that the simulated build makes from
commit 0a1b2c3. Exit code 1 means failed or held, and 4 means refused.
"""

import hashlib
import json

import pytest

from guard_tests.crash.invariants import OLD
from guard_tests.simulations.terminal import terminal
from tests.crash.faults import Fault
from tests.sample import REPOSITORY

pytestmark = pytest.mark.extended

BUILT = f"{REPOSITORY}@sha256:{hashlib.sha256(b'0a1b2c3').hexdigest()}"
DEBUG = {"level": "debug"}
ONLY_THE_FIRST = "the new settings apply only to node-1, not to node-2 and node-3: app.dockerLabels"


@pytest.fixture
def at(tmp_path, monkeypatch):
    monkeypatch.setattr("quorumshift.cli.commands.watch.PAUSE_SECONDS", 30)
    with terminal("static,unbaked", tmp_path) as at:
        yield at


def register_revision(cli, labels):
    source = cli.world.aws.source
    container = {"image": source.revisions[OLD], "dockerLabels": labels}
    registered = source.ecs["register_task_definition"](containerDefinitions=[container])
    return registered["taskDefinition"]["taskDefinitionArn"]


def read_labels(cli):
    tasks = sorted(cli.world.service.staying, key=lambda task: task.set.group)
    return [cli.world.aws.source.labels.get(task.set.revision, {}) for task in tasks]


@pytest.mark.slow
def test_deploy_without_every_node_changes_only_the_first_node_and_warns(at):
    deploy = f"deploy --yes --task-definition {register_revision(at, DEBUG)}"
    assert ONLY_THE_FIRST in at.run(0, f"{deploy} --dry-run")
    assert ONLY_THE_FIRST in at.json(0, deploy)["revision"]["warnings"][0]
    assert read_labels(at) == [DEBUG, {}, {}]
    assert "only to node-1" not in at.run(0, "rollback --yes")
    assert "CAUTION" not in at.run(0, f"{deploy} --every-node")  # the prefix of a warning
    assert read_labels(at) == [DEBUG] * 3


@pytest.mark.slow
def test_task_definition_file_is_applied_to_every_node_and_rollback_undoes_it(at, tmp_path):
    described = at.world.aws._definition(taskDefinition=OLD)["taskDefinition"]
    described["containerDefinitions"][0]["dockerLabels"] = DEBUG
    del described["volumes"]
    (file := tmp_path / "node.json").write_text(json.dumps(described))
    output = at.run(0, f"deploy --yes --task-definition {file} --every-node")
    assert "the same image and changes will be applied to node-2 and node-3" in output
    assert read_labels(at) == [DEBUG] * 3
    at.run(0, "rollback --yes")
    assert read_labels(at) == [{}] * 3


def test_every_node_refuses_a_node_specific_setting_from_the_cli_or_the_console(at):
    at.run(0, f"deploy --yes --task-definition {register_revision(at, DEBUG)}")
    other, tasks = register_revision(at, {"level": "trace"}), [*at.world.service.staying]
    why = "app.dockerLabels.level is node-specific"  # because only node-1 has the label now
    assert why in at.run(4, f"deploy --yes --task-definition {other} --every-node")
    request = json.dumps({"taskDefinition": other, "everyNode": True})
    at.world.machines.start("deploy", "console", request)
    assert why in at.run(4, "watch console")
    assert at.world.service.staying == tasks


def test_replacing_an_unfinished_deployment_applies_the_whole_edit_to_every_node(at):
    at.world.service.update("node-1", register_revision(at, DEBUG))
    at.until(lambda: "PollDeployment" in at.world.first.states)
    at.world.machines.stop(at.world.first)  # abort the execution that follows this update
    at.wait(5)
    fixed = DEBUG | {"fix": "yes"}
    at.run(
        0, f"deploy --yes --replace --task-definition {register_revision(at, fixed)} --every-node"
    )
    assert read_labels(at) == [fixed] * 3


@pytest.mark.slow
def test_deploy_and_status_both_advise_a_fix_when_the_rollback_fails_too(at):
    """The ``secret`` fault crashes every task that starts in the next 150 seconds."""
    at.world.deeds.do(Fault("secret", 0, 150))
    deploy = f"deploy --yes --task-definition {register_revision(at, DEBUG)} --every-node"
    output = at.run(1, deploy)
    assert "to roll back" not in output  # a hold's usual advice, which can't help here
    assert "Then deploy a fix with your usual tool" in output
    assert "Then deploy a fix with your usual tool" in at.json(0, "status")["next"]
    at.wait(160)
    at.run(0, deploy)
    assert read_labels(at) == [DEBUG] * 3


def read_images(cli):
    return {cli.world.aws.source.revisions[task.set.revision] for task in cli.world.service.staying}


def test_a_commit_and_a_file_without_an_image_reach_every_node(at, tmp_path):
    described = at.world.aws._definition(taskDefinition=OLD)["taskDefinition"]
    described["containerDefinitions"][0] |= {"dockerLabels": DEBUG, "image": None}
    described["volumes"][0]["efsVolumeConfiguration"] = {"fileSystemId": "fs-1"}
    (file := tmp_path / "node.json").write_text(json.dumps(described))
    deploy = f"deploy --yes --source team/sample@0a1b2c3 --task-definition {file} --every-node"
    assert "(not built yet)" in at.run(0, f"{deploy} --dry-run")
    at.run(0, deploy)
    assert read_images(at) == {BUILT}
    assert read_labels(at) == [DEBUG] * 3


def test_commit_deployed_with_an_earlier_revision_updates_every_nodes_image(at):
    at.run(0, f"deploy --yes --task-definition {register_revision(at, DEBUG)} --every-node")
    at.run(0, f"deploy --yes --source team/sample@0a1b2c3 --task-definition {OLD}")
    assert read_images(at) == {BUILT}
