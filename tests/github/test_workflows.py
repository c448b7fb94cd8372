"""Tests the jobs in this repository's GitHub workflows.

A part is a named group of tests (see tests/parts/table.py).
"""

import subprocess

import pytest

from tests.github.push_inputs import compute_push_inputs, load_workflow_jobs
from tests.parts.table import PARTS


def test_every_test_part_has_a_ci_job_with_the_full_git_history():
    job = load_workflow_jobs("parts")["part"]
    assert job["strategy"]["matrix"]["part"] == list(PARTS)
    assert job["steps"][0]["with"]["fetch-depth"] == 0


def test_all_test_parts_run_nightly_and_before_release_wheels_are_built():
    wheels = load_workflow_jobs("release")["wheels"]
    for job in (
        load_workflow_jobs("nightly")["parts"],
        load_workflow_jobs("release")[wheels["needs"]],
    ):
        assert job["uses"] == "./.github/workflows/parts.yml"
    assert "if" not in wheels  # a condition could run the job after failed tests


def test_deploy_workflow_passes_the_commit_and_the_files_that_exist(tmp_path):
    expected = {"commit": "a/b@0a1b2c3"}  # the simulated push is to the GitHub repository a/b
    assert compute_push_inputs(tmp_path, "0a1b2c3") == expected
    (tmp_path / "quorumshift.toml").touch()
    expected |= {"config": "quorumshift.toml"}
    assert compute_push_inputs(tmp_path, "0a1b2c3") == expected
    (tmp_path / "task-definition.json").touch()
    expected |= {"task-definition": "task-definition.json", "every-node": "true"}
    assert compute_push_inputs(tmp_path, "0a1b2c3") == expected


def test_a_manual_run_passes_only_the_configuration_file(tmp_path):
    step = next(s for s in load_workflow_jobs("deploy")["deploy"]["steps"] if s.get("id") == "push")
    assert "if" not in step
    (tmp_path / "task-definition.json").touch()
    variables = {"GITHUB_EVENT_NAME": "workflow_dispatch", "CONFIG": "production.toml"}
    assert compute_push_inputs(tmp_path, "0a1b2c3", **variables) == {"config": "production.toml"}


def test_a_manual_rollback_deploys_the_previous_release_and_refuses_another_target(tmp_path):
    variables = {"GITHUB_EVENT_NAME": "workflow_dispatch", "ACTION": "rollback"}
    assert compute_push_inputs(tmp_path, "0a1b2c3", **variables) == {"task-definition": "previous"}
    with pytest.raises(subprocess.CalledProcessError) as refusal:
        compute_push_inputs(tmp_path, "0a1b2c3", **variables, TARGET="orders:1")
    assert "::error::A rollback takes no task definition" in refusal.value.output
