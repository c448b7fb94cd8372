"""Tests the jobs in this repository's GitHub workflows.

A part is a named group of tests (see tests/parts/table.py).
"""

from tests.cli.action.push_inputs import load_workflow_jobs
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
