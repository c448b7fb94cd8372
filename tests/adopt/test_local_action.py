"""The copy of the action in a team's repository runs without quorumshift or any library."""

import json
import subprocess
import sys
import zipfile

import pytest

from awsstage.testing.isolation import NO_ACCOUNT
from quorumshift import registry, starter
from quorumshift.adopt import local_action
from tests.config.files import ROOT
from tests.github.test_action_python import run_step

pytestmark = pytest.mark.extended

READ_EACH_FILE = """
import sys
from quorumshift.cli.action import configuration, main, request
for file in sys.argv[1:]:
    inputs = request.Asked("arn", "name", '{"image": "v2"}', "", config=file)
    configuration.read_safeguards(inputs).add_to_request(inputs)
"""
DENYING_AWS = """#!/bin/sh
echo "$@" >>calls
[ "$2" = describe-execution ] && code=ExecutionDoesNotExist
echo "An error occurred (${code:-AccessDeniedException})" >&2
exit 254
"""


@pytest.fixture
def copy(tmp_path):
    starter.write_new_files(local_action.build_files(tmp_path, with_guard=True))
    return tmp_path


def test_the_zip_has_every_module_that_a_configuration_needs(copy):
    files = [*ROOT.glob("examples/**/quorumshift.toml"), *ROOT.glob("tests/releases/0.12.0/*.toml")]
    for server in starter.list_servers():
        for engine in registry.list_engines() if server in ("http", "etcd") else ("",):
            if (server, engine) != ("http", "rolling"):
                files.append(copy / f"{server}-{engine}.toml")
                files[-1].write_bytes(starter.build_files(server, "ab", engine)["quorumshift.toml"])
    environment = {**NO_ACCOUNT, "PYTHONPATH": str(copy / local_action.MODULES)}
    command = [sys.executable, "-S", "-P", "-c", READ_EACH_FILE, ROOT / "quorumshift.toml", *files]
    subprocess.run(command, env=environment, check=True)


def test_a_pipelines_copy_reads_its_configuration_without_the_guard(tmp_path):
    starter.write_new_files(local_action.build_files(tmp_path, with_guard=False))
    modules = tmp_path / local_action.MODULES
    assert not [name for name in zipfile.ZipFile(modules).namelist() if "_guard/" in name]
    files = [ROOT / "quorumshift.toml", ROOT / "examples/etcd/quorumshift.toml"]
    command = [sys.executable, "-S", "-P", "-c", READ_EACH_FILE, *files]
    subprocess.run(command, env={**NO_ACCOUNT, "PYTHONPATH": str(modules)}, check=True)


@pytest.mark.guard
def test_a_pipelines_install_keeps_the_guard_in_a_copy_that_a_guarded_service_shares(tmp_path):
    starter.write_new_files(local_action.build_files(tmp_path, with_guard=False))
    outdated = local_action.find_outdated(tmp_path, with_guard=True)
    assert [*outdated] == [tmp_path / local_action.MODULES]
    (tmp_path / local_action.MODULES).write_bytes(outdated[tmp_path / local_action.MODULES])
    assert local_action.find_outdated(tmp_path, with_guard=False) == {}


def test_a_copy_rolls_back_although_a_later_release_wrote_the_configuration(copy):
    (copy / "quorumshift.toml").write_text("format = 99")
    (copy / "aws").write_text(DENYING_AWS)
    (copy / "aws").chmod(0o755)
    variables = {
        "FOUND_PYTHON": sys.executable,
        "QUORUMSHIFT_HOME": str(copy),
        "QUORUMSHIFT_FROM_EVENT": "true",
        "QUORUMSHIFT_STATE_MACHINE": "arn:aws:states:us-east-1:123456789012:stateMachine:a-deploy",
        "GITHUB_EVENT_NAME": "workflow_dispatch",
        "GITHUB_EVENT_PATH": str(copy / "event.json"),
        "GITHUB_RUN_ID": "7",
        "GITHUB_REPOSITORY": "team/app",
        "GITHUB_SHA": "0a1b2c3",
    }
    (copy / "event.json").write_text(json.dumps({"inputs": {"action": "deploy-commit"}}))
    assert "only supports formats up to" in run_step("follow", copy, **variables).stdout
    assert not (copy / "calls").exists()
    (copy / "event.json").write_text(json.dumps({"inputs": {"action": "rollback"}}))
    ran = run_step("follow", copy, **variables)
    assert '"taskDefinition": "previous"' in (copy / "calls").read_text(), ran.stdout


def test_a_commit_without_the_zip_fails_with_advice(copy):
    (copy / local_action.MODULES).unlink()
    ran = run_step("follow", copy, FOUND_PYTHON=sys.executable, QUORUMSHIFT_HOME=str(copy))
    assert (ran.returncode, "git add --force" in ran.stdout) == (2, True)
