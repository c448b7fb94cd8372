"""``deploy`` changes a setting on every node, or warns. The simulation's setting is a label."""

import hashlib
import json

import pytest

from tests.crash.faults import Fault
from tests.crash.rolling.invariants import OLD
from tests.engines.rolling.terminal import terminal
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


def revision(at, labels):
    source = at.world.aws.source
    container = {"image": source.revisions[OLD], "dockerLabels": labels}
    registered = source.ecs["register_task_definition"](containerDefinitions=[container])
    return registered["taskDefinition"]["taskDefinitionArn"]


def labels(at):
    tasks = sorted(at.world.service.staying, key=lambda task: task.set.group)
    return [at.world.aws.source.labels.get(task.set.revision, {}) for task in tasks]


@pytest.mark.slow
def test_an_old_request_changes_one_node_and_its_warning_leads_to_all(at):
    deploy = f"deploy --yes --task-definition {revision(at, DEBUG)}"
    assert ONLY_THE_FIRST in at.run(0, f"{deploy} --dry-run")
    assert ONLY_THE_FIRST in at.json(0, deploy)["revision"]["warnings"][0]
    assert labels(at) == [DEBUG, {}, {}]
    assert "only to node-1" not in at.run(0, "rollback --yes")
    assert "CAUTION" not in at.run(0, f"{deploy} --every-node")
    assert labels(at) == [DEBUG] * 3


@pytest.mark.slow
def test_a_file_reaches_every_node_and_a_rollback_undoes_it(at, tmp_path):
    described = at.world.aws._definition(taskDefinition=OLD)["taskDefinition"]
    described["containerDefinitions"][0]["dockerLabels"] = DEBUG
    del described["volumes"]
    (file := tmp_path / "node.json").write_text(json.dumps(described))
    said = at.run(0, f"deploy --yes --task-definition {file} --every-node")
    assert "the same image and changes will be applied to node-2 and node-3" in said
    assert labels(at) == [DEBUG] * 3
    at.run(0, "rollback --yes")
    assert labels(at) == [{}] * 3


def test_the_command_and_the_console_refuse_to_overwrite_a_nodes_own_setting(at):
    at.run(0, f"deploy --yes --task-definition {revision(at, DEBUG)}")
    other, tasks = revision(at, {"level": "trace"}), [*at.world.service.staying]
    why = "app.dockerLabels.level is node-specific"
    assert why in at.run(4, f"deploy --yes --task-definition {other} --every-node")
    request = json.dumps({"taskDefinition": other, "everyNode": True})
    at.world.machines.start("deploy", "console", request)
    assert why in at.run(4, "watch console")
    assert at.world.service.staying == tasks


def test_the_fix_of_an_unfinished_deployment_brings_all_of_its_edit_to_every_node(at):
    at.world.service.update("node-1", revision(at, DEBUG))
    at.until(lambda: "PollDeployment" in at.world.first.states)
    at.world.machines.stop(at.world.first)
    at.wait(5)
    fixed = DEBUG | {"fix": "yes"}
    at.run(0, f"deploy --yes --replace --task-definition {revision(at, fixed)} --every-node")
    assert labels(at) == [fixed] * 3


@pytest.mark.slow
def test_a_rollback_with_nothing_left_to_undo_advises_what_status_does(at):
    at.world.deeds.do(Fault("secret", 0, 150))
    deploy = f"deploy --yes --task-definition {revision(at, DEBUG)} --every-node"
    said = at.run(1, deploy)
    assert "to roll back" not in said
    assert "Then deploy a fix with your usual tool" in said
    assert "Then deploy a fix with your usual tool" in at.json(0, "status")["next"]
    at.wait(160)
    at.run(0, deploy)
    assert labels(at) == [DEBUG] * 3


def read_images(at):
    return {at.world.aws.source.revisions[task.set.revision] for task in at.world.service.staying}


def test_a_commit_and_a_file_without_an_image_reach_every_node(at, tmp_path):
    described = at.world.aws._definition(taskDefinition=OLD)["taskDefinition"]
    described["containerDefinitions"][0] |= {"dockerLabels": DEBUG, "image": None}
    del described["volumes"]
    (file := tmp_path / "node.json").write_text(json.dumps(described))
    deploy = f"deploy --yes --source team/sample@0a1b2c3 --task-definition {file} --every-node"
    assert "(not built yet)" in at.run(0, f"{deploy} --dry-run")
    at.run(0, deploy)
    assert read_images(at) == {BUILT}
    assert labels(at) == [DEBUG] * 3


def test_a_commit_in_an_earlier_revision_does_not_roll_the_other_nodes_back(at):
    at.run(0, f"deploy --yes --task-definition {revision(at, DEBUG)} --every-node")
    at.run(0, f"deploy --yes --source team/sample@0a1b2c3 --task-definition {OLD}")
    assert read_images(at) == {BUILT}
